//! The daily sweep: compares the list of objects with the records, deletes what nothing needs, and reads a sample.
//!
//! The objects are listed first, then the records are read, then the backups. Nodes upload only blobs that have a
//! record, so no later record can name an object that was found without one. A backup that is still being written can,
//! so an object goes only at a second sweep (`cluster_core::plan::bucket`).

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering::Relaxed;

use blobs::{BlobCopy, LEAF_SIZE};
use cluster_core::plan::bucket::{UnusedSince, plan_sweep};
use cluster_core::state;
use outgoing::BucketError;
use proto::admin::bucket::BucketSweep;
use proto::blob::leaf_count;
use proto::bucket::layout::{
    BLOBS, BlobKey, PIECES_SUFFIX, SWEEP, blob_object, parse_blob_object, pieces_object,
};
use proto::digest::{Algorithm, Digest};
use serde::{Deserialize, Serialize};
use store::{RegistryError, Store};

use super::check::{Reading, find_faults};
use super::expiry;
use super::job::{BucketJob, NOT_ACTIVE};
use crate::backup::bucket::{BucketBackupError, list_backups};
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

/// Blobs in the daily sample, and the leaves that are read of each: together at most 1 GiB.
const SAMPLE_BLOBS: usize = 256;
const SAMPLE_LEAVES: u64 = 16;
/// Unused objects that the bucket's document remembers in place of `SWEEP`. Their names take up to 50 KiB.
const MAX_IN_DOCUMENT: usize = 256;

/// Content of the object `SWEEP`. If it is lost, deletions only come a day later.
#[derive(Default, Serialize, Deserialize)]
struct Memory {
    cluster_id: String,
    unused: UnusedSince,
}

/// The objects of one blob.
#[derive(Default)]
struct Listed {
    size: Option<u64>,
    has_pieces: bool,
}

pub(crate) async fn run(store: &Store, progress: &JobProgress) -> Result<JobResult, JobError> {
    let Some(job) = BucketJob::start(store).await? else { return Ok(JobResult::complete(NOT_ACTIVE)) };
    expiry::run(&job, false).await?;
    let mut objects = list_blobs(&job).await?;
    let reader = store.metadata().read().await?;
    let mut result = BucketSweep { time_ms: state::log_time(&reader)?, ..BucketSweep::default() };
    // An object that is not listed may just be newer than the list.
    let mut readings: Vec<Reading> = tokio::task::block_in_place(|| {
        state::blob::select(&reader, |digest, record| {
            let Listed { size, has_pieces } =
                objects.remove(&(digest, record.generation)).unwrap_or_default();
            let is_whole = size == Some(record.size) && (has_pieces || record.size <= LEAF_SIZE);
            (record.copies.is_in_bucket() && !is_whole).then(|| (record.to_copy(digest), None))
        })
    })?;
    let doubted: BTreeSet<Digest> = readings.iter().map(|(copy, _)| copy.digest).collect();
    readings.extend(
        sample(&reader, result.time_ms)?.into_iter().filter(|(copy, _)| !doubted.contains(&copy.digest)),
    );
    drop(reader);
    let faults = find_faults(&job.bucket, readings).await?.len();
    for backup in list_backups(&job.bucket.client).await? {
        result.backup_bytes += backup.size;
        if objects.is_empty() {
            continue;
        }
        let keep = |blob| {
            objects
                .remove(&blob)
                .into_iter()
                .for_each(|listed| result.for_backups.add_blob(listed.size.unwrap_or(0)))
        };
        match backup.for_each_blob(&job.bucket.client, &job.key, keep).await {
            // It has expired meanwhile.
            Err(BucketBackupError::Bucket(BucketError::NoObject(_)))
                if !list_backups(&job.bucket.client).await?.contains(&backup) => {}
            read => read?,
        }
    }
    let unwritten = delete_unused(&job, objects, &mut result).await?;
    progress.done.store(result.deleted.blobs, Relaxed);
    job.store(|stored| (stored.sweep, stored.unused_objects) = (Some(result), unwritten.clone())).await?;
    Ok(JobResult::complete(format!(
        "deleted: {}; to be deleted later: {}; missing, damaged or archived: {faults}",
        result.deleted, result.unused
    )))
}

