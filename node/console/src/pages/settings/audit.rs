//! The audit trail of all nodes, the newest entry first.

use proto::admin::audit::AuditEntry;
use proto::admin::audit_trail::{AuditTrail, TrailQuery};

use super::table::{Cell, Row, Table};
use super::{Listing, TopicTexts};
use crate::text::author;

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "audit",
    title: "Audit log",
    introduction: "Changes, sign-ins and refused requests. They come from all nodes and edges.",
    is_of_registry: false,
    forms: &[],
};

/// Returns the entry's texts in the columns Who, Action, On and From.
fn texts(entry: &AuditEntry) -> [String; 4] {
    let resource = entry.resource.rsplit(':').next().unwrap_or_default();
    let tag = entry.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    let detail = entry.detail.as_deref().or(entry.digest.as_deref()).unwrap_or_default();
    let on = if resource == "*" { detail.to_owned() } else { format!("{resource}{tag}\n{detail}") };
    let on = entry.changes.iter().fold(on, |on, change| format!("{on}\n{change}"));
    let account = entry
        .principal
        .strip_prefix("arn:")
        .and_then(|arn| arn.split(':').nth(3))
        .filter(|account| account.contains(|digit| digit != '0'));
    let who = author(entry.robot.as_ref().unwrap_or(&entry.principal))
        + &account.map(|account| format!(" of {account}")).unwrap_or_default();
    [who, entry.action.clone(), on, entry.source.clone()]
}

/// `since` is the time that the list covers, such as `24h`.
pub fn listing(trail: &AuditTrail, since: &str, query: &TrailQuery, now_ms: u64) -> Listing {
    let row = |entry: &AuditEntry| {
        let [who, action, on, source] = texts(entry);
        let result =
            if entry.is_allowed { Cell::badge("good", "allowed") } else { Cell::badge("bad", "denied") };
        let reason = (!entry.is_allowed).then_some(entry.reason.as_str());
        let cells = vec![
            Cell::time(entry.time_ms, now_ms),
            Cell::lines(
                [who, source]
                    .into_iter()
                    .filter(|text| !text.is_empty())
                    .chain(entry.origin.as_ref().map(|origin| origin.site.clone())),
            ),
            Cell::code(action),
            Cell::lines(on.lines().chain(reason)),
            result,
        ];
        Row { cells, actions: Vec::new() }
    };
    let (columns, rows) =
        (&["When", "Who", "Action", "On", "Result"], trail.entries.iter().map(row).collect());
    let flag = if query.denied {
        " --denied"
    } else if query.pulls {
        " --pulls"
    } else {
        ""
    };
    let command = format!("shoal audit --all-nodes --since {since}{flag}");
    let gaps = |is_usual| {
        trail
            .missing
            .iter()
            .filter(move |gap| (gap.kind == "oldest-kept") == is_usual)
            .map(|gap| gap.text.clone())
    };
    let teams: Vec<&str> = trail.teams.iter().map(|team| team.as_str()).collect();
    let of_lead = (!teams.is_empty()).then(|| format!("This covers only your teams: {}.", teams.join(", ")));
    Listing {
        notes: gaps(false).collect(),
        remarks: of_lead.into_iter().chain(gaps(true)).collect(),
        choices: &[
            &[("Hour", "since", "1h"), ("Day", "since", ""), ("Week", "since", "7d")],
            &[("All", "result", ""), ("Denied", "result", "denied"), ("With pulls", "result", "pulls")],
        ],
        ..Listing::new(
            command,
            vec![Table { title: "", columns, rows, empty: "There are no entries in this time." }],
        )
    }
}
