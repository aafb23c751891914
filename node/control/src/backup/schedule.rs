//! Reads the schedule of backups, and decides when the next one starts and on which node.

use cluster::{StateReader, StorageError};
use cluster_core::command::{JobChange, JobCommand};
use cluster_core::record::{Job, JobRecord, RegistryDocument, format_cluster_id};
use cluster_core::state::{self, StateError};
use proto::admin::backup::StoredBackupSchedule;
use proto::identity::{NodeId, RegistryId};
use proto::settings::DocumentId;

use crate::job_run::clock::due_ms;

/// Schedule as the cluster has it.
pub struct CurrentSchedule {
    /// Whether the schedule was made for this cluster, and not for one from whose backup this cluster was restored.
    pub is_own: bool,
    pub registry: RegistryId,
    pub stored: StoredBackupSchedule,
    pub created_ms: u64,
}

impl CurrentSchedule {
    /// Returns the schedule; `None`: there are no scheduled backups, or a newer release wrote the schedule.
    pub fn read(reader: &StateReader) -> Result<Option<Self>, StateError<StorageError>> {
        let Some(cluster) = state::cluster::cluster(reader)? else { return Ok(None) };
        let (kind, id) = (RegistryDocument::Backup, DocumentId::singleton());
        let document = state::document::document(reader, &cluster.registry, kind, &id)?;
        Ok(document.and_then(|document| {
            let stored: StoredBackupSchedule = serde_json::from_str(&document.text).ok()?;
            let is_own = stored.cluster_id == format_cluster_id(cluster.cluster_id);
            Some(Self { is_own, registry: cluster.registry, stored, created_ms: document.created_ms })
        }))
    }
}

/// Returns the request for a backup if one is due at `now_ms`. The leader sends it.
pub fn due_request(
    reader: &StateReader,
    now_ms: u64,
) -> Result<Option<JobCommand>, StateError<StorageError>> {
    // A waiting or running job needs no request. This check is cheap, and the leader makes it several times a second.
    if !state::job::job(reader, &Job::Backup)?.is_some_and(|record| is_idle(&record)) {
        return Ok(None);
    }
    let schedule = CurrentSchedule::read(reader)?;
    let is_due = schedule.is_some_and(|CurrentSchedule { is_own, stored, .. }| {
        let last_ms = stored.last.as_ref().map_or(0, |last| last.time_ms);
        is_own && due_ms(last_ms, stored.next_ms(), now_ms) <= now_ms
    });
    Ok(is_due.then_some(JobCommand { job: Job::Backup, change: JobChange::Request }))
}

fn is_idle(record: &JobRecord) -> bool {
    record.run.is_none() && record.due_ms.is_none() && !record.is_paused
}

/// Returns the node that makes the next backup: the one in the schedule, or else `suggested`. `None`: the schedule
/// names a node that is not among `workers`, so that the backup has to wait.
pub fn assignee(
    reader: &StateReader,
    suggested: NodeId,
    workers: &[NodeId],
) -> Result<Option<NodeId>, StateError<StorageError>> {
    let wanted = CurrentSchedule::read(reader)?.and_then(|schedule| schedule.stored.schedule.node);
    Ok(choose_node(wanted.as_deref(), suggested, workers))
}

fn choose_node(wanted: Option<&str>, suggested: NodeId, workers: &[NodeId]) -> Option<NodeId> {
    match wanted {
        None => Some(suggested),
        Some(wanted) => workers.iter().copied().find(|worker| worker.to_string() == wanted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_waits_for_the_node_that_has_the_directory() {
        let [one, two] = [1, 2].map(|id| NodeId::new(id).expect("an id"));
        assert_eq!(choose_node(None, one, &[one, two]), Some(one));
        assert_eq!(choose_node(Some(&two.to_string()), one, &[one, two]), Some(two));
        assert_eq!(choose_node(Some(&two.to_string()), one, &[one]), None);
    }

    #[test]
    fn a_job_that_waits_runs_or_is_paused_gets_no_request() {
        assert!(is_idle(&JobRecord::default()));
        assert!(!is_idle(&JobRecord { due_ms: Some(1), ..JobRecord::default() }));
        assert!(!is_idle(&JobRecord { is_paused: true, ..JobRecord::default() }));
    }
}
