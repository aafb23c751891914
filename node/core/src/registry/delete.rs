//! Deletes images and blobs. Their names disappear at once; the job `collection` frees the bytes later.

use cluster_core::command::image::{ImageCommand, ImageIdentifier, ImageRefusal};
use cluster_core::command::{Author, Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::{ManifestRecord, TagRecord};
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::name::Tag;

use super::Registry;
use super::error::{RefusableResult, RegistryError, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobDeletion {
    /// The blob can no longer be read in this repository.
    Deleted,
    /// The repository does not have the blob.
    NotFound,
    /// A manifest of this repository needs the blob.
    InUse,
}

impl Registry {
    /// Deletes a tag, but not its image. Returns false if the tag does not exist, or points to another image than
    /// `expected`.
    #[boxed]
    pub(crate) async fn delete_tag(
        &self,
        repository: &RepositoryId,
        tag: Tag,
        expected: Option<Digest>,
        by: &Author,
    ) -> Result<bool> {
        let delete = ImageCommand::DeleteTag { repository: repository.clone(), tag, digest: expected };
        match self.propose(Command::from(delete).with_author(by)).await? {
            Response::Deleted => Ok(true),
            Response::NotFound => Ok(false),
            _ => Err(RegistryError::Unexpected),
        }
    }

    /// Deletes an image by Amazon ECR's rules and returns the deleted digests with their tags. Call
    /// [`Registry::wait_until_applied`] after the last deletion of a request.
    #[boxed]
    pub(crate) async fn delete_image(
        &self,
        repository: &RepositoryId,
        image: ImageIdentifier,
        by: &Author,
    ) -> RefusableResult<Vec<(Digest, Option<Tag>)>, ImageRefusal> {
        let before = self.manifest_deleted_with(repository, &image)?;
        let command = ImageCommand::Delete { repository: repository.clone(), image };
        match self.propose(Command::from(command).with_author(by)).await? {
            Response::ImagesDeleted(removed) => {
                if let Some(ManifestRecord { artifact_type, subject, .. }) = before {
                    self.rescan_after_vex_change(repository, artifact_type.as_deref(), subject).await;
                }
                Ok(Ok(removed))
            }
            Response::ImageRefused(refusal) => Ok(Err(refusal)),
            _ => Err(RegistryError::Unexpected),
        }
    }

    /// Returns the manifest that deleting `image` deletes. `None`: there is none, or it has other tags and stays.
    fn manifest_deleted_with(
        &self,
        repository: &RepositoryId,
        image: &ImageIdentifier,
    ) -> Result<Option<ManifestRecord>> {
        let reader = self.metadata.read_local()?;
        let digest = match image {
            ImageIdentifier::Digest(digest) => *digest,
            ImageIdentifier::Tag(tag) | ImageIdentifier::DigestAndTag(_, tag) => {
                let Some(TagRecord { digest, .. }) = state::tag::tag(&reader, repository, tag)? else {
                    return Ok(None);
                };
                if state::tag::tags_of_manifest_after(&reader, repository, &digest, None, 1)?.more {
                    return Ok(None);
                }
                digest
            }
        };
        Ok(state::manifest::manifest(&reader, repository, &digest)?)
    }

    /// Removes a blob from this repository. Other repositories keep it.
    #[boxed]
    pub async fn delete_blob(&self, repository: &RepositoryId, digest: Digest) -> Result<BlobDeletion> {
        let is_named = {
            let reader = self.metadata.read_local()?;
            // A layer can be pushed after the manifests that name it. Its reference count may not include all of them.
            state::blob::link(&reader, repository, &digest)?.is_some()
                && !state::image::manifests_containing(&reader, repository, &digest, 1)?.is_empty()
        };
        if is_named {
            return Ok(BlobDeletion::InUse);
        }
        let command = Command::UnlinkBlob { repository: repository.clone(), digest };
        match self.propose(command).await? {
            Response::Unlinked => {
                self.wait_until_applied().await;
                Ok(BlobDeletion::Deleted)
            }
            Response::NotFound => Ok(BlobDeletion::NotFound),
            Response::InUse => Ok(BlobDeletion::InUse),
            _ => Err(RegistryError::Unexpected),
        }
    }

    /// Waits until every node has applied the last deletion, because nodes first read digests from their own state.
    #[boxed]
    pub async fn wait_until_applied(&self) {
        for cut_off in self.metadata.wait_until_applied().await {
            tracing::warn!(node.id = %cut_off, "a node that cannot be reached may still serve a deleted image");
        }
    }
}
