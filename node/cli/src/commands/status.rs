//! `shoal status`: shows whether writes work, how many nodes may fail, and problems with the commands that help.

use std::time::Instant;

use proto::admin::bucket::BucketMode;
use proto::admin::{ClusterProblem, NodeHealth, NodeKind, RegionLoss, Status};

use crate::WatchArgs;
use crate::client::ClientError;
use crate::commands::node_view::shown_state;
use crate::output::{bytes, columns, format_time, or_dash, pairs, print, render};
use crate::progress::Countdown;

#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// End with exit code 1 if the node that answers is not ready for clients
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    watched: WatchArgs,
}

impl StatusArgs {
    pub(crate) fn run(&self) -> Result<String, ClientError> {
        let repair = Countdown::default();
        self.watched.run(|options| {
            let status: Status = options.client()?.get("status")?;
            let time_left = repair.time_left(status.blobs_with_too_few_copies, Instant::now());
            let text = render(options.output, &status, |status| table(status, &time_left));
            if self.check { check(&status, text) } else { Ok(text) }
        })
    }
}

/// Fails with the reasons if the node is not ready for clients. In that case prints `text` first.
fn check(status: &Status, text: String) -> Result<String, ClientError> {
    let reasons = &status.not_ready;
    if reasons.is_empty() {
        return Ok(text);
    }
    print(&text);
    Err(ClientError::refused(format!("{} is not ready for clients: {}", status.node, reasons.join("; "))))
}

/// `time_left` describes the time until no copies are missing.
fn table(status: &Status, time_left: &str) -> String {
    let quorum = match (status.quorum, status.contact_age_seconds) {
        (true, _) => "yes",
        (false, Some(_)) => "NO: this edge is cut off",
        (false, None) => "NO: writes and reads by tag fail",
    };
    let may_fail = status.voters_responding.saturating_sub(status.voters.saturating_sub(status.voters_spare));
    let spare = match may_fail {
        0 => "none may fail".to_owned(),
        spare => format!("{spare} more may fail"),
    };
    let zone = if status.zone_spare { ", any one zone too" } else { "" };
    let counting = if status.is_recounting { " (being counted again)" } else { "" };
    let missing = match status.blobs_with_too_few_copies {
        0 if status.voters_responding < status.voters => {
            format!("none{counting}, counting those on nodes that do not respond")
        }
        0 => format!("none{counting}"),
        missing => format!("{missing} blobs have fewer than {}{time_left}{counting}", status.copies_wanted),
    };
    let contact = status.contact_age_seconds.map(|age| ("last contact", format!("{age} s ago: an edge")));
    let clock = clock_difference(status.clock_seconds_ahead).map(|difference| ("clock", difference));
    let damaged = match status.blobs_damaged {
        0 => "none".to_owned(),
        damaged => format!("{damaged} cannot be read: see `shoal blob damaged`"),
    };
    let ready = match &status.not_ready[..] {
        [] => "yes".to_owned(),
        reasons => format!("NO: {}", reasons.join("; ")),
    };
    let rows = [
        ("health", status.health.as_str().to_owned()),
        ("cluster", status.cluster_id.clone()),
        ("answered by", status.node.clone()),
        ("ready", ready),
        ("quorum", quorum.to_owned()),
        ("leader", status.leader.clone().unwrap_or_else(|| "none".to_owned())),
        ("term", status.term.to_string()),
        ("log", format!("{} entries, {} applied", status.last_log_index, status.applied_index)),
        ("voters", format!("{}, of which {} answer; {spare}{zone}", status.voters, status.voters_responding)),
        ("zones", status.zones.to_string()),
        ("copies", copies(status)),
        ("copies missing", missing),
        ("blobs damaged", damaged),
        ("level", level(status)),
    ];
    // `shoal edge list` is for large fleets.
    let is_listed =
        |node: &&NodeHealth| node.kind == NodeKind::Full || status.nodes.len() <= MAX_LISTED_NODES;
    let nodes = columns(&TITLES, status.nodes.iter().filter(is_listed).map(row));
    let names = match &status.host_names[..] {
        [] => super::host_name::NOT_SET.to_owned(),
        names => names.join(", "),
    };
    let rows = rows.into_iter().chain(status.edges.map(|edges| ("edges", edges.to_string())));
    let bucket = status.bucket.as_ref().map(|bucket| ("bucket", super::bucket::one_line(bucket)));
    let rows = pairs(
        rows.chain(bucket)
            .chain([("host names", names)])
            .chain(in_one_region(status))
            .chain(contact)
            .chain(clock),
    );
    let problems: String = status.problems.iter().map(describe).collect();
    format!("{rows}\n{problems}{nodes}{}", region_losses(&status.region_losses))
}

