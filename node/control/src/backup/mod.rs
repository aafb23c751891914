//! Scheduled backups. A run saves the metadata as of one moment, copies the blobs that the target lacks, and only then
//! gives the backup its name. The result is stored with the schedule, from which the leader knows when the next run
//! starts. Backups beyond the limit also go before anything is written, because the target may be full.

pub(crate) mod ancestry;
pub mod bucket;
mod directory;
pub mod download;
mod expiry;
pub(crate) mod names;
pub(crate) mod place;
pub mod recovery_key;
mod remote;
pub mod resume;
mod retention;
mod schedule;
pub mod schedule_changes;
mod state_export;
mod target;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use blobs::{BlobCopy, BlobError, Reader};
use cluster_core::record::Job;
use cluster_core::state;
use copies::service::CopyError;
use futures::StreamExt as _;
use peer::exchange::FetchError;
use proto::admin::backup::{BackupSchedule, LastBackup, StoredBackupSchedule};
use proto::backup::{Ancestry, BackupHeader};
use proto::bundle::SizedDigest;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use store::{RegistryError, Store};

use crate::job_run::error::JobError;
pub(crate) use crate::job_run::error::RESTORED_SCHEDULE;
use crate::job_run::progress::{JobProgress, JobResult};
use names::backup_name;
pub use schedule::{CurrentSchedule, assignee, due_request};
pub(crate) use state_export::StateExport;
use target::{Target, Unfinished};

/// Blobs that are copied at the same time.
const MAX_CONCURRENT_BLOBS: usize = 8;
/// Blobs whose copies are planned at once.
const PAGE_SIZE: usize = 1024;
/// Time limit for fetching a blob from another node, in addition to the time for its size.
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Slowest rate at which a fetch can succeed, in bytes per second.
const MIN_FETCH_RATE: u64 = 256 << 10;
/// Maximum number of restarts of a run because a blob was deleted meanwhile. Blobs that it has copied stay in the
/// target.
const MAX_RESTARTS: usize = 3;

/// Reaction to a blob that the saved metadata lists, but that was deleted before it was copied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnDeletion {
    Restart,
    CountAsMissing,
}

/// Result of copying one blob to the target.
enum BlobResult {
    Kept,
    Copied,
    /// The blob was deleted since the run began.
    Deleted,
    /// No node could read the blob.
    Missing,
}

/// Makes one backup. If garbage collection drops a blob before it is copied, begins again with the newer metadata.
pub(crate) async fn run(store: &Store, progress: &JobProgress) -> Result<JobResult, JobError> {
    let mut copied_bytes = 0;
    for _ in 0..MAX_RESTARTS {
        if let Some(result) = attempt(store, progress, OnDeletion::Restart, &mut copied_bytes).await? {
            return Ok(result);
        }
    }
    attempt(store, progress, OnDeletion::CountAsMissing, &mut copied_bytes)
        .await?
        .ok_or(RegistryError::Unexpected.into())
}

/// Returns `None` if the backup has to begin again. `copied_bytes` is the sum of all attempts.
async fn attempt(
    store: &Store,
    progress: &JobProgress,
    on_deletion: OnDeletion,
    copied_bytes: &mut u64,
) -> Result<Option<JobResult>, JobError> {
    let reader = store.metadata().read().await?;
    let Some(current) = CurrentSchedule::read(&reader)? else {
        return Ok(Some(JobResult::complete("there is no schedule")));
    };
    if !current.is_own {
        return Err(JobError::RestoredSchedule);
    }
    let job = state::job::job(&reader, &Job::Backup)?.unwrap_or_default();
    let (schedule, now_ms) = (&current.stored.schedule, state::log_time(&reader)?);
    drop(reader);
    let mut name = backup_name(now_ms);
    // Names count seconds, and an equal one would replace the last backup.
    if current.stored.last.as_ref().is_some_and(|last| last.name == name) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        name = backup_name(now_ms + 1000);
    }
    let target = Target::open(store, &current, job.run.map(|run| run.number)).await?;
    let (mut ancestry, mut expired_before, mut expired_after) = Default::default();
    if let Some(place) = target.place() {
        let listing = place.list().await?;
        let followed = listing.follow(&current.stored.ancestry, &current.stored.cluster_id, now_ms).await?;
        ancestry = ancestry::begin(followed, &listing.names(), &name);
        change_schedule(store, schedule, |stored| stored.ancestry.clone_from(&ancestry)).await?;
        let names = ancestry::may_expire(&ancestry, &listing.names(), now_ms);
        let expired = |keep| retention::expired(names.iter().copied(), &name, keep);
        expired_before =
            listing.spare_last_good(&ancestry, &names, expired(schedule.keep as usize + 1)).await?;
        expired_after = expired(schedule.keep as usize).into_iter().map(str::to_owned).collect::<Vec<_>>();
    }
    let (blobs, time_ms, export) = read_state(store, &target, ancestry).await?;
    // A run that has failed may have left blobs that the cluster has deleted since.
    if (!expired_before.is_empty() || job.failures > 0)
        && let Err(error) = target.prune(store, &expired_before, ("", &blobs), None).await
    {
        tracing::warn!(place = schedule.target, reason = %error_chain(&error), "cannot make room for a backup");
    }
    progress.done.store(0, Relaxed);
    progress.total.store(blobs.len() as u64, Relaxed);
    let mut last = LastBackup {
        name,
        time_ms,
        blobs: blobs.len() as u64,
        blob_bytes: blobs.iter().map(|copy| copy.size).sum(),
        copied_bytes: 0,
        missing_blobs: 0,
        prune_failure: None,
    };
    let backup = target.start(store, &last.name, export).await?;
    let Some(saved) = copy_blobs(store, &backup, &blobs, (progress, copied_bytes), on_deletion).await? else {
        return Ok(None);
    };
    (last.copied_bytes, last.missing_blobs) = (*copied_bytes, (blobs.len() - saved.len()) as u64);
    let stored = backup.finish(store, &last.name, &saved).await?;
    let pruned = target.prune(store, &expired_after, (&last.name, &blobs), stored).await;
    last.prune_failure = pruned.err().map(|error| error_chain(&error)).or(target.abort_failure());
    if let Some(reason) = &last.prune_failure {
        tracing::warn!(
            place = schedule.target,
            reason,
            "cannot delete old backups: the next backup tries again"
        );
    }
    change_schedule(store, schedule, |stored| stored.last = Some(last.clone())).await?;
    Ok(Some(JobResult::complete(last.describe())))
}

