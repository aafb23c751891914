//! When and where the cluster makes backups, and the result of the last one.

use crate::documents::{Document, stored_as_json};
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::format_level;
use cluster_core::record::{Job, JobRecord, NodeKind, NodeState, RegistryDocument, format_cluster_id};
use cluster_core::state;
use proto::admin::backup::{
    BackupSchedule, BackupStatus, BackupTarget, MIN_INTERVAL_SECONDS, StoredBackupSchedule,
};
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use crate::backup::{CurrentSchedule, RESTORED_SCHEDULE};
use crate::integrations::check_credential;
use crate::names::find_node;
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;

const NO_NODE: &str = "there is no full node with the id in the schedule, or it is drained: choose another one of \
    `shoal node list`, and run `shoal backup schedule` again";

pub async fn show(control: &Control, actor: &Actor) -> Result<BackupStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    status(control).await
}

/// Sets the schedule, and starts a backup at once, so that mistakes show up.
pub async fn set(control: &Control, actor: &Actor, request: BackupSchedule) -> Result<BackupStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let mut schedule = request;
    let is_new = {
        let reader = control.metadata.read().await?;
        if let Some(node) = &mut schedule.node {
            // The operator may give a name or a prefix of the id. The schedule stores the whole id.
            *node = find_node(&reader, node)?.to_string();
        }
        check(control, &reader, &schedule)?;
        CurrentSchedule::read(&reader)?.is_none()
    };
    let cluster_id = format_cluster_id(control.node.cluster_id);
    let replace = |previous: Option<StoredBackupSchedule>| {
        let same = previous.filter(|previous| {
            previous.cluster_id == cluster_id && previous.schedule.target == schedule.target
        });
        let last = same.and_then(|previous| previous.last);
        Ok(StoredBackupSchedule { cluster_id: cluster_id.clone(), schedule: schedule.clone(), last })
    };
    control.documents(actor, control.default_registry()).update(&DocumentId::singleton(), replace).await?;
    // A new job starts by itself. An existing job would wait for its next scheduled time or retry.
    if !is_new {
        let request = JobCommand { job: Job::Backup, change: JobChange::Request };
        control.propose(Command::Job(Box::new(request))).await?;
    }
    status(control).await
}

/// Existing backups stay.
pub async fn remove(control: &Control, actor: &Actor) -> Result<BackupStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let registry = control.default_registry();
    if !control.documents(actor, registry).delete::<StoredBackupSchedule>(&DocumentId::singleton()).await? {
        return Err(Error::NotFound("there are no scheduled backups"));
    }
    status(control).await
}

/// Fails if the schedule could never work.
fn check(control: &Control, reader: &StateReader, schedule: &BackupSchedule) -> Result<()> {
    if state::node::level(reader)? < format_level::SCHEDULED_BACKUPS {
        return Err(Error::conflict(
            "scheduled backups work once all nodes run this release: `shoal status` shows their releases",
        ));
    }
    if schedule.interval_seconds < MIN_INTERVAL_SECONDS {
        return Err(Error::Invalid(format!(
            "backups are at least {MIN_INTERVAL_SECONDS} seconds apart: choose a longer time"
        )));
    }
    if schedule.keep == 0 {
        return Err(Error::invalid("at least one backup must stay: choose 1 or more"));
    }
    if !has_node(reader, schedule)? {
        return Err(Error::NotFound(NO_NODE));
    }
    let target: BackupTarget = schedule.target.parse().map_err(Error::invalid)?;
    let credential = schedule.credential.as_deref();
    match target {
        BackupTarget::Directory(_) if credential.is_some() => {
            Err(Error::invalid("a directory needs no credential: leave it out"))
        }
        BackupTarget::Directory(_) => Ok(()),
        BackupTarget::Registry { url, .. } => {
            check_credential(reader, control.default_registry(), credential, &url)
        }
    }
}

/// Returns whether the schedule names an active full node, or no node at all.
fn has_node(reader: &StateReader, schedule: &BackupSchedule) -> Result<bool> {
    let Some(wanted) = &schedule.node else { return Ok(true) };
    let nodes = state::node::nodes(reader)?;
    Ok(nodes.iter().any(|(node, record)| {
        node.to_string() == *wanted && record.kind == NodeKind::Full && record.state == NodeState::Active
    }))
}

/// Returns why no backup will start.
fn obstacle(
    reader: &StateReader,
    current: &CurrentSchedule,
    job: &JobRecord,
) -> Result<Option<&'static str>> {
    Ok(if !current.is_own {
        Some(RESTORED_SCHEDULE)
    } else if job.is_paused {
        Some("the job is paused: run `shoal job resume backup`")
    } else if !has_node(reader, &current.stored.schedule)? {
        Some(NO_NODE)
    } else {
        None
    })
}

async fn status(control: &Control) -> Result<BackupStatus> {
    let reader = control.metadata.read().await?;
    let mut status =
        BackupStatus { schedule: None, last: None, is_running: false, next_ms: None, failure: None };
    let Some(current) = CurrentSchedule::read(&reader)? else {
        return Ok(status);
    };
    let job = state::job::job(&reader, &Job::Backup)?.unwrap_or_default();
    status.is_running = job.run.is_some();
    if let Some(obstacle) = obstacle(&reader, &current, &job)? {
        status.failure = Some(obstacle.to_owned());
    } else {
        // After a failure, the job is due earlier than by its schedule.
        status.next_ms = job.run.is_none().then(|| job.due_ms.unwrap_or(current.stored.next_ms()));
        let failed = job.ended.last().filter(|_| job.failures > 0);
        status.failure = failed.map(|ended| ended.summary.clone());
    }
    (status.schedule, status.last) = (Some(current.stored.schedule), current.stored.last);
    Ok(status)
}

/// No backups are made by a schedule that cannot be read.
impl Document for StoredBackupSchedule {
    const KIND: RegistryDocument = RegistryDocument::Backup;
    const NOUN: &'static str = "backup schedule";

    stored_as_json!();

    fn jobs(&self, _: &RegistryId, _: &DocumentId) -> Vec<Job> {
        vec![Job::Backup]
    }
}
