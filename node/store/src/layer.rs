//! Turns uploads into layers of a repository.

use std::time::{Duration, Instant};

use blobs::{BlobCopy, BlobError, Upload};
use cluster::ProposeError;
use cluster_core::command::image::{ImageCommand, ImageRefusal, PushRules};
use cluster_core::command::{Author, Command, CommitBlob, ConfirmCopies, Receipt, Response};
use cluster_core::durability::{COPIES_AT_PUSH, CopyCount};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Copies, NodeState};
use cluster_core::state;
use cluster_core::state::copies::{count_copies, has_too_few};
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
    finish_upload_by(store, repository, upload, digest, rules, &|commit| {
        propose_commit(store, commit, rules, by).boxed()
    })
    .await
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

/// Like [`finish_upload`], for a caller that has its own way to propose the commit.
#[boxed]
pub async fn finish_upload_by(
    store: &Store,
    repository: &RepositoryId,
    upload: &Upload,
    digest: Digest,
    rules: PushRules,
    propose: &ProposeCommit<'_>,
) -> Result<()> {
    // An upload that is too large for a layer is cancelled.
    room_in_layer(store, repository, upload.offset(), None).inspect_err(|_| upload.cancel())?;
    let deadline_ms = store.metadata.applied_log_time()?.saturating_add(STAGING_MS);
    let staging_deadline_ms = store.staging.begin(upload.id(), deadline_ms);
    let mut copy = upload.finish(digest).await.inspect_err(|error| {
        // In these two cases another request finishes the upload.
        if !matches!(error, BlobError::UploadUnknown | BlobError::Superseded) {
            store.staging.end(upload.id());
        }
    })?;
    let mut committed = retry(
        MAX_COMMIT_RETRIES,
        || commit(store, repository, &copy, staging_deadline_ms, propose),
        commit_delays(rules),
    )
    .await;
    // The log time jumps when the leader's clock is set, or its machine wakes up.
    if matches!(committed, Err(RegistryError::StagingExpired)) {
        // The old generation keeps its deadline, so that no parallel request can commit it any more.
        let deadline_ms;
        (copy, deadline_ms) = stage_again(store, &copy).await?;
        committed = retry(
            MAX_COMMIT_RETRIES,
            || commit(store, repository, &copy, deadline_ms, propose),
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
async fn stage_again(store: &Store, copy: &BlobCopy) -> Result<(BlobCopy, u64)> {
    // A parallel request may have committed the upload in time. Then the file must keep its name.
    let record = state::blob::blob(&store.metadata.read().await?, &copy.digest)?;
    if record.is_some_and(|record| record.generation == copy.generation) {
        return Err(RegistryError::StagingExpired);
    }
    let deadline_ms = store.metadata.applied_log_time()?.saturating_add(STAGING_MS);
    let random = getrandom::u64().map_err(|_| RegistryError::StagingExpired)?;
    match store.blobs.adopt(copy, UploadId::short(copy.generation.node(), random)).await {
        // The janitor was first.
        Err(BlobError::Missing) => Err(RegistryError::StagingExpired),
        renamed => Ok((renamed?, deadline_ms)),
    }
}

/// Commits the staged `copy` as the blob, or links the repository to the blob if that exists already. Returns the
/// generation of the blob's copies.
async fn commit(
    store: &Store,
    repository: &RepositoryId,
    copy: &BlobCopy,
    staging_deadline_ms: u64,
    propose: &ProposeCommit<'_>,
) -> Result<UploadId> {
    let digest = copy.digest;
    let record = state::blob::blob(&store.metadata.read_local()?, &digest)?;
    let copies = match record {
        // The blob exists already and keeps the copies in its record, so this upload is not copied to other nodes.
        Some(record) if record.generation != copy.generation => vec![store.copies.own_receipt()],
        // `Some`: this upload was committed, but the response was lost. The state checks the receipts again.
        _ => store.copies.collect_receipts(copy, staging_deadline_ms).await,
    };
    let commit = CommitBlob {
        repository: repository.clone(),
        digest,
        size: copy.size,
        generation: copy.generation,
        pieces_root: copy.pieces_root,
        staging_deadline_ms,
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
        && let Some(staging_deadline_ms) = store.staging.get(staged.generation)
    {
        let propose = |commit| propose_commit(store, commit, rules, by).boxed();
        commit(store, repository, staged, staging_deadline_ms, &propose).await?;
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

/// Whether a push of a blob with these copies may be acknowledged. While the bucket fails, it needs disk copies.
pub fn is_safe(store: &Store, copies: &Copies) -> Result<bool> {
    let on_disks = store.copies.bucket().failure().map(|_| Copies::on(copies.nodes()));
    Ok(state::copies::is_safe(&store.metadata.read_local()?, on_disks.as_ref().unwrap_or(copies))?)
}

/// Makes sure that a blob which was pushed again has the copies that a first push needs: the commit checks them only
/// for a new blob. Adds this node's adopted copy to the record, unless the blob has enough others.
async fn confirm_adopted(store: &Store, digest: &Digest, generation: UploadId) -> Result<()> {
    let own = store.copies.own_receipt();
    let (copy, mut copies, is_wanted) = {
        let reader = store.metadata.read().await?;
        let record = state::blob::blob(&reader, digest)?;
        let Some(record) = record.filter(|record| record.generation == generation) else { return Ok(()) };
        let is_drained =
            state::node::node(&reader, own.node)?.is_some_and(|node| node.state == NodeState::Draining);
        // A node that is being drained gets new copies only of blobs that other nodes have lost.
        let is_wanted = match is_drained {
            true => count_copies(&reader, &record.copies)?.copies == 0,
            false => has_too_few(&reader, &record.copies)?,
        };
        (record.to_copy(*digest), record.copies, is_wanted)
    };
    // The repair job or an earlier attempt may have reported the copy.
    if (is_wanted || !is_safe(store, &copies)?) && !copies.is_on(own.node) {
        copies = add_copies(store, &copy, vec![own]).await?;
    }
    if is_safe(store, &copies)? {
        return Ok(());
    }
    // The deadline makes the other nodes read a state that already names this copy.
    let deadline_ms = store.metadata.applied_log_time()?.saturating_add(STAGING_MS);
    let added = store.copies.collect_receipts(&copy, deadline_ms).await;
    let copies = add_copies(store, &copy, added).await?;
    if is_safe(store, &copies)? {
        return Ok(());
    }
    let CopyCount { copies, zones, .. } = count_copies(&store.metadata.read_local()?, &copies)?;
    Err(RegistryError::TooFewCopies { copies, zones })
}

/// Adds copies to a blob's record, and returns all that it has then.
async fn add_copies(store: &Store, copy: &BlobCopy, added: Vec<Receipt>) -> Result<Copies> {
    let BlobCopy { digest, generation, .. } = *copy;
    let confirm = ConfirmCopies { digest, generation, added, lost: Vec::new(), released: Vec::new() };
    Ok(match crate::propose::propose(store, Command::ConfirmCopies(confirm)).await? {
        Response::CopiesConfirmed { copies } => copies,
        // The blob was dropped meanwhile.
        _ => Copies::default(),
    })
}
