//! Transfers the leadership when an operator asks for it.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use proto::identity::NodeId;

use super::{Metadata, leader};
use crate::raft;

/// Maximum number of attempts. While there are many writes, an attempt can fail because the new leader lacks the newest
/// entry.
const MAX_ATTEMPTS: usize = 5;

impl Metadata {
    /// Transfers the leadership to the voter `to`; `None`: to the voter with the most log entries. Returns whether
    /// `to`, or else any other node, leads now. Works only at the leader. Dropping the future is safe, but the change
    /// may still take effect.
    pub fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'_, bool> {
        async move {
            let leader::RaftContext { node, raft, transport, .. } = &self.inner.group;
            for _ in 0..MAX_ATTEMPTS {
                let is_done =
                    raft::transfer_leadership(raft, node.get(), to.map(NodeId::get), transport).await;
                if is_done || self.leader() != Some(*node) {
                    break;
                }
            }
            self.leader().is_some_and(|leader| to.map_or(leader != *node, |to| leader == to))
        }
        .boxed()
    }
}
