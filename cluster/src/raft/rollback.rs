//! Guards the group against rolled-back disks: restored backups of a data directory, or snapshots of a machine.
//!
//! Such a node has forgotten votes and entries that it confirmed. If the cluster knows a later start of it, neither its
//! requests nor its replies count. A copy that was made since the last start cannot be recognized, and can help to elect
//! a leader that lacks committed entries. The nodes that have these entries then stop, instead of mixing two histories.
//! Edges take the state of the cluster instead ([`super::edge_log_sender`]).

use cluster_core::incarnation;
use openraft::raft::AppendEntriesRequest;
use proto::identity::NodeId;

use crate::storage::{LogId, StateStore, TypeConfig, Vote};

const OUTDATED: &str = "the node runs on an old copy of its data directory";
const DIVERGED: &str = "the metadata of this node has diverged from the cluster's";

/// Checks Raft's messages before Raft gets them. Each error is the reason for a refusal.
#[derive(Clone, Debug)]
pub(crate) struct RollbackGuard {
    /// Incarnation of this process.
    pub(crate) incarnation: u64,
    pub(crate) state: StateStore,
}

impl RollbackGuard {
    /// Checks the sender of a request or a reply. Incarnation 0: its release sends none.
    pub(super) fn check_peer(&self, peer: NodeId, incarnation: u64) -> Result<(), &'static str> {
        if self.state.divergence.get().is_some() {
            return Err(DIVERGED);
        }
        let record = self.state.node(peer).filter(|_| incarnation != 0);
        let is_outdated =
            record.is_some_and(|record| incarnation::is_outdated(incarnation, record.incarnation));
        if is_outdated { Err(OUTDATED) } else { Ok(()) }
    }

    /// Checks the vote in a reply. A vote for this node in a term that it does not remember proves that its own disk was
    /// rolled back. openraft would go on as the leader of that term, without the entries.
    pub(super) fn check_vote(&self, vote: Vote) -> Result<(), &'static str> {
        let log = &self.state.log;
        let is_own = log.owner() == Some(vote.leader_id.node_id);
        if is_own && log.vote().is_some_and(|known| known.leader_id < vote.leader_id) {
            let term = vote.leader_id.term;
            self.state
                .divergence
                .record(format!("it is an old copy that lacks its own election in term {term}"));
            return Err(DIVERGED);
        }
        Ok(())
    }

    pub(super) async fn check_append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), &'static str> {
        let sent = request.entries.iter().map(|entry| entry.log_id);
        self.check_log_ids(
            request.vote,
            request.prev_log_id.into_iter().chain(sent).chain(request.leader_commit),
        )?;
        let rewritten = self.state.log.first_rewritten(&request.entries).await;
        rewritten.map_or(Ok(()), |index| self.refuse_conflict(request.vote, index))
    }

    /// Returns this node's vote if it is later than that of `leader`. Then Raft must not get the request: it would refuse
    /// it, but still take its commit index, and apply entries that a later leader may lack.
    ///
    /// A vote that a crash can undo must not be told: see [`Self::check_vote`].
    pub(super) fn later_vote(&self, leader: Vote) -> Option<Vote> {
        self.state.log.synced_vote().filter(|own| *own > leader)
    }

    /// Checks ids from the log of the leader with this vote.
    pub(super) fn check_log_ids(
        &self,
        leader: Vote,
        log_ids: impl IntoIterator<Item = LogId>,
    ) -> Result<(), &'static str> {
        let conflict = log_ids.into_iter().find(|log_id| self.state.contradicts(*log_id));
        conflict.map_or(Ok(()), |log_id| self.refuse_conflict(leader, log_id.index))
    }

    fn refuse_conflict(&self, leader: Vote, index: u64) -> Result<(), &'static str> {
        // A former leader may lack committed entries, and Raft refuses it. The vote is read after the entries, so that it
        // is not older than they are.
        if Some(leader) < self.state.log.vote() {
            return Ok(());
        }
        self.state.divergence.record(format!(
            "its log differs from the leader's at or before entry {index}, which happens when a voter starts from an \
             old copy of its disk"
        ));
        Err(DIVERGED)
    }
}
