//! Turns uploads into layers of a repository.

use std::time::{Duration, Instant};

use blobs::{BlobCopy, BlobError, ClosedUpload, Upload};
use cluster::ProposeError;
use cluster_core::command::image::{ImageCommand, ImageRefusal, PushRules};
use cluster_core::command::{Author, Command, CommitBlob, Response};
use cluster_core::durability::COPIES_AT_PUSH;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::blob::{Staging, new_staging};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use macros::boxed;
use proto::digest::Digest;
use proto::settings::Quota;
use proto::upload::UploadId;
use runtime::retry;
use runtime::telemetry::log::error_chain;

use crate::Store;
use crate::creation::{creation_error, propose_push};
use crate::error::{RegistryError, Result};
use crate::pull::find_blob;
use crate::quota::{ExceededQuota, exceeded_quota};
use crate::safety::confirm_adopted;

/// Maximum time from staging a copy to its commit, in milliseconds of log time.
pub const STAGING_MS: u64 = state::blob::STAGING_MS;

/// Time for which the commit of a layer from an upstream registry is retried. Without this, the fetched layer would be
/// discarded if the cluster has no leader for a moment.
const FETCHED_COMMIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for which the commit of a pushed layer is retried if too few nodes have stored a copy. A node that has just
/// started accepts no copies for a moment.
const PUSHED_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two attempts to commit a layer.
const COMMIT_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Enough for the longest of these times.
const MAX_COMMIT_RETRIES: usize =
    (FETCHED_COMMIT_TIMEOUT.as_millis() / COMMIT_RETRY_DELAY.as_millis()) as usize;

type ProposeCommit<'a> = dyn Fn(CommitBlob) -> BoxFuture<'a, Result<Response>> + Sync + 'a;

/// Returns how long the commit of a layer is retried after this error.
fn retry_time(error: &RegistryError, rules: PushRules) -> Duration {
    match (error, rules) {
        (
            RegistryError::TooFewCopies { .. } | RegistryError::Propose(ProposeError::Unavailable(_)),
            PushRules::Upstream,
        ) => FETCHED_COMMIT_TIMEOUT,
        (RegistryError::TooFewCopies { .. }, _) => PUSHED_COMMIT_TIMEOUT,
        _ => Duration::ZERO,
    }
}

/// Returns the delays of [`retry`] for a commit. The time for retries begins with the first failure: one attempt can take
/// longer than all of it.
fn commit_delays(rules: PushRules) -> impl FnMut(&RegistryError) -> Option<Duration> {
    let mut first_failure = None;
    move |error| {
        let elapsed = first_failure.get_or_insert_with(Instant::now).elapsed();
        (elapsed < retry_time(error, rules)).then_some(COMMIT_RETRY_DELAY)
    }
}

/// Closes an upload and makes its blob readable in `repository`.
///
/// With Amazon ECR's API the repository must exist already. A crash before the commit leaves an upload or a staged
/// file, which the janitor removes; a crash after it leaves a linked blob.
///
/// The deadline is computed before the file is staged. The janitor counts from a later log time, so it never
/// removes the file while the commit could still take effect.
#[boxed]
pub async fn finish_upload(
    store: &Store,
    repository: &RepositoryId,
    upload: &Upload,
    digest: Digest,
    rules: PushRules,
    by: &Author,
) -> Result<()> {
    let closed = close_upload(store, repository, upload).await?;
    let propose = |commit| propose_commit(store, commit, rules, by).boxed();
    // The future does nothing before its turn.
    let finish = finish_closed(store, repository, (upload.id(), closed), digest, rules, &propose);
    store.upload_queues.run(upload.offset(), finish).await
}

async fn propose_commit(
    store: &Store,
    commit: CommitBlob,
    rules: PushRules,
    by: &Author,
) -> Result<Response> {
    let (repository, command) = (commit.repository.clone(), Command::from(ImageCommand::CommitBlob(commit)));
    match rules {
        PushRules::Oci => propose_push(store, &repository, command, by).await,
        PushRules::Ecr | PushRules::Upstream | PushRules::Trash => {
            Ok(crate::propose::propose(store, command).await?)
        }
    }
}

