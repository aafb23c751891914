//! Describes a job and its runs for the admin API.

use cluster_core::record::{EndedRun, Job, JobRecord, JobRun};
use cluster_core::state;
use proto::admin::job::{EndedJobRun, JobInfo, JobRunInfo};

pub(crate) fn job_document(job: &Job, record: JobRecord) -> JobInfo {
    let ended = |ended: EndedRun| EndedJobRun {
        run: run_document(&ended.run),
        ended_ms: ended.ended_ms,
        outcome: ended.outcome.as_str().to_owned(),
        summary: ended.summary,
    };
    JobInfo {
        job: job.to_string(),
        paused: record.is_paused,
        due_ms: record.due_ms,
        failures: record.failures,
        run: record.run.as_ref().map(run_document),
        ended: record.ended.into_iter().map(ended).collect(),
    }
}

fn run_document(run: &JobRun) -> JobRunInfo {
    let JobRun { number, node, started_ms, lease_until_ms, done, total, freed_bytes, .. } = *run;
    // Each progress report renews the lease, so the lease's end shows the time of the last report.
    let elapsed_ms = lease_until_ms.saturating_sub(state::job::LEASE_MS).saturating_sub(started_ms);
    let automatic = !run.is_requested;
    JobRunInfo { number, node: node.to_string(), started_ms, done, total, elapsed_ms, freed_bytes, automatic }
}
