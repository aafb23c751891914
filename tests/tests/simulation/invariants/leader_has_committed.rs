//! I4: a leader has all entries that were committed in earlier terms. Checks that its log reaches the highest index
//! applied by any node in an earlier term.

use cluster::Role;

use super::NodeSnapshot;
use crate::simulation::world::SimulatedCluster;

/// Term and index of the latest entry that any node has applied.
#[derive(Default)]
pub(crate) struct LeaderHasCommitted(u64, u64);

impl LeaderHasCommitted {
    pub(crate) fn check(&mut self, world: &SimulatedCluster, seen: &NodeSnapshot) {
        if seen.applied.index > self.1 {
            (self.0, self.1) = (seen.applied.term, seen.applied.index);
        }
        let status = &seen.status;
        if status.role == Role::Leader && status.term > self.0 && status.last_log_index < self.1 {
            let (term, last) = (status.term, status.last_log_index);
            world.violated(
                "I4",
                format!("leader {} of term {term} ends at {last}, not {}", seen.node, self.1),
            );
        }
    }
}
