//! Jobs: when each starts, which node runs it, and how its runs ended.
//!
//! The job of a lifecycle policy exists as long as the policy, and jobs that process events as long as their documents
//! ([`super::event_consumer`]). The jobs `collection` and `matching` are created by the first request for them. A run
//! is identified by the log entry that started it, and reports are accepted for the current run only. So a node whose
//! run was given up as lost can no longer change the job, and its other commands are checked when they are applied.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use proto::identity::NodeId;

use super::page::{Page, all_rows, first_keys, names_with_prefix, page, try_scan};
use super::records::{ApplyContext, StateError, StateResult, inconsistent, read, write};
use crate::command::{JobRefusal, Response};
use crate::key;
use crate::record::{EndedRun, Job, JobClass, JobRecord, JobRun, Outcome};
use crate::view::{View, ViewMut};

pub(super) use crate::command::job::{JobChange, JobCommand};

/// A run is lost if its node does not report for this time.
pub const LEASE_MS: u64 = 60 * 1000;
/// Delay before a new lifecycle policy is applied for the first time, so that a mistake can still be corrected.
const FIRST_RUN_DELAY_MS: u64 = 10 * 60 * 1000;
/// Delay after the first failure. It doubles with each further one.
const RETRY_DELAY_MS: u64 = 10 * 1000;
/// Maximum delay after failures of a job that has no fixed interval.
const MAX_RETRY_DELAY_MS: u64 = 10 * 60 * 1000;
/// Number of past runs that are kept for each job.
const HISTORY_CAPACITY: usize = 10;

pub(super) fn apply<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: JobCommand,
) -> StateResult<Response, V> {
    let JobCommand { job, change } = command;
    let Some(before) = self::job(view, &job)? else {
        let is_urgent = change == JobChange::RequestUrgent;
        if !matches!(job, Job::Collection | Job::Matching) || !(change == JobChange::Request || is_urgent) {
            return Ok(Response::JobRefused(JobRefusal::NotFound));
        }
        // The request that creates a job counts as a person's only if it is urgent. The cluster sends the others.
        let due_ms = Some(context.now_ms);
        let record = JobRecord {
            due_ms,
            is_next_run_requested: is_urgent,
            is_next_run_urgent: is_urgent,
            ..JobRecord::default()
        };
        put(view, &job, &JobRecord::default(), &record);
        return Ok(Response::JobChanged);
    };
    let mut record = before.clone();
    if let Err(refusal) = record.change(&job, context, change) {
        return Ok(Response::JobRefused(refusal));
    }
    if record.run.is_none() && record.due_ms.is_none() {
        if matches!(job, Job::Scan(..)) {
            // The job existed only for this scan, which is done.
            delete(view, &job)?;
            return Ok(Response::JobChanged);
        }
        record.due_ms = next_start(view, context, &job, &record)?;
    }
    put(view, &job, &before, &record);
    Ok(Response::JobChanged)
}

impl JobRecord {
    fn change(&mut self, job: &Job, context: ApplyContext, change: JobChange) -> Result<(), JobRefusal> {
        match change {
            JobChange::Request | JobChange::RequestUrgent if self.is_paused => {
                return Err(JobRefusal::Paused);
            }
            JobChange::Request | JobChange::RequestUrgent => {
                self.due_ms = Some(context.now_ms);
                self.is_next_run_requested = true;
                self.is_next_run_urgent |= change == JobChange::RequestUrgent;
            }
            JobChange::Wake if self.run.is_some() => return Err(JobRefusal::Running),
            JobChange::Wake => self.due_ms = self.due_ms.or(Some(context.now_ms)),
            JobChange::Pause(is_paused) => (self.is_paused, self.is_paused_by_restore) = (is_paused, false),
            JobChange::Start(node) => {
                self.check_start(context.now_ms)?;
                self.due_ms = None;
                self.run = Some(JobRun {
                    number: context.index,
                    node,
                    started_ms: context.now_ms,
                    lease_until_ms: context.now_ms.saturating_add(LEASE_MS),
                    done: 0,
                    total: 0,
                    is_requested: std::mem::take(&mut self.is_next_run_requested),
                    is_urgent: std::mem::take(&mut self.is_next_run_urgent),
                    freed_bytes: 0,
                });
            }
            JobChange::ReportFreedBytes { number, bytes } => {
                self.current_run(number)?.freed_bytes = bytes;
            }
            JobChange::Report { number, done, total } => {
                let run = self.current_run(number)?;
                let lease_until_ms = context.now_ms.saturating_add(LEASE_MS);
                *run = JobRun { lease_until_ms, done, total, ..*run };
            }
            // Accepted from an older run too, because its events are already processed.
            JobChange::AdvanceTo { event } => self.last_event = self.last_event.max(event),
            JobChange::End { number, outcome, done, summary } => {
                let run = *self.current_run(number)?;
                if outcome == Outcome::Lost && context.now_ms <= run.lease_until_ms {
                    return Err(JobRefusal::Running);
                }
                self.end(job, context.now_ms, JobRun { done: done.max(run.done), ..run }, outcome, summary);
            }
        }
        Ok(())
    }

