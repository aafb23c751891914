//! One job with its last runs.

use askama::Template;
use proto::admin::job::{EndedJobRun, JobInfo};

use super::jobs::{LastRun, has_failed, job_path, job_state, progress_bar};
use super::operation::{Operation, Operations};
use crate::chart::Bar;
use crate::frame::Frame;
use crate::text::{DisplayTime, count, shorten, visible};

#[derive(Template)]
#[template(path = "job.html")]
pub struct JobPage {
    frame: Frame,
    name: String,
    jobs: String,
    state: String,
    progress: Option<Bar>,
    /// Name and address of the node that executes the current run.
    node: Option<(String, String)>,
    /// Such as `3 failures in a row`.
    failures: Option<String>,
    operations: Operations,
    /// The newest first.
    runs: Vec<RunRow>,
}

struct RunRow {
    node: String,
    end: LastRun,
}

impl JobPage {
    /// `done` is the operation that has just been done.
    pub fn new(frame: Frame, job: &JobInfo, may_change: bool, done: Option<Operation>, now_ms: u64) -> Self {
        let path = job_path(&job.job);
        let node = |node: &String| (shorten(node), frame.link(&format!("/nodes/{node}"), &[]));
        Self {
            name: visible(&job.job),
            jobs: frame.link("/jobs", &[]),
            state: job_state(job, now_ms),
            progress: job.run.as_ref().and_then(progress_bar),
            node: job.run.as_ref().map(|run| node(&run.node)),
            failures: (job.failures > 0).then(|| count(job.failures.into(), "failure") + " in a row"),
            operations: Operations::new(&frame, &path, may_change, &possible_operations(job), done),
            runs: job.ended.iter().rev().map(|ended| run_row(ended, now_ms)).collect(),
            frame,
        }
    }
}

fn possible_operations(job: &JobInfo) -> Vec<Operation> {
    let mut possible =
        if job.paused { vec![Operation::Resume] } else { vec![Operation::Run, Operation::Pause] };
    if job.run.is_some() {
        possible.push(Operation::Cancel);
    }
    possible
}

fn run_row(ended: &EndedJobRun, now_ms: u64) -> RunRow {
    RunRow {
        node: shorten(&ended.run.node),
        end: LastRun {
            ended: DisplayTime::new(ended.ended_ms, now_ms),
            outcome: shorten(&ended.outcome),
            has_failed: has_failed(&ended.outcome),
            // Not shortened: only this page shows the whole reason of a failure.
            summary: visible(&ended.summary),
        },
    }
}
