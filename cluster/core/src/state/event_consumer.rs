//! Jobs that process the events of a registry in order. Their records store the number of the last processed event.
//!
//! An event is kept until all these jobs have processed it ([`super::event`]). So a job that fails or pauses for a
//! while misses none.

use proto::identity::RegistryId;

use super::job;
use super::page::all_rows;
use super::records::{ApplyContext, StateResult};
use crate::key;
use crate::record::{Job, JobRecord};
use crate::view::{View, ViewMut};

/// Schedules the idle jobs of a registry that has a new event.
pub(super) fn schedule_idle_jobs<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    registry: &RegistryId,
) -> StateResult<(), V> {
    for job in event_consumers(view, registry)? {
        let is_idle = |record: &JobRecord| record.run.is_none() && record.due_ms.is_none();
        let Some(before) = job::job(view, &job)?.filter(is_idle) else { continue };
        let due_ms = Some(context.now_ms);
        job::put(view, &job, &before, &JobRecord { due_ms, ..before.clone() });
    }
    Ok(())
}

/// Returns whether no job needs an event any more. With `force`, always true: jobs that have not processed the event
/// skip it and count it as missed.
pub(super) fn release_event<V: ViewMut>(
    view: &mut V,
    registry: &RegistryId,
    number: u64,
    force: bool,
) -> StateResult<bool, V> {
    for job in event_consumers(view, registry)? {
        let Some(before) = job::job(view, &job)?.filter(|record| record.last_event < number) else {
            continue;
        };
        if !force {
            return Ok(false);
        }
        let after =
            JobRecord { last_event: number, missed_events: before.missed_events + 1, ..before.clone() };
        job::put(view, &job, &before, &after);
    }
    Ok(true)
}

pub fn document_jobs<V: View>(view: &V, registry: &RegistryId) -> StateResult<Vec<Job>, V> {
    all_rows(view, &key::jobs_of_documents(registry), |row| row.parse())
}

/// Returns all jobs that process the events of a registry.
pub fn event_consumers<V: View>(view: &V, registry: &RegistryId) -> StateResult<Vec<Job>, V> {
    let mut jobs = document_jobs(view, registry)?;
    jobs.retain(|job| job.event_registry().is_some());
    Ok(jobs)
}
