//! Status of the cluster at one moment: state, members and their progress. Also converts node records to JSON.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use crate::names::kind_document;
use crate::{Control, Freshness, Result};
use cluster::{PeerStatus, StateReader, Status};
use cluster_core::node_report::RunningFetch;
use cluster_core::record::{NodeKind, NodeRecord, NodeState, VoterPin};
use cluster_core::state::totals::Totals;
use cluster_core::state::{self, Page, StateResult};
use proto::admin::{self, Node, NodeHealth, RaftRole, VotePin};
use proto::digest::Digest;
use proto::identity::{NodeId, RegistryId};

/// Time limit for a member's status.
const STATUS_TIMEOUT: Duration = Duration::from_millis(700);
/// Number of copies that are read at once to count them.
const PAGE_SIZE: usize = 1024;
/// If a drained node that still runs has more copies than this, all of them count as needed. Finding out which are
/// needed takes a read for each copy.
const MAX_CHECKED_COPIES: u64 = 10_000;

pub(crate) struct ClusterView {
    pub(crate) reader: StateReader,
    pub(crate) status: Status,
    /// Status of each node that responds.
    pub(crate) statuses: BTreeMap<NodeId, PeerStatus>,
    roles: BTreeMap<u64, RaftRole>,
    default_registry: RegistryId,
}

impl ClusterView {
    /// Reads the state, and requests the status of all members in parallel.
    pub(crate) async fn read(control: &Control) -> Result<Self> {
        Self::new(control, control.metadata.member_statuses(STATUS_TIMEOUT).await)
    }

    /// Requests the status of all members in parallel. Takes at most 0.7 s. Callers that accept old data share a
    /// recent result.
    pub(crate) async fn request_statuses(control: &Control) -> BTreeMap<NodeId, PeerStatus> {
        let fresh = control.metadata.member_statuses(STATUS_TIMEOUT);
        if control.freshness == Freshness::Current {
            return fresh.await;
        }
        let Ok(statuses) = control.recent_statuses.get(async { Ok::<_, Infallible>(fresh.await) }).await;
        statuses
    }

    /// Reads the state. `statuses` has the nodes that respond.
    pub(crate) fn new(control: &Control, statuses: BTreeMap<NodeId, PeerStatus>) -> Result<Self> {
        let status = control.metadata.status();
        let mut roles: BTreeMap<u64, RaftRole> =
            status.learners.iter().map(|node| (*node, RaftRole::Learner)).collect();
        roles.extend(status.voters.iter().map(|node| (*node, RaftRole::Voter)));
        roles.extend(status.leader.map(|node| (node, RaftRole::Leader)));
        let default_registry = control.default_registry().clone();
        Ok(Self { reader: control.metadata.read_local()?, status, roles, statuses, default_registry })
    }

    pub(crate) fn has_responded(&self, node: NodeId) -> bool {
        self.statuses.contains_key(&node)
    }

    fn role(&self, node: NodeId, record: &NodeRecord) -> RaftRole {
        match record.kind {
            NodeKind::Full => self.roles.get(&node.get()).copied().unwrap_or(RaftRole::Outside),
            NodeKind::Edge => RaftRole::Learner,
        }
    }

    /// Returns how many entries the node is behind the longest known log, which is the leader's if it responds.
    fn lag(&self, node: NodeId) -> Option<u64> {
        let newest = self.statuses.values().map(|status| status.last_log_index).max()?;
        self.statuses.get(&node).map(|status| newest.saturating_sub(status.applied_index))
    }

    fn report(&self, node: NodeId) -> admin::NodeReport {
        let Some(PeerStatus { report, .. }) = self.statuses.get(&node) else {
            return admin::NodeReport::default();
        };
        admin::NodeReport {
            free_bytes: report.disk.map(|disk| disk.free_bytes),
            disk_usage: report.disk.and_then(|disk| disk.usage),
            disk_full_ms: report.disk.and_then(|disk| disk.full_ms),
            clock_seconds_ahead: report.clock_seconds_ahead,
            certificate_expires_ms: report.certificate.map(|certificate| certificate.expires_ms),
            fetches: report.fetches.iter().map(|fetch| self.fetch(fetch)).collect(),
            deltas: report.deltas,
        }
    }

