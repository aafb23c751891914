//! I25: after the faults, there is a leader within 10 s, writes are accepted, all nodes have applied all entries, and
//! all blobs have enough copies. Each stage has its own time limit, so that a failure names the stage.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Metadata, Role};

use crate::simulation::world::SimulatedCluster;

/// Longest simulated time until there is a leader.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest simulated time for each later stage.
pub(crate) const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(40);

/// Returns the ready leader with the highest term.
pub(crate) fn leader(world: &SimulatedCluster) -> Option<Metadata> {
    let up = world.up().into_iter().filter_map(|node| world.metadata(node));
    let leads = up.filter(|metadata| metadata.status().role == Role::Leader && metadata.status().ready);
    leads.max_by_key(|metadata| metadata.status().term)
}

/// Waits for a leader that accepts writes.
pub(crate) async fn writes(world: &Arc<SimulatedCluster>) -> bool {
    until(world, "a leader accepts writes", LEADER_TIMEOUT, async || match leader(world) {
        Some(leader) => leader.tick().await.is_ok(),
        None => false,
    })
    .await
}

/// Waits until `holds` returns true. After the time limit, reports a violation of I25.
pub(crate) async fn until(
    world: &Arc<SimulatedCluster>,
    what: &str,
    timeout: Duration,
    mut holds: impl AsyncFnMut() -> bool,
) -> bool {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let held = tokio::time::timeout(timeout, waiting).await.is_ok();
    if !held {
        world.violated("I25", format!("{what}: not within {} s after the faults", timeout.as_secs()));
    }
    held
}
