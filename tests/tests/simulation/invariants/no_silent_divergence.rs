//! Ready nodes that are in contact have the same state, even after a disk was rolled back. Without a rollback, no node
//! reports a divergence.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;

use super::equal_states;
use crate::simulation::world::SimulatedCluster;

pub(crate) const NAME: &str = "divergence";
/// Number of comparisons, of which one must find equal states. Jobs keep writing, so nodes can be an entry apart.
const ATTEMPTS: usize = 30;

pub(crate) fn check_no_alarm(world: &SimulatedCluster) {
    for node in world.up() {
        let Some(metadata) = world.metadata(node) else { continue };
        if metadata.diverged().is_some() || metadata.differs_from_leader() {
            world.violated(NAME, format!("node {node} raises a false alarm: {:?}", metadata.diverged()));
        }
    }
}

/// Compares the whole states of all ready nodes. All links must work.
pub(crate) async fn check_ready_nodes(world: &SimulatedCluster) {
    for _ in 0..ATTEMPTS {
        let nodes = world.up().into_iter().filter_map(|node| world.metadata(node));
        // The conditions of `/readyz`.
        let ready = join_all(nodes.map(|node| async move {
            let is_current = node.wait_until_current().await.is_ok();
            (is_current && !node.differs_from_leader() && !node.has_crashed()).then_some(node)
        }));
        let states = ready.await.into_iter().filter_map(|node| node?.read_local().ok());
        let hashes: Vec<_> = states.filter_map(|state| equal_states::hash(&state)).collect();
        if BTreeSet::from_iter(&hashes).len() <= 1 {
            return world.count("runs that end with several ready nodes", u64::from(hashes.len() > 1));
        }
        tokio::time::sleep(Duration::from_millis(170)).await;
    }
    world.violated(NAME, "ready nodes keep different states");
}
