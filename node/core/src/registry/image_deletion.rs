//! Deletes images as users see them: an index with its images, and an image with its attached artifacts.
//!
//! These images go to the trash first. OCI and ECR clients bypass the trash and delete single manifests (module
//! `delete`).

use std::collections::BTreeSet;

use cluster::{StateReader, StorageError};
use cluster_core::command::image::{DeleteOrArchive, ImageCommand};
use cluster_core::command::{Author, Command, ImageRefusal, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state::image::{Extent, whole};
use cluster_core::state::{self, StateError};
use futures::future::join_all;
use macros::boxed;
use proto::digest::Digest;
use proto::lifecycle::Action;
use proto::name::{Reference, Tag};

use super::Registry;
use super::error::{RefusableResult, RegistryError, Result};

/// Number of manifests that are deleted in parallel. Each may move 4 MiB to the trash.
const MAX_CONCURRENT_DELETIONS: usize = 8;
/// Maximum number of attempts to delete a part: an image of a deleted index, or an attached artifact. An attempt fails
/// if the part is pulled meanwhile.
const MAX_ATTEMPTS: usize = 10;

/// A planned deletion, or its result.
#[derive(Clone, Debug)]
pub struct ImageDeletion {
    pub digest: Digest,
    pub removed_tags: Vec<Tag>,
    /// Other tags of the image. If there are any, only the tag is deleted.
    pub remaining_tags: Vec<Tag>,
    /// Manifests in the order of their deletion: an index before its images, and an image before its attached
    /// artifacts.
    manifests: Vec<DeleteOrArchive>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletionRefusal {
    NotFound,
    Protected,
    /// This index contains the image.
    NeededByIndex {
        index: Digest,
        tags: Vec<Tag>,
    },
}

impl ImageDeletion {
    /// Returns the digests of the manifests in the order of their deletion.
    pub fn manifests(&self) -> impl Iterator<Item = Digest> {
        self.manifests.iter().map(|manifest| manifest.digest)
    }

    /// Returns each manifest once for each of its tags, or once without a tag.
    pub(crate) fn names(&self) -> Vec<(Digest, Option<Tag>)> {
        let mut names = Vec::new();
        for DeleteOrArchive { digest, tags, .. } in &self.manifests {
            names.extend(
                tags.iter()
                    .cloned()
                    .map(Some)
                    .chain(tags.is_empty().then_some(None))
                    .map(|tag| (*digest, tag)),
            );
        }
        names
    }

    /// Leaves out the manifests that were not `deleted`.
    #[must_use]
    pub fn limited_to(mut self, deleted: &BTreeSet<Digest>) -> Self {
        self.manifests.retain(|manifest| deleted.contains(&manifest.digest));
        self
    }

    /// Returns the tags that the deletion removes, including the tags of attached artifacts.
    pub fn all_tags(&self) -> Vec<Tag> {
        if self.manifests.is_empty() {
            return self.removed_tags.clone();
        }
        self.manifests.iter().flat_map(|manifest| manifest.tags.clone()).collect()
    }

    /// Plans the deletion of a tag or an image.
    pub fn plan(
        reader: &StateReader,
        repository: &RepositoryId,
        image: &Reference,
    ) -> Result<Result<Self, DeletionRefusal>, StateError<StorageError>> {
        let digest = match image {
            Reference::Digest(digest) => *digest,
            Reference::Tag(tag) => match state::tag::tag(reader, repository, tag)? {
                Some(record) => record.digest,
                None => return Ok(Err(DeletionRefusal::NotFound)),
            },
        };
        let Some((first, is_protected)) = deletion_command(reader, repository, &digest)? else {
            return Ok(Err(DeletionRefusal::NotFound));
        };
        if let Reference::Tag(tag) = image
            && first.tags.len() > 1
        {
            let remaining_tags = first.tags.into_iter().filter(|other| other != tag).collect();
            let removed_tags = vec![tag.clone()];
            return Ok(Ok(Self { digest, removed_tags, remaining_tags, manifests: Vec::new() }));
        }
        if is_protected {
            return Ok(Err(DeletionRefusal::Protected));
        }
        if let Some(index) = state::image::relations(reader, repository, &digest)?
            .and_then(|mut related| related.indexes.pop())
        {
            let tags = state::tag::tags_of_manifest(reader, repository, &index)?;
            return Ok(Err(DeletionRefusal::NeededByIndex { index, tags }));
        }
        let removed_tags = first.tags.clone();
        let mut manifests = vec![first];
        for part in
            whole(reader, repository, &digest, Extent::Delete)?.unwrap_or_default().digests().rev().skip(1)
        {
            manifests.extend(deletion_command(reader, repository, &part)?.map(|(command, _)| command));
        }
        Ok(Ok(Self { digest, removed_tags, remaining_tags: Vec::new(), manifests }))
    }
}

/// Returns the command that moves an image to the trash in its present state, and whether the image is protected.
/// `None`: the image does not exist.
fn deletion_command(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<(DeleteOrArchive, bool)>, StateError<StorageError>> {
    let Some(image) = state::image::image(reader, repository, digest)? else { return Ok(None) };
    let is_protected = image.state.protected_until_ms > Some(state::log_time(reader)?);
    let command = DeleteOrArchive {
        repository: repository.clone(),
        digest: *digest,
        tags: state::tag::tags_of_manifest(reader, repository, digest)?,
        pushed_ms: image.manifest.pushed_ms,
        activated_ms: image.state.activated_ms,
        last_pull_ms: image.state.last_pull_ms,
        idle_since_ms: None,
        only_tags: Vec::new(),
        action: Action::Expire,
    };
    Ok(Some((command, is_protected)))
}

impl Registry {
    /// Executes a plan. The images go to the trash or are deleted permanently. Returns what was deleted, or `None` if
    /// the image has changed since it was planned and was kept.
    #[boxed]
    pub(crate) async fn delete_planned(
        &self,
        repository: &RepositoryId,
        mut deletion: ImageDeletion,
        is_permanent: bool,
        by: &Author,
    ) -> Result<Option<ImageDeletion>> {
        if !deletion.remaining_tags.is_empty() {
            // Deletes only the tag. The image stays even if its other tags are deleted at the same time.
            let tag = deletion.removed_tags[0].clone();
            let is_deleted = self.delete_tag(repository, tag, Some(deletion.digest), by).await?;
            return Ok(is_deleted.then_some(deletion));
        }
        let mut manifests = std::mem::take(&mut deletion.manifests);
        let parts = manifests.split_off(manifests.len().min(1));
        for image in &manifests {
            if self.delete_if_unchanged(image, by).await?.is_err() {
                return Ok(None);
            }
        }
        let mut deleted = manifests;
        for batch in parts.chunks(MAX_CONCURRENT_DELETIONS) {
            let results = join_all(batch.iter().map(|part| self.delete_part(part, by))).await;
            for (part, result) in batch.iter().zip(results) {
                let result = match result? {
                    // Its index was in the same batch.
                    Err(ImageRefusal::ReferencedByIndex(_)) => self.delete_part(part, by).await?,
                    result => result,
                };
                match result {
                    Ok(()) => deleted.push(part.clone()),
                    Err(reason) => {
                        let digest = part.digest;
                        tracing::info!(%repository, %digest, ?reason, "kept a part of a deleted image: it has changed");
                    }
                }
            }
        }
        if is_permanent {
            self.drop_deleted(repository, &deletion.digest, &deleted).await?;
        }
        self.wait_until_applied().await;
        Ok(Some(ImageDeletion { manifests: deleted, ..deletion }))
    }

    /// Takes the manifests of a deleted image out of the trash, except those that another index there needs.
    async fn drop_deleted(
        &self,
        repository: &RepositoryId,
        image: &Digest,
        deleted: &[DeleteOrArchive],
    ) -> Result<()> {
        let mut needed = BTreeSet::new();
        if deleted.len() > 1 {
            let reader = self.metadata.read().await?;
            needed = tokio::task::block_in_place(|| {
                state::image::needed_by_other_trash(&reader, repository, image)
            })?;
        }
        for batch in deleted.chunks(MAX_CONCURRENT_DELETIONS) {
            let dropped = batch.iter().filter(|manifest| !needed.contains(&manifest.digest));
            join_all(dropped.map(|manifest| self.drop_trashed(repository, &manifest.digest)))
                .await
                .into_iter()
                .collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Like [`Self::delete_if_unchanged`], but also deletes a part that was pulled since the deletion was planned.
    async fn delete_part(&self, part: &DeleteOrArchive, by: &Author) -> RefusableResult<(), ImageRefusal> {
        let mut part = part.clone();
        for _ in 1..MAX_ATTEMPTS {
            match self.delete_if_unchanged(&part, by).await? {
                Err(ImageRefusal::Changed) => {}
                result => return Ok(result),
            }
            let now = deletion_command(&self.metadata.read_local()?, &part.repository, &part.digest)?;
            match now {
                Some((now, false)) if now.tags == part.tags && now.pushed_ms == part.pushed_ms => part = now,
                _ => return Ok(Err(ImageRefusal::Changed)),
            }
        }
        self.delete_if_unchanged(&part, by).await
    }

    /// Moves a manifest to the trash. Refused if it changed since the deletion was planned.
    async fn delete_if_unchanged(
        &self,
        manifest: &DeleteOrArchive,
        by: &Author,
    ) -> RefusableResult<(), ImageRefusal> {
        let DeleteOrArchive { repository, digest, .. } = manifest;
        let before = state::manifest::manifest(&self.metadata.read_local()?, repository, digest)?;
        let delete = Command::from(ImageCommand::DeleteOrArchive(manifest.clone()));
        match self.metadata.propose(delete.with_author(by)).await? {
            Response::ImagesDeleted(_) => {}
            Response::ImageRefused(refusal) => return Ok(Err(refusal)),
            _ => return Err(RegistryError::Unexpected),
        }
        tracing::info!(%repository, %digest, by = by.name, "image deleted");

        if let Some(before) = before {
            self.rescan_after_vex_change(repository, before.artifact_type.as_deref(), before.subject).await;
        }
        Ok(Ok(()))
    }

    /// Permanently deletes one image if it is in the trash.
    #[boxed]
    pub async fn drop_trashed(&self, repository: &RepositoryId, digest: &Digest) -> Result<()> {
        let command = ImageCommand::DeleteTrash { repository: repository.clone(), digest: *digest };
        match self.metadata.propose(command.into()).await? {
            Response::Dropped | Response::NotFound => Ok(()),
            _ => Err(RegistryError::Unexpected),
        }
    }
}
