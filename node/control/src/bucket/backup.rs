//! Saves the metadata in the bucket if it has changed. The backup shares the objects of the blobs, so it copies none, and
//! appears once the nodes have uploaded all that it names.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use blobs::BlobCopy;
use cluster_core::plan::bucket::expired_backups;
use cluster_core::state;
use cluster_core::state::bucket::MAX_WRITE_MS;
use outgoing::BucketError;
use proto::admin::bucket::BucketBackup;
use proto::backup::{Ancestry, BackupHeader};
use proto::bucket::layout::backup_object;
use store::{RegistryError, Store};

use super::expiry;
use super::job::{BucketJob, NOT_ACTIVE};
use crate::backup::bucket::metadata;
use crate::backup::names::backup_name;
use crate::backup::{StateExport, ancestry};
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

/// Shortest time between two backups, as a multiple of the duration of one.
const IDLE_FACTOR: u64 = 10;
/// Time after which an unchanged state is saved again, so that old backups expire and their blobs can go.
const MAX_AGE_MS: u64 = 24 * 60 * 60 * 1000;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn run(
    store: &Store,
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let Some(job) = BucketJob::start(store).await? else { return Ok(JobResult::complete(NOT_ACTIVE)) };
    let result = save(&job, is_requested, progress).await;
    if let Err(JobError::Bucket(BucketError::Full(_))) = result {
        expiry::run(&job, true).await?;
    }
    result
}

async fn save(
    job: &BucketJob<'_>,
    is_requested: bool,
    progress: &JobProgress,
) -> Result<JobResult, JobError> {
    let store = job.store;
    let ((listing, ancestry), client) = (expiry::run(job, false).await?, &job.bucket.client);
    let (names, reader, began) = (listing.names(), store.metadata().read().await?, Instant::now());
    let time_ms = state::log_time(&reader)?;
    // A restore takes the newest backup, so that must not be an abandoned one.
    let is_newest = |name: &str| ancestry.kept(time_ms).iter().all(|abandoned| *abandoned.name < *name);
    let last = job.bucket.current.stored.backup.as_ref().filter(|last| {
        !is_requested
            && time_ms.abs_diff(last.time_ms) < MAX_AGE_MS
            && names.contains(&last.name.as_str())
            && is_newest(&last.name)
    });
    if last.is_some_and(|last| time_ms.abs_diff(last.time_ms) < last.duration_ms * IDLE_FACTOR) {
        return Ok(JobResult::complete("the last backup took long, so the next one is not due yet"));
    }
    let fingerprint = tokio::task::spawn_blocking(move || state::bucket::fingerprint(&reader));
    let fingerprint = fingerprint.await.map_err(|_| RegistryError::Unexpected)??.hex();
    if let Some(last) = last.filter(|last| last.fingerprint == fingerprint) {
        job.store(|stored| stored.backup = Some(BucketBackup { current_ms: time_ms, ..last.clone() }))
            .await?;
        return Ok(JobResult::complete(format!("nothing has changed since {}", last.name)));
    }
    let name = backup_name(time_ms);
    let ancestry = ancestry::begin(ancestry, &names, &name);
    job.store(|stored| stored.ancestry.clone_from(&ancestry)).await?;
    let (waiting, export) = read_state(store, ancestry.clone()).await?;
    let object = metadata::send(store, client, &job.key, &name, export).await?;
    let sending = began.elapsed();
    if let Some(reason) = wait_for_blobs(job, waiting, time_ms, progress).await? {
        return Ok(JobResult {
            is_complete: false,
            summary: format!("{reason}, so the backup begins again"),
        });
    }
    job.bucket.check_owner().await?;
    let began = Instant::now();
    metadata::publish(client, &job.key, &name, object).await?;
    let duration_ms = (sending + began.elapsed()).as_millis() as u64;
    let new = BucketBackup { name: name.clone(), time_ms, current_ms: time_ms, duration_ms, fingerprint };
    job.store(|stored| stored.backup = Some(new.clone())).await?;
    let mut names = ancestry::may_expire(&ancestry, &names, time_ms);
    names.retain(|other| *other != name);
    names.push(&name);
    let expired: Vec<String> = expired_backups(names, &name).into_iter().map(backup_object).collect();
    job.delete(&expired).await?;
    Ok(JobResult::complete(format!("saved {name}")))
}

/// Returns the blobs that the bucket lacks, and the backup file of the present state.
async fn read_state(store: &Store, ancestry: Ancestry) -> Result<(Vec<BlobCopy>, StateExport), JobError> {
    let reader = store.metadata().read().await?;
    let read = move || {
        let waiting = state::blob::select(&reader, |digest, record| {
            (!record.copies.is_in_bucket() && !record.copies.are_all_lost()).then(|| record.to_copy(digest))
        })?;
        let header = BackupHeader { ancestry, is_in_home_bucket: true, ..StateExport::header(&reader)? };
        Ok::<_, JobError>((waiting, StateExport::new(reader, &header)))
    };
    tokio::task::spawn_blocking(read).await.map_err(|_| RegistryError::Unexpected)?
}

/// Waits until the bucket has these blobs, or no disk has. Returns a reason if the backup of `time_ms` must not appear.
async fn wait_for_blobs(
    job: &BucketJob<'_>,
    mut waiting: Vec<BlobCopy>,
    time_ms: u64,
    progress: &JobProgress,
) -> Result<Option<&'static str>, JobError> {
    progress.total.store(waiting.len() as u64, Relaxed);
    // Nodes upload in the order of the digests.
    waiting.reverse();
    loop {
        let reader = job.store.metadata().read().await?;
        if state::bucket::bucket(&reader)? != Some(job.bucket.current.record) {
            return Ok(Some("the bucket was changed"));
        }
        if state::log_time(&reader)?.abs_diff(time_ms) > MAX_WRITE_MS {
            return Ok(Some("the blobs took over 12 hours"));
        }
        while let Some(copy) = waiting.last() {
            match state::blob::blob(&reader, &copy.digest)?
                .filter(|record| record.generation == copy.generation)
            {
                None => return Ok(Some("a blob was deleted")),
                Some(record) if record.copies.is_in_bucket() || record.copies.are_all_lost() => {
                    _ = waiting.pop()
                }
                Some(_) => break,
            }
            progress.done.fetch_add(1, Relaxed);
            tokio::task::consume_budget().await;
        }
        if waiting.is_empty() {
            return Ok(None);
        }
        drop(reader);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
