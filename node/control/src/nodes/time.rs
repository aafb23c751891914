//! Shows the cluster's time, and sets it back if wrong clocks have moved it into the future.

use cluster_core::access::Action;
use cluster_core::command::{Command, Response};
use cluster_core::format_level;
use cluster_core::state::rewind::MIN_REWIND_MS;
use macros::boxed;
use node_core::auth::actor::Actor;
use node_core::telemetry::log::now_ms;
use proto::admin::time::ClusterTime;

use super::status::Monitors;
use crate::access::providers;
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};

/// Largest difference between this node's clock and those of most voters, in milliseconds. Their reports are some
/// seconds old, and a time that is ahead advances at half speed.
const MAX_OWN_DIFFERENCE_MS: u64 = 90_000;

#[boxed]
pub async fn show(control: &Control, actor: &Actor, monitors: Monitors) -> Result<ClusterTime> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let ahead_ms = monitors.problems.time_ahead_ms().await?;
    Ok(ClusterTime {
        cluster_ms: control.registry.clock.now_ms(),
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
    control.require_level(format_level::TIME_REWIND).await?;
    let (clock, metadata) = (&control.registry.clock, &control.metadata);
    let set_back_ms = monitors.problems.time_ahead_ms().await?;
    if let Some(ahead_ms) = set_back_ms {
        if clock.now_ms().saturating_sub(ahead_ms).abs_diff(now_ms()) > MAX_OWN_DIFFERENCE_MS {
            return Err(Error::conflict(
                "the clock of this node differs from those of most voters: set it, or send the request to another node",
            ));
        }
        match control.propose(Command::RewindTime { to_ms: now_ms() }).await? {
            Response::Recounted { .. } | Response::Unchanged => {}
            _ => return Err(UNEXPECTED_RESPONSE),
        }
        metadata.tick().await?;
        metadata.wait_until_applied().await;
        clock.set(metadata.applied_log_time()?);
        if clock.now_ms() > now_ms() + MIN_REWIND_MS {
            return Err(Error::conflict(
                "the cluster's time is still ahead: check the clocks, and try again",
            ));
        }
        tracing::warn!(
            seconds = ahead_ms / 1000,
            by = actor.author().name,
            "the cluster's time was set back"
        );
    }
    // Also without a rewind, so that a repetition completes a repair that was interrupted.
    providers::redate_logouts(control, actor, clock.now_ms() / 1000).await?;
    Ok(ClusterTime { cluster_ms: clock.now_ms(), node_ms: now_ms(), ahead_ms: None, set_back_ms })
}
