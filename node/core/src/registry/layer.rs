//! Turns uploads into layers of a repository.

use std::time::{Duration, Instant};

use blobs::{BlobCopy, BlobError, Upload};
use cluster::ProposeError;
use cluster_core::command::image::{ImageCommand, PushRules};
use cluster_core::command::{Author, Command, CommitBlob, ConfirmCopies, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{BlobRecord, NodeState};
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::settings::Quota;
use proto::upload::UploadId;

use super::Registry;
use super::error::{RegistryError, Result};
use super::fetch::to_blob_copy;
use super::quota::ExceededQuota;
use crate::telemetry::log::error_chain;

/// Number of nodes, in different zones, that must have synced a blob before the push is acknowledged. A cluster with
/// fewer nodes or zones requires fewer.
pub const COPIES_AT_PUSH: u32 = 2;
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

impl Registry {
    /// Closes an upload and makes its blob readable in `repository`.
    ///
    /// With Amazon ECR's API the repository must exist already. A crash before the commit leaves an upload or a staged
    /// file, which the janitor removes; a crash after it leaves a linked blob.
    ///
    /// The deadline is computed before the file is staged. The janitor counts from a later log time, so it never
    /// removes the file while the commit could still take effect.
    #[boxed]
    pub async fn finish_upload(
        &self,
        repository: &RepositoryId,
        upload: &Upload,
        digest: Digest,
        rules: PushRules,
        by: &Author,
    ) -> Result<()> {
        // An upload that is too large for a layer is cancelled.
        self.room_in_layer(repository, upload.offset(), None).inspect_err(|_| upload.cancel())?;
        let deadline_ms = self.metadata.applied_log_time()?.saturating_add(STAGING_MS);
        let staging_deadline_ms = self.staging.begin(upload.id(), deadline_ms);
        let mut copy = upload.finish(digest).await.inspect_err(|error| {
            // In these two cases another request finishes the upload.
            if !matches!(error, BlobError::UploadUnknown | BlobError::Superseded) {
                self.staging.end(upload.id());
            }
        })?;
        let mut committed = self.commit_with_retries(repository, &copy, staging_deadline_ms, rules, by).await;
        // The log time jumps when the leader's clock is set, or its machine wakes up.
        if matches!(committed, Err(RegistryError::StagingExpired)) {
            // The old generation keeps its deadline, so that no parallel request can commit it any more.
            let deadline_ms;
            (copy, deadline_ms) = self.stage_again(&copy).await?;
            committed = self.commit_with_retries(repository, &copy, deadline_ms, rules, by).await;
        }
        let generation = committed?;
        self.staging.end(copy.generation);
        // If the blob has an older record, that record stays. This node's old copy may be damaged, so the new copy
        // replaces it.
        self.blobs.adopt(&copy, generation).await?;
        if generation == copy.generation {
            return Ok(());
        }
        match self.confirm_adopted(&digest, generation).await {
            // The layer is committed and stored here. The repair reports the copy later.
            Err(error) if rules == PushRules::Upstream => {
                tracing::debug!(%digest, reason = %error_chain(&error), "could not confirm a copy yet");
                Ok(())
            }
            confirmed => confirmed,
        }
    }

    /// Renames a copy whose deadline has passed to a new generation, for which the janitor counts the time anew.
    /// Returns the copy and its new deadline.
    async fn stage_again(&self, copy: &BlobCopy) -> Result<(BlobCopy, u64)> {
        // A parallel request may have committed the upload in time. Then the file must keep its name.
        let record = state::blob::blob(&self.metadata.read().await?, &copy.digest)?;
        if record.is_some_and(|record| record.generation == copy.generation) {
            return Err(RegistryError::StagingExpired);
        }
        let deadline_ms = self.metadata.applied_log_time()?.saturating_add(STAGING_MS);
        let random = getrandom::u64().map_err(|_| RegistryError::StagingExpired)?;
        match self.blobs.adopt(copy, UploadId::short(copy.generation.node(), random)).await {
            // The janitor was first.
            Err(BlobError::Missing) => Err(RegistryError::StagingExpired),
            renamed => Ok((renamed?, deadline_ms)),
        }
    }

    /// Like [`Self::commit`], but repeats it after errors that pass soon.
    async fn commit_with_retries(
        &self,
        repository: &RepositoryId,
        copy: &BlobCopy,
        staging_deadline_ms: u64,
        rules: PushRules,
        by: &Author,
    ) -> Result<UploadId> {
        // The time for retries begins with the first failure: one attempt can take longer than all of it.
        let mut first_failure = None;
        loop {
            let error = match self.commit(repository, copy, staging_deadline_ms, rules, by).await {
                Ok(generation) => return Ok(generation),
                Err(error) => error,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() >= retry_time(&error, rules) {
                return Err(error);
            }
            tokio::time::sleep(COMMIT_RETRY_DELAY).await;
        }
    }

    /// Commits the staged `copy` as the blob, or links the repository to the blob if that exists already. Returns the
    /// generation of the blob's copies.
    async fn commit(
        &self,
        repository: &RepositoryId,
        copy: &BlobCopy,
        staging_deadline_ms: u64,
        rules: PushRules,
        by: &Author,
    ) -> Result<UploadId> {
        let digest = copy.digest;
        let record = state::blob::blob(&self.metadata.read_local()?, &digest)?;
        let copies = match record {
            // The blob exists already and keeps the copies in its record, so this upload is not copied to other nodes.
            Some(record) if record.generation != copy.generation => vec![self.copies.own_receipt()],
            // `Some`: this upload was committed, but the response was lost. The state checks the receipts again.
            _ => self.copies.collect_receipts(copy, COPIES_AT_PUSH as usize, staging_deadline_ms).await,
        };
        let command = Command::from(ImageCommand::CommitBlob(CommitBlob {
            repository: repository.clone(),
            digest,
            size: copy.size,
            generation: copy.generation,
            pieces_root: copy.pieces_root,
            staging_deadline_ms,
            copies,
            required_copies: COPIES_AT_PUSH,
            required_zones: COPIES_AT_PUSH,
        }));
        let response = match rules {
            PushRules::Oci => self.propose_push(repository, command, by).await?,
            PushRules::Ecr | PushRules::Upstream | PushRules::Trash => self.propose(command).await?,
        };
        match response {
            Response::BlobLinked { generation } => Ok(generation),
            Response::StagingExpired => Err(RegistryError::StagingExpired),
            Response::TooFewCopies { copies, zones } => Err(RegistryError::TooFewCopies { copies, zones }),
            Response::RepositoryRefused(refusal) => Err(self.creation_error(repository, refusal)),
            Response::InvalidReceipts(_) => Err(RegistryError::TooFewCopies { copies: 0, zones: 0 }),
            _ => Err(RegistryError::Unexpected),
        }
    }

    /// Returns how many bytes may follow the first `offset` bytes of a layer, by the registry's quota. Fails if the
    /// layer is too large already, or would be with `announced` more bytes.
    pub fn room_in_layer(
        &self,
        repository: &RepositoryId,
        offset: u64,
        announced: Option<u64>,
    ) -> Result<u64> {
        let reader = self.metadata.read_local()?;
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
        &self,
        repository: &RepositoryId,
        staged: &BlobCopy,
        rules: PushRules,
        by: &Author,
    ) -> Result<bool> {
        let mut found = self.find_blob(repository, &staged.digest).await?;
        if found.is_none()
            && let Some(staging_deadline_ms) = self.staging.get(staged.generation)
        {
            self.commit(repository, staged, staging_deadline_ms, rules, by).await?;
            self.staging.end(staged.generation);
            found = self.find_blob(repository, &staged.digest).await?;
        }
        let Some((recorded, _)) = found else { return Ok(false) };
        if self.blobs.open_copy(&recorded).await.is_ok() {
            return Ok(true);
        }
        match self.blobs.adopt(staged, recorded.generation).await {
            Ok(_) if staged.generation != recorded.generation => {
                self.confirm_adopted(&staged.digest, recorded.generation).await?;
                Ok(true)
            }
            Ok(_) => Err(BlobError::Damaged.into()),
            Err(BlobError::Missing) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Adds this node's adopted copy to the blob's record, if the blob has too few other copies. Without this, other
    /// nodes could not find the bytes until the repair job reports the copy.
    async fn confirm_adopted(&self, digest: &Digest, generation: UploadId) -> Result<()> {
        let own = self.copies.own_receipt();
        let (record, others, layout, is_drained) = {
            let reader = self.metadata.read().await?;
            let record = state::blob::blob(&reader, digest)?;
            let is_reported =
                |record: &BlobRecord| record.generation != generation || record.copies.contains(&own.node);
            let Some(record) = record.filter(|record| !is_reported(record)) else { return Ok(()) };
            let others = state::copies::count_copies(&reader, &record.copies)?.copies;
            let is_drained =
                state::node::node(&reader, own.node)?.is_some_and(|node| node.state == NodeState::Draining);
            (record, others, state::node::layout(&reader)?.unwrap_or_default(), is_drained)
        };
        let needed = COPIES_AT_PUSH.min(layout.homes);
        // A node that is being drained gets new copies only of blobs that other nodes have lost.
        let enough = if is_drained { needed.max(1) } else { layout.wanted_copies() };
        if others >= enough {
            return Ok(());
        }
        let confirm = |added| {
            let (lost, released) = (Vec::new(), Vec::new());
            Command::ConfirmCopies(ConfirmCopies { digest: *digest, generation, added, lost, released })
        };
        self.propose(confirm(vec![own])).await?;
        if others + 1 >= needed {
            return Ok(());
        }
        // Too few other nodes have the blob, so this push must also copy it to further nodes. The deadline makes these
        // nodes read a state that already names this copy.
        let deadline_ms = self.metadata.applied_log_time()?.saturating_add(STAGING_MS);
        let added =
            self.copies.collect_receipts(&to_blob_copy(*digest, &record), needed as usize, deadline_ms).await;
        let copies = others + u32::try_from(added.len()).unwrap_or(u32::MAX);
        self.propose(confirm(added)).await?;
        if copies < needed { Err(RegistryError::TooFewCopies { copies, zones: 0 }) } else { Ok(()) }
    }
}
