//! Sets the bucket, takes it over from another cluster, and removes it.
//!
//! The document is stored before the record, so that nodes know the address once they rely on the bucket.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::{BucketCommand, Command, JobChange, JobCommand, Response};
use cluster_core::document::BUCKET_JOBS;
use cluster_core::record::{REPLICAS, format_cluster_id};
use cluster_core::state;
use copies::bucket::CurrentBucket;
use macros::boxed;
use proto::admin::backup::StoredBackupSchedule;
use proto::admin::bucket::{
    BucketLocation, BucketStatus, RemoveBucket, SetBucket, SetBucketResponse, StoredBucket,
};
use proto::admin::setting::{Changed, SettingUpdate, ShownSetting};
use proto::bucket::BucketUrl;
use proto::settings::DocumentId;
use proto::size;

use super::guards::{check_same_objects, check_space};
use super::status::{self, NO_BUCKET};
use crate::backup::CurrentSchedule;
use crate::backup::bucket::setup::{self, PreparedBucket, Setup};
use crate::documents::{Edit, Fields, Mode, Setting, field, retry, take_input};
use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Error, Result};

/// Lowest limit for uploads, in bytes per second.
const MIN_RATE: u64 = 64 << 10;
const NEW_KEY_NOTE: &str = "this replaces the recovery key, if the prefix has no backups";
const SCHEDULE_NOTE: &str = "the bucket's own backups replace the scheduled ones in this prefix: of all backups there, \
    the newest 12 stay, and one for each of 7 days";

#[boxed]
pub async fn show_settings(control: &Control, actor: &Actor) -> Result<ShownSetting> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let (documents, id) = (control.documents(actor, control.default_registry()), DocumentId::singleton());
    Ok(documents.edit::<StoredBucket>(&id).await?.existing(NO_BUCKET)?.show())
}

/// Also ends a removal that is under way.
#[boxed]
pub async fn set(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    request: SetBucket,
) -> Result<Changed<SetBucketResponse>> {
    change(control, actor, mode, false, &|_| Ok(request.clone())).await
}

/// Like [`set`]. The changes may also have `recovery_key` or `new_recovery_key`.
#[boxed]
pub async fn update(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    update: SettingUpdate,
) -> Result<Changed<SetBucketResponse>> {
    let request = |edit: &Edit<'_, StoredBucket>| {
        edit.present.as_ref().ok_or(NO_BUCKET)?;
        let mut update = update.clone();
        Ok(SetBucket {
            recovery_key: take_input(&mut update, "recovery_key")?,
            new_recovery_key: take_input(&mut update, "new_recovery_key")?.unwrap_or(false),
            settings: edit.patched(&update)?,
        })
    };
    change(control, actor, mode, false, &request).await
}

/// Makes this cluster the owner, after a restore or after `OWNER` was lost. Can be repeated.
#[boxed]
pub async fn take_over(control: &Control, actor: &Actor) -> Result<SetBucketResponse> {
    let request = |edit: &Edit<'_, StoredBucket>| {
        Ok(SetBucket {
            settings: edit.present.as_ref().ok_or(NO_BUCKET)?.settings.clone(),
            recovery_key: None,
            new_recovery_key: false,
        })
    };
    Ok(change(control, actor, Mode::Store, true, &request).await?.result)
}

type MakeRequest<'a> = dyn Fn(&Edit<'_, StoredBucket>) -> Result<SetBucket> + Sync + 'a;

