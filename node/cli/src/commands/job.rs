//! `shoal job`: shows and controls the recurring jobs of the cluster.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::job::{EndedJobRun, JobAction, JobInfo, JobRequest, JobRunInfo, JobSummary, Jobs};

use crate::client::{Client, ClientError};
use crate::output::{columns, format_time, pairs, print, render};
use crate::progress::time_left;
use crate::query::percent_encoded;
use crate::waiting::Waiting;
use crate::{CommonArgs, WatchArgs};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List all jobs with their progress, next start and last result.
    List(WatchArgs),
    /// Show the running and the failed jobs, and how many jobs there are of each kind.
    Summary(CommonArgs),
    /// Show a job.
    Show(JobArgs),
    /// Show the last ten runs of a job, newest last.
    Logs(JobArgs),
    /// Start a job now. If it is running, start it again afterwards.
    Run {
        /// Wait until the run has ended
        #[arg(long)]
        wait: bool,
        /// Exit with 1 unless that run succeeds
        #[arg(long, requires = "wait")]
        fail: bool,
        #[command(flatten)]
        args: JobArgs,
    },
    /// Pause a job. A run that has started continues to its end.
    Pause(JobArgs),
    /// Resume a paused job.
    Resume(JobArgs),
    /// Cancel the current run. Finished work is kept, and the job starts again at its next scheduled time.
    Cancel(JobArgs),
}

#[derive(Debug, clap::Args)]
pub struct JobArgs {
    /// Name as `list` shows it: collection, or lifecycle/ACCOUNT/REGION/REPOSITORY
    #[arg(value_name = "JOB", add = crate::complete::job())]
    job: String,
    #[command(flatten)]
    options: CommonArgs,
}

impl JobArgs {
    fn request(&self, action: JobAction) -> Result<String, ClientError> {
        self.options.post(&job_path(&self.job), &JobRequest { action }, show)
    }
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(watched) => {
            watched.run(|options| Ok(render(options.output, &list(options)?, |jobs| table(jobs))))
        }
        Command::Summary(options) => options.get("jobs/summary", summary),
        Command::Show(JobArgs { job, options }) => options.get(&job_path(&job), show),
        Command::Logs(JobArgs { job, options }) => {
            let job: JobInfo = options.client()?.get(&job_path(&job))?;
            Ok(render(options.output, &job.ended, |ended| logs(ended)))
        }
        Command::Run { wait: false, args, .. } => args.request(JobAction::Run),
        Command::Run { wait: true, fail, args: JobArgs { job, options } } => {
            let job = run_to_end(&options.client()?, &job, JobAction::Run, |_| ())?;
            let text = render(options.output, &job, show);
            if fail && job.ended.last().is_none_or(|last| last.outcome != "done") {
                print(&text);
                return Err(ClientError::refused(format!(
                    "the run did not succeed: see `shoal job logs {}`",
                    job.job
                )));
            }
            Ok(text)
        }
        Command::Pause(args) => args.request(JobAction::Pause),
        Command::Resume(args) => args.request(JobAction::Resume),
        Command::Cancel(args) => args.request(JobAction::Cancel),
    }
}

/// Returns the API path of a job, whose name may contain `/`.
fn job_path(name: &str) -> String {
    format!("jobs/{}", percent_encoded(name))
}

/// Starts a job and waits for its end. Calls `observe` with the state of the job at each poll.
pub(super) fn run_to_end(
    client: &Client,
    name: &str,
    action: JobAction,
    mut observe: impl FnMut(&JobInfo),
) -> Result<JobInfo, ClientError> {
    let path = job_path(name);
    let before: JobInfo = client.get(&path)?;
    let requested: JobInfo = client.post(&path, &JobRequest { action })?;
    let start_ms = requested_start(&before, &requested);
    // An unfinished run continues immediately. A paused job does not start.
    let continues = |job: &JobInfo| job.ended.last().is_some_and(|last| last.outcome == "unfinished");
    let is_due =
        |job: &JobInfo| job.due_ms.zip(start_ms).is_some_and(|(due_ms, start_ms)| due_ms <= start_ms);
    let mut waiting = Waiting::new();
    loop {
        let job: JobInfo = client.get(&path)?;
        observe(&job);
        if job.run.is_none() && (job.paused || !is_due(&job) && !continues(&job)) {
            return Ok(job);
        }
        waiting.sleep(client, &awaited(&job), POLL_INTERVAL);
    }
}

/// Describes a job for [`Waiting::sleep`].
pub(super) fn awaited(job: &JobInfo) -> String {
    let state = match &job.run {
        Some(JobRunInfo { node, done, .. }) => format!(", which runs at {node} and has done {done} items"),
        None => " to start".to_owned(),
    };
    let failed = job.ended.last().filter(|last| last.outcome == "failed");
    let failure = failed.map(|last| format!("; its last run failed: {}", last.summary));
    format!("the job {}{state}{}", job.job, failure.unwrap_or_default())
}

/// Returns when the requested run is due, from the job before and after the request. `None`: it has already started.
/// A short run may even have ended, and then `after` shows the start of the next regular run.
fn requested_start(before: &JobInfo, after: &JobInfo) -> Option<u64> {
    let last_ended = after.ended.last().map(|ended| ended.run.number);
    let newest_before = before.run.as_ref().or(before.ended.last().map(|ended| &ended.run));
    let has_new_run_ended = last_ended > newest_before.map(|run| run.number);
    if has_new_run_ended { None } else { after.due_ms }
}

