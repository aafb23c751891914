//! `shoal gc`: runs garbage collection, which frees the disk space of deleted images.

use std::time::Instant;

use crate::output::warn;
use clap::Subcommand;
use proto::admin::job::{JobAction, JobInfo, JobRunInfo};
use proto::admin::lifecycle::TrashContents;
use serde::Serialize;

use super::job::run_to_end;
use crate::CommonArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{bytes, format_time, or_dash, pairs, render};
use crate::progress::{Countdown, StatusLine};

/// Name of the garbage collection job.
const JOB: &str = "collection";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Free the disk space of deleted images, and show how much it is
    Run {
        /// Also free data that was pushed 1 to 24 hours ago and that no running push can need. Takes at least 10
        /// seconds
        #[arg(long)]
        now: bool,
        /// First delete all images and repositories in the trash for good. Includes --now
        #[arg(long)]
        empty_trash: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Show when garbage collection runs, and what it freed last
    Show(CommonArgs),
}

/// Result of the runs that one command started.
#[derive(Serialize)]
struct Collected {
    freed_bytes: u64,
    /// `done`, or why a run failed.
    outcome: String,
    summary: String,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Run { now, empty_trash, confirmation, options } => {
            if empty_trash {
                empty(&options, confirmation)?;
            }
            collect(now || empty_trash, !empty_trash, &options)
        }
        Command::Show(options) => options.get(&format!("jobs/{JOB}"), describe),
    }
}

fn empty(options: &CommonArgs, confirmation: Confirmation) -> Result<(), ClientError> {
    let client = options.client()?;
    let TrashContents { manifests, repositories, bytes: size } = client.delete_many("trash?dry_run=true")?;
    if manifests + repositories == 0 {
        return Ok(());
    }
    confirmation.ask(&format!(
        "The trash has {} (manifests: {manifests}, repositories: {repositories}). Nothing of it can be restored afterwards. Empty it?",
        bytes(size)
    ))?;
    let TrashContents { manifests, repositories, .. } = client.delete_many("trash")?;
    warn(&format!("the trash is emptied (manifests: {manifests}, repositories: {repositories})"));
    Ok(())
}

fn collect(now: bool, has_trash: bool, options: &CommonArgs) -> Result<String, ClientError> {
    let client = options.client()?;
    let before: JobInfo = client.get(&format!("jobs/{JOB}"))?;
    let last = before.ended.last().map_or(0, |ended| ended.run.number);
    let action = if now { JobAction::RunNow } else { JobAction::Run };
    let (mut status, countdown) = (StatusLine::new(), Countdown::default());
    let (job, ended) = run_to_end(&client, JOB, action, |job| {
        // `total` is known only in the last step of a run, which deletes blobs.
        if let Some(run) = job.run.as_ref().filter(|run| run.done < run.total) {
            status.show(&progress(run, freed_since(job, last), &countdown, Instant::now()));
        }
    })?;
    drop(status);
    if ended.outcome != "done" {
        return Err(ClientError::refused(format!("garbage collection {}: {}", ended.outcome, ended.summary)));
    }
    let collected =
        Collected { freed_bytes: freed_since(&job, last), outcome: ended.outcome, summary: ended.summary };
    Ok(render(options.output, &collected, |collected| {
        let hint = match (now, collected.freed_bytes) {
            (false, 0) => "\nTo free data that was pushed 1 to 24 hours ago, use --now.",
            (true, 0) => {
                "\nData that was pushed in the last hour stays for that hour, and an hourly run frees it then."
            }
            _ => "",
        };
        let of_trash = match has_trash && collected.freed_bytes == 0 {
            true => " Images in the trash keep their space: --empty-trash frees it.",
            false => "",
        };
        // The summary says why blobs were kept, such as for a push that is under way.
        format!("freed {}\nLast run: {}{hint}{of_trash}\n", bytes(collected.freed_bytes), collected.summary)
    }))
}

fn progress(run: &JobRunInfo, freed_bytes: u64, countdown: &Countdown, now: Instant) -> String {
    let time = countdown.time_left(run.total.saturating_sub(run.done), now);
    format!("freed so far: {}, {} of {} blobs{time}", bytes(freed_bytes), run.done, run.total)
}

/// Returns the bytes that the runs with a number above `last` freed.
fn freed_since(job: &JobInfo, last: u64) -> u64 {
    let ended = job.ended.iter().map(|ended| &ended.run);
    ended.chain(&job.run).filter(|run| run.number > last).map(|run| run.freed_bytes).sum()
}

fn describe(job: &JobInfo) -> String {
    let last = job.ended.last();
    let state = match (&job.run, job.paused) {
        (Some(run), _) => format!("running, freed {}", bytes(run.freed_bytes)),
        (None, true) => "paused".to_owned(),
        (None, false) => {
            job.due_ms.map(|due_ms| format!("next run {}", format_time(due_ms))).unwrap_or_default()
        }
    };
    pairs([
        ("State", state),
        ("Last run", or_dash(last.map(|last| format_time(last.ended_ms)))),
        ("Freed then", or_dash(last.map(|last| bytes(last.run.freed_bytes)))),
        ("Result", or_dash(last.map(|last| &last.summary))),
    ])
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_time_left_of_a_collection_does_not_count_its_earlier_steps() {
        let (countdown, start) = (Countdown::default(), Instant::now());
        let at = |done, seconds| {
            let (node, elapsed_ms) = (String::new(), 3_600_000);
            let run = JobRunInfo {
                number: 1,
                node,
                started_ms: 0,
                done,
                total: 400,
                elapsed_ms,
                freed_bytes: 0,
                automatic: false,
            };
            progress(&run, 0, &countdown, start + Duration::from_secs(seconds))
        };
        assert_eq!(at(100, 0), "freed so far: 0 B, 100 of 400 blobs");
        assert_eq!(at(200, 10), "freed so far: 0 B, 200 of 400 blobs, about 20s left");
    }
}