async fn change(
    control: &Control,
    actor: &Actor,
    mode: Mode,
    take_over: bool,
    request: &MakeRequest<'_>,
) -> Result<Changed<SetBucketResponse>> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let (documents, id) =
        (control.documents(actor, control.default_registry()).in_mode(mode), DocumentId::singleton());
    let schedule = CurrentSchedule::read(&control.metadata.read().await?)?.map(|current| current.stored);
    let (stored, prepared, replaces_key) = retry(|| async {
        let edit = documents.edit(&id).await?;
        let request = checked(control, request(&edit)?)?;
        let prepared = match mode {
            Mode::Store => prepare(control, &request, take_over, schedule.as_ref()).await?,
            Mode::DryRun => None,
        };
        let mut stored =
            StoredBucket { settings: request.settings, ..edit.present.clone().unwrap_or_default() };
        if let Some(prepared) = &prepared {
            let cluster_id = format_cluster_id(control.node.cluster_id);
            stored.unused_objects.retain(|_, _| stored.cluster_id == cluster_id);
            stored.cluster_id = cluster_id;
            (stored.encrypted_recovery_key, stored.checks_uploads) =
                (prepared.encrypted_key.clone(), prepared.checks_uploads);
        }
        if let Some(key) = request.recovery_key.filter(|_| prepared.is_none()) {
            stored.encrypted_recovery_key =
                setup::accept_key(control, &stored.settings.location, &key).await?;
        }
        stored.backup.take_if(|_| request.new_recovery_key);
        Ok::<_, Error>((edit.store(stored).await?, prepared, request.new_recovery_key))
    })
    .await?;
    let (settings, mut difference) = (stored.value.settings, stored.difference);
    let replaces_schedule =
        schedule.is_some_and(|stored| is_target_of(&stored, &settings.location, prepared.as_ref()));
    difference.notes.extend((replaces_key && mode == Mode::DryRun).then(|| NEW_KEY_NOTE.to_owned()));
    difference.needs_confirmation |= replaces_schedule;
    difference.notes.extend(replaces_schedule.then(|| SCHEDULE_NOTE.to_owned()));
    if state::bucket::bucket(&control.metadata.read_local()?)?.is_some_and(|record| !record.is_active()) {
        difference.notes.push("this calls the removal of the bucket off".to_owned());
    }
    let is_tested = prepared.is_some();
    let finish = async {
        if replaces_schedule {
            documents.delete::<StoredBackupSchedule>(&id).await?;
        }
        if mode == Mode::Store {
            activate(control, settings.disk_copies).await?;
        }
        status::read(control).await
    };
    let (new_key, mut notes) = prepared.map(|bucket| (bucket.new_key, bucket.notes)).unwrap_or_default();
    notes.retain(|note| difference.is_new || !setup::is_advice(note));
    let status = match finish.await {
        // The key may be in use, and no other response has it.
        Err(error) if new_key.is_some() => BucketStatus {
            failures: vec![format!("{error}: run the command again")],
            ..BucketStatus::default()
        },
        // The reports of the nodes are older than the test.
        Ok(status) if is_tested => BucketStatus { failures: Vec::new(), ..status },
        status => status?,
    };
    Ok(Changed {
        result: SetBucketResponse { status, recovery_key: new_key.map(|key| key.reveal()), notes },
        difference,
    })
}

fn is_target_of(
    stored: &StoredBackupSchedule,
    location: &BucketLocation,
    prepared: Option<&PreparedBucket>,
) -> bool {
    let BucketLocation { url, endpoint, .. } = stored.schedule.bucket();
    let is_same_server =
        endpoint == location.endpoint || prepared.is_some_and(|bucket| bucket.had_own_backups);
    url == location.url && is_same_server
}

/// Fails if the settings could never work.
fn checked(control: &Control, mut request: SetBucket) -> Result<SetBucket> {
    let (settings, reader) = (&mut request.settings, control.metadata.read_local()?);
    if request.new_recovery_key && request.recovery_key.is_some() {
        return Err(Error::invalid("give either --new-recovery-key or --recovery-key-file"));
    }
    if settings.disk_copies > REPLICAS {
        return Err(Error::Invalid(format!("disks keep 0 to {REPLICAS} copies: correct --disk-copies")));
    }
    if settings.rate.is_some_and(|rate| rate < MIN_RATE) {
        return Err(Error::Invalid(format!(
            "the rate is at least {} a second: raise --rate, or leave it out",
            size::format(MIN_RATE)
        )));
    }
    settings.location.url = settings.location.url.parse::<BucketUrl>().map_err(Error::invalid)?.to_string();
    setup::check_location(control, &reader, &settings.location)?;
    Ok(request)
}

