//! Tracks the members of the Raft group and the edges, and changes the membership at the leader.
//!
//! One change runs at a time. A joint configuration that an earlier leader left unfinished is completed first.
//! Other code decides which nodes should vote.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_core::record::NodeKind;
use cluster_core::state;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::rt::WatchReceiver as _;
use openraft::{BasicNode, ChangeMembers};
use proto::identity::NodeId;
use tokio::sync::{Semaphore, SemaphorePermit, watch};

use super::leader::{Leader, RaftContext};
use super::{SharedError, Unavailable};
use crate::raft;
use crate::raft::transport::Member;
use crate::storage::{Membership, StateStore};

/// Longest wait for a membership change. After that the change may still take effect.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Shortest time between two updates of the member list on an edge.
const EDGE_UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// A learner that lacks more entries than this cannot become a voter: commits would wait for it.
const MAX_LAG: u64 = 256;
/// `retain` argument of openraft: a node that loses its vote stays as a learner until it is removed.
const KEEP_AS_LEARNER: bool = true;

/// Nodes of the cluster as this node knows them. Group members come from the latest membership in its log,
/// committed or not. Edges come from their node records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub members: BTreeMap<NodeId, Member>,
    /// Voters. While a change is under way, the old and the new ones.
    pub voters: BTreeSet<NodeId>,
    /// Edges, which follow the log without being members of the Raft group.
    pub edges: BTreeSet<NodeId>,
}

impl Members {
    fn from_membership(membership: &Membership) -> Self {
        let members = membership.nodes().filter_map(|(node, basic)| Member::from_raft(*node, basic));
        Self {
            members: members.map(|member| (member.node, member)).collect(),
            voters: membership.voter_ids().filter_map(NodeId::new).collect(),
            edges: BTreeSet::new(),
        }
    }

    /// Adds the edges that have a node record.
    fn with_edges(mut self, state: &StateStore) -> Self {
        // An unreadable state is reported, and stops this node, elsewhere.
        let nodes = state.reader().ok().and_then(|reader| state::node::nodes(&reader).ok());
        for (node, record) in nodes.unwrap_or_default() {
            let Some(address) = record.address().filter(|_| record.kind == NodeKind::Edge) else { continue };
            if let Entry::Vacant(entry) = self.members.entry(node) {
                entry.insert(Member { node, address: address.to_string() });
                self.edges.insert(node);
            }
        }
        self
    }

    /// Iterates over all nodes, voters first. A joining node that learns only some of them must know every
    /// voter, because it accepts requests from known nodes only, even from a leader.
    pub fn voters_first(&self) -> impl Iterator<Item = &Member> {
        let members = |are_voters| {
            self.members.values().filter(move |member| self.voters.contains(&member.node) == are_voters)
        };
        members(true).chain(members(false))
    }
}

/// Why a membership change failed, or may have failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MembershipError {
    #[error("this node is not the leader")]
    NotLeader,
    #[error("another membership change is in progress")]
    InProgress,
    #[error("node {0} is not a member: add it before it can vote")]
    NotAMember(NodeId),
    #[error("node {node} lacks {lag} log entries: wait until it has caught up")]
    Behind { node: NodeId, lag: u64 },
    #[error("at least one node must vote")]
    NoVoter,
    /// The change can be retried. It may also still take effect.
    #[error("the membership cannot be changed now: {0}")]
    Unavailable(Unavailable),
    #[error("the metadata storage of this node failed")]
    StorageFailed(#[source] SharedError),
}

#[derive(Debug)]
pub(super) struct MembershipChanger {
    group: RaftContext,
    change_slot: Semaphore,
}

impl MembershipChanger {
    pub(super) fn new(group: RaftContext) -> Self {
        Self { group, change_slot: Semaphore::new(1) }
    }

