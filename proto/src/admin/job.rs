//! JSON documents of jobs: recurring activities of the cluster. All times are milliseconds since 1970.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Page of jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Jobs {
    /// Sorted by name, each with its last run only.
    pub jobs: Vec<JobInfo>,
    /// Whether more follow on the next page.
    pub more: bool,
}

/// Response of `GET /api/v1/jobs/summary`. All jobs have their last run only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobSummary {
    pub running: Vec<JobInfo>,
    /// At most 20 jobs whose last run failed, without those that are running again.
    pub failed: Vec<JobInfo>,
    /// Number of all jobs by kind, which is the first part of their names.
    pub kinds: BTreeMap<String, u64>,
}

/// State of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobInfo {
    /// Name, such as `collection` or `lifecycle/123456789012/eu-west-1/team/app`.
    pub job: String,
    /// Whether new runs wait until the job is resumed.
    pub paused: bool,
    /// Start of the next run; absent: after the current run.
    pub due_ms: Option<u64>,
    /// Number of failed runs since the last successful one.
    pub failures: u32,
    /// The current run.
    pub run: Option<JobRunInfo>,
    /// Previous runs, the newest last.
    pub ended: Vec<EndedJobRun>,
}

/// One execution of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobRunInfo {
    /// Unique among the runs of the job.
    pub number: u64,
    /// Id of the node that executes the run.
    pub node: String,
    pub started_ms: u64,
    /// Images or blobs processed, as of the last progress report.
    pub done: u64,
    /// Images or blobs to process, as far as known; 0: unknown.
    pub total: u64,
    /// Time from the start to the last progress report.
    #[serde(default)]
    pub elapsed_ms: u64,
    /// Disk space freed by `collection`, counting one copy of each blob.
    #[serde(default)]
    pub freed_bytes: u64,
    /// Whether the cluster started the run without a request.
    #[serde(default)]
    pub automatic: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedJobRun {
    #[serde(flatten)]
    pub run: JobRunInfo,
    pub ended_ms: u64,
    /// `done`, `unfinished` (the next run continues it), `failed`, `cancelled` or `lost` (its node stopped reporting).
    pub outcome: String,
    /// Result of the run, or the reason of its failure.
    pub summary: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JobAction {
    /// Start a run now. If one is running, start another one after it.
    Run,
    /// Like `run`, and also free space that is normally kept for a while: layers whose last push or use was more than
    /// an hour ago. Only for `collection`. The run takes at least 10 seconds if there is something to free, and ends
    /// when all nodes have deleted the files.
    #[serde(rename = "run-now")]
    RunNow,
    /// Start no new runs until the job is resumed.
    Pause,
    /// Allow new runs again.
    Resume,
    /// Stop the current run.
    Cancel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobRequest {
    pub action: JobAction,
}
