//! At the start of a node, ends the leadership that it had before the restart.

use proto::identity::NodeId;

use super::super::error::StorageError;
use super::super::raft_types::Vote;
use super::{LogStore, Record, SyncMode};

impl LogStore {
    /// Ends the leadership that `node` had when it stopped, so that it must be elected again. Blocks.
    ///
    /// openraft does so only in memory, and would report the stored vote as that of a leader.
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
