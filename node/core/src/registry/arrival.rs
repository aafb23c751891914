//! Makes an image whole when it gets a tag or a protection: activates what is archived, restores what is in the trash,
//! and names what is missing.

use std::time::Duration;

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Author, Command, Condition, ImageRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Source, StorageClass};
use cluster_core::state::image::{
    Arriving, Extent, MAX_LEASE_MS, PUSH_HOLDER, gaps, trashed_manifest, whole,
};
use cluster_core::{format_level, state};
use futures::future::try_join_all;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::{MAX_MANIFESTS, entry_digests, is_own_tag};
use proto::manifest::Manifest;
use proto::name::Tag;
use tokio::task::block_in_place;

use super::error::{RefusableResult, RegistryError, Result};
use super::upstream::is_complete;
use super::{BATCH_SIZE, ManifestPut, ManifestRefusal, PutSource, Registry, propose_all};

/// Attempts to restore a manifest. An attempt fails if a client pushes one of its tags meanwhile.
const MAX_ATTEMPTS: usize = 5;
/// Levels of nested indexes and attachments that are brought back from the trash at once.
const MAX_DEPTH: usize = 32;
/// Number of manifests that are restored in parallel. Each may have 4 MiB.
const MAX_CONCURRENT_RESTORES: usize = 8;
/// Minimum time between two renewals of that lease.
const RENEWAL_INTERVAL_MS: u64 = 5 * 60 * 1000;
/// A check for a manifest is answered also without a quorum.
const LEASE_TIMEOUT: Duration = Duration::from_secs(1);

impl Registry {
    /// Whether this node's state shows manifests that [`Self::bring_back`] would bring back.
    pub(super) fn has_dormant(&self, repository: &RepositoryId, image: Arriving<'_>) -> Result<bool> {
        let reader = self.metadata.read_local()?;
        Ok(block_in_place(|| gaps(&reader, repository, image, MAX_MANIFESTS))?.has_dormant())
    }

    /// Activates and restores the parts and attachments of an image. Cancel safe.
    pub(super) async fn bring_back(
        &self,
        repository: &RepositoryId,
        image: Arriving<'_>,
        by: &Author,
    ) -> RefusableResult<(), ManifestRefusal> {
        for _ in 0..MAX_DEPTH {
            let reader = self.metadata.read().await?;
            let gaps = block_in_place(move || gaps(&reader, repository, image, MAX_MANIFESTS))?;
            for batch in gaps.archived.chunks(BATCH_SIZE) {
                let activate = |digest: &Digest| {
                    let (repository, target) = (repository.clone(), StorageClass::Active);
                    Command::from(ImageCommand::SetStorageClass { repository, digest: *digest, target })
                        .with_author(by)
                };
                propose_all(&self.metadata, batch.iter().map(activate)).await?;
            }
            if gaps.trashed.is_empty() {
                break;
            }
            for batch in gaps.trashed.chunks(MAX_CONCURRENT_RESTORES) {
                let restores =
                    batch.iter().map(|part| self.restore_manifest(repository, part, Some(&[]), by));
                if let Some(refusal) = try_join_all(restores).await?.into_iter().find_map(Result::err) {
                    return Ok(Err(refusal));
                }
            }
        }
        Ok(Ok(()))
    }

    /// Like the push of a tag, brings back what belongs to a stored image that is active.
    #[boxed]
    pub async fn make_whole(
        &self,
        repository: &RepositoryId,
        digest: Digest,
        by: &Author,
    ) -> RefusableResult<(), ManifestRefusal> {
        let is_archived = state::image::is_archived(&self.metadata.read_local()?, repository, &digest)?;
        let Some(stored) = self.stored_manifest(repository, &digest)?.filter(|_| !is_archived) else {
            return Ok(Ok(()));
        };
        let entries = entry_digests(&stored.parse()?);
        self.bring_back(repository, Arriving { digest, entries: &entries, source: &Source::Push }, by).await
    }