/// Tests the bucket, and makes this cluster its owner. `None`: that is not needed, or the cluster goes on only reading.
async fn prepare(
    control: &Control,
    request: &SetBucket,
    take_over: bool,
    schedule: Option<&StoredBackupSchedule>,
) -> Result<Option<PreparedBucket>> {
    let (current, location) =
        (CurrentBucket::read(&control.metadata.read_local()?)?, &request.settings.location);
    if let Some(current) = current.as_ref().filter(|_| !take_over) {
        let present = &current.stored.settings;
        if request.settings.disk_copies > present.disk_copies && current.record.is_active() {
            check_space(control, current.record, request.settings.disk_copies).await?;
        }
        if request.new_recovery_key && !current.is_own {
            return Err(Error::conflict(
                "this cluster only reads the bucket: first run `shoal bucket take-over`",
            ));
        }
        // These settings can be changed while the bucket fails, or has another owner.
        let has_changes = *present != request.settings || request.recovery_key.is_some();
        if present.location == *location && has_changes && !request.new_recovery_key {
            return Ok(None);
        }
        check_same_objects(control, current, location).await?;
        if !current.is_own {
            return Ok(None);
        }
    }
    let stored_key = match &current {
        Some(current) => Some((&current.stored.encrypted_recovery_key, true)),
        None => schedule.and_then(|schedule| Some((schedule.encrypted_recovery_key.as_ref()?, false))),
    };
    let setup = Setup {
        location,
        is_home: true,
        take_over,
        given_key: request.recovery_key.as_deref(),
        stored_key,
        replaces_key: request.new_recovery_key,
    };
    setup::prepare(control, &setup).await.map(Some)
}

/// Lets the cluster rely on the bucket. A backup and a sweep start at once, so that mistakes show up.
async fn activate(control: &Control, disk_copies: u32) -> Result<()> {
    if control.propose(Command::Bucket(BucketCommand::Set { disk_copies })).await? != Response::NodeUpdated {
        return Err(UNEXPECTED_RESPONSE);
    }
    for job in BUCKET_JOBS {
        control.propose(Command::Job(Box::new(JobCommand { job, change: JobChange::Request }))).await?;
    }
    Ok(())
}

/// Begins to copy all blobs back. The leader forgets the bucket afterwards; its objects stay.
#[boxed]
pub async fn remove(control: &Control, actor: &Actor, request: RemoveBucket) -> Result<BucketStatus> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let current = CurrentBucket::read(&control.metadata.read().await?)?.ok_or(NO_BUCKET)?;
    if current.record.is_active() && !request.accept_data_loss {
        check_space(control, current.record, REPLICAS).await?;
    }
    if current.record.is_active() || request.accept_data_loss {
        control.propose(Command::Bucket(BucketCommand::Drain { is_lost: request.accept_data_loss })).await?;
        let (bucket, by) = (current.stored.settings.location.url, actor.author().name);
        tracing::info!(bucket, by, request.accept_data_loss, "the removal of the bucket has begun");
    }
    status::read(control).await
}

impl Setting for StoredBucket {
    const NOUN: &'static str = "bucket";
    const FIELDS: Fields = &[&[
        field("bucket", "/url"),
        field("endpoint", "/endpoint"),
        field("bucket-region", "/bucket_region"),
        field("virtual-hosted", "/virtual_hosted"),
        field("credential", "/credential"),
        field("machine-role", "/machine_role"),
        field("disk-copies", "/disk_copies"),
        field("rate", "/rate"),
    ]];

    fn compared(&self, _: &DocumentId) -> serde_json::Value {
        serde_json::json!(self.settings)
    }
}
