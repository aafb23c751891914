//! Shows the cluster's time, and sets it back if wrong clocks have moved it into the future.

use std::time::Duration;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::{Command, Response};
use cluster_core::state::rewind::MIN_REWIND_MS;
use macros::boxed;
use proto::admin::time::ClusterTime;
use runtime::wall_clock::now_ms;

use super::status::Monitors;
use crate::access::providers;
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};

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
    })
}

/// Sets the cluster's time to that of this node's clock, if most voters agree with that. Does nothing unless the time is
/// ahead.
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
    providers::redate_logouts(control, actor, clock.now_ms() / 1000).await?;
    Ok(ClusterTime { cluster_ms: clock.now_ms(), node_ms: now_ms(), ahead_ms: None, set_back_ms })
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
