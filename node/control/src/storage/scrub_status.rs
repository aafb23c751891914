//! The scrub of the node that responds.

use cluster_core::access::Action;
use proto::admin::Scrub;

use crate::storage::scrub::ScrubPosition;
use crate::{Control, Result};
use node_core::auth::actor::Actor;

pub async fn show(control: &Control, actor: &Actor) -> Result<Scrub> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    Ok(scrub_status(control.node.scrub.position()))
}

/// Starts a pass without a rate limit, unless one is running.
pub async fn start(control: &Control, actor: &Actor) -> Result<Scrub> {
    actor.require_on_cluster(Action::ManageCluster)?;
    Ok(scrub_status(control.node.scrub.request_pass()))
}

fn scrub_status(position: ScrubPosition) -> Scrub {
    Scrub {
        running: position.is_running,
        unlimited: position.is_urgent,
        began_ms: (position.began_ms > 0).then_some(position.began_ms),
        checked_bytes: position.checked_bytes,
        found: position.found,
        passes: position.passes,
        ended_ms: position.ended_ms,
    }
}
