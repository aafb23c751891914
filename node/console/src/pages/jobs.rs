//! The jobs of the cluster: running and failed ones first, then one line for each kind. A search finds the others.

use askama::Template;
use proto::admin::job::{JobInfo, JobRunInfo, JobSummary, Jobs};

use super::disk::percent;
use super::paging::Paging;
use crate::chart::Bar;
use crate::frame::Frame;
use crate::link;
use crate::text::{DisplayTime, number, shorten};

const PATH: &str = "/jobs";

#[derive(Template)]
#[template(path = "jobs.html")]
pub struct JobsPage {
    frame: Frame,
    /// Running and failed jobs.
    rows: Vec<JobRow>,
    kinds: Vec<KindRow>,
    prefix: String,
}

struct KindRow {
    name: String,
    address: String,
    count: String,
}

/// Job in a table, for `job_rows.html`.
pub(super) struct JobRow {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) state: String,
    /// Progress of the current run.
    pub(super) progress: Option<Bar>,
    pub(super) last: Option<LastRun>,
}

pub(super) struct LastRun {
    pub(super) ended: DisplayTime,
    pub(super) outcome: String,
    pub(super) has_failed: bool,
    pub(super) summary: String,
}

/// Jobs whose names begin with `prefix`.
#[derive(Template)]
#[template(path = "job_search.html")]
pub struct JobSearchPage {
    frame: Frame,
    prefix: String,
    jobs: String,
    rows: Vec<JobRow>,
    paging: Paging,
}

impl JobsPage {
    pub fn new(frame: Frame, summary: &JobSummary, now_ms: u64) -> Self {
        let kind = |(name, count): (&String, &u64)| KindRow {
            name: shorten(name),
            address: frame.link(PATH, &[("q", name.as_str())]),
            count: number(*count),
        };
        Self {
            rows: job_rows(&frame, summary.running.iter().chain(&summary.failed), now_ms),
            kinds: summary.kinds.iter().map(kind).collect(),
            prefix: String::new(),
            frame,
        }
    }
}

impl JobSearchPage {
    /// Shows the part of the list after `after`.
    pub fn new(frame: Frame, list: &Jobs, (prefix, after): (&str, &str), now_ms: u64) -> Self {
        let next = list.jobs.last().filter(|_| list.more);
        let paging = Paging {
            first: frame.link(PATH, &[("q", prefix)]),
            next: next.map(|last| frame.link(PATH, &[("q", prefix), ("after", last.job.as_str())])),
            is_later: !after.is_empty(),
        };
        Self {
            prefix: prefix.to_owned(),
            jobs: frame.link(PATH, &[]),
            rows: job_rows(&frame, &list.jobs, now_ms),
            paging,
            frame,
        }
    }
}

pub(super) fn job_rows<'a>(
    frame: &Frame,
    jobs: impl IntoIterator<Item = &'a JobInfo>,
    now_ms: u64,
) -> Vec<JobRow> {
    let row = |job: &JobInfo| JobRow {
        name: shorten(&job.job),
        address: frame.link(&job_path(&job.job), &[]),
        state: job_state(job, now_ms),
        progress: job.run.as_ref().and_then(progress_bar),
        last: job.ended.last().map(|ended| LastRun {
            ended: DisplayTime::new(ended.ended_ms, now_ms),
            outcome: shorten(&ended.outcome),
            has_failed: has_failed(&ended.outcome),
            summary: shorten(&ended.summary),
        }),
    };
    jobs.into_iter().map(row).collect()
}

/// Returns the path of the page about a job.
pub(super) fn job_path(name: &str) -> String {
    link::path("/jobs/", name)
}

pub(super) fn has_failed(outcome: &str) -> bool {
    matches!(outcome, "failed" | "lost")
}

pub(super) fn job_state(job: &JobInfo, now_ms: u64) -> String {
    match (&job.run, job.due_ms) {
        (Some(JobRunInfo { total: 0, done, .. }), _) => format!("running, {} done", number(*done)),
        (Some(run), _) => format!("running, {} %", percent(run.done, run.total)),
        (None, _) if job.paused => "paused".to_owned(),
        (None, Some(due_ms)) if due_ms <= now_ms => "starts now".to_owned(),
        (None, Some(due_ms)) => format!("starts {}", DisplayTime::new(due_ms, now_ms).age),
        (None, None) => "waits for work".to_owned(),
    }
}

/// Returns `None` if the amount of work is unknown.
pub(super) fn progress_bar(run: &JobRunInfo) -> Option<Bar> {
    let JobRunInfo { done, total, .. } = *run;
    let text = format!("{} of {} done", number(done), number(total));
    (total > 0).then(|| Bar::new(format!("Progress: {text}"), total, [(text, done)]))
}

#[cfg(test)]
#[path = "jobs_test.rs"]
mod tests;
