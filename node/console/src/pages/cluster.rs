//! The cluster: whether clients can push and pull, problems with their remedies, nodes, jobs, and blobs that nodes
//! fetch from each other.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use proto::admin::edges::{EdgeInfo, FleetTraffic};
use proto::admin::job::JobSummary;
use proto::admin::{NodeHealth, NodeKind, NodeState, RaftRole, Status};

use super::disk::Disk;
use super::fetch::{FetchRow, NodeNames, node_name};
use super::fleet::FleetView;
use super::jobs::{JobRow, job_rows};
use super::overview::{ProblemRow, ServiceState, problem_rows};
use crate::frame::Frame;
use crate::text::{count, number, size};

/// Larger clusters are shown as counts, with only those nodes that have a problem.
const MAX_NODES: usize = 50;
const MAX_NODES_WITH_EDGES: usize = 12;
const MAX_FETCHES: usize = 50;

#[derive(Template)]
#[template(path = "cluster.html")]
pub struct ClusterPage {
    frame: Frame,
    summary: String,
    /// `None` at an edge.
    fleet: Option<FleetView>,
    state: ServiceState,
    problems: Vec<ProblemRow>,
    /// Counts by zone. Empty if the page lists all nodes.
    zones: Vec<ZoneRow>,
    regions: Vec<RegionGroup>,
    fetches: Vec<FetchRow>,
    more_fetches: usize,
    traffic_today: String,
    /// Running and failed jobs. `None`: the user may not see jobs.
    rows: Option<Vec<JobRow>>,
    all_jobs: String,
}

struct ZoneRow {
    region: String,
    zone: String,
    nodes: String,
    silent: u64,
    disk: Option<Disk>,
}

struct RegionGroup {
    name: String,
    nodes: Vec<NodeRow>,
}

struct NodeRow {
    name: String,
    address: String,
    is_this: bool,
    zone: String,
    role: String,
    disk: Option<Disk>,
    state: String,
    is_good: bool,
}

impl ClusterPage {
    pub fn new(frame: Frame, status: &Status, jobs: Option<&JobSummary>, now_ms: u64) -> Self {
        // Many edges have a page of their own.
        let lists_edges = status.edges.is_none() || status.nodes.len() <= MAX_NODES_WITH_EDGES;
        let nodes: Vec<_> =
            status.nodes.iter().filter(|node| lists_edges || node.kind == NodeKind::Full).cloned().collect();
        let is_large = nodes.len() > MAX_NODES;
        let with_problems: BTreeSet<&str> =
            status.problems.iter().filter_map(|problem| problem.subject.as_deref()).collect();
        let is_named = |node: &&NodeHealth| {
            !is_large || with_problems.contains(node.id.as_str()) || !node_state(node).is_good
        };
        let mut regions = BTreeMap::<&str, Vec<NodeRow>>::new();
        for node in sorted_by_zone(&nodes).into_iter().filter(is_named).take(MAX_NODES) {
            regions.entry(node.region.as_str()).or_default().push(node_row(&frame, status, node));
        }
        let names: NodeNames<'_> =
            status.nodes.iter().map(|node| (node.id.as_str(), node_name(node))).collect();
        let fetches =
            status.nodes.iter().flat_map(|node| node.report.fetches.iter().map(move |fetch| (node, fetch)));
        Self {
            summary: summary(status),
            fleet: None,
            state: ServiceState::new(&status.not_ready, Some(status), None),
            problems: problem_rows(&frame, status, now_ms),
            zones: if is_large { zone_rows(&nodes) } else { Vec::new() },
            regions: regions
                .into_iter()
                .map(|(name, nodes)| RegionGroup { name: name.to_owned(), nodes })
                .collect(),
            more_fetches: fetches.clone().count().saturating_sub(MAX_FETCHES),
            fetches: fetches
                .take(MAX_FETCHES)
                .map(|(node, fetch)| FetchRow::new(&node.id, fetch, &names))
                .collect(),
            traffic_today: format!(
                "{} within regions, {} between them",
                size(status.peer_bytes_today),
                size(status.other_region_bytes_today)
            ),
            rows: jobs.map(|jobs| job_rows(&frame, jobs.running.iter().chain(&jobs.failed), now_ms)),
            all_jobs: frame.link("/jobs", &[]),
            frame,
        }
    }

