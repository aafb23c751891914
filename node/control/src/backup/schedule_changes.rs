//! When and where the cluster makes backups, and the result of the last one.

use crate::documents::{Document, stored_as_json};
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::format_level;
use cluster_core::record::{
    Job, JobRecord, NodeKind, NodeState, Outcome, RegistryDocument, format_cluster_id,
};
use cluster_core::state;
use macros::boxed;
use outgoing::BucketAddress;
use proto::admin::backup::{
    BackupSchedule, BackupScheduleRequest, BackupScheduleResponse, BackupStatus, BackupTarget,
    MIN_INTERVAL_SECONDS, StoredBackupSchedule,
};
use proto::bucket::BucketUrl;
use proto::identity::RegistryId;
use proto::settings::DocumentId;

use crate::backup::bucket::setup;
use crate::backup::{CurrentSchedule, RESTORED_SCHEDULE};
use crate::integrations::check_credential;
use crate::names::find_node;
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;

const NO_NODE: &str = "there is no full node with the id in the schedule, or it is drained: choose another one of \
    `shoal node list`, and run `shoal backup schedule` again";

#[boxed]
pub async fn show(control: &Control, actor: &Actor) -> Result<BackupStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    status(control).await
}

/// Sets the schedule, and starts a backup at once, so that mistakes show up. A bucket is tested before.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    mut request: BackupScheduleRequest,
) -> Result<BackupScheduleResponse> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let (target, before) = {
        let reader = control.metadata.read().await?;
        if let Some(node) = &mut request.schedule.node {
            // The operator may give a name or a prefix of the id. The schedule stores the whole id.
            *node = find_node(&reader, node)?.to_string();
        }
        (check(control, &reader, &request)?, CurrentSchedule::read(&reader)?.map(|current| current.stored))
    };
    let bucket = match target {
        BackupTarget::Bucket(url) => {
            request.schedule.target = url.to_string();
            Some(setup::prepare(control, &request, url, before.as_ref()).await?)
        }
        BackupTarget::Directory(_) | BackupTarget::Registry { .. } => None,
    };
    let (cluster_id, schedule) = (format_cluster_id(control.node.cluster_id), request.schedule);
    let key_of = |stored: &Option<StoredBackupSchedule>| stored.as_ref()?.encrypted_recovery_key.clone();
    let replace = |previous: Option<StoredBackupSchedule>| {
        // Two requests must not print two keys for one bucket.
        if key_of(&previous) != key_of(&before) {
            return Err(Error::conflict("another request has changed the schedule meanwhile: try again"));
        }
        let same = previous.filter(|previous| {
            previous.cluster_id == cluster_id && previous.schedule.has_same_target(&schedule)
        });
        Ok(StoredBackupSchedule {
            cluster_id: cluster_id.clone(),
            schedule: schedule.clone(),
            last: same.and_then(|previous| previous.last),
            encrypted_recovery_key: bucket.as_ref().map(|bucket| bucket.encrypted_key.clone()),
        })
    };
    control.documents(actor, control.default_registry()).update(&DocumentId::singleton(), replace).await?;
    let (new_key, notes) = bucket.map(|bucket| (bucket.new_key, bucket.notes)).unwrap_or_default();
    let status = match start_backup(control, before.as_ref()).await {
        Ok(status) => status,
        // The key is stored, and no other response has it.
        Err(error) if new_key.is_some() => {
            let failure = Some(error.to_string());
            BackupStatus { schedule: Some(schedule), last: None, is_running: false, next_ms: None, failure }
        }
        Err(error) => return Err(error),
    };
    Ok(BackupScheduleResponse { status, recovery_key: new_key.map(|key| key.reveal()), notes })
}

/// Starts a backup after the schedule `before` was replaced.
async fn start_backup(control: &Control, before: Option<&StoredBackupSchedule>) -> Result<BackupStatus> {
    // A new job starts by itself. An existing job would wait for its next scheduled time or retry.
    let Some(before) = before else { return status(control).await };
    let propose = |change| control.propose(Command::Job(Box::new(JobCommand { job: Job::Backup, change })));
    if before.cluster_id != format_cluster_id(control.node.cluster_id) {
        // A restored state has the run that saved it. No other run would start until its lease ends.
        let job = state::job::job(&control.metadata.read().await?, &Job::Backup)?;
        if let Some(run) = job.and_then(|job| job.run) {
            let summary = "this run belonged to the old cluster".to_owned();
            propose(JobChange::End { number: run.number, outcome: Outcome::Unfinished, done: 0, summary })
                .await?;
        }
    }
    propose(JobChange::Request).await?;
    status(control).await
}

/// Existing backups stay.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor) -> Result<BackupStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let registry = control.default_registry();
    if !control.documents(actor, registry).delete::<StoredBackupSchedule>(&DocumentId::singleton()).await? {
        return Err(Error::NotFound("there are no scheduled backups"));
    }
    status(control).await
}

/// Fails if the schedule could never work. Returns its target.
fn check(control: &Control, reader: &StateReader, request: &BackupScheduleRequest) -> Result<BackupTarget> {
    let schedule = &request.schedule;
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
    let has_bucket_options = schedule.endpoint.is_some()
        || schedule.bucket_region.is_some()
        || schedule.machine_role
        || request.take_over
        || request.recovery_key.is_some();
    match &target {
        BackupTarget::Bucket(url) => check_bucket(control, reader, schedule, url)?,
        _ if has_bucket_options => {
            return Err(Error::invalid(
                "the target is no bucket such as s3://acme-backups/shoal: correct it, or leave out the options for \
                 buckets",
            ));
        }
        BackupTarget::Directory(_) if credential.is_some() => {
            return Err(Error::invalid("a directory needs no credential: leave it out"));
        }
        BackupTarget::Directory(_) => {}
        BackupTarget::Registry { url, .. } => {
            check_credential(reader, control.default_registry(), credential, url)?
        }
    }
    Ok(target)
}

fn check_bucket(
    control: &Control,
    reader: &StateReader,
    schedule: &BackupSchedule,
    url: &BucketUrl,
) -> Result<()> {
    if control.is_edge() {
        return Err(Error::at_edge());
    }
    if state::node::level(reader)? < format_level::BUCKET_BACKUPS {
        return Err(Error::conflict(
            "backups to a bucket work once all nodes run this release: `shoal status` shows their releases",
        ));
    }
    let address =
        BucketAddress::new(url.clone(), schedule.endpoint.as_deref(), schedule.bucket_region.as_deref());
    let server = address.map_err(Error::invalid)?.server().origin().ascii_serialization();
    if schedule.credential.is_some() == schedule.machine_role {
        return Err(Error::Invalid(format!(
            "a bucket needs either --machine-role or --credential: `shoal credential set NAME {server}` stores a key"
        )));
    }
    match check_credential(reader, control.default_registry(), schedule.credential.as_deref(), &server) {
        Err(Error::Invalid(reason)) => {
            Err(Error::Invalid(format!("{reason}; the bucket's server is {server}")))
        }
        checked => checked,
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
