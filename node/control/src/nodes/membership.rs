//! The leader's maintenance of the Raft group. All full nodes are members, nodes without a record are removed, the
//! plan chooses the voters, and nodes that are away for long are no longer homes of blobs. A node that lost its disk
//! and joined again replaces its earlier record.
//!
//! Each step is one change, so the next leader can continue at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cluster::{Member, Members, MembershipError, Metadata};
use cluster_core::command::node::Removal;
use cluster_core::command::{Command, ImageCommand, NodeCommand, Response};
use cluster_core::plan::voters::{self, NodeStatus, Plan, VoterStatus};
use cluster_core::record::{NodeKind, NodeRecord, NodeState};
use cluster_core::state;
use macros::boxed;
use member::secrets::{SecretStore, SecretsError};
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::log::error_chain;
use store::RegistryError;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time without progress after which a node is no longer a home. Enough for a restart or a kernel update.
const LOST_AFTER: Duration = Duration::from_secs(600);
/// Like [`LOST_AFTER`], for a node that joined again without its earlier disk.
const REPLACED_LOST_AFTER: Duration = Duration::from_secs(10);
/// Time between attempts to remove a replaced node, whose copies are made again meanwhile.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(5);
/// Time in milliseconds after which an absent voter loses its vote.
const VOTER_GRACE_MS: u64 = 60_000;
/// Shorter absences are ignored. In milliseconds.
const MIN_ABSENCE_MS: u64 = 5_000;
/// Maximum number of log entries that a learner may lack to become a voter.
const MAX_LEARNER_LAG: u64 = 100;
/// Blobs whose copies are recounted in one log entry.
const RECOUNT_BATCH_SIZE: u32 = 1000;
/// Images that are read in one log entry to count the sizes of repositories.
const SIZE_BATCH_SIZE: u32 = 1000;

pub struct Membership {
    metadata: Metadata,
    secrets: SecretStore,
    /// Last matching index of each follower, and the time at which it last changed. The time is that of this process:
    /// it only delays decisions, which are checked when they are applied.
    progress: BTreeMap<NodeId, (Option<u64>, Instant)>,
    last_removal: Option<Instant>,
}

impl PeriodicTask for Membership {
    const NAME: &'static str = "membership";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        match self.maintain().await {
            Ok(()) => Ok(()),
            Err(MaintenanceError::Registry(error)) => Err(error.into()),
            Err(MaintenanceError::Secrets(error)) => Err(error.into()),
            Err(MaintenanceError::Membership(error)) => {
                tracing::debug!(reason = %error_chain(&error), "cannot change the members of the cluster yet");
                Ok(())
            }
        }
    }

    fn on_follower(&mut self) {
        self.progress.clear();
    }
}

impl Membership {
    pub fn new(metadata: Metadata, secrets: SecretStore) -> Self {
        Self { metadata, secrets, progress: BTreeMap::new(), last_removal: None }
    }

    async fn maintain(&mut self) -> Result<(), MaintenanceError> {
        let read_state = || {
            let reader = self.metadata.read_local()?;
            let is_recounting = state::copies::is_recounting(&reader)?;
            let are_sizes_counted = state::usage::are_all_counted(&reader)?;
            Ok::<_, RegistryError>((state::node::nodes(&reader)?, is_recounting, are_sizes_counted))
        };
        let (nodes, is_recounting, are_sizes_counted) = read_state()?;
        if nodes.is_empty() {
            return Ok(());
        }
        if is_recounting {
            self.propose(Command::RecountCopies { limit: RECOUNT_BATCH_SIZE }).await?;
        }
        if !are_sizes_counted {
            self.propose(ImageCommand::CountSizes { limit: SIZE_BATCH_SIZE }.into()).await?;
        }
        self.record_progress();
        self.update_node_states(&nodes).await?;
        self.remove_replaced(&nodes).await?;
        self.align_members(&nodes).await?;
        self.choose_voters(&nodes).await
    }

