//! `shoal recall`: stops an image or a layer in all repositories, and shows where it went.

use std::collections::BTreeSet;

use clap::Subcommand;
use proto::admin::recall::{NewRecall, RecallInfo, RecallList, RecallReach, RecallReport};
use proto::recall::Reason;

use super::audit::warn_of_gap;
use super::image::pulls::puller_table;
use super::registry_args::RegistryArgs;
use crate::CommonArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{columns, count, format_time, or_dash, print, printable, render, warn};
use crate::query::percent_encoded;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Refuse pulls and pushes of an image or a layer, in all accounts and at all nodes. Exits with 4 if some nodes have
    /// not confirmed it
    Add(AddArgs),
    /// List all recalls
    List(CommonArgs),
    /// Show the images that a recall refuses, who has pulled them, and the nodes that do not enforce it yet
    Show(DigestArgs),
    /// End a recall, so that its images can be pulled again
    Remove(DigestArgs),
}

#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// An image, such as team/app:v1, or the whole digest of a manifest or a layer
    #[arg(value_name = "IMAGE|DIGEST", add = crate::complete::image())]
    target: String,
    /// Text for the refusals that clients get, at most 200 characters
    #[arg(long, value_name = "TEXT")]
    reason: Reason,
    /// Only show the affected images, and who has pulled them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    args: RegistryArgs,
}

#[derive(Debug, clap::Args)]
pub struct DigestArgs {
    /// A digest as `list` shows it
    #[arg(value_name = "DIGEST", add = crate::complete::recall())]
    digest: String,
    #[command(flatten)]
    options: CommonArgs,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Add(args) => add(args),
        Command::List(options) => options.get("recalls", table),
        Command::Show(DigestArgs { digest, options }) => options.get(
            &format!("recalls/show?digest={}", percent_encoded(&digest)),
            |report: &RecallReport| {
                let RecallInfo { reason, by, created_ms, .. } = &report.recall;
                format!("reason: {reason}\nsince {}, by {by}\n{}", format_time(*created_ms), describe(report))
            },
        ),
        Command::Remove(DigestArgs { digest, options }) => options.delete(
            &format!("recalls?digest={}", percent_encoded(&digest)),
            |report: &RecallReport| {
                let images = list("no longer refused:", &report.images);
                format!(
                    "removed the recall of {}\n{images}{}",
                    report.recall.digest,
                    ending("removed", report)
                )
            },
        ),
    }
}

fn add(AddArgs { target, reason, dry_run, confirmation, args }: AddArgs) -> Result<String, ClientError> {
    let (client, format) = (args.client()?, args.options.output);
    let question = format!("Recall {target} in all repositories?");
    let mut request = NewRecall { registry: args.registry(), target, reason, digest: None, dry_run: true };
    if dry_run || confirmation.would_ask() {
        let report: RecallReport = client.post_slow("recalls", &request)?;
        if dry_run {
            return Ok(render(format, &report, |report| describe(report) + "Nothing was changed.\n"));
        }
        _ = std::io::Write::write_all(&mut std::io::stderr(), printable(&describe(&report)).as_bytes());
        request.digest = Some(report.recall.digest);
    }
    confirmation.ask(&question)?;
    let report: RecallReport = client.post_slow("recalls", &NewRecall { dry_run: false, ..request })?;
    let text = render(format, &report, describe);
    match report.reach.map_or(0, |reach| reach.not_yet.len()) {
        0 => Ok(text),
        late => {
            print(&text);
            let (late, digest) = (count(late as u64, "node"), report.recall.digest);
            Err(ClientError::Unconfirmed(format!(
                "the recall is stored, but {late} may still serve the image: check with `shoal recall show {digest}`"
            )))
        }
    }
}

fn describe(report: &RecallReport) -> String {
    report.missing.iter().for_each(warn_of_gap);
    let verb = if report.reach.is_some() { "recalled" } else { "would recall" };
    let platforms = match report.platforms {
        0 => String::new(),
        number => format!(" with {}", count(number as u64, "platform")),
    };
    let repositories = match report.repositories {
        1 => "1 repository".to_owned(),
        number => format!("{number} repositories"),
    };
    let head = format!("{verb} {}{platforms}, in {repositories}", report.recall.digest);
    [
        if report.images.is_empty() { head + "\n" } else { list(&head, &report.images) },
        pullers(report),
        list("built on it, not recalled:", &report.built_on),
        list("exported, and not deleted there:", &report.exported),
        ending("in force", report),
    ]
    .concat()
}

fn pullers(RecallReport { pullers, .. }: &RecallReport) -> String {
    let callers = BTreeSet::from_iter(pullers.iter().map(|puller| &puller.caller)).len() as u64;
    let sites = BTreeSet::from_iter(pullers.iter().map(|puller| &puller.site)).len() as u64;
    if callers == 0 {
        return "no pull of these images was found\n".to_owned();
    }
    let head = format!("pulled by {} at {}", count(callers, "caller"), count(sites, "site"));
    list(&head, &Vec::from_iter(puller_table(pullers).lines()))
}

/// Returns nothing for an empty list.
fn list(head: &str, entries: &[impl std::fmt::Display]) -> String {
    let lines: String = entries.iter().map(|entry| format!("  {entry}\n")).collect();
    if entries.is_empty() { lines } else { format!("{head}\n{lines}") }
}

fn ending(state: &str, report: &RecallReport) -> String {
    report.warnings.iter().for_each(|warning| warn(warning));
    let reach = report.reach.iter().map(|RecallReach { full_nodes, edges, not_yet }| {
        let edges = if *edges > 0 { format!(" and {}", count(*edges as u64, "edge")) } else { String::new() };
        let late =
            if not_yet.is_empty() { String::new() } else { format!("; not yet: {}", not_yet.join(", ")) };
        format!("{state} at {}{edges}{late}\n", count(*full_nodes as u64, "node"))
    });
    reach.chain(report.notes.iter().map(|note| format!("note: {note}\n"))).collect()
}

fn table(list: &RecallList) -> String {
    let row = |RecallInfo { digest, reason, image, created_ms, .. }: &RecallInfo| {
        vec![digest.to_string(), or_dash(image.as_ref()), format_time(*created_ms), reason.clone()]
    };
    columns(&["DIGEST", "IMAGE", "SINCE", "REASON"], list.recalls.iter().map(row))
}