    fn reserve_change(&self) -> Result<SemaphorePermit<'_>, MembershipError> {
        if self.group.leader() != Leader::ThisNode {
            return Err(MembershipError::NotLeader);
        }
        self.change_slot.try_acquire().map_err(|_| MembershipError::InProgress)
    }

    fn membership(&self) -> Membership {
        self.group.raft.metrics().borrow_watched().membership_config.membership().clone()
    }

    pub(super) async fn add_learner(&self, member: Member) -> Result<(), MembershipError> {
        let _permit = self.reserve_change()?;
        self.complete_joint_change().await?;
        let node = BasicNode { addr: member.address };
        let current = self.membership().get_node(&member.node.get()).cloned();
        if current.as_ref() == Some(&node) {
            return Ok(());
        }
        let nodes = BTreeMap::from([(member.node.get(), node)]);
        // openraft warns that `SetNodes` can make two nodes vote as one if an address is wrong. Here this
        // cannot happen, because the transport identifies a member by its key.
        let change = if current.is_some() { ChangeMembers::SetNodes } else { ChangeMembers::AddNodes };
        self.change_membership(change(nodes)).await
    }

    pub(super) async fn apply_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), MembershipError> {
        let _permit = self.reserve_change()?;
        self.complete_joint_change().await?;
        let (own, current) = (self.group.node, Members::from_membership(&self.membership()).voters);
        if !current.contains(&own) || voters.contains(&own) {
            return self.set_voters(voters).await;
        }
        // Without a vote this leader would keep leading, and would commit with majorities that it is not part of. So
        // another node takes over first and makes the change.
        if current.len() == 1 {
            return self.set_voters(voters.into_iter().chain([own]).collect()).await;
        }
        self.group.transfer_leadership(None).await;
        Err(MembershipError::NotLeader)
    }

    pub(super) async fn remove(&self, node: NodeId) -> Result<(), MembershipError> {
        let _permit = self.reserve_change()?;
        if node == self.group.node {
            // The next leader then removes this node.
            self.group.transfer_leadership(None).await;
            return Err(MembershipError::NotLeader);
        }
        self.complete_joint_change().await?;
        let Members { members, mut voters, .. } = Members::from_membership(&self.membership());
        if voters.remove(&node) {
            self.set_voters(voters).await?;
        }
        if !members.contains_key(&node) {
            return Ok(());
        }
        self.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([node.get()]))).await
    }

    async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), MembershipError> {
        if voters.is_empty() {
            return Err(MembershipError::NoVoter);
        }
        let current = Members::from_membership(&self.membership());
        if current.voters == voters {
            return Ok(());
        }
        for node in &voters {
            if !current.members.contains_key(node) {
                return Err(MembershipError::NotAMember(*node));
            }
            let lag = self.lag(*node);
            if !current.voters.contains(node) && lag > MAX_LAG {
                return Err(MembershipError::Behind { node: *node, lag });
            }
        }
        tracing::info!(?voters, "changing the voters");
        let voters = voters.into_iter().map(NodeId::get).collect();
        self.change_membership(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    fn lag(&self, node: NodeId) -> u64 {
        if node == self.group.node {
            return 0;
        }
        let metrics = self.group.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        match metrics.replication.as_ref().and_then(|replication| *replication.get(&node.get())?) {
            Some(matching) => last.saturating_sub(matching.index),
            None => last.saturating_add(MAX_LAG),
        }
    }

    async fn complete_joint_change(&self) -> Result<(), MembershipError> {
        let membership = self.membership();
        match membership.get_joint_config().as_slice() {
            [_, after] => self.change_membership(ChangeMembers::ReplaceAllVoters(after.clone())).await,
            _ => Ok(()),
        }
    }

    async fn change_membership(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), MembershipError> {
        let changed = self.group.raft.change_membership(change, KEEP_AS_LEARNER);
        match tokio::time::timeout(CHANGE_TIMEOUT, changed).await {
            Ok(Ok(written)) => {
                // The next change starts from Raft's metrics, which are updated after the reply.
                let metrics = self.group.raft.wait(Some(CHANGE_TIMEOUT));
                let _ = metrics.applied_index_at_least(Some(written.log_id.index), "a membership").await;
                Ok(())
            }
            Ok(Err(RaftError::APIError(error))) => Err(match error {
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => {
                    MembershipError::NotLeader
                }
                ClientWriteError::PreconditionFailed(_) => MembershipError::InProgress,
                ClientWriteError::ChangeMembershipError(error) => match error {
                    ChangeMembershipError::EmptyMembership(_) => MembershipError::NoVoter,
                    ChangeMembershipError::LearnerNotFound(missing) => NodeId::new(missing.node_id)
                        .map_or(MembershipError::NoVoter, MembershipError::NotAMember),
                    // An earlier entry is not committed yet. The remaining errors concern custom quorum rules.
                    _ => MembershipError::InProgress,
                },
            }),
            Ok(Err(RaftError::Fatal(fatal))) => Err(MembershipError::StorageFailed(Arc::new(fatal))),
            Err(_) => Err(MembershipError::Unavailable(Unavailable::TimedOut)),
        }
    }
}

/// Updates `members` whenever the membership or the record of a node changes, until Raft stops.
pub(super) async fn watch_members(group: RaftContext, members: watch::Sender<Members>) {
    let (mut roles, mut nodes) =
        (raft::RoleChanges::new(&group.raft), group.state.apply_notifier.node_changes());
    loop {
        nodes.mark_unchanged();
        let current = Members::from_membership(roles.membership()).with_edges(&group.state);
        let is_edge = current.edges.contains(&group.node);
        members.send_if_modified(|members| {
            let is_new = *members != current;
            *members = current;
            is_new
        });
        if is_edge {
            // While hundreds of edges join, each edge would otherwise rebuild its list at every join.
            tokio::time::sleep(EDGE_UPDATE_INTERVAL).await;
        }
        let changed = tokio::select! {
            changed = roles.next() => changed,
            changed = nodes.changed() => changed.ok(),
        };
        if changed.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_listed_before_other_members() {
        let node = |number| NodeId::new(number).expect("a node");
        let members =
            (1..=20).map(|number| (node(number), Member { node: node(number), address: String::new() }));
        let voters = BTreeSet::from([node(19), node(20)]);
        let members = Members { members: members.collect(), voters, edges: BTreeSet::new() };
        let listed: Vec<_> = members.voters_first().map(|member| member.node.get()).collect();
        assert_eq!(listed[..3], [19, 20, 1]);
        assert_eq!(listed.len(), 20);
    }
}
