//! I24: after a failed sync, a node does not sync the same file again before its restart, so it acknowledges no write.

use crate::simulation::world::SimulatedCluster;

pub(crate) fn check(world: &SimulatedCluster) {
    for (id, node) in world.nodes().iter() {
        if let Some(file) = node.disk.retried() {
            world.violated("I24", format!("node {id} synced {file} again after a failure"));
        }
    }
}
