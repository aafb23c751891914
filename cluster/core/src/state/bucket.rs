//! The bucket that is the home of blobs: sets, drains and removes it, and marks the blobs that it has.
//!
//! Each change of the bucket starts a recount ([`copies`]), which lists the blobs that wait for it, and takes the mark
//! from those that no longer need it. No blob has a mark while the cluster has no bucket.

use std::ops::ControlFlow;

use proto::digest::{Algorithm, Digest, Hasher};
use proto::settings::DocumentId;

pub use super::layout::bucket;
use super::layout::{CountedCopies, update_layout};
use super::page::{Page, page};
use super::records::{ApplyContext, StateError, StateResult, write};
use super::{blob, cluster, copies, settings};
use crate::command::{BucketCommand, BucketCopy, Response};
use crate::key;
use crate::record::{BlobRecord, BucketRecord, BucketState, REPLICAS, RegistryDocument, UploadQueue};
use crate::view::{View, ViewMut};

/// Longest time from the start of an upload or a backup to its end. Half the time for which a sweep spares an object.
pub const MAX_WRITE_MS: u64 = 12 * 60 * 60 * 1000;
/// Maximum number of blobs with too few copies that one log entry checks. If there are more, the bucket stays.
const MAX_CHECKED: usize = 50_000;

pub(super) fn apply<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: BucketCommand,
) -> StateResult<Response, V> {
    match (command, bucket(view)?) {
        (BucketCommand::Set { disk_copies }, _) => {
            let disk_copies = disk_copies.min(REPLICAS);
            change(view, BucketRecord { version: context.index, disk_copies, state: BucketState::Active })
        }
        (_, None) => Ok(Response::NotFound),
        (BucketCommand::Drain { is_lost }, Some(record)) => {
            let state = if is_lost { BucketState::Lost } else { BucketState::Draining };
            change(view, BucketRecord { state, ..record })
        }
        (BucketCommand::Remove, _) => remove(view, context),
        (BucketCommand::ConfirmCopy { started_ms, .. }, _)
            if context.now_ms.saturating_sub(started_ms) > MAX_WRITE_MS =>
        {
            Ok(Response::StagingExpired)
        }
        (BucketCommand::ConfirmCopy { copy, .. }, Some(record)) => report(view, record, copy, true),
        (BucketCommand::ReportLost(copy), Some(record)) => report(view, record, copy, false),
    }
}

fn change<V: ViewMut>(view: &mut V, record: BucketRecord) -> StateResult<Response, V> {
    write(view, key::BUCKET.to_vec(), &record);
    update_layout(view, CountedCopies::Changed)?;
    Ok(Response::NodeUpdated)
}

fn report<V: ViewMut>(
    view: &mut V,
    bucket: BucketRecord,
    copy: BucketCopy,
    exists: bool,
) -> StateResult<Response, V> {
    match blob::blob(view, &copy.digest)? {
        Some(record) if (record.generation, bucket.version) == (copy.generation, copy.bucket_version) => {
            set_mark(view, &copy.digest, record, exists)
        }
        _ => Ok(Response::Unchanged),
    }
}

fn set_mark<V: ViewMut>(
    view: &mut V,
    digest: &Digest,
    mut record: BlobRecord,
    is_in_bucket: bool,
) -> StateResult<Response, V> {
    let copies = record.copies.clone().with_bucket(is_in_bucket);
    copies::set_copies(view, digest, &mut record, copies)?;
    write(view, key::blob(digest), &record);
    Ok(Response::CopiesConfirmed { copies: record.copies })
}

fn remove<V: ViewMut>(view: &mut V, context: ApplyContext) -> StateResult<Response, V> {
    let Some(unused) = last_marks(view, context.now_ms)? else {
        return Ok(Response::StillNeeded { example: None });
    };
    for (digest, record) in unused {
        set_mark(view, &digest, record, false)?;
    }
    view.delete(key::BUCKET.to_vec());
    if let Some(cluster) = cluster::cluster(view)? {
        settings::delete_in_registry(
            view,
            context,
            &cluster.registry,
            RegistryDocument::Bucket,
            &DocumentId::singleton(),
        )?;
    }
    update_layout(view, CountedCopies::Unchanged)?;
    Ok(Response::Deleted)
}

/// Whether to propose [`BucketCommand::Remove`]. The command itself does not wait for unused blobs, whose records would
/// stay without any bytes.
pub fn is_drained<V: View>(view: &V, now_ms: u64) -> StateResult<bool, V> {
    Ok(last_marks(view, now_ms)?.is_some_and(|unused| unused.is_empty()))
}

/// Returns the blobs that still have a mark, if all of them are about to be dropped.
fn last_marks<V: View>(view: &V, now_ms: u64) -> StateResult<Option<Vec<(Digest, BlobRecord)>>, V> {
    let state = bucket(view)?.map_or(BucketState::Active, |bucket| bucket.state);
    if state == BucketState::Active || copies::is_recounting(view)? {
        return Ok(None);
    }
    if state == BucketState::Lost {
        return Ok(Some(Vec::new()));
    }
    // After the recount, only blobs with too few copies have a mark.
    let (listed, mut unused) = (copies::too_few_copies(view, None, MAX_CHECKED)?, Vec::new());
    for digest in listed.items {
        match blob::blob(view, &digest)?.filter(|record| record.copies.is_in_bucket()) {
            Some(record) if record.is_unused(now_ms) => unused.push((digest, record)),
            Some(_) => return Ok(None),
            None => {}
        }
    }
    Ok((!listed.more).then_some(unused))
}

/// Returns the next blobs after `after` that the bucket lacks, in the byte order of their digests.
pub fn waiting<V: View>(
    view: &V,
    queue: UploadQueue,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    page(view, &key::waiting_blobs(queue), after.map(Digest::to_bytes), limit, |row| row.digest())
}

/// Returns a hash of the state without what changes while nobody uses the cluster: the time, jobs, nodes, copies, and the
/// results in the bucket's document. Reads the whole state.
pub fn fingerprint<V: View>(view: &V) -> StateResult<Digest, V> {
    // A new blob shows in its link.
    const IGNORED_KINDS: &[u8] = b"JeWknjyhvu15b";
    let document = cluster::cluster(view)?.map(|cluster| {
        key::registry_document(&cluster.registry, RegistryDocument::Bucket, &DocumentId::singleton())
    });
    let mut hasher = Hasher::new(Algorithm::Sha256);
    // Keys that begin with 0 belong to this node's storage.
    let scanned = view.scan(&[1], &[0xff], &mut |key, value| {
        if !IGNORED_KINDS.contains(&key[0]) && key != key::LOG_TIME && Some(key) != document.as_deref() {
            hasher.update(key);
            hasher.update(value);
        }
        ControlFlow::Continue(())
    });
    scanned.map_err(StateError::View)?;
    Ok(hasher.finish())
}
