//! Resumes the jobs that a restore has paused (`cluster_core::state::migration`).

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::Job;
use cluster_core::state;
use futures::future::try_join_all;
use macros::boxed;
use proto::admin::backup::{BackupScheduleRequest, BackupTarget, Resumed};
use store::RegistryResult;

use super::schedule::CurrentSchedule;
use super::schedule_changes;
use crate::documents::Mode;
use crate::{Control, Result};

/// Number of jobs that are resumed at once.
const BATCH_SIZE: usize = 256;

/// Returns the jobs that have waited since the restore. Those that a person has paused are not among them.
pub(crate) fn waiting_jobs(reader: &StateReader) -> RegistryResult<Vec<Job>> {
    let has_old_schedule = CurrentSchedule::read(reader)?.is_some_and(|schedule| !schedule.is_own);
    let mut waiting = Vec::new();
    // Each repository can have a lifecycle job. Restores that recorded no time did not pause them.
    let has_time = state::cluster::cluster(reader)?.is_some_and(|cluster| cluster.restored_ms > 0);
    for kind in Job::KINDS_PAUSED_BY_RESTORE.into_iter().filter(|kind| has_time || *kind != "lifecycle") {
        for job in state::job::jobs_with_prefix(reader, kind, None, usize::MAX)?.items {
            let record = state::job::job(reader, &job)?.unwrap_or_default();
            if record.is_paused_by_restore || job == Job::Backup && has_old_schedule && !record.is_paused {
                waiting.push(job);
            }
        }
    }
    Ok(waiting)
}

/// Lets this cluster take the place of the one from which it was restored. Can be repeated.
#[boxed]
pub async fn resume(control: &Control, actor: &Actor, mode: Mode) -> Result<Resumed> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let (jobs, mut resumed) = (waiting_jobs(&control.metadata.read().await?)?, Resumed::default());
    if mode == Mode::DryRun {
        return Ok(Resumed { jobs: jobs.iter().map(Job::to_string).collect(), ..resumed });
    }
    // Backups are last, so that no later error loses a new recovery key.
    for batch in Vec::from_iter(jobs.iter().filter(|job| **job != Job::Backup)).chunks(BATCH_SIZE) {
        let command = |job: &&Job| JobCommand { job: (*job).clone(), change: JobChange::Pause(false) };
        try_join_all(batch.iter().map(|job| control.propose(Command::Job(Box::new(command(job)))))).await?;
        resumed.jobs.extend(batch.iter().map(ToString::to_string));
    }
    let current = CurrentSchedule::read(&control.metadata.read().await?)?;
    if let Some(current) = current.filter(|_| jobs.contains(&Job::Backup)) {
        let mut schedule = current.stored.schedule;
        // The node that made the backups is gone. While there is only one, there is no doubt which takes its place.
        if state::node::nodes(&control.metadata.read_local()?)?.len() == 1 {
            schedule.node = schedule.node.map(|_| control.this_node().to_string());
        }
        let take_over = matches!(schedule.target.parse(), Ok(BackupTarget::Bucket(_)));
        match schedule_changes::set(
            control,
            actor,
            mode,
            BackupScheduleRequest { schedule, take_over, recovery_key: None, new_recovery_key: false },
        )
        .await
        {
            Ok(changed) => {
                resumed.recovery_key = changed.result.recovery_key;
                resumed.jobs.push(Job::Backup.to_string());
            }
            Err(error) => resumed.backup_failure = Some(error.to_string()),
        }
    }
    tracing::info!(jobs = resumed.jobs.len(), by = actor.author().name, "jobs resumed after a restore");
    Ok(resumed)
}
