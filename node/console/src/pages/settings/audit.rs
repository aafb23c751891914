//! The audit log of one node, the newest entry first.

use proto::admin::audit::AuditEntry;

use super::table::{Cell, Row, Table};
use super::{Listing, TopicTexts};
use crate::text::author;

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "audit",
    title: "Audit log",
    introduction: "Changes, sign-ins and refused requests. Each node has its own log; this is the one that answers you.",
    is_of_registry: false,
    forms: &[],
};

/// Returns the entry's texts in the columns Who, Action, On and From.
pub fn texts(entry: &AuditEntry) -> [String; 4] {
    let resource = entry.resource.rsplit(':').next().unwrap_or_default();
    let tag = entry.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    let detail = entry.detail.as_deref().unwrap_or_default();
    let on = if resource == "*" { detail.to_owned() } else { format!("{resource}{tag}\n{detail}") };
    let on = entry.changes.iter().fold(on, |on, change| format!("{on}\n{change}"));
    [author(entry.robot.as_ref().unwrap_or(&entry.principal)), entry.action.clone(), on, entry.source.clone()]
}

/// `since` is the time that the list covers, such as `24h`.
pub fn listing<'a>(
    entries: impl Iterator<Item = &'a AuditEntry>,
    since: &str,
    only_denied: bool,
    now_ms: u64,
) -> Listing {
    let row = |entry: &AuditEntry| {
        let [who, action, on, source] = texts(entry);
        let result =
            if entry.is_allowed { Cell::badge("good", "allowed") } else { Cell::badge("bad", "denied") };
        let reason = (!entry.is_allowed).then_some(entry.reason.as_str());
        let cells = vec![
            Cell::time(entry.time_ms, now_ms),
            Cell::lines([who, source]),
            Cell::code(action),
            Cell::lines(on.lines().chain(reason)),
            result,
        ];
        Row { cells, actions: Vec::new() }
    };
    let (columns, rows) = (&["When", "Who", "Action", "On", "Result"], entries.map(row).collect());
    let command = format!("shoal audit --since {since}{}", if only_denied { " --denied" } else { "" });
    Listing {
        choices: &[
            &[("Hour", "since", "1h"), ("Day", "since", ""), ("Week", "since", "7d")],
            &[("All", "result", ""), ("Denied", "result", "denied")],
        ],
        ..Listing::new(
            command,
            vec![Table { title: "", columns, rows, empty: "There are no entries in this time." }],
        )
    }
}
