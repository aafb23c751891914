//! Plans the deletion of an image as users see it: an index with its images, and an image with its attached artifacts.
//!
//! OCI and ECR clients delete single manifests instead.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::command::removal::{Planned, Removal, RemoveImage};
use cluster_core::command::{Author, ImageRefusal};
use cluster_core::key::RepositoryId;
use cluster_core::record::Cause;
use cluster_core::state;
use cluster_core::state::image::{KeepReason, keep_reasons};
use futures::future::try_join_all;
use macros::boxed;
use proto::digest::Digest;
use proto::name::{Reference, Tag};

use crate::delete::wait_until_applied;
use crate::error::{RefusableResult, Result};
use crate::removal::{drop_trashed, remove};
use crate::{BATCH_SIZE, Store, keep_settings};

/// A planned deletion, or its result.
#[derive(Clone, Debug)]
pub struct ImageDeletion {
    pub digest: Digest,
    pub removed_tags: Vec<Tag>,
    /// Other tags of the image. If there are any, only the tag is deleted.
    pub remaining_tags: Vec<Tag>,
    command: RemoveImage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletionRefusal {
    NotFound,
    Kept(KeepReason),
}

impl ImageDeletion {
    /// Whether it only frees the name of an immutable tag that a rule has deleted.
    pub fn is_of_reserved_tag(&self) -> bool {
        self.command.image.is_none()
    }

    /// Plans the deletion of a tag or an image. The last tag takes its image along, unless an index contains that.
    /// `removal` is [`Removal::Trash`] or [`Removal::Delete`]. Blocks.
    pub fn plan(
        reader: &StateReader,
        repository: &RepositoryId,
        image: &Reference,
        cause: Cause,
        removal: Removal,
    ) -> RefusableResult<Self, DeletionRefusal> {
        let digest = match image {
            Reference::Digest(digest) => Some(*digest),
            Reference::Tag(tag) => state::tag::tag(reader, repository, tag)?.map(|record| record.digest),
        };
        if let (Reference::Tag(tag), None, Cause::User) = (image, digest, &cause)
            && let Some(digest) = state::image::reserved_for(reader, repository, tag)?
        {
            let command = RemoveImage::of_user(repository.clone(), None, Removal::Tags(vec![tag.clone()]));
            return Ok(Ok(Self {
                digest,
                removed_tags: vec![tag.clone()],
                remaining_tags: Vec::new(),
                command,
            }));
        }
        let found =
            digest.map(|digest| state::manifest::manifest(reader, repository, &digest)).transpose()?;
        let Some(digest) = digest.filter(|_| found.flatten().is_some()) else {
            return Ok(Err(DeletionRefusal::NotFound));
        };
        let (first, settings) =
            (Planned::with_tags(reader, repository, digest)?, keep_settings(reader, repository)?);
        let (tags, repository) = (first.tags.clone().unwrap_or_default(), repository.clone());
        let mut command =
            RemoveImage { repository, cause, removal, image: Some(first), parts: Vec::new(), settings };
        let reasons = keep_reasons(reader, command.threat(), &digest)?;
        if let Reference::Tag(tag) = image
            && (tags.len() > 1 || reasons.iter().any(|reason| matches!(reason, KeepReason::InIndex(_))))
        {
            if state::image::is_protected_tag(reader, &command.repository, tag)? {
                return Ok(Err(DeletionRefusal::Kept(KeepReason::Protected)));
            }
            let remaining_tags = tags.into_iter().filter(|other| other != tag).collect();
            (command.removal, command.image) = (Removal::Tags(vec![tag.clone()]), Some(digest.into()));
            return Ok(Ok(Self { digest, removed_tags: vec![tag.clone()], remaining_tags, command }));
        }
        if let Some(reason) = reasons.into_iter().next() {
            return Ok(Err(DeletionRefusal::Kept(reason)));
        }
        command.parts = Planned::parts_of(reader, &command.repository, &digest)?;
        Ok(Ok(Self { digest, removed_tags: tags, remaining_tags: Vec::new(), command }))
    }

    /// Whether only a tag goes, and its image stays.
    pub fn is_of_tag(&self) -> bool {
        matches!(self.command.removal, Removal::Tags(_))
    }

    fn planned(&self) -> impl Iterator<Item = &Planned> {
        self.command.image.iter().filter(|_| !self.is_of_tag()).chain(&self.command.parts)
    }

    /// Returns the manifests that go: an index before its images, and an image before its attached artifacts.
    pub fn manifests(&self) -> impl Iterator<Item = Digest> {
        self.planned().map(|manifest| manifest.digest)
    }

    /// Returns the tags that the deletion removes, including the tags of attached artifacts.
    pub fn all_tags(&self) -> Vec<Tag> {
        let of_parts = self.command.parts.iter().flat_map(|part| part.tags.iter().flatten());
        self.removed_tags.iter().chain(of_parts).cloned().collect()
    }
}

/// Executes a plan, and returns it without the parts that have stayed.
#[boxed]
pub async fn delete_planned(
    store: &Store,
    mut deletion: ImageDeletion,
    by: &Author,
) -> RefusableResult<ImageDeletion, ImageRefusal> {
    let removed = match remove(store, deletion.command.clone(), Some(by)).await? {
        Ok(removed) => BTreeSet::from_iter(removed.into_iter().map(|(digest, _)| digest)),
        Err(refusal) => return Ok(Err(refusal)),
    };
    deletion.command.parts.retain(|part| removed.contains(&part.digest));
    if !deletion.is_of_tag() {
        let (repository, digest) = (&deletion.command.repository, deletion.digest);
        tracing::info!(%repository, %digest, manifests = removed.len(), by = by.name, "image deleted");
        wait_until_applied(store).await;
    }
    Ok(Ok(deletion))
}

/// Takes the manifests of a deleted image out of the trash, except those that another index there needs.
#[boxed]
pub async fn drop_deleted(store: &Store, deletion: &ImageDeletion) -> Result<()> {
    let (repository, mut needed) = (&deletion.command.repository, BTreeSet::new());
    if !deletion.command.parts.is_empty() {
        let reader = store.metadata.read().await?;
        needed = tokio::task::block_in_place(|| {
            state::image::needed_by_other_trash(&reader, repository, &deletion.digest)
        })?;
    }
    let dropped = Vec::from_iter(deletion.manifests().filter(|manifest| !needed.contains(manifest)));
    for batch in dropped.chunks(BATCH_SIZE) {
        try_join_all(batch.iter().map(|manifest| drop_trashed(store, repository, manifest))).await?;
    }
    Ok(())
}