    fn record_progress(&mut self) {
        let status = self.metadata.status();
        let now = Instant::now();
        for follower in &status.followers {
            let Some(node) = NodeId::new(follower.node) else { continue };
            let last = self.progress.entry(node).or_insert((None, now));
            if follower.lag == 0 || follower.matching_index > last.0 {
                *last = (follower.matching_index, now);
            }
        }
    }

    /// Returns the time since `node` last made progress. Zero for the leader itself.
    fn absence(&self, node: NodeId) -> Duration {
        self.progress.get(&node).map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    async fn update_node_states(&self, nodes: &[(NodeId, NodeRecord)]) -> Result<(), MaintenanceError> {
        let leader = self.metadata.status().node;
        for (node, record) in nodes {
            let is_replaced = is_replaced(record, nodes);
            let limit = if is_replaced { REPLACED_LOST_AFTER } else { LOST_AFTER };
            // The leader does not know the progress of edges, and does not need it.
            let has_responded = self.progress.get(node).is_some_and(|(index, _)| index.is_some())
                || node.get() == leader
                || record.kind == NodeKind::Edge;
            let contact = match has_responded {
                _ if self.absence(*node) >= limit => Contact::Absent,
                true => Contact::Responds,
                false => Contact::Unknown,
            };
            let Some(state) = next_state(record.state, contact) else { continue };
            if state == NodeState::Active {
                tracing::info!(node.id = %node, "a lost node is back: its copies count again");
            } else if is_replaced {
                tracing::warn!(node.id = %node, "a node has joined again without its disk, so its copies are made again");
            } else {
                tracing::warn!(
                    node.id = %node,
                    "a node has been away for 10 minutes, so other nodes make its copies: start it, or remove it with \
                     `shoal node remove`"
                );
            }
            self.propose(Command::Node(Box::new(NodeCommand::SetState { node: *node, state }))).await?;
        }
        Ok(())
    }

    /// Removes the earlier record of a node that lost its disk, once no blob needs its copies.
    async fn remove_replaced(&mut self, nodes: &[(NodeId, NodeRecord)]) -> Result<(), MaintenanceError> {
        let mut lost = nodes.iter().filter(|(_, record)| record.state == NodeState::Lost);
        let Some((node, _)) = lost.find(|(_, record)| is_replaced(record, nodes)) else { return Ok(()) };
        if self.last_removal.is_some_and(|last| last.elapsed() < REMOVAL_INTERVAL) {
            return Ok(());
        }
        self.last_removal = Some(Instant::now());
        let find_needed = || {
            let reader = self.metadata.read_local()?;
            let needed =
                state::needed_copies::needed_copies(&reader, *node, state::log_time(&reader)?, None, 1)?;
            Ok::<_, RegistryError>(needed.items.first().copied())
        };
        if find_needed()?.is_some() {
            return Ok(());
        }
        let remove = NodeCommand::Remove { node: *node, removal: Removal::Drained };
        let removed = self.metadata.propose(Command::Node(Box::new(remove))).await;
        if removed.map_err(RegistryError::from)? == Response::NodeRemoved {
            tracing::info!(node.id = %node, "removed the record of a node that lost its disk and joined again");
        }
        Ok(())
    }

    /// Makes exactly the full nodes members of the group, with their present addresses.
    async fn align_members(&self, nodes: &[(NodeId, NodeRecord)]) -> Result<(), MaintenanceError> {
        let Members { members, edges, .. } = self.metadata.members().borrow().clone();
        let full: Vec<_> = nodes.iter().filter(|(_, record)| record.kind == NodeKind::Full).collect();
        for (node, record) in &full {
            let Some(address) = record.address().map(|address| address.to_string()) else { continue };
            if members.get(node).is_none_or(|member| member.address != address) {
                tracing::info!(node.id = %node, address, "member added or moved");
                self.metadata.add_learner(Member { node: *node, address }).await?;
            }
        }
        let is_full = |node: &NodeId| full.iter().any(|(other, _)| other == node);
        for node in members.keys().filter(|node| !edges.contains(node) && !is_full(node)) {
            tracing::info!(node.id = %node, "member removed");
            self.metadata.remove_member(*node).await?;
        }
        Ok(())
    }

    /// Applies one change of the voters, if the plan has one.
    async fn choose_voters(&self, nodes: &[(NodeId, NodeRecord)]) -> Result<(), MaintenanceError> {
        let status = self.metadata.status();
        let is_behind = |node: &NodeId| {
            // This node is the leader, so it is never behind, even without a vote.
            if node.get() == status.node {
                return false;
            }
            let follower = status.followers.iter().find(|follower| follower.node == node.get());
            follower
                .is_none_or(|follower| follower.matching_index.is_none() || follower.lag > MAX_LEARNER_LAG)
        };
        let status_of = |(node, record): &(NodeId, NodeRecord)| {
            let vote = match status.voters.contains(&node.get()) {
                true => VoterStatus::Voter,
                false if is_behind(node) => VoterStatus::Behind,
                false => VoterStatus::CaughtUp,
            };
            let absence_ms = u64::try_from(self.absence(*node).as_millis()).unwrap_or(u64::MAX);
            // Progress is checked only now and then, so a short time without it is no absence.
            let silent_ms = if absence_ms < MIN_ABSENCE_MS { 0 } else { absence_ms };
            // The job runs only on the leader.
            let is_leader = node.get() == status.node;
            NodeStatus { is_leader, ..NodeStatus::new(*node, record, vote, silent_ms) }
        };
        let statuses: Vec<NodeStatus> = nodes.iter().map(status_of).collect();
        let (demoted, promoted, reason) = match voters::next_change(&statuses, VOTER_GRACE_MS) {
            Plan::Keep => return Ok(()),
            Plan::Promote { node, reason } => (None, Some(node), reason),
            Plan::Demote { node, reason } => (Some(node), None, reason),
            Plan::Replace { demote, promote, reason } => (Some(demote), Some(promote), reason),
        };
        let voters = statuses.iter().filter(|status| status.voter_status == VoterStatus::Voter);
        let voters = voters.map(|status| status.node).filter(|node| Some(*node) != demoted);
        let voters: BTreeSet<NodeId> = voters.chain(promoted).collect();
        if !self.secrets.share_with(&voters).await? {
            tracing::debug!(?voters, "too few of the next voters have the encryption keys yet");
            return Ok(());
        }
        tracing::info!(?voters, %reason, "voters changed");
        Ok(self.metadata.apply_voters(voters).await?)
    }

    async fn propose(&self, command: Command) -> Result<(), MaintenanceError> {
        self.metadata.propose(command).await.map_err(RegistryError::from)?;
        Ok(())
    }
}

/// The leader's knowledge of whether a node runs.
#[derive(Clone, Copy)]
enum Contact {
    Responds,
    /// The node has not responded to this leader, which was elected only recently.
    Unknown,
    Absent,
}

/// Returns the state that a node gets. `None`: its state stays.
fn next_state(state: NodeState, contact: Contact) -> Option<NodeState> {
    match (state, contact) {
        (NodeState::Active, Contact::Absent) => Some(NodeState::Lost),
        (NodeState::Lost, Contact::Responds) => Some(NodeState::Active),
        _ => None,
    }
}

/// Returns whether one of the nodes joined later in the place of this one.
fn is_replaced(record: &NodeRecord, nodes: &[(NodeId, NodeRecord)]) -> bool {
    nodes.iter().any(|(_, later)| later.replaces(record))
}

/// Reason why a check ended early.
#[derive(Debug, thiserror::Error)]
enum MaintenanceError {
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error(transparent)]
    Secrets(#[from] SecretsError),
    /// Failed change of the members, which often succeeds later.
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_node_stays_lost_under_a_new_leader_until_it_responds() {
        assert_eq!(next_state(NodeState::Active, Contact::Unknown), None);
        assert_eq!(next_state(NodeState::Active, Contact::Absent), Some(NodeState::Lost));
        assert_eq!(next_state(NodeState::Lost, Contact::Unknown), None);
        assert_eq!(next_state(NodeState::Lost, Contact::Responds), Some(NodeState::Active));
    }
}
