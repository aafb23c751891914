//! The scrub of the node that responds.

use std::sync::Arc;

use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use proto::admin::Scrub;

use crate::storage::scrub::{ScrubPosition, ScrubState};
use crate::{Control, Result};

#[boxed]
pub async fn show(_: &Control, actor: &Actor, scrub: Arc<ScrubState>) -> Result<Scrub> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    Ok(scrub_status(scrub.position()))
}

/// Starts a pass without a rate limit, unless one is running.
#[boxed]
pub async fn start(_: &Control, actor: &Actor, scrub: Arc<ScrubState>) -> Result<Scrub> {
    actor.require_on_cluster(Action::ManageCluster)?;
    Ok(scrub_status(scrub.request_pass()))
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