async fn list_blobs(job: &BucketJob<'_>) -> Result<HashMap<BlobKey, Listed>, BucketError> {
    let mut objects: HashMap<BlobKey, Listed> = HashMap::new();
    let list = job.bucket.client.list(BLOBS, |object| {
        if let Some(blob) = parse_blob_object(&object.name) {
            objects.entry(blob).or_default().size = Some(object.size);
        } else if let Some(blob) = object.name.strip_suffix(PIECES_SUFFIX).and_then(parse_blob_object) {
            objects.entry(blob).or_default().has_pieces = true;
        }
    });
    list.await?;
    Ok(objects)
}

/// Chooses other blobs for each `time_ms`, and other leaves of them.
fn sample(reader: &cluster::StateReader, time_ms: u64) -> Result<Vec<Reading>, JobError> {
    let start = Digest::of(Algorithm::Sha256, &time_ms.to_be_bytes());
    let mut blobs = state::blob::blobs(reader, Some(&start), SAMPLE_BLOBS)?.items;
    let from_first = state::blob::blobs(reader, None, SAMPLE_BLOBS)?.items;
    blobs.extend(from_first.into_iter().filter(|(digest, _)| *digest < start));
    let reading = |copy: BlobCopy| {
        let count = leaf_count(copy.size);
        let first = time_ms % count.div_ceil(SAMPLE_LEAVES) * SAMPLE_LEAVES;
        (copy, Some(first..count.min(first + SAMPLE_LEAVES)))
    };
    let marked = blobs.into_iter().take(SAMPLE_BLOBS).filter(|(_, record)| record.copies.is_in_bucket());
    Ok(marked.map(|(digest, record)| reading(record.to_copy(digest))).collect())
}

/// Deletes those of `unused` that have been so for long enough, and aborts uploads that are as old. Returns the largest of the
/// others if the bucket has no room for their list.
async fn delete_unused(
    job: &BucketJob<'_>,
    mut unused: HashMap<BlobKey, Listed>,
    result: &mut BucketSweep,
) -> Result<UnusedSince, JobError> {
    let (client, cluster_id) = (&job.bucket.client, job.bucket.current.stored.cluster_id.clone());
    let earlier =
        client.get_listed(SWEEP).await?.and_then(|json| serde_json::from_slice::<Memory>(&json).ok());
    let written = earlier.filter(|memory| memory.cluster_id == cluster_id).unwrap_or_default().unused;
    let mut earlier = job.bucket.current.stored.unused_objects.clone();
    earlier.extend(written.clone());
    let uploads = client.unfinished_uploads().await?;
    let plan = plan_sweep(unused.keys().map(blob_object).chain(uploads), &earlier, result.time_ms);
    let mut objects = Vec::new();
    for name in plan.delete {
        let Some((blob, listed)) = parse_blob_object(&name).and_then(|blob| unused.remove_entry(&blob))
        else {
            job.bucket.check_owner().await?;
            client.abort_unfinished(&name).await?;
            continue;
        };
        result.deleted.add_blob(listed.size.unwrap_or(0));
        objects.extend(listed.has_pieces.then(|| pieces_object(&blob)).into_iter().chain([name]));
    }
    unused.values().for_each(|listed| result.unused.add_blob(listed.size.unwrap_or(0)));
    job.delete(&objects).await?;
    if plan.remember == written {
        return Ok(UnusedSince::new());
    }
    job.bucket.check_owner().await?;
    let memory = Memory { cluster_id, unused: plan.remember };
    match client.put(SWEEP, serde_json::to_vec(&memory).map_err(|_| RegistryError::Unexpected)?.into()).await
    {
        Err(BucketError::Full(_)) => {
            // Unfinished uploads count as large, since their size is not known.
            let size =
                |name: &str| parse_blob_object(name).map_or(Some(u64::MAX), |blob| unused.get(&blob)?.size);
            let mut largest = Vec::from_iter(memory.unused);
            largest.sort_by_cached_key(|(name, _)| std::cmp::Reverse(size(name)));
            Ok(largest.into_iter().take(MAX_IN_DOCUMENT).collect())
        }
        stored => Ok(stored.map(|()| UnusedSince::new())?),
    }
}
