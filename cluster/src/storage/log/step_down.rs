//! At the start of a node, ends the leadership that it had before the restart.

use openraft::Vote;
use proto::identity::NodeId;

use super::super::error::StorageError;
use super::{LogStore, Record, SyncMode};

impl LogStore {
    /// Ends the leadership that `node` had when it stopped, so that it must be elected again. Blocks.
    ///
    /// Otherwise openraft continues as the leader of the same term (0.9.25, `Engine::startup`). Its reads would then
    /// miss entries that were acknowledged before the stop but whose commit is not known yet. It would also write new
    /// entries under the indices of entries that it had already sent but not yet written to its own disk.
    ///
    /// This is safe: the term stays the same, nothing more is written in it, and an election starts a higher one.
    pub(crate) fn step_down(&self, node: NodeId) -> Result<(), StorageError> {
        match self.head().vote {
            Some(vote) if vote.committed && vote.leader_id.node_id == node.get() => {
                let vote = Vote { committed: false, ..vote };
                self.write_blocking(&[Record::Vote(vote)], SyncMode::Now)
            }
            _ => Ok(()),
        }
    }
}