/// Like [`finish_upload`], for a cache. It has its own way to propose the commit, and its pulls do not wait for pushes.
#[boxed]
pub async fn finish_upload_by(
    store: &Store,
    repository: &RepositoryId,
    upload: &Upload,
    digest: Digest,
    rules: PushRules,
    propose: &ProposeCommit<'_>,
) -> Result<()> {
    let closed = close_upload(store, repository, upload).await?;
    finish_closed(store, repository, (upload.id(), closed), digest, rules, propose).await
}

async fn close_upload(store: &Store, repository: &RepositoryId, upload: &Upload) -> Result<ClosedUpload> {
    // An upload that is too large for a layer is cancelled.
    room_in_layer(store, repository, upload.offset(), None).inspect_err(|_| upload.cancel())?;
    Ok(upload.close().await?)
}

async fn finish_closed(
    store: &Store,
    repository: &RepositoryId,
    (id, upload): (UploadId, ClosedUpload),
    digest: Digest,
    rules: PushRules,
    propose: &ProposeCommit<'_>,
) -> Result<()> {
    let staging = store.staging.begin(id, new_staging(&store.metadata.read_local()?)?);
    let mut copy = upload.finish(digest).await.inspect_err(|_| store.staging.end(id))?;
    let mut committed = retry(
        MAX_COMMIT_RETRIES,
        || commit(store, repository, &copy, staging, propose),
        commit_delays(rules),
    )
    .await;
    // The log time jumps when the leader's clock is set, or its machine wakes up.
    if matches!(committed, Err(RegistryError::StagingExpired)) {
        // The old generation keeps its deadline, so that no parallel request can commit it any more.
        let staging;
        (copy, staging) = stage_again(store, &copy).await?;
        committed = retry(
            MAX_COMMIT_RETRIES,
            || commit(store, repository, &copy, staging, propose),
            commit_delays(rules),
        )
        .await;
    }
    let generation = committed?;
    store.staging.end(copy.generation);
    // If the blob has an older record, that record stays. This node's old copy may be damaged, so the new copy
    // replaces it.
    let adopted = store.blobs.adopt(&copy, generation).await?;
    if store.copies.bucket().exists() {
        // It belongs to the cache once the bucket has the blob.
        store.blobs.add_received_copy(adopted);
    }
    if generation == copy.generation {
        return Ok(());
    }
    if rules != PushRules::Upstream {
        return retry(
            MAX_COMMIT_RETRIES,
            || confirm_adopted(store, &digest, generation),
            commit_delays(rules),
        )
        .await;
    }
    // The layer is committed and stored here. The repair reports the copy later.
    if let Err(error) = confirm_adopted(store, &digest, generation).await {
        tracing::debug!(%digest, reason = %error_chain(&error), "could not confirm a copy yet");
    }
    Ok(())
}

/// Renames a copy whose deadline has passed to a new generation, for which the janitor counts the time anew.
/// Returns the copy and its new deadline.
async fn stage_again(store: &Store, copy: &BlobCopy) -> Result<(BlobCopy, Staging)> {
    // A parallel request may have committed the upload in time. Then the file must keep its name.
    let record = state::blob::blob(&store.metadata.read().await?, &copy.digest)?;
    if record.is_some_and(|record| record.generation == copy.generation) {
        return Err(RegistryError::StagingExpired);
    }
    let staging = new_staging(&store.metadata.read_local()?)?;
    let random = getrandom::u64().map_err(|_| RegistryError::StagingExpired)?;
    match store.blobs.adopt(copy, UploadId::short(copy.generation.node(), random)).await {
        // The janitor was first.
        Err(BlobError::Missing) => Err(RegistryError::StagingExpired),
        renamed => Ok((renamed?, staging)),
    }
}