    fn current_run(&mut self, number: u64) -> Result<&mut JobRun, JobRefusal> {
        self.run.as_mut().filter(|run| run.number == number).ok_or(JobRefusal::NotThisRun)
    }

    fn check_start(&self, now_ms: u64) -> Result<(), JobRefusal> {
        if self.is_paused {
            return Err(JobRefusal::Paused);
        }
        if self.run.is_some() {
            return Err(JobRefusal::Running);
        }
        if self.due_ms.is_none_or(|due_ms| due_ms > now_ms) { Err(JobRefusal::NotDue) } else { Ok(()) }
    }

    fn end(&mut self, job: &Job, now_ms: u64, run: JobRun, outcome: Outcome, summary: String) {
        let max_delay_ms = job.interval_ms().unwrap_or(MAX_RETRY_DELAY_MS);
        let delay_ms = match outcome {
            Outcome::Unfinished => Some(0),
            Outcome::Done => job.interval_ms(),
            Outcome::Cancelled => Some(max_delay_ms),
            Outcome::Failed | Outcome::Lost => {
                let factor = 1_u64.checked_shl(self.failures).unwrap_or(u64::MAX);
                Some(RETRY_DELAY_MS.saturating_mul(factor).min(max_delay_ms))
            }
        };
        self.failures = match outcome {
            Outcome::Failed | Outcome::Lost => self.failures.saturating_add(1),
            _ => 0,
        };
        // A run may have been requested in the meantime.
        let next_ms = delay_ms.map(|delay_ms| now_ms.saturating_add(delay_ms));
        self.due_ms = self.due_ms.into_iter().chain(next_ms).min();
        self.run = None;
        // A person's request stays open until all its work is done.
        let is_done = matches!(outcome, Outcome::Done | Outcome::Cancelled);
        self.is_next_run_requested |= run.is_requested && !is_done;
        self.is_next_run_urgent |= run.is_urgent && !is_done;
        self.ended.push(EndedRun { run, ended_ms: now_ms, outcome, summary });
        self.ended.drain(..self.ended.len().saturating_sub(HISTORY_CAPACITY));
    }

    /// Returns the key of the index row that lists the job as waiting or running.
    fn index_key(&self, job: &Job) -> Option<Vec<u8>> {
        match (self.run, self.due_ms) {
            (Some(run), _) => Some(key::job_of_node(run.node, job)),
            (None, Some(due_ms)) if !self.is_paused => Some(key::due_job(due_ms, job)),
            _ => None,
        }
    }
}

pub(super) fn put(view: &mut impl ViewMut, job: &Job, before: &JobRecord, after: &JobRecord) {
    let (old, new) = (before.index_key(job), after.index_key(job));
    if old != new {
        if let Some(old) = old {
            view.delete(old);
        }
        if let Some(new) = new {
            view.put(new, Vec::new());
        }
    }
    write(view, key::job(job), after);
}

/// Schedules a job after the policy that it applies was created or changed. Reports of a current run are no longer
/// accepted.
pub(super) fn schedule<V: ViewMut>(view: &mut V, context: ApplyContext, job: &Job) -> StateResult<(), V> {
    let before = self::job(view, job)?.unwrap_or_default();
    let due_ms = Some(context.now_ms.saturating_add(FIRST_RUN_DELAY_MS));
    put(view, job, &before, &JobRecord { due_ms, run: None, failures: 0, ..before.clone() });
    Ok(())
}

