//! `shoal audit`: shows the access decisions of one node, or of all.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::admin::audit::{AuditEntry, AuditPage};
use proto::admin::audit_trail::{AuditTrail, Gap, MAX_LAST, TrailQuery};

use crate::CommonArgs;
use crate::client::{Client, ClientError};
use crate::output::{
    Format, format_time, print, printable, render, render_one_of_many, warn, warn_if_limited,
};
use crate::query::with_query;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const DEFAULT_LAST: usize = 100;

#[derive(Debug, clap::Args)]
pub struct Command {
    /// Show only decisions that are at most this old, such as 1h or 7d
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    since: Option<Duration>,
    /// Show only denied requests
    #[arg(long)]
    denied: bool,
    /// Show only requests of this user and its robots, this role or this robot: a name or an ARN
    #[arg(long, value_name = "ARN", add = crate::complete::user_arn())]
    principal: Option<String>,
    /// Show the entries of all nodes, edges included, and say which ones may be missing
    #[arg(long)]
    all_nodes: bool,
    /// With --all-nodes: show only this many of the newest entries [default: 100, or all with --since]
    #[arg(long, requires = "all_nodes", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=MAX_LAST as i64))]
    last: Option<u16>,
    /// With --all-nodes: also show pulls
    #[arg(long, requires = "all_nodes")]
    pulls: bool,
    /// Keep running and show new decisions, until interrupted
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    options: CommonArgs,
}

impl Command {
    fn matches(&self, entry: &AuditEntry) -> bool {
        let matches_principal = self.principal.as_ref().is_none_or(|caller| entry.is_by(caller));
        matches_principal && !(self.denied && entry.is_allowed)
    }

    fn show(&self, page: &AuditPage) -> String {
        let line = |entry: &AuditEntry| render_one_of_many(self.options.output, entry, text);
        page.entries.iter().filter(|entry| self.matches(entry)).map(line).collect()
    }
}

/// Formats an entry as one line. Control characters, which a client could have sent, become `?`.
fn text(entry: &AuditEntry) -> String {
    let decision = if entry.is_allowed { "allowed" } else { "denied" };
    let tag = entry.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    let detail = entry.detail.as_ref().map(|detail| format!(" [{detail}]")).unwrap_or_default();
    let reason = entry.reason.split_once(": ").map_or(entry.reason.as_str(), |(_, reason)| reason);
    let reason = if entry.changes.is_empty() { reason.to_owned() } else { entry.changes.join("; ") };
    let principal = match (&entry.robot, &entry.robot_id) {
        (Some(robot), Some(id)) => format!("{robot} (token {id})"),
        _ => entry.principal.clone(),
    };
    let AuditEntry { time_ms, source, action, .. } = entry;
    let resource = entry.pattern.as_ref().filter(|_| entry.resource == "*").unwrap_or(&entry.resource);
    let digest = entry.digest.as_ref().map(|digest| format!("@{digest}")).unwrap_or_default();
    let place = entry
        .origin
        .as_ref()
        .map(|origin| format!(" at {}", format!("{} node {}", origin.site, origin.node).trim()))
        .unwrap_or_default();
    let source = if source.is_empty() { String::new() } else { format!(" from {source}") };
    let line = format!(
        "{} {decision:7} {principal}{source}{place}: {action} {resource}{tag}{digest}{detail} ({reason})",
        format_time(*time_ms)
    );
    line.replace(char::is_control, "?") + "\n"
}

/// Prints each page as soon as it arrives.
pub(crate) fn run(command: &Command) -> Result<String, ClientError> {
    let client = command.options.client()?;
    let since_ms = since_ms(command.since);
    let query = TrailQuery {
        since_ms,
        pulls: command.pulls,
        denied: command.denied,
        principal: command.principal.clone(),
        ..TrailQuery::default()
    };
    if command.all_nodes {
        let last = command.last.map(usize::from).or(command.since.is_none().then_some(DEFAULT_LAST));
        return all_nodes(command, &client, TrailQuery { last, ..query });
    }
    let mut page: AuditPage = client.get(&format!("audit?since_ms={since_ms}"))?;
    warn_if_limited(&page.teams);
    loop {
        if !print(&command.show(&page)) {
            return Ok(String::new());
        }
        if !page.more && !command.follow {
            return Ok(if command.options.output == Format::Table {
                of_lost_nodes(&client, query)
            } else {
                String::new()
            });
        }
        if !page.more {
            std::thread::sleep(POLL_INTERVAL);
        }
        let is_position = page.next.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let next = if is_position { page.next.as_str() } else { "-" };
        page = client.get(&format!("audit?since_ms={since_ms}&next={next}"))?;
    }
}

pub(super) fn since_ms(age: Option<Duration>) -> u64 {
    let since = age.and_then(|age| SystemTime::now().checked_sub(age)?.duration_since(UNIX_EPOCH).ok());
    since.map_or(0, |since| since.as_millis() as u64)
}

pub(super) fn warn_of_gap(gap: &Gap) {
    warn(&format!("note: {}", gap.text));
}

/// Reads all pages that exist now.
fn read_trail(client: &Client, mut query: TrailQuery) -> Result<AuditTrail, ClientError> {
    let mut pages = Vec::new();
    loop {
        let page: AuditTrail = client.get(&with_query("audit/all", &query))?;
        pages.push(page.entries);
        if !page.more {
            let mut entries: Vec<_> = pages.into_iter().rev().flatten().collect();
            entries.sort_by_key(|entry| {
                std::cmp::Reverse(entry.origin.as_ref().map(|origin| origin.arrived_ms))
            });
            return Ok(AuditTrail { entries, ..page });
        }
        query.next = Some(page.next);
    }
}

/// The oldest first, as in a log.
fn lines(trail: &AuditTrail) -> String {
    trail.entries.iter().rev().map(text).collect()
}

fn all_nodes(command: &Command, client: &Client, mut query: TrailQuery) -> Result<String, ClientError> {
    let (format, mut known_gaps) = (command.options.output, Vec::new());
    loop {
        let trail = read_trail(client, query.clone())?;
        if query.next.is_none() {
            warn_if_limited(&trail.teams);
        }
        let text = if command.follow {
            render_one_of_many(format, &trail, lines)
        } else {
            render(format, &trail, lines)
        };
        let is_news = query.next.is_none() || !trail.entries.is_empty() || trail.missing != known_gaps;
        let is_open = !is_news || print(&text);
        trail
            .missing
            .iter()
            .filter(|gap| format == Format::Table && !known_gaps.contains(*gap))
            .for_each(warn_of_gap);
        if !is_open || !command.follow {
            return Ok(String::new());
        }
        (query.last, query.next, known_gaps) = (None, Some(trail.next), trail.missing);
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the last entries of the full nodes that cannot be asked any more. They are an addition to this
/// node's log, so a failure to read them is no error.
fn of_lost_nodes(client: &Client, query: TrailQuery) -> String {
    let trail = read_trail(client, TrailQuery { lost_nodes: true, last: Some(DEFAULT_LAST), ..query })
        .unwrap_or_default();
    if !trail.entries.is_empty() {
        warn("note: the last entries of nodes that do not answer follow; --all-nodes shows the whole trail");
    }
    printable(&lines(&trail))
}
