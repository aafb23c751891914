//! One node: disk, copies, how far it is behind, and the blobs that it receives.

use askama::Template;
use proto::admin::edges::{EdgeInfo, EdgeState};
use proto::admin::{Node, NodeKind, NodeState};

use super::cluster::{StateText, role_text, state_text};
use super::disk::Disk;
use super::fetch::{FetchRow, NodeNames};
use super::operation::{Operation, Operations};
use crate::commands::quote;
use crate::frame::Frame;
use crate::text::{DisplayTime, number, shorten, size};

#[derive(Template)]
#[template(path = "node.html")]
pub struct NodePage {
    frame: Frame,
    name: String,
    cluster: String,
    state: String,
    is_good: bool,
    disk: Option<Disk>,
    /// Names and values.
    facts: Vec<(&'static str, String)>,
    times: Vec<(&'static str, DisplayTime)>,
    /// Reports of edges have no fetches.
    knows_fetches: bool,
    /// Command that removes the node. `None`: the node is active, or other nodes need its copies.
    removal: Option<String>,
    fetches: Vec<FetchRow>,
    operations: Operations,
}

impl NodePage {
    /// `done` is the operation that has just been done.
    pub fn new(frame: Frame, node: &Node, may_change: bool, done: Option<Operation>, now_ms: u64) -> Self {
        let state = node.edge.as_deref().map_or_else(|| state_text(node.state, node.lag_entries), edge_state);
        let name = node.name.as_ref().map_or_else(|| shorten(&node.id), ToString::to_string);
        let names = NodeNames::from([(node.id.as_str(), name.clone())]);
        let possible: &[Operation] = match (node.kind, node.state) {
            // An edge has no copies that other nodes need.
            (NodeKind::Edge, _) => &[],
            (NodeKind::Full, NodeState::Active) => &[Operation::Drain],
            (NodeKind::Full, NodeState::Draining | NodeState::Lost) => &[Operation::Undrain],
        };
        let fetches = node.report.fetches.iter().map(|fetch| FetchRow::new(&node.id, fetch, &names));
        let edge = node.edge.as_ref();
        let times = [
            ("Last contact", edge.map(|edge| edge.last_contact_ms)),
            ("Last report", edge.and_then(|edge| edge.reported_ms)),
            ("Joined", Some(node.joined_ms)),
        ];
        Self {
            cluster: frame.link("/cluster", &[]),
            state: state.text,
            is_good: state.is_good,
            disk: Disk::new([(node.capacity_bytes, &node.report)]),
            facts: facts(node),
            times: times
                .into_iter()
                .filter_map(|(name, ms)| Some((name, DisplayTime::new(ms?, now_ms))))
                .collect(),
            knows_fetches: node.edge.is_none(),
            removal: (node.copies_needed == Some(0))
                .then(|| format!("shoal node remove {}", quote(&node.id))),
            fetches: fetches.collect(),
            operations: Operations::new(&frame, &format!("/nodes/{}", node.id), may_change, possible, done),
            name,
            frame,
        }
    }
}

/// Returns the node's properties as names and values, without those that are unknown.
fn facts(node: &Node) -> Vec<(&'static str, String)> {
    let copies = match node.copies_needed {
        None => number(node.copies),
        Some(0) => format!("{}, none needed: the node can be removed", number(node.copies)),
        Some(needed) => {
            format!("{}, of which other nodes still need {}", number(node.copies), number(needed))
        }
    };
    let labels: Vec<String> = node.labels.iter().map(ToString::to_string).collect();
    let facts = [
        ("Copies of blobs", copies),
        ("Free space", node.report.free_bytes.map(size).unwrap_or_default()),
        ("Deltas sent since the start", node.report.deltas.sent.describe(size).unwrap_or_default()),
        ("Deltas received since the start", node.report.deltas.received.describe(size).unwrap_or_default()),
        ("Behind", node.lag_entries.map(entries).unwrap_or_default()),
        ("Role", role_text(node.kind, node.role).to_owned()),
        ("Region and zone", format!("{}, {}", node.region, node.zone)),
        ("Addresses", shorten(&node.addresses.join(", "))),
        ("Release", shorten(&node.release)),
        ("Labels", shorten(&labels.join(", "))),
        ("Id", shorten(&node.id)),
    ];
    node.edge
        .iter()
        .flat_map(|edge| edge.facts())
        .chain(facts)
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

fn edge_state(edge: &EdgeInfo) -> StateText {
    let state = if edge.state == EdgeState::Off { "off as expected" } else { edge.state.as_str() };
    let text = match edge.remarks().as_str() {
        "" => state.to_owned(),
        remarks => format!("{state}: {}", crate::text::visible(remarks)),
    };
    StateText { text, is_good: edge.problems.is_empty() }
}

fn entries(lag: u64) -> String {
    if lag == 1 { "1 log entry".to_owned() } else { format!("{} log entries", number(lag)) }
}

#[cfg(test)]
mod tests {
    use proto::admin::{NodeReport, RaftRole, RunningFetch};

    use super::*;

    fn node(state: NodeState) -> Node {
        let fetch = RunningFetch {
            repository: None,
            digest: format!("sha256:{}", "b".repeat(64)),
            size_bytes: 200 << 20,
            received_bytes: 142 << 20,
            from: vec!["<i>".to_owned()],
        };
        let mut report =
            NodeReport { free_bytes: Some(6 << 30), fetches: vec![fetch], ..NodeReport::default() };
        report.deltas.sent.add(1 << 20, 30 << 20);
        Node {
            id: "00000000000000a1".to_owned(),
            name: None,
            addresses: vec!["10.0.0.1:5001".to_owned()],
            region: "eu".to_owned(),
            zone: "a".to_owned(),
            capacity_bytes: 100 << 30,
            assigned_bytes: 0,
            kind: NodeKind::Full,
            state,
            role: RaftRole::Voter,
            pin: None,
            lag_entries: Some(1),
            copies: 12_345,
            copies_needed: (state == NodeState::Draining).then_some(7),
            release: "<b>".to_owned(),
            newest_level: 9,
            joined_ms: 0,
            labels: Vec::new(),
            withholds_admin_passwords: false,
            edge: None,
            tls_names: Default::default(),
            repositories: Vec::new(),
            report,
        }
    }

    fn page(state: NodeState, may_change: bool) -> String {
        NodePage::new(Frame::default(), &node(state), may_change, None, 0).render().expect("a page")
    }

    #[test]
    fn a_node_shows_its_disk_copies_and_fetches() {
        let html = page(NodeState::Active, true);
        assert!(html.contains("1.0 MiB in place of 30.0 MiB") && !html.contains("Deltas received"), "{html}");
        for text in ["94 % of 100 GiB, nearly full", "12,345", "1 log entry", "71 % of 200 MiB", "?do=drain"]
        {
            assert!(html.contains(text), "{text}: {html}");
        }
        assert!(!html.contains("<b>") && !html.contains("<i>"), "texts of nodes are escaped");
    }

    #[test]
    fn a_draining_node_says_what_is_left() {
        let html = page(NodeState::Draining, true);
        assert!(html.contains("other nodes still need 7") && html.contains("?do=undrain"), "{html}");
        assert!(!page(NodeState::Draining, false).contains("?do="));
    }
}
