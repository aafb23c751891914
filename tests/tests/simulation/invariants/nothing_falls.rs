//! I5: a node's term never decreases, even after a crash. Its applied index never decreases while it runs.

use std::collections::BTreeMap;

use cluster::Role;

use super::NodeSnapshot;
use crate::simulation::world::SimulatedCluster;

/// For each node: number of its start, term and applied index.
#[derive(Default)]
pub(crate) struct NothingFalls(BTreeMap<u64, (u64, u64, u64)>);

impl NothingFalls {
    /// Starts anew with a node whose disk was rolled back.
    pub(crate) fn forget(&mut self, node: u64) {
        self.0.remove(&node);
    }

    pub(crate) fn check(&mut self, world: &SimulatedCluster, seen: &NodeSnapshot) {
        if seen.status.role == Role::Stopped {
            return;
        }
        let now = (seen.life, seen.status.term, seen.applied.index);
        let before = self.0.insert(seen.node, now).unwrap_or((0, 0, 0));
        if now.1 < before.1 {
            world.violated(
                "I5",
                format!("the term of node {} fell from {} to {}", seen.node, before.1, now.1),
            );
        }
        if now.0 == before.0 && now.2 < before.2 {
            world.violated("I5", format!("node {} had applied {}, now {}", seen.node, before.2, now.2));
        }
    }
}
