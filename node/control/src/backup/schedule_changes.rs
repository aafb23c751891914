//! When and where the cluster makes backups, and the result of the last one.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::record::{Job, JobRecord, NodeKind, NodeState, Outcome, format_cluster_id};
use cluster_core::state;
use macros::boxed;
use proto::admin::backup::{
    BackupSchedule, BackupScheduleRequest, BackupScheduleResponse, BackupStatus, BackupTarget,
    MIN_INTERVAL_SECONDS, StoredBackupSchedule,
};
use proto::admin::setting::{Changed, SettingUpdate, ShownSetting};
use proto::encrypted_backup::RecoveryKey;
use proto::settings::DocumentId;

use crate::backup::bucket::setup::{self, PreparedBucket, Setup};
use crate::backup::recovery_key::{self, ChosenKey};
use crate::backup::{CurrentSchedule, RESTORED_SCHEDULE, expiry};
use crate::documents::{Edit, Fields, Format, Mode, Setting, field, retry, take_input};
use crate::integrations::check_credential;
use crate::names::find_node;
use crate::{Control, Error, Result};

const NO_SCHEDULE: Error =
    Error::NotFound("there are no scheduled backups: see `shoal backup schedule --help`");
const NO_NODE: &str = "there is no full node with the id in the schedule, or it is drained: choose another one of \
    `shoal node list`, with `shoal backup update --node NODE`";

#[boxed]
pub async fn show(control: &Control, actor: &Actor) -> Result<BackupStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    status(control).await
}

#[boxed]
pub async fn show_settings(control: &Control, actor: &Actor) -> Result<ShownSetting> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let (documents, id) = (control.documents(actor, control.default_registry()), DocumentId::singleton());
    Ok(documents.edit::<StoredBackupSchedule>(&id).await?.existing(NO_SCHEDULE)?.show())
}

/// Sets the schedule, and starts a backup at once, so that mistakes show up. A bucket is tested before.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: BackupScheduleRequest,
) -> Result<Changed<BackupScheduleResponse>> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let documents = control.documents(actor, control.default_registry()).in_mode(mode);
    retry(|| async {
        store(control, mode, &documents.edit(&DocumentId::singleton()).await?, request.clone()).await
    })
    .await
}

/// Like [`set`]. The changes may also have `take_over`, `recovery_key` and `new_recovery_key`.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    mut update: SettingUpdate,
) -> Result<Changed<BackupScheduleResponse>> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let take_over = take_input(&mut update, "take_over")?.unwrap_or(false);
    let recovery_key = take_input(&mut update, "recovery_key")?;
    let new_recovery_key = take_input(&mut update, "new_recovery_key")?.unwrap_or(false);
    let (documents, id) =
        (control.documents(actor, control.default_registry()).in_mode(mode), DocumentId::singleton());
    retry(|| async {
        let edit = documents.edit::<StoredBackupSchedule>(&id).await?;
        let (present, schedule): (_, BackupSchedule) =
            (edit.present.as_ref().ok_or(NO_SCHEDULE)?, edit.patched(&update)?);
        let is_own = present.cluster_id == format_cluster_id(control.node.cluster_id);
        // Another name of the target may lead to the same backups.
        if !is_own && !take_over {
            return Err(Error::conflict(RESTORED_SCHEDULE));
        }
        // Only a bucket has an owner.
        let take_over = take_over && matches!(schedule.target.parse(), Ok(BackupTarget::Bucket(_)));
        store(
            control,
            mode,
            &edit,
            BackupScheduleRequest {
                schedule,
                take_over,
                recovery_key: recovery_key.clone(),
                new_recovery_key,
            },
        )
        .await
    })
    .await
}

async fn store(
    control: &Control,
    mode: Mode,
    edit: &Edit<'_, StoredBackupSchedule>,
    mut request: BackupScheduleRequest,
) -> Result<Changed<BackupScheduleResponse>> {
    let (before, cluster_id) = (edit.present.as_ref(), format_cluster_id(control.node.cluster_id));
    let target = {
        let reader = control.metadata.read().await?;
        if let Some(node) = &mut request.schedule.node {
            // The operator may give a name or a prefix of the id. The schedule stores the whole id.
            *node = find_node(&reader, node)?.to_string();
        }
        check(control, &reader, &request)?
    };
    if let BackupTarget::Bucket(url) = &target {
        request.schedule.target = url.to_string();
    }
    let key = prepare(control, mode, &target, &request, before).await?;
    let schedule = request.schedule;
    let same = before.filter(|before| before.schedule.has_same_target(&schedule));
    let deletion = expiry::note(control, &target, &schedule, same.map(|same| same.schedule.keep)).await;
    let takes_over = same.is_some_and(|same| same.cluster_id != cluster_id);
    let stored = StoredBackupSchedule {
        last: same.filter(|same| same.cluster_id == cluster_id).and_then(|same| same.last.clone()),
        cluster_id,
        schedule: schedule.clone(),
        encrypted_recovery_key: key.as_ref().map(|key| key.encrypted.clone()),
        ancestry: same.map(|same| same.ancestry.clone()).unwrap_or_default(),
    };
    let mut difference = edit.store(stored).await?.difference;
    difference.needs_confirmation |= deletion.is_some();
    difference.notes.extend(deletion);
    if takes_over {
        difference
            .notes
            .push("this cluster takes the target over from the one that it was restored from".to_owned());
    }
    if request.new_recovery_key && mode == Mode::DryRun {
        difference.notes.push("this makes a new recovery key".to_owned());
    }
    let (new_key, notes) = key.map(|key| (key.new, key.notes)).unwrap_or_default();
    let status = match start_backup(control, before.filter(|_| mode == Mode::Store)).await {
        Ok(status) => status,
        // The key is stored, and no other response has it.
        Err(error) if new_key.is_some() => {
            let failure = Some(error.to_string());
            BackupStatus { schedule: Some(schedule), failure, ..BackupStatus::default() }
        }
        Err(error) => return Err(error),
    };
    let result = BackupScheduleResponse { status, recovery_key: new_key.map(|key| key.reveal()), notes };
    Ok(Changed { result, difference })
}