    /// Restores one manifest from the trash, with those of its tags that are free, and returns these. `own_tags` limits
    /// the tags of its own. `None`: it is not in the trash.
    #[boxed]
    pub async fn restore_manifest(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        own_tags: Option<&[Tag]>,
        by: &Author,
    ) -> RefusableResult<Option<Vec<Tag>>, ManifestRefusal> {
        let mut refused = ManifestRefusal::ConditionFailed(None);
        for _ in 0..MAX_ATTEMPTS {
            let reader = self.metadata.read().await?;
            let Some((record, content)) = trashed_manifest(&reader, repository, digest)? else {
                return Ok(Ok(None));
            };
            let mut tags = Vec::new();
            for tag in record.tags {
                // Attached manifests are found by their fallback tags only.
                let is_wanted = own_tags.is_none_or(|own| own.contains(&tag)) || !is_own_tag(&tag, digest);
                if is_wanted && state::tag::tag(&reader, repository, &tag)?.is_none() {
                    tags.push(tag);
                }
            }
            drop(reader);
            let manifest = Manifest::parse(Some(&record.media_type), &content);
            let mut manifest = manifest.map_err(|_| RegistryError::Unexpected)?;
            // A cache may not have had all layers. It fetches them when they are pulled.
            manifest.blobs.iter_mut().for_each(|blob| blob.foreign |= record.is_from_upstream);
            // No existing tag may move. Without tags, it does not matter whether the image exists already.
            let condition = (!tags.is_empty()).then_some(Condition::IfNoneMatchAny);
            let (digest, by) = (*digest, by.clone());
            let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition, by };
            match self.store_manifest(repository, put, PutSource::Trash).await? {
                Ok(()) => return Ok(Ok(Some(tags))),
                Err(refusal @ ManifestRefusal::ConditionFailed(_)) => refused = refusal,
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        Ok(Err(refused))
    }

    /// Returns the parts of an image that cannot be pulled from here: the repository lacks them, or their layers.
    #[boxed]
    pub async fn missing_parts(&self, repository: &RepositoryId, image: &Digest) -> Result<Vec<Digest>> {
        let find = |reader: StateReader| block_in_place(|| self.missing_parts_at(&reader, repository, image));
        // The local state may lack the latest pushes, but most images are whole in it already.
        match find(self.metadata.read_local()?)? {
            Some(missing) if missing.is_empty() => Ok(missing),
            _ => Ok(find(self.metadata.read().await?)?.unwrap_or_default()),
        }
    }

    /// `None`: the image itself is missing. Blocks.
    pub(crate) fn missing_parts_at(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        image: &Digest,
    ) -> Result<Option<Vec<Digest>>> {
        let Ok(mut parts) = whole(reader, repository, image, Extent::Parts)? else {
            return Ok(Some(Vec::new()));
        };
        for part in &parts.manifests {
            let found = state::image::image(reader, repository, &part.digest)?;
            // Only what was fetched can lack layers, which its record then calls foreign.
            if found.is_some_and(|found| !found.manifest.foreign_layers.is_empty())
                && !is_complete(self, repository, &part.digest)?
            {
                parts.missing.push(part.digest);
            }
        }
        Ok((!parts.manifests.is_empty()).then_some(parts.missing))
    }

    /// Keeps a manifest for a client that has found it, and so will not send it. False: it was deleted meanwhile.
    pub(crate) async fn lease_for_push(&self, repository: &RepositoryId, digest: Digest) -> Result<bool> {
        let (level, end_ms) = {
            let reader = self.metadata.read_local()?;
            (
                state::node::level(&reader)?,
                state::image::lease_end_ms(&reader, repository, &digest, PUSH_HOLDER)?,
            )
        };
        let is_recent = end_ms + RENEWAL_INTERVAL_MS > self.clock.now_ms() + MAX_LEASE_MS;
        if is_recent || level < format_level::KEEPING || self.edge.is_some() {
            return Ok(true);
        }
        let lease = ImageCommand::Lease {
            repository: repository.clone(),
            digest,
            holder: PUSH_HOLDER,
            duration_ms: MAX_LEASE_MS,
        };
        // Without the lease, the push still restores the manifest from the trash, or is told that it is missing.
        let response = tokio::time::timeout(LEASE_TIMEOUT, self.metadata.propose(lease.into())).await;
        Ok(!matches!(response, Ok(Ok(Response::ImageRefused(ImageRefusal::NotFound)))))
    }
}