    /// Adds the picture and the bytes, which only full nodes know.
    pub fn with_fleet(
        self,
        status: &Status,
        edges: &[EdgeInfo],
        traffic: &FleetTraffic,
        now_ms: u64,
    ) -> Self {
        Self { fleet: Some(FleetView::new(&self.frame, status, edges, traffic, now_ms)), ..self }
    }
}

fn summary(status: &Status) -> String {
    let nodes = count(status.nodes.len() as u64, "node");
    let until = if status.bucket.is_some() { " that the bucket lacks" } else { "" };
    let copies =
        format!("{} of each blob{until}; a push waits for {}", status.copies_wanted, status.copies_at_push);
    format!("{nodes}, {} of {} voters respond, copies: {copies}", status.voters_responding, status.voters)
}

fn sorted_by_zone(nodes: &[NodeHealth]) -> Vec<&NodeHealth> {
    let mut nodes: Vec<&NodeHealth> = nodes.iter().collect();
    nodes.sort_by_key(|node| (&node.region, &node.zone, &node.name, &node.id));
    nodes
}

/// Counts the nodes of each zone.
fn zone_rows(nodes: &[NodeHealth]) -> Vec<ZoneRow> {
    let mut zones = BTreeMap::<(&str, &str), Vec<&NodeHealth>>::new();
    for node in nodes {
        zones.entry((node.region.as_str(), node.zone.as_str())).or_default().push(node);
    }
    let row = |((region, zone), nodes): ((&str, &str), Vec<&NodeHealth>)| ZoneRow {
        region: region.to_owned(),
        zone: zone.to_owned(),
        nodes: number(nodes.len() as u64),
        silent: nodes.iter().filter(|node| node.lag_entries.is_none()).count() as u64,
        disk: Disk::new(nodes.iter().map(|node| (node.capacity_bytes, &node.report))),
    };
    zones.into_iter().map(row).collect()
}

fn node_row(frame: &Frame, status: &Status, node: &NodeHealth) -> NodeRow {
    let state = node_state(node);
    NodeRow {
        name: node_name(node),
        address: frame.link(&format!("/nodes/{}", node.id), &[]),
        is_this: node.id == status.node,
        zone: node.zone.clone(),
        role: role_text(node.kind, node.role).to_owned(),
        disk: Disk::new([(node.capacity_bytes, &node.report)]),
        state: state.text,
        is_good: state.is_good,
    }
}

pub(super) fn role_text(kind: NodeKind, role: RaftRole) -> &'static str {
    match (kind, role) {
        (NodeKind::Edge, _) => "edge",
        (NodeKind::Full, RaftRole::Leader) => "leader",
        (NodeKind::Full, RaftRole::Voter) => "voter",
        (NodeKind::Full, RaftRole::Learner) => "no vote",
        (NodeKind::Full, RaftRole::Outside) => "joining",
    }
}

/// Whether a node works as it should, in words.
pub(super) struct StateText {
    pub(super) text: String,
    pub(super) is_good: bool,
}

fn node_state(node: &NodeHealth) -> StateText {
    state_text(node.state, node.lag_entries)
}

/// `lag` is `None` if the node does not respond.
pub(super) fn state_text(state: NodeState, lag: Option<u64>) -> StateText {
    /// In log entries. Other nodes learn of a commit only with the leader's next message, so a small lag is normal.
    const MAX_USUAL_LAG: u64 = 100;
    let (text, is_good) = match (state, lag) {
        (NodeState::Lost, None) => ("lost: its copies do not count".to_owned(), false),
        (_, None) => ("does not respond".to_owned(), false),
        (NodeState::Draining, Some(_)) => ("draining".to_owned(), false),
        (_, Some(lag)) if lag > MAX_USUAL_LAG => (format!("{} entries behind", number(lag)), false),
        (_, Some(_)) => ("works".to_owned(), true),
    };
    StateText { text, is_good }
}

#[cfg(test)]
#[path = "cluster_test.rs"]
mod tests;