/// Chooses the recovery key. Also tests a bucket, and makes this cluster its owner. `None` in a dry run, which only checks
/// a given key.
async fn prepare(
    control: &Control,
    mode: Mode,
    target: &BackupTarget,
    request: &BackupScheduleRequest,
    before: Option<&StoredBackupSchedule>,
) -> Result<Option<ChosenKey>> {
    let present = before.and_then(|before| before.encrypted_recovery_key.as_ref());
    let (location, given_key) = (&request.schedule.bucket(), request.recovery_key.as_deref());
    let given = given_key.map(str::parse::<RecoveryKey>).transpose().map_err(Error::invalid)?;
    let is_bucket = matches!(target, BackupTarget::Bucket(_));
    if mode == Mode::DryRun {
        if let Some(key) = given_key.filter(|_| is_bucket) {
            setup::accept_key(control, location, key).await?;
        }
        return Ok(None);
    }
    if is_bucket {
        let is_same_target = before.is_some_and(|before| before.schedule.has_same_target(&request.schedule));
        let setup = Setup {
            location,
            is_home: false,
            take_over: request.take_over,
            given_key,
            stored_key: present.map(|present| (present, is_same_target)),
            replaces_key: request.new_recovery_key,
        };
        let PreparedBucket { encrypted_key, new_key, notes, .. } = setup::prepare(control, &setup).await?;
        return Ok(Some(ChosenKey { encrypted: encrypted_key, new: new_key, notes }));
    }
    let Some(given) = given else {
        return recovery_key::choose(control, present, request.new_recovery_key).await.map(Some);
    };
    let encrypted = recovery_key::encrypt(&control.store, &given).await?;
    Ok(Some(ChosenKey { encrypted, new: None, notes: Vec::new() }))
}

/// Starts a backup after the schedule `before` was replaced.
async fn start_backup(control: &Control, before: Option<&StoredBackupSchedule>) -> Result<BackupStatus> {
    // A new job starts by itself. An existing job would wait for its next scheduled time or retry.
    let Some(before) = before else { return status(control).await };
    let propose = |change| control.propose(Command::Job(Box::new(JobCommand { job: Job::Backup, change })));
    let job = state::job::job(&control.metadata.read().await?, &Job::Backup)?.unwrap_or_default();
    if job.is_paused_by_restore {
        propose(JobChange::Pause(false)).await?;
    }
    if before.cluster_id != format_cluster_id(control.node.cluster_id) {
        // A state that an earlier release has restored has the run that saved it. No other run would start until its
        // lease ends.
        if let Some(run) = job.run {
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
        return Err(NO_SCHEDULE);
    }
    status(control).await
}

/// Fails if the schedule could never work. Returns its target.
fn check(control: &Control, reader: &StateReader, request: &BackupScheduleRequest) -> Result<BackupTarget> {
    control.refuse_on_edge()?;
    let schedule = &request.schedule;
    if schedule.interval_seconds < MIN_INTERVAL_SECONDS {
        return Err(Error::Invalid(format!(
            "backups are at least {MIN_INTERVAL_SECONDS} seconds apart: choose a longer time"
        )));
    }
    if schedule.keep == 0 {
        return Err(Error::invalid("at least one backup must stay: choose 1 or more"));
    }
    if request.new_recovery_key && request.recovery_key.is_some() {
        return Err(Error::invalid("give either --new-recovery-key or --recovery-key-file"));
    }
    if !has_node(reader, schedule)? {
        return Err(Error::NotFound(NO_NODE));
    }
    let target: BackupTarget = schedule.target.parse().map_err(Error::invalid)?;
    let credential = schedule.credential.as_deref();
    let has_bucket_options = schedule.endpoint.is_some()
        || schedule.bucket_region.is_some()
        || schedule.machine_role
        || schedule.virtual_hosted
        || request.take_over;
    match &target {
        BackupTarget::Bucket(_) => setup::check_location(control, reader, &schedule.bucket())?,
        _ if has_bucket_options => {
            return Err(Error::invalid(
                "the target is no bucket such as s3://acme-backups/shoal: correct it, or leave out the options for \
                 buckets. `backup update` removes stored ones with --unset",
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
    let mut status = BackupStatus::default();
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
    status.abandoned = current.stored.ancestry.kept(state::log_time(&reader)?);
    (status.schedule, status.last) = (Some(current.stored.schedule), current.stored.last);
    Ok(status)
}

/// No backups are made by a schedule that cannot be read.
impl Setting for StoredBackupSchedule {
    const NOUN: &'static str = "backup schedule";
    const FIELDS: Fields = &[&[
        field("target", "/target"),
        field("every", "/interval_seconds").shown_as(Format::Seconds),
        field("keep", "/keep"),
        field("node", "/node"),
        field("credential", "/credential"),
        field("endpoint", "/endpoint"),
        field("bucket-region", "/bucket_region"),
        field("machine-role", "/machine_role"),
        field("virtual-hosted", "/virtual_hosted"),
    ]];

    fn compared(&self, _: &DocumentId) -> serde_json::Value {
        serde_json::json!(self.schedule)
    }
}
