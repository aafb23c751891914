//! Chooses the next change of the Raft voters: at most one change at a time.
//!
//! A single node votes alone. Of two nodes, both vote, although writes then stop if either fails: with a single voter,
//! one lost disk could lose acknowledged writes, which must never happen. Three or four nodes have 3 voters, larger
//! clusters have 5: a fourth or sixth voter would only make majorities larger. If only 3 of 5 nodes are healthy, 3
//! voters remain, which survive one more failure.
//!
//! The leader keeps its vote if it may vote, because writes stop for a moment when another node takes over. Only pinned
//! nodes have precedence over the leader.

use std::collections::{BTreeMap, BTreeSet};

use derive_more::Display;
use proto::identity::{NodeId, Region, Zone};

use crate::record::{NodeKind, NodeRecord, NodeState, VoterPin};

/// State of a node as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub node: NodeId,
    /// Region and zone: nodes in the same zone may fail together.
    pub location: (Region, Zone),
    /// Edges never vote.
    pub kind: NodeKind,
    /// Only active nodes become voters.
    pub state: NodeState,
    /// Operator override: the node always votes, or never.
    pub pin: Option<VoterPin>,
    pub voter_status: VoterStatus,
    pub is_leader: bool,
    /// Time since the leader last heard from the node; 0 for a healthy node.
    pub silent_ms: u64,
}

/// Whether a node votes, or could vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoterStatus {
    Voter,
    /// The node does not vote, but its log is recent enough to vote at once.
    CaughtUp,
    /// The node does not vote, and its log is too far behind.
    Behind,
}

impl NodeStatus {
    /// Combines a node's record with what the leader observed. `is_leader` is false.
    pub fn new(node: NodeId, record: &NodeRecord, voter_status: VoterStatus, silent_ms: u64) -> Self {
        let location = (record.region.clone(), record.zone.clone());
        Self {
            node,
            location,
            kind: record.kind,
            state: record.state,
            pin: record.pin,
            voter_status,
            is_leader: false,
            silent_ms,
        }
    }

    /// Describes a member of the Raft group whose node record was deleted.
    pub fn removed(node: NodeId, location: (Region, Zone), voter_status: VoterStatus) -> Self {
        Self {
            node,
            location,
            kind: NodeKind::Full,
            state: NodeState::Lost,
            pin: None,
            voter_status,
            is_leader: false,
            silent_ms: 0,
        }
    }

    fn may_vote(&self) -> bool {
        self.kind == NodeKind::Full
            && self.state == NodeState::Active
            && self.pin != Some(VoterPin::Never)
            && self.voter_status != VoterStatus::Behind
    }

    /// Returns whether the node is healthy. A voter may be silent for up to `grace_ms`, another node not at all.
    fn is_healthy(&self, grace_ms: u64) -> bool {
        self.silent_ms <= if self.voter_status == VoterStatus::Voter { grace_ms } else { 0 }
    }
}

/// Next change of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// The voters are right, or cannot be improved now.
    Keep,
    /// Make a node a voter.
    Promote { node: NodeId, reason: Reason },
    /// Take the vote from a node. It still follows the log.
    Demote { node: NodeId, reason: Reason },
    /// Replace one voter by another in a single change, so that the group is never smaller in between.
    Replace { demote: NodeId, promote: NodeId, reason: Reason },
}

/// Why the voters change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Reason {
    #[display("the cluster has enough nodes for more voters")]
    MoreNodes,
    #[display("the cluster has too few healthy nodes for so many voters")]
    FewerNodes,
    #[display("an operator pinned the node's vote")]
    Pinned,
    #[display("the voter is draining, lost or removed")]
    NotToVote,
    #[display("the voter did not respond for too long")]
    Away,
    #[display("the voters should be in more zones")]
    Zones,
}

/// Returns the next change of the voters. A voter that is silent for longer than `grace_ms` is replaced.
pub fn next_change(nodes: &[NodeStatus], grace_ms: u64) -> Plan {
    let nodes: BTreeMap<NodeId, &NodeStatus> = nodes.iter().map(|status| (status.node, status)).collect();
    let target = target_voters(&nodes, grace_ms);
    // No node can vote, so no change would help.
    if target.is_empty() {
        return Plan::Keep;
    }
    let voters: BTreeSet<NodeId> =
        nodes.values().filter(|node| node.voter_status == VoterStatus::Voter).map(|node| node.node).collect();
    let joining = target.difference(&voters).find_map(|node| nodes.get(node));
    // The least suitable voter leaves first: one that must not vote, then one that is silent.
    let leaving = voters
        .difference(&target)
        .filter_map(|node| nodes.get(node))
        .min_by_key(|node| (node.may_vote(), node.is_healthy(grace_ms), node.node));
    match (joining, leaving) {
        (None, None) => Plan::Keep,
        (Some(joining), None) => Plan::Promote { node: joining.node, reason: promotion_reason(joining) },
        (None, Some(leaving)) => {
            Plan::Demote { node: leaving.node, reason: demotion_reason(leaving, grace_ms) }
        }
        (Some(joining), Some(leaving)) => {
            let reason = match demotion_reason(leaving, grace_ms) {
                Reason::FewerNodes if joining.pin == Some(VoterPin::Always) => Reason::Pinned,
                Reason::FewerNodes => Reason::Zones,
                reason => reason,
            };
            Plan::Replace { demote: leaving.node, promote: joining.node, reason }
        }
    }
}

fn promotion_reason(joining: &NodeStatus) -> Reason {
    if joining.pin == Some(VoterPin::Always) { Reason::Pinned } else { Reason::MoreNodes }
}

fn demotion_reason(leaving: &NodeStatus, grace_ms: u64) -> Reason {
    if leaving.pin == Some(VoterPin::Never) {
        Reason::Pinned
    } else if !leaving.may_vote() {
        Reason::NotToVote
    } else if !leaving.is_healthy(grace_ms) {
        Reason::Away
    } else {
        Reason::FewerNodes
    }
}

/// Returns how many of this number of healthy nodes vote.
pub fn group_size(nodes: usize) -> usize {
    match nodes {
        0..=2 => nodes,
        3 | 4 => 3,
        _ => 5,
    }
}

/// Returns the nodes that should vote after all changes.
fn target_voters(nodes: &BTreeMap<NodeId, &NodeStatus>, grace_ms: u64) -> BTreeSet<NodeId> {
    // A silent node does not become a voter, and must not make the group look larger.
    let is_usable = |node: &&NodeStatus| {
        node.may_vote() && (node.voter_status == VoterStatus::Voter || node.is_healthy(grace_ms))
    };
    let mut candidates: Vec<&NodeStatus> = nodes.values().copied().filter(is_usable).collect();
    let healthy = candidates.iter().filter(|node| node.is_healthy(grace_ms)).count();
    let size = if healthy == 3 { 3 } else { group_size(candidates.len()) };
    let mut target = BTreeSet::new();
    let mut locations = Vec::new();
    while target.len() < size {
        let voters_nearby =
            |node: &NodeStatus| locations.iter().filter(|location| **location == &node.location).count();
        let best = candidates.iter().enumerate().min_by_key(|(_, node)| {
            let is_pinned = node.pin == Some(VoterPin::Always);
            let votes = node.voter_status == VoterStatus::Voter;
            (!node.is_healthy(grace_ms), !is_pinned, !node.is_leader, voters_nearby(node), !votes, node.node)
        });
        let Some((index, _)) = best else { break };
        let voter = candidates.remove(index);
        locations.push(&voter.location);
        target.insert(voter.node);
    }
    target
}

#[cfg(test)]
#[path = "voters_test.rs"]
mod tests;