    fn fetch(&self, fetch: &RunningFetch) -> admin::RunningFetch {
        // The name is only a hint, so an error must not hide the status.
        let repositories =
            state::blob::repositories_with_blob(&self.reader, &self.default_registry, &fetch.digest, 1);
        admin::RunningFetch {
            digest: fetch.digest.to_string(),
            repository: repositories.unwrap_or_default().first().map(ToString::to_string),
            size_bytes: fetch.size_bytes,
            received_bytes: fetch.received_bytes,
            from: fetch.from.iter().map(ToString::to_string).collect(),
        }
    }

    pub(crate) fn health(&self, node: NodeId, record: &NodeRecord) -> NodeHealth {
        let status = self.statuses.get(&node);
        NodeHealth {
            id: node.to_string(),
            name: record.name.clone(),
            kind: kind_document(record.kind),
            role: self.role(node, record),
            state: state_document(record.state),
            region: record.region.to_string(),
            zone: record.zone.to_string(),
            capacity_bytes: record.capacity_bytes,
            release: record.release.clone(),
            newest_level: record.levels.newest,
            term: status.map(|status| status.term),
            last_log_index: status.map(|status| status.last_log_index),
            applied_index: status.map(|status| status.applied_index),
            lag_entries: self.lag(node),
            report: self.report(node),
        }
    }

    pub(crate) fn describe(&self, node: NodeId, record: NodeRecord, totals: &Totals) -> Result<Node> {
        let copies = totals.copies.get(&node).copied().unwrap_or_default();
        let copies_needed = tokio::task::block_in_place(|| self.copies_needed(node, record.state, copies))?;
        Ok(Node {
            id: node.to_string(),
            name: record.name.clone(),
            addresses: record.addresses.iter().map(ToString::to_string).collect(),
            region: record.region.to_string(),
            zone: record.zone.to_string(),
            capacity_bytes: record.capacity_bytes,
            assigned_bytes: record.assigned_bytes,
            kind: kind_document(record.kind),
            state: state_document(record.state),
            role: self.role(node, &record),
            pin: record.pin.map(|pin| match pin {
                VoterPin::Always => VotePin::Always,
                VoterPin::Never => VotePin::Never,
            }),
            lag_entries: self.lag(node),
            copies,
            copies_needed,
            release: record.release,
            newest_level: record.levels.newest,
            joined_ms: record.joined_ms,
            labels: record.labels.into_iter().collect(),
            repositories: record.repositories,
            withholds_admin_passwords: record.withholds_admin_passwords,
            tls_names: record.tls_names.clone(),
            edge: None,
            report: self.report(node),
        })
    }

    /// Returns how many copies of a drained or lost node are still needed, which prevents its removal. `None`: the node
    /// is active, or the cluster is recounting copies after a change of its nodes.
    fn copies_needed(&self, node: NodeId, state: NodeState, copies: u64) -> Result<Option<u64>> {
        if state == NodeState::Active {
            return Ok(None);
        }
        let (reader, now_ms) = (&self.reader, state::log_time(&self.reader)?);
        if self.has_responded(node) {
            // A running node gives up its copies itself, after it has checked those of other nodes.
            if copies > MAX_CHECKED_COPIES {
                return Ok(Some(copies));
            }
            let used = |after: Option<&Digest>| {
                state::needed_copies::used_copies(reader, node, now_ms, after, PAGE_SIZE)
            };
            return count_all(used).map(Some);
        }
        if copies > 0 && state::copies::is_recounting(reader)? {
            return Ok(None);
        }
        let needed = |after: Option<&Digest>| {
            state::needed_copies::needed_copies(reader, node, now_ms, after, PAGE_SIZE)
        };
        count_all(needed).map(Some)
    }
}

fn state_document(state: NodeState) -> admin::NodeState {
    match state {
        NodeState::Active => admin::NodeState::Active,
        NodeState::Draining => admin::NodeState::Draining,
        NodeState::Lost => admin::NodeState::Lost,
    }
}

/// Counts the entries of a listing over all pages.
fn count_all(page: impl Fn(Option<&Digest>) -> StateResult<Page<Digest>, StateReader>) -> Result<u64> {
    let (mut after, mut count) = (None, 0);
    loop {
        let next = page(after.as_ref())?;
        count += next.items.len() as u64;
        match next.items.last() {
            Some(last) if next.more => after = Some(*last),
            _ => return Ok(count),
        }
    }
}