/// Returns the blobs of the present state, its time, and its backup file.
async fn read_state(
    store: &Store,
    target: &Target,
    ancestry: Ancestry,
) -> Result<(Vec<BlobCopy>, u64, StateExport), JobError> {
    let reader = store.metadata().read().await?;
    let read = move || {
        let blobs = state::blob::select(&reader, |digest, record| Some(record.to_copy(digest)))?;
        StateExport::header(&reader).map(|header| (blobs, header, reader))
    };
    let (blobs, header, reader) =
        tokio::task::spawn_blocking(read).await.map_err(|_| RegistryError::Unexpected)??;
    Ok((blobs, header.time_ms, target.export(store, reader, BackupHeader { ancestry, ..header }).await?))
}

/// Returns the blobs that the target has now. `None`: the backup has to begin again.
async fn copy_blobs(
    store: &Store,
    target: &Unfinished<'_>,
    blobs: &[BlobCopy],
    (progress, copied_bytes): (&JobProgress, &mut u64),
    on_deletion: OnDeletion,
) -> Result<Option<Vec<SizedDigest>>, JobError> {
    let mut saved = Vec::with_capacity(blobs.len());
    for page in blobs.chunks(PAGE_SIZE) {
        let copies: Vec<_> = page.iter().map(|copy| copy_blob(store, target, *copy)).collect();
        let mut copies = futures::stream::iter(copies).buffer_unordered(MAX_CONCURRENT_BLOBS);
        while let Some(copied) = copies.next().await {
            let (BlobCopy { digest, size, .. }, result) = copied?;
            progress.done.fetch_add(1, Relaxed);
            match result {
                BlobResult::Kept => {}
                BlobResult::Copied => *copied_bytes += size,
                BlobResult::Deleted if on_deletion == OnDeletion::Restart => return Ok(None),
                BlobResult::Deleted | BlobResult::Missing => continue,
            }
            saved.push(SizedDigest { digest, size });
        }
    }
    Ok(Some(saved))
}

async fn copy_blob(
    store: &Store,
    target: &Unfinished<'_>,
    copy: BlobCopy,
) -> Result<(BlobCopy, BlobResult), JobError> {
    if target.has_blob(&copy).await? {
        return Ok((copy, BlobResult::Kept));
    }
    if let Some(blob) = open_blob(store, &copy).await? {
        target.put_blob(blob).await?;
        return Ok((copy, BlobResult::Copied));
    }
    let record = state::blob::blob(&store.metadata().read_local()?, &copy.digest)?;
    let is_deleted = record.is_none_or(|record| record.generation != copy.generation);
    Ok((copy, if is_deleted { BlobResult::Deleted } else { BlobResult::Missing }))
}

/// Opens a blob, after fetching it to this node's disk if necessary. `None`: no node can send it now.
async fn open_blob(store: &Store, copy: &BlobCopy) -> Result<Option<Reader>, JobError> {
    let timeout = FETCH_TIMEOUT + Duration::from_secs(copy.size / MIN_FETCH_RATE);
    let fetched = tokio::time::timeout(timeout, store.copies().fetch_and_open(copy, true)).await;
    let reason = match fetched {
        Ok(Ok(reader)) => return Ok(Some(reader)),
        // After an outage of the bucket, backups without most blobs would have displaced the good ones.
        Ok(Err(CopyError::Fetch(error @ FetchError::Source(_)))) if store.copies().bucket().has(copy) => {
            return Err(RegistryError::from(error).into());
        }
        Ok(Err(error @ (CopyError::Fetch(_) | CopyError::Blob(BlobError::Missing | BlobError::Damaged)))) => {
            error_chain(&error)
        }
        // This node's disk is full, for example. The run fails, and may succeed on another node.
        Ok(Err(CopyError::Blob(error))) => return Err(RegistryError::from(error).into()),
        Err(_) => "the nodes with a copy did not send it in time".to_owned(),
    };
    tracing::warn!(digest = %copy.digest, reason, "the backup lacks a blob that no node can send");
    Ok(None)
}

/// Stores a result with the schedule, unless the schedule has another target now.
async fn change_schedule(
    store: &Store,
    schedule: &BackupSchedule,
    change: impl Fn(&mut StoredBackupSchedule),
) -> Result<(), JobError> {
    let change = |stored: Option<StoredBackupSchedule>| {
        let mut stored = stored.filter(|stored| stored.schedule.has_same_target(schedule))?;
        change(&mut stored);
        Some(stored)
    };
    let registry = store.default_registry()?;
    let documents = store.metadata().documents(&registry);
    documents.update(&DocumentId::singleton(), change).await.map_err(RegistryError::from)?;
    Ok(())
}
