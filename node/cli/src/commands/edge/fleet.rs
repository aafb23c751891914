//! `shoal edge list` and `shoal edge remove`.

use std::time::Duration;

use proto::admin::edges::{EdgeInfo, EdgeQuery, EdgeRemoval, EdgeRemovalRequest, EdgeState, Edges};

use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::options::{CommonArgs, WatchArgs};
use crate::output::{bytes, columns, count, format_time, or_dash, render};
use crate::query::with_query;

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only edges in this region
    #[arg(long, value_name = "REGION", add = crate::complete::region())]
    region: Option<String>,
    /// Only edges in this zone
    #[arg(long, value_name = "ZONE", add = crate::complete::zone())]
    zone: Option<String>,
    /// Only edges with this problem
    #[arg(long, value_name = "KIND", value_parser = PROBLEMS)]
    problem: Option<String>,
    #[command(flatten)]
    watched: WatchArgs,
}

const PROBLEMS: [&str; 7] = [
    "edges-away",
    "edge-releases",
    "edge-disks",
    "edge-certificates",
    "edge-outboxes",
    "edge-budgets",
    "edge-clocks",
];

#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Time since their last contact, such as 30d
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    away: Duration,
    /// Only show which edges would be removed
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    options: CommonArgs,
}

pub(super) fn list(ListArgs { region, zone, problem, watched }: ListArgs) -> Result<String, ClientError> {
    let path = with_query("edges", &EdgeQuery { region, zone, problem });
    watched.run(|options| {
        options.get(&path, |list: &Edges| {
            if list.edges.is_empty() { "there are no such edges\n".to_owned() } else { table(&list.edges) }
        })
    })
}

fn table(edges: &[EdgeInfo]) -> String {
    let row = |edge: &EdgeInfo| {
        let contact = if edge.state == EdgeState::Connected {
            "now".to_owned()
        } else {
            format_time(edge.last_contact_ms)
        };
        let free = or_dash(edge.report.as_ref().and_then(|report| report.free_bytes).map(bytes));
        let EdgeInfo { id, name, region, zone, state, .. } = edge.clone();
        vec![id, name, region, zone, state.as_str().to_owned(), contact, free, edge.remarks()]
    };
    columns(
        &["ID", "NAME", "REGION", "ZONE", "STATE", "LAST CONTACT", "FREE", "PROBLEMS"],
        edges.iter().map(row),
    )
}

pub(super) fn remove(args: &RemoveArgs) -> Result<String, ClientError> {
    let client = args.options.client()?;
    let request = EdgeRemovalRequest { away_seconds: args.away.as_secs(), only: None, dry_run: true };
    let mut result: EdgeRemoval = client.post("edges/removal", &request)?;
    if !args.dry_run && !result.removed.is_empty() {
        let shown = if args.confirmation.would_ask() { table(&result.removed) } else { String::new() };
        args.confirmation.ask(&format!(
            "{shown}Remove {} from the cluster for good?",
            count(result.removed.len() as u64, "edge")
        ))?;
        let only = Some(result.removed.iter().map(|edge| edge.id.clone()).collect());
        result.removed = client
            .post_slow::<EdgeRemoval>(
                "edges/removal",
                &EdgeRemovalRequest { only, dry_run: false, ..request },
            )?
            .removed;
    }
    Ok(render(args.options.output, &result, |result| describe(result, args.dry_run)))
}

fn describe(EdgeRemoval { removed, kept }: &EdgeRemoval, is_dry_run: bool) -> String {
    let mut text = if removed.is_empty() { String::new() } else { table(removed) };
    text += &format!(
        "{} {}\n",
        if is_dry_run { "would remove" } else { "removed" },
        count(removed.len() as u64, "edge")
    );
    for edge in kept {
        let reason = if edge.state == EdgeState::Off {
            format!("it may be away for {}", edge.may_be_away)
        } else {
            "it has undelivered pushes".to_owned()
        };
        text += &format!(
            "kept {}, because {reason}; `shoal node remove {}` removes it anyway\n",
            edge.name, edge.id
        );
    }
    text
}