/// Deletes a job, together with its current run.
pub(super) fn delete<V: ViewMut>(view: &mut V, job: &Job) -> StateResult<(), V> {
    if let Some(record) = self::job(view, job)? {
        if let Some(index_key) = record.index_key(job) {
            view.delete(index_key);
        }
        view.delete(key::job(job));
    }
    Ok(())
}

pub fn job<V: View>(view: &V, job: &Job) -> StateResult<Option<JobRecord>, V> {
    read(view, &key::job(job))
}

/// Returns the next jobs after `after`, in the byte order of their names.
pub fn jobs<V: View>(view: &V, after: Option<&str>, limit: usize) -> StateResult<Page<(Job, JobRecord)>, V> {
    page(view, key::JOBS, after, limit, |row| Ok((row.parse()?, row.record()?)))
}

/// Returns the next jobs after `after` whose names begin with `prefix`.
pub fn jobs_with_prefix<V: View>(
    view: &V,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<Job>, V> {
    names_with_prefix(view, key::JOBS, prefix, after, limit)
}

/// Returns the current runs of all nodes, including runs whose nodes no longer report.
pub fn current_runs<V: View>(view: &V) -> StateResult<Vec<(NodeId, Job)>, V> {
    all_rows(view, key::JOBS_OF_NODES, |row| {
        let (node, name) = row.check(row.id.split_first_chunk())?;
        Ok((row.check(NodeId::new(u64::from_be_bytes(*node)))?, parse(name)?))
    })
}

/// Returns the jobs that are due, in lists of one class and one account, or the cluster, with at most `limit` jobs each.
/// Jobs that are not due are not read, nor are the scans beyond the limit.
pub fn due_jobs<V: View>(view: &V, now_ms: u64, limit: usize) -> StateResult<Vec<Vec<Job>>, V> {
    let (mut lists, mut from) = (Vec::new(), key::DUE_JOBS.to_vec());
    while let Some(queue) = next_queue(view, &from)? {
        let end = [queue.as_slice(), &now_ms.saturating_add(1).to_be_bytes()].concat();
        let mut by_class: BTreeMap<JobClass, Vec<Job>> = BTreeMap::new();
        try_scan(
            |visit| view.scan(&queue, &end, visit),
            |key, _| {
                let name = &key[queue.len() + 8..];
                let class = JobClass::of_kind(name.split(|byte| *byte == b'/').next().unwrap_or_default());
                let jobs = by_class.entry(class).or_default();
                if jobs.len() < limit {
                    jobs.push(parse(name)?);
                }
                let is_done = jobs.len() == limit && jobs.last().is_none_or(Job::is_scan);
                Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            },
        )?;
        lists.extend(by_class.into_values().filter(|jobs| !jobs.is_empty()));
        from = key::prefix_end(&queue);
    }
    Ok(lists)
}

/// Returns the key prefix of the first queue of waiting jobs at or after the key `from`.
fn next_queue<V: View>(view: &V, from: &[u8]) -> StateResult<Option<Vec<u8>>, V> {
    let first = first_keys(view, from, &key::prefix_end(key::DUE_JOBS), 1)?.pop();
    Ok(first.and_then(|key| key.iter().position(|byte| *byte == 0).map(|end| key[..=end].to_vec())))
}

pub(super) fn parse<E: std::error::Error>(name: &[u8]) -> Result<Job, StateError<E>> {
    let job = std::str::from_utf8(name).ok().and_then(|text| text.parse().ok());
    job.ok_or_else(|| inconsistent(name.to_vec(), "invalid job name"))
}

/// Returns when an idle job that processes events starts next: now, if it has any to process.
pub(super) fn next_start<V: View>(
    view: &V,
    context: ApplyContext,
    job: &Job,
    record: &JobRecord,
) -> StateResult<Option<u64>, V> {
    let Some(registry) = job.event_registry() else { return Ok(None) };
    let last_event = Some(record.last_event.to_be_bytes());
    let next = page(view, &key::registry_events(registry), last_event, 1, |_| Ok(()))?;
    Ok((!next.items.is_empty()).then_some(context.now_ms))
}

#[cfg(test)]
#[path = "job_test.rs"]
mod tests;