/// Commits the staged `copy` as the blob, or links the repository to the blob if that exists already. Returns the
/// generation of the blob's copies.
async fn commit(
    store: &Store,
    repository: &RepositoryId,
    copy: &BlobCopy,
    staging: Staging,
    propose: &ProposeCommit<'_>,
) -> Result<UploadId> {
    let digest = copy.digest;
    let record = state::blob::blob(&store.metadata.read_local()?, &digest)?;
    let copies = match record {
        // The blob exists already and keeps the copies in its record, so this upload is not copied to other nodes.
        Some(record) if record.generation != copy.generation => vec![store.copies.own_receipt()],
        // `Some`: this upload was committed, but the response was lost. The state checks the receipts again.
        _ => store.copies.collect_receipts(copy, staging.deadline_ms).await,
    };
    let commit = CommitBlob {
        repository: repository.clone(),
        digest,
        size: copy.size,
        generation: copy.generation,
        pieces_root: copy.pieces_root,
        staging_deadline_ms: staging.deadline_ms,
        known_rewind: staging.known_rewind,
        copies,
        required_copies: COPIES_AT_PUSH,
        required_zones: COPIES_AT_PUSH,
    };
    match propose(commit).await? {
        Response::BlobLinked { generation } => Ok(generation),
        Response::StagingExpired => Err(RegistryError::StagingExpired),
        Response::TooFewCopies { copies, zones } => Err(RegistryError::TooFewCopies { copies, zones }),
        Response::RepositoryRefused(refusal) => Err(creation_error(store, repository, refusal)),
        Response::ImageRefused(ImageRefusal::OverQuota(quota)) => {
            Err(RegistryError::OverQuota(exceeded_quota(store, repository, quota, None)?))
        }
        Response::InvalidReceipts(_) => Err(RegistryError::TooFewCopies { copies: 0, zones: 0 }),
        _ => Err(RegistryError::Unexpected),
    }
}

/// Returns how many bytes may follow the first `offset` bytes of a layer, by the registry's quota. Fails if the
/// layer is too large already, or would be with `announced` more bytes.
pub fn room_in_layer(
    store: &Store,
    repository: &RepositoryId,
    offset: u64,
    announced: Option<u64>,
) -> Result<u64> {
    let reader = store.metadata.read_local()?;
    let limit = state::quota::repository_limit(&reader, repository, Quota::LayerBytes)?;
    let size = offset.saturating_add(announced.unwrap_or(0));
    if size <= limit {
        return Ok(limit - offset);
    }
    let (registry, name) = (&repository.registry, Some(&repository.name));
    let exceeded = ExceededQuota::new(&reader, registry, name, Quota::LayerBytes, size)?;
    Err(RegistryError::LayerTooLarge(exceeded))
}

/// Repeats the commit of an upload whose bytes an earlier request has staged as `staged`, with the same rules. That
/// request may still run, or have stopped when its client disconnected. Returns whether the blob is committed and
/// can be read.
#[boxed]
pub async fn repeat_finish_upload(
    store: &Store,
    repository: &RepositoryId,
    staged: &BlobCopy,
    rules: PushRules,
    by: &Author,
) -> Result<bool> {
    let mut found = find_blob(store, repository, &staged.digest).await?;
    if found.is_none()
        && let Some(staging) = store.staging.get(staged.generation)
    {
        let propose = |commit| propose_commit(store, commit, rules, by).boxed();
        commit(store, repository, staged, staging, &propose).await?;
        store.staging.end(staged.generation);
        found = find_blob(store, repository, &staged.digest).await?;
    }
    let Some((recorded, _)) = found else { return Ok(false) };
    let is_adopted = staged.generation != recorded.generation;
    // The copy may have been evicted since.
    if store.copies.bucket().has(&recorded) && store.copies.bucket().failure().is_none() {
        return Ok(true);
    }
    if store.blobs.open_copy(&recorded).await.is_err() {
        match store.blobs.adopt(staged, recorded.generation).await {
            Ok(_) if is_adopted => {}
            Ok(_) => return Err(BlobError::Damaged.into()),
            Err(BlobError::Missing) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
    if is_adopted {
        confirm_adopted(store, &staged.digest, recorded.generation).await?;
    }
    Ok(true)
}