fn copies(status: &Status) -> String {
    let bucket = status.bucket.as_ref().filter(|bucket| bucket.mode != BucketMode::Removing);
    let later = bucket.map(|bucket| {
        format!(", {} once the bucket has it", status.copies_wanted.min(bucket.disk_copies.into()))
    });
    format!(
        "{} of each blob{}; a push waits for {}",
        status.copies_wanted,
        later.unwrap_or_default(),
        status.copies_at_push
    )
}

/// Describes a problem in a paragraph, with the command that helps on a line of its own.
fn describe(problem: &ClusterProblem) -> String {
    let ClusterProblem { summary, since_ms, effect, remedy, command, .. } = problem;
    let since = since_ms.map_or_else(String::new, |since_ms| format!(" (since {})", format_time(since_ms)));
    format!("PROBLEM: {summary}{since}\n  {effect}\n  {remedy}\n    {command}\n\n")
}

/// Shows how many blobs lack the copy in a second region that their repositories require.
fn in_one_region(status: &Status) -> Option<(&'static str, String)> {
    let reason =
        if status.region_losses.is_empty() { "all nodes are in one" } else { "copies are being made" };
    let text = format!("{} blobs have no copy in a second region: {reason}", status.blobs_in_one_region);
    (status.blobs_in_one_region > 0).then_some(("two regions", text))
}

/// Shows what would be lost with each region. Empty if there is only one.
fn region_losses(losses: &[RegionLoss]) -> String {
    if losses.is_empty() {
        return String::new();
    }
    let row = |loss: &RegionLoss| {
        let writes = if loss.stops_writes { "stop" } else { "go on" };
        vec![loss.region.clone(), loss.blobs.to_string(), bytes(loss.bytes), writes.to_owned()]
    };
    format!("\n{}", columns(&["WITHOUT REGION", "BLOBS LOST", "SIZE", "WRITES"], losses.iter().map(row)))
}

/// Shows by how much the clock of the node differs from the cluster's time. `None`: by less than twenty seconds.
fn clock_difference(seconds_ahead: i64) -> Option<String> {
    let direction = if seconds_ahead > 0 { "ahead of" } else { "behind" };
    let seconds = seconds_ahead.unsigned_abs();
    let text = format!("{seconds} s {direction} the cluster's time: see `shoal time show`");
    (seconds >= 20).then_some(text)
}

/// Shows the cluster's format level, and the nodes whose old release prevents a higher level.
fn level(status: &Status) -> String {
    let newest = status.nodes.iter().map(|node| node.newest_level).max().unwrap_or(status.level);
    if newest <= status.level {
        return status.level.to_string();
    }
    let old = status.nodes.iter().filter(|node| node.newest_level == status.level);
    let old: Vec<&str> = old.map(|node| node.id.as_str()).collect();
    format!("{}; {newest} once these run a newer release: {}", status.level, old.join(", "))
}

const MAX_LISTED_NODES: usize = 50;
const TITLES: [&str; 11] =
    ["NODE", "NAME", "ROLE", "STATE", "REGION", "ZONE", "FREE", "RELEASE", "TERM", "APPLIED", "LAG"];

fn row(node: &NodeHealth) -> Vec<String> {
    let lag = if node.applied_index.is_none() { "no answer".to_owned() } else { or_dash(node.lag_entries) };
    vec![
        node.id.clone(),
        or_dash(node.name.as_ref()),
        super::node_view::role_name(node.kind, node.role),
        shown_state(node.kind, node.state),
        node.region.clone(),
        node.zone.clone(),
        or_dash(node.report.free_bytes.map(bytes)),
        node.release.clone(),
        or_dash(node.term),
        or_dash(node.applied_index),
        lag,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_shown_with_its_command() {
        let problem = ClusterProblem {
            kind: "node-away".to_owned(),
            subject: None,
            since_ms: Some(0),
            summary: "node 1 does not respond".to_owned(),
            effect: "Copies are missing.".to_owned(),
            remedy: "Start it:".to_owned(),
            command: "systemctl start shoal".to_owned(),
        };
        let lines = "PROBLEM: node 1 does not respond (since 1970-01-01T00:00:00Z)\n  Copies are missing.\n  \
            Start it:\n    systemctl start shoal\n\n";
        assert_eq!(describe(&problem), lines);
    }

    #[test]
    fn a_clock_is_shown_only_if_it_is_wrong() {
        assert_eq!((clock_difference(19), clock_difference(-19)), (None, None));
        let shown = |seconds| clock_difference(seconds).unwrap_or_default();
        assert!(shown(61).starts_with("61 s ahead of the cluster's time"));
        assert!(shown(-3600).starts_with("3600 s behind the cluster's time"));
    }
}
