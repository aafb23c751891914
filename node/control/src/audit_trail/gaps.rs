//! Says which entries an answer may lack.

use std::time::{Duration, UNIX_EPOCH};

use cluster_core::plan::problems::first_names;
use proto::admin::audit_trail::Gap;
use proto::admin::edge_report::MAX_TIME_MS;
use proto::admin::edges::{EdgeInfo, EdgeState};
use proto::identity::NodeId;

const MAX_NODES: usize = 100;
/// An edge collects entries for a minute, and its end is noticed half a minute late.
const UNSENT_MS: u64 = 90_000;

pub(super) fn gap(kind: &str, node: NodeId, text: String) -> Gap {
    Gap { kind: kind.to_owned(), nodes: vec![node.to_string()], time_ms: None, text }
}

fn format_time(ms: u64) -> impl std::fmt::Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms.min(MAX_TIME_MS)))
}

/// What could be read of a full node that does not answer.
#[derive(Clone, Copy)]
pub(super) enum Remains {
    Nothing,
    Part,
    CompleteUntil(u64),
}

pub(super) fn lost_node(node: NodeId, is_member: bool, remains: Remains) -> Gap {
    let (kind, state) =
        if is_member { ("silent-node", "does not answer") } else { ("removed-node", "was removed") };
    let (time_ms, rest) = match remains {
        Remains::Nothing => (None, "no copy of its entries can be read".to_owned()),
        Remains::Part => (None, "only a part of its entries was copied".to_owned()),
        Remains::CompleteUntil(ms) => {
            (Some(ms), format!("the copy of its entries ends at {}", format_time(ms)))
        }
    };
    Gap { time_ms, ..gap(kind, node, format!("node {node} {state}, and {rest}")) }
}

/// `starts`: the start of each log, and whether it has deleted entries.
pub(super) fn oldest_kept(starts: &[(u64, bool)]) -> Option<Gap> {
    let rotated = starts.iter().filter(|(_, has_deleted)| *has_deleted).max();
    let (ms, _) = rotated.or(starts.iter().min())?;
    let text = format!(
        "audit entries are kept since {}; those of edges arrive up to a minute late",
        format_time(*ms)
    );
    Some(Gap { kind: "oldest-kept".to_owned(), nodes: Vec::new(), time_ms: Some(*ms), text })
}

pub(super) fn of_edges(edges: &[EdgeInfo]) -> impl Iterator<Item = Gap> {
    let behind_since = |edge: &EdgeInfo| {
        let absent =
            (edge.state != EdgeState::Connected).then_some(edge.last_contact_ms.saturating_sub(UNSENT_MS));
        edge.report.as_ref()?.audit_behind_ms.or(absent)
    };
    let behind =
        summarize(edges, "edges-behind", "edges that may have unsent entries", |edge| match edge.report {
            Some(_) => behind_since(edge).map(|ms| format!("since {}", format_time(ms))),
            None => Some("no report".to_owned()),
        });
    let dropped = summarize(edges, "dropped", "edges that have lost entries", |edge| {
        Some(edge.report.as_ref()?.audit_dropped)
            .filter(|count| *count > 0)
            .map(|count| format!("at least {count}"))
    });
    behind
        .map(|gap| Gap { time_ms: edges.iter().filter_map(behind_since).min(), ..gap })
        .into_iter()
        .chain(dropped)
}

fn summarize(
    edges: &[EdgeInfo],
    kind: &str,
    text: &str,
    remark: impl Fn(&EdgeInfo) -> Option<String>,
) -> Option<Gap> {
    let (mut nodes, names): (Vec<_>, Vec<_>) = edges
        .iter()
        .filter_map(|edge| Some((edge.id.clone(), format!("{} ({})", edge.name, remark(edge)?))))
        .unzip();
    nodes.truncate(MAX_NODES);
    (!names.is_empty()).then(|| Gap {
        kind: kind.to_owned(),
        nodes,
        time_ms: None,
        text: format!("{text}: {}", first_names(&names)),
    })
}