/// Reads all pages of the list of jobs.
fn list(options: &CommonArgs) -> Result<Vec<JobInfo>, ClientError> {
    let client = options.client()?;
    let mut page: Jobs = client.get("jobs")?;
    let mut jobs = std::mem::take(&mut page.jobs);
    while let Some(last) = jobs.last().filter(|_| page.more) {
        page = client.get(&format!("jobs?after={}", last.job))?;
        jobs.append(&mut page.jobs);
    }
    Ok(jobs)
}

fn table(jobs: &[JobInfo]) -> String {
    let row = |job: &JobInfo| {
        let (ended, summary) = job.ended.last().map_or(("-".to_owned(), "-".to_owned()), |last| {
            (format!("{} {}", last.outcome, format_time(last.ended_ms)), last.summary.clone())
        });
        vec![job.job.clone(), state(job), ended, summary]
    };
    columns(&["JOB", "STATE", "LAST RUN", "RESULT"], jobs.iter().map(row))
}

fn summary(summary: &JobSummary) -> String {
    let JobSummary { running, failed, kinds } = summary;
    let row = |(kind, count): (&String, &u64)| vec![kind.clone(), count.to_string()];
    let counts = columns(&["KIND", "JOBS"], kinds.iter().map(row));
    let urgent = [running.as_slice(), failed].concat();
    if urgent.is_empty() { counts } else { format!("{}\n{counts}", table(&urgent)) }
}

fn state(job: &JobInfo) -> String {
    match (&job.run, job.due_ms) {
        (Some(run), _) => progress(&job.job, run),
        (None, _) if job.paused => "paused".to_owned(),
        (None, Some(due_ms)) => format!("starts {}", format_time(due_ms)),
        (None, None) => "waiting".to_owned(),
    }
}

fn progress(job: &str, run: &JobRunInfo) -> String {
    let JobRunInfo { node, done, total, elapsed_ms, .. } = run;
    if *total == 0 {
        return format!("running at {node}: {done}");
    }
    // Garbage collection counts its progress only in its last step, so the time since its start says nothing about its
    // speed.
    if job == "collection" {
        return format!("running at {node}: {done}/{total}");
    }
    let time = time_left(*total, total.saturating_sub(*done), Duration::from_millis(*elapsed_ms));
    format!("running at {node}: {done}/{total}{time}")
}

fn show(job: &JobInfo) -> String {
    let mut rows = vec![("job", job.job.clone()), ("state", state(job))];
    if job.paused && job.run.is_some() {
        rows.push(("paused", "after this run".to_owned()));
    }
    if job.failures > 0 {
        rows.push(("failures in a row", job.failures.to_string()));
    }
    if let Some(last) = job.ended.last() {
        rows.push(("last run", format!("{} {}", last.outcome, format_time(last.ended_ms))));
        rows.push(("result", last.summary.clone()));
    }
    pairs(rows)
}

fn logs(ended: &[EndedJobRun]) -> String {
    let row = |ended: &EndedJobRun| {
        let [started, end] = [ended.run.started_ms, ended.ended_ms].map(format_time);
        vec![started, end, ended.run.node.clone(), ended.outcome.clone(), ended.summary.clone()]
    };
    columns(&["STARTED", "ENDED", "NODE", "OUTCOME", "RESULT"], ended.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(ended: &[u64], running: Option<u64>, due_ms: u64) -> JobInfo {
        let run = |number| JobRunInfo {
            number,
            node: String::new(),
            started_ms: 0,
            done: 0,
            total: 0,
            elapsed_ms: 0,
            freed_bytes: 0,
        };
        let end = |number: &u64| EndedJobRun {
            run: run(*number),
            ended_ms: 0,
            outcome: "done".into(),
            summary: String::new(),
        };
        let (run, ended) = (running.map(run), ended.iter().map(end).collect());
        JobInfo { job: "collection".into(), paused: false, due_ms: Some(due_ms), failures: 0, run, ended }
    }

    #[test]
    fn a_wait_names_the_job_and_its_last_failure() {
        let mut job = job(&[5], None, 0);
        assert_eq!(awaited(&job), "the job collection to start");
        (job.ended[0].outcome, job.ended[0].summary) = ("failed".into(), "no space".into());
        assert_eq!(awaited(&job), "the job collection to start; its last run failed: no space");
    }

    #[test]
    fn a_run_that_ends_before_the_response_is_not_waited_for() {
        let (now, next_hour) = (1000, 3_601_000);
        for before in [job(&[], None, next_hour), job(&[5], None, next_hour), job(&[], Some(5), next_hour)] {
            assert_eq!(requested_start(&before, &JobInfo { due_ms: Some(now), ..before.clone() }), Some(now));
            assert_eq!(requested_start(&before, &job(&[5, 9], None, next_hour)), None);
        }
        let earlier_run_ended = job(&[5], None, now);
        assert_eq!(requested_start(&job(&[], Some(5), next_hour), &earlier_run_ended), Some(now));
    }
}
