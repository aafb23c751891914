//! Work for the whole cluster is a job in the state. The leader assigns it to a node (`schedule`), which runs it
//! (`work`). What a job does stands in the module of its topic. This module lists jobs, and starts and pauses them.

pub mod schedule;
pub mod work;

use crate::error::UNEXPECTED_RESPONSE;
use crate::job_run::info::job_document;
use crate::{Control, Error, Result};
use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand, JobRefusal, Response};
use cluster_core::record::{Job, JobRecord, Outcome};
use cluster_core::state;
use macros::boxed;
use proto::admin::job::{JobAction, JobInfo, JobRequest, JobSummary, Jobs};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Duration, Instant};

/// Default and maximum number of jobs in a page.
const PAGE_SIZE: usize = 1000;
/// Longest wait for the job `collection`, which the leader of a new cluster creates just after the nodes begin to serve.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// Returns jobs whose names begin with this text.
    pub prefix: Option<String>,
    /// Returns jobs whose names sort after this text.
    pub after: Option<String>,
    pub limit: Option<usize>,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: PageQuery) -> Result<Jobs> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let reader = control.read().await?;
    let limit = query.limit.unwrap_or(PAGE_SIZE).clamp(1, PAGE_SIZE);
    let prefix = query.prefix.as_deref().unwrap_or_default();
    let page = state::job::jobs_with_prefix(&reader, prefix, query.after.as_deref(), limit)?;
    let mut jobs = Vec::with_capacity(page.items.len());
    for job in page.items {
        jobs.extend(state::job::job(&reader, &job)?.map(|record| short_document(&job, record)));
    }
    Ok(Jobs { jobs, more: page.more })
}

/// Running and failed jobs, and the number of jobs of each kind. Also works without a
/// quorum.
#[boxed]
pub async fn summary(control: &Control, actor: &Actor) -> Result<JobSummary> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let totals = control.totals()?;
    let reader = control.metadata.read_local()?;
    let (mut running, mut failed) = (Vec::new(), Vec::new());
    for (_, job) in state::job::current_runs(&reader)? {
        running.extend(state::job::job(&reader, &job)?.map(|record| short_document(&job, record)));
    }
    for job in totals.failed_jobs.iter().filter_map(|name| name.parse::<Job>().ok()) {
        let record = state::job::job(&reader, &job)?.filter(|record| record.run.is_none());
        failed.extend(record.map(|record| short_document(&job, record)));
    }
    let kinds = totals.jobs.into_iter().map(|(kind, count)| (kind.to_owned(), count)).collect();
    Ok(JobSummary { running, failed, kinds })
}

/// Describes a job with its last run only.
fn short_document(job: &Job, mut record: JobRecord) -> JobInfo {
    record.ended.drain(..record.ended.len().saturating_sub(1));
    job_document(job, record)
}

#[boxed]
pub async fn show(control: &Control, actor: &Actor, job: String) -> Result<JobInfo> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let (job, record) = find(control, &job).await?;
    Ok(job_document(&job, record))
}

/// Runs a [`JobAction`].
#[boxed]
pub async fn change(control: &Control, actor: &Actor, job: String, request: JobRequest) -> Result<JobInfo> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let (job, record) = find(control, &job).await?;
    let change = match request.action {
        JobAction::Run => JobChange::Request,
        JobAction::RunNow if job == Job::Collection => JobChange::RequestUrgent,
        JobAction::RunNow => {
            return Err(Error::Invalid(format!("run-now is only for the job collection: use run for {job}")));
        }
        JobAction::Pause => JobChange::Pause(true),
        JobAction::Resume => JobChange::Pause(false),
        JobAction::Cancel => {
            let run = record.run.ok_or_else(|| Error::conflict("the job is not running"))?;
            let summary = "cancelled by an operator".to_owned();
            JobChange::End { number: run.number, outcome: Outcome::Cancelled, done: run.done, summary }
        }
    };
    let command = JobCommand { job: job.clone(), change };
    match control.propose(Command::Job(Box::new(command))).await? {
        Response::JobChanged => {}
        Response::JobRefused(JobRefusal::NotFound) => return Err(NOT_FOUND),
        Response::JobRefused(JobRefusal::Paused) => {
            return Err(Error::conflict("the job is paused: resume it first"));
        }
        Response::JobRefused(_) => return Err(Error::conflict("the run has just ended")),
        _ => return Err(UNEXPECTED_RESPONSE),
    }
    let (job, record) = find(control, &job.to_string()).await?;
    Ok(job_document(&job, record))
}

const NOT_FOUND: Error =
    Error::NotFound("there is no such job: a repository has one only while it has a lifecycle policy");

async fn find(control: &Control, text: &str) -> Result<(Job, JobRecord)> {
    let job: Job = text.parse().map_err(Error::invalid)?;
    let (mut changes, deadline) = (control.metadata.changes(), Instant::now() + CREATION_TIMEOUT);
    loop {
        if let Some(record) = state::job::job(&control.read().await?, &job)? {
            return Ok((job, record));
        }
        if job != Job::Collection || Instant::now() >= deadline {
            return Err(NOT_FOUND);
        }
        let _ = tokio::time::timeout_at(deadline, changes.next()).await;
    }
}
