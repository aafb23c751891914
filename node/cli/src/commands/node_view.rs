//! Shows a node as text.

use proto::admin::edges::EdgeInfo;
use proto::admin::{Node, NodeKind, NodeState, RaftRole, RunningFetch, VotePin};
use proto::identity::NodeName;

use crate::output::{api_name, bytes, format_time, join_or_dash, or_dash, pairs};

/// Returns the API path of a node by its id or name. Invalid text becomes `-`, so that it cannot lead to another path.
pub(crate) fn node_path(node: &str) -> String {
    // Every id is also a valid name. So are `.` and `..`, which would change the path.
    let is_valid = node.parse::<NodeName>().is_ok() && !node.starts_with('.');
    format!("nodes/{}", if is_valid { node } else { "-" })
}

pub(crate) fn show(node: &Node) -> String {
    let repositories = match &node.repositories[..] {
        [] => "all".to_owned(),
        patterns => join_or_dash(patterns),
    };
    let passwords = match (&node.repositories[..], node.withholds_admin_passwords) {
        ([], _) => "of all users",
        (_, false) => "of administrators, and of users with a permission there",
        (_, true) => "of users with a permission there, except administrators",
    };
    let fetches = node.report.fetches.iter().map(|fetch| ("receives", progress(fetch)));
    let rows = [
        ("id", node.id.clone()),
        ("name", or_dash(node.name.as_ref())),
        ("role", shown_role(node)),
        ("state", shown_state(node.kind, node.state)),
        ("region", node.region.clone()),
        ("zone", node.zone.clone()),
        ("addresses", node.addresses.join(",")),
        ("capacity", capacity(node)),
        ("free", or_dash(node.report.free_bytes.map(bytes))),
        ("copies", copies(node)),
        ("lag", or_dash(node.lag_entries.map(|lag| format!("{lag} entries")))),
        ("release", node.release.clone()),
        ("newest level", node.newest_level.to_string()),
        ("labels", join_or_dash(&node.labels)),
        ("repositories", repositories),
        ("passwords", passwords.to_owned()),
    ];
    let tls_names =
        (!node.tls_names.is_empty()).then(|| ("TLS names", join_or_dash(&Vec::from_iter(&node.tls_names))));
    pairs(
        rows.into_iter()
            .chain(tls_names)
            .chain(node.edge.iter().flat_map(|edge| edge_rows(edge)))
            .chain(fetches),
    )
}

fn edge_rows(edge: &EdgeInfo) -> impl Iterator<Item = (&'static str, String)> {
    let contact = format!("{}; last at {}", edge.state.as_str(), format_time(edge.last_contact_ms));
    let problems = edge.problems.iter().map(|problem| ("PROBLEM", problem.text.clone()));
    [("contact", contact), ("report", edge.reported_ms.map_or_else(|| "no report".to_owned(), format_time))]
        .into_iter()
        .chain(edge.facts())
        .chain(problems)
}

/// Describes a blob that arrives from other nodes.
fn progress(fetch: &RunningFetch) -> String {
    let RunningFetch { digest, repository, size_bytes, received_bytes, from } = fetch;
    let blob = repository.as_ref().map_or_else(|| digest.clone(), |name| format!("{name}@{digest}"));
    format!("{blob}: {} of {} from {}", bytes(*received_bytes), bytes(*size_bytes), join_or_dash(from))
}

fn capacity(node: &Node) -> String {
    match node.assigned_bytes {
        0 => bytes(node.capacity_bytes),
        assigned => format!("{}, counted as {}", bytes(node.capacity_bytes), bytes(assigned)),
    }
}

fn copies(node: &Node) -> String {
    match node.copies_needed {
        None => node.copies.to_string(),
        Some(0) => format!("{}, none needed: the node can be removed", node.copies),
        Some(needed) => format!("{}, of which other nodes still need {needed}", node.copies),
    }
}

pub(crate) fn shown_role(node: &Node) -> String {
    let role = role_name(node.kind, node.role);
    match node.pin {
        None => role,
        Some(VotePin::Always) => format!("{role} (pinned)"),
        Some(VotePin::Never) => format!("{role} (never a voter)"),
    }
}

pub(crate) fn shown_state(kind: NodeKind, state: NodeState) -> String {
    if kind == NodeKind::Edge { "edge".to_owned() } else { api_name(state) }
}

/// Returns the node's role as tables show it. The API calls an edge a learner, as Raft does.
pub(crate) fn role_name(kind: NodeKind, role: RaftRole) -> String {
    match (kind, role) {
        (NodeKind::Edge, RaftRole::Learner) => "edge".to_owned(),
        (_, role) => api_name(role),
    }
}
