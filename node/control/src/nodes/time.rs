//! Shows the cluster's time, and sets it back if wrong clocks have moved it into the future.

use std::time::Duration;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::{Command, Response};
use cluster_core::document::times;
use cluster_core::state::document::{dated_after, registries};
use cluster_core::state::rewind::MIN_REWIND_MS;
use futures::future::try_join_all;
use macros::boxed;
use proto::admin::time::ClusterTime;
use runtime::wall_clock::now_ms;
use store::BATCH_SIZE;
use tokio::task::block_in_place;

use super::status::Monitors;
use crate::error::UNEXPECTED_RESPONSE;
use crate::scans::vulndb;
use crate::{Control, Error, Result, backup};

/// Largest difference between this node's clock and those of most voters, in milliseconds. Their reports are some
/// seconds old, and a time that is ahead advances at half speed.
const MAX_OWN_DIFFERENCE_MS: u64 = 90_000;
/// Attempts and the pause between them, which together outlast what the leader remembers of the voters' clocks.
const MAX_ATTEMPTS: u32 = 8;
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[boxed]
pub async fn show(control: &Control, actor: &Actor, monitors: Monitors) -> Result<ClusterTime> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let ahead_ms = monitors.problems.time_ahead_ms().await?;
    Ok(ClusterTime {
        cluster_ms: control.store.clock().now_ms(),
        node_ms: now_ms(),
        ahead_ms,
        set_back_ms: None,
        documents_set_back: None,
    })
}

/// Sets the cluster's time to that of this node's clock, if most voters agree with that. Unless the time is ahead, it
/// only sets back the dates that documents have in the future.
#[boxed]
pub async fn repair(control: &Control, actor: &Actor, monitors: Monitors) -> Result<ClusterTime> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    control.metadata.wait_until_current().await?;
    let clock = control.store.clock();
    let set_back_ms = monitors.problems.time_ahead_ms().await?;
    if let Some(ahead_ms) = set_back_ms {
        if clock.now_ms().saturating_sub(ahead_ms).abs_diff(now_ms()) > MAX_OWN_DIFFERENCE_MS {
            return Err(Error::conflict(
                "the clock of this node differs from those of most voters: set it, or send the request to another node",
            ));
        }
        rewind(control).await?;
        tracing::warn!(
            seconds = ahead_ms / 1000,
            by = actor.author().name,
            "the cluster's time was set back"
        );
        // Until the voters have reported again, the next command would find the time still ahead.
        for _ in 0..MAX_ATTEMPTS {
            if !matches!(monitors.problems.time_ahead_ms().await, Ok(Some(_))) {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    // Also without a rewind, so that a repetition completes a repair that was interrupted.
    start_overdue_jobs(control).await?;
    let documents_set_back = Some(set_documents_back(control).await?);
    Ok(ClusterTime {
        cluster_ms: clock.now_ms(),
        node_ms: now_ms(),
        ahead_ms: None,
        set_back_ms,
        documents_set_back,
    })
}

/// Tries several times, because a leader that has not seen the corrected clocks yet brings the wrong time back.
async fn rewind(control: &Control) -> Result<()> {
    let metadata = &control.metadata;
    for _ in 0..MAX_ATTEMPTS {
        match control.propose(Command::RewindTime { to_ms: now_ms() }).await? {
            Response::Recounted { .. } | Response::Unchanged => {}
            _ => return Err(UNEXPECTED_RESPONSE),
        }
        metadata.tick().await?;
        metadata.wait_until_current().await?;
        let log_ms = metadata.applied_log_time()?;
        if log_ms <= now_ms() + MIN_REWIND_MS {
            control.store.clock().set(log_ms);
            return Ok(());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Err(Error::conflict("the cluster's time is still ahead: check the clocks, and try again"))
}

/// A backup or an update of advisories is due if the last one is dated in the future. Once that date is the present, it
/// would wait for a whole interval, however old the last one really is.
async fn start_overdue_jobs(control: &Control) -> Result<()> {
    let (reader, now_ms) = (control.metadata.read().await?, control.now_ms());
    let due = [backup::due_request(&reader, now_ms)?, vulndb::stored::due_request(&reader, now_ms)?];
    drop(reader);
    for request in due.into_iter().flatten() {
        control.propose(Command::Job(Box::new(request))).await?;
    }
    Ok(())
}

/// Sets the times inside documents back, by ordinary updates. Returns the number of these documents.
async fn set_documents_back(control: &Control) -> Result<u64> {
    let (metadata, mut count) = (&control.metadata, 0);
    let all = registries(&metadata.read().await?)?;
    for registry in all {
        let documents = &metadata.documents(&registry);
        let late = block_in_place(|| {
            Ok::<_, Error>(dated_after(&metadata.read_local()?, &registry, control.now_ms())?)
        })?;
        for batch in late.chunks(BATCH_SIZE) {
            // Each update reads the clock again, so that it leaves a time alone that was stored meanwhile.
            let updates: Vec<_> = batch
                .iter()
                .map(|(kind, id)| {
                    documents.update_text(*kind, id, |text| times::set_back(*kind, text, control.now_ms()))
                })
                .collect();
            try_join_all(updates).await?;
        }
        if !late.is_empty() {
            tracing::info!(%registry, documents = late.len(), "set the times in settings and records of jobs back");
        }
        count += late.len() as u64;
    }
    Ok(count)
}
