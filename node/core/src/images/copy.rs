//! Copies images between repositories of the cluster, also of different registries. The cluster's nodes already have
//! the bytes.
//!
//! An image is copied with everything that belongs to it. For each manifest, the blobs are linked in the target
//! repository first. Then the region of the target registry gets copies, if it has nodes. The image itself is stored
//! last, so it becomes visible only when it is complete. A crash leaves unused links, which the job `collection`
//! removes, and manifests that a repeated copy keeps.

mod link;

use std::sync::Arc;
use std::time::Duration;

use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use cluster_core::record::StorageClass;
use cluster_core::state;
use futures::future::join_all;
use macros::boxed;
use proto::copied::Copied;
use proto::digest::Digest;
use proto::image_manifests::{ImageManifest, TooManyManifests, is_own_tag};
use proto::name::Tag;
use proto::referrer_list::is_list;
use proto::settings::Scenario;
use store::creation::ensure_repository;
use store::error::RefusableResult;
use store::stored_manifest::{StoredManifest, stored_manifest};
use store::{ManifestPut, ManifestRefusal, PutSource};
use tokio_util::sync::CancellationToken;
use upstream::{UpstreamError, Upstreams};

use super::copy::link::link_blobs;
use crate::images::change::put_in_cluster;
use cluster_core::command::image::Provenance;
use cluster_core::record::Source;

const MAX_CONCURRENT_MANIFESTS: usize = 16;

/// Handling of tags that the target repository does not allow to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImmutableTags {
    /// Copy the image without the tag. If one of its fallback tags cannot move, copy everything else, and then return
    /// [`ManifestRefusal::OtherList`].
    Skip,
    /// Refuse the image.
    RefuseImage,
}

/// Purpose of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    /// The copy counts as the last push.
    Push,
    /// The image keeps both its dates, as in a replication.
    Move,
    /// `passes_deletions`: the target also loses the signatures that the source has withdrawn.
    Replication { passes_deletions: bool },
}

pub struct ImageCopy<'a> {
    pub from: &'a RepositoryId,
    /// Everything that belongs to the image (`images::complete`), with the tags for the target repository.
    /// The image itself is last.
    pub manifests: Vec<ImageManifest>,
    /// The target repository. It is created if it does not exist.
    pub to: &'a RepositoryId,
    /// Decides which creation template applies to a new target repository.
    pub scenario: Scenario,
    pub immutable_tags: ImmutableTags,
    pub kind: CopyKind,
    pub by: Author,
}

impl ImageCopy<'_> {
    fn source(&self) -> Source {
        self.by.replicated_from.clone().map_or(Source::Push, |from| Source::Replica(Some(from)))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ImageCopyError {
    #[error("there is no such image that can be pulled")]
    NotFound,
    #[error(transparent)]
    TooMany(#[from] TooManyManifests),
    /// Parts of a cached image could not be fetched.
    #[error(transparent)]
    Upstream(Arc<UpstreamError>),
    #[error("no node has the layer {0}")]
    LayerLost(Digest),
    /// The target repository refuses the image, as it would refuse a push.
    #[error(transparent)]
    Refused(#[from] ManifestRefusal),
}

/// Copies an image. It is stored only after `previous` is cancelled, because lists show images in the order of their arrival. Cancel
/// safe: a repeated call continues.
///
/// # Errors
/// Temporary ones: the cluster has no quorum, or the other region cannot be reached.
#[boxed]
pub async fn copy_image(
    upstreams: &Upstreams,
    copy: ImageCopy<'_>,
    previous: Option<&CancellationToken>,
) -> RefusableResult<(), ImageCopyError> {
    let Some((image, parts)) = copy.manifests.split_last() else {
        return Ok(Err(ImageCopyError::NotFound));
    };
    ensure_repository(upstreams.store(), copy.to, copy.scenario, &copy.by).await?;
    let mut conflict = Ok(());
    for batch in parts.chunks(MAX_CONCURRENT_MANIFESTS) {
        for copied in join_all(batch.iter().map(|part| copy_part(upstreams, &copy, part))).await {
            match copied? {
                // The part was deleted meanwhile, so it no longer belongs to the image.
                Ok(()) | Err(ImageCopyError::NotFound) => {}
                Err(refusal @ ImageCopyError::Refused(ManifestRefusal::OtherList(_)))
                    if copy.immutable_tags == ImmutableTags::Skip =>
                {
                    conflict = Err(refusal);
                }
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
    }
    if let Some(previous) = previous {
        // Linking takes longest, and need not wait.
        let blobs =
            stored_manifest(upstreams.store(), copy.from, &image.digest)?.map(|stored| stored.record.blobs);
        if let Err(lost) = link_blobs(upstreams.store(), copy.to, &blobs.unwrap_or_default()).await? {
            return Ok(Err(ImageCopyError::LayerLost(lost)));
        }
        previous.cancelled().await;
        // Times have milliseconds, and the digest decides between equal ones.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(copy_last(upstreams, &copy, image).await?.and(conflict))
}

/// Copies the image itself, after everything that belongs to it.
async fn copy_last(
    upstreams: &Upstreams,
    copy: &ImageCopy<'_>,
    image: &ImageManifest,
) -> RefusableResult<(), ImageCopyError> {
    let Some(stored) = stored_manifest(upstreams.store(), copy.from, &image.digest)? else {
        return Ok(Err(ImageCopyError::NotFound));
    };
    // A list of signatures can itself be the copied image. It must not replace a longer list in the target
    // repository.
    let is_list_tag = |tag: &Tag| !is_own_tag(tag, &image.digest) && is_list(&stored.content);
    let (list_tags, tags): (Vec<Tag>, Vec<Tag>) = image.tags.iter().cloned().partition(is_list_tag);
    if !list_tags.is_empty() {
        let list = ImageManifest { digest: image.digest, tags: list_tags };
        let copied = copy_part(upstreams, copy, &list).await?;
        if copied.is_err() || tags.is_empty() {
            return Ok(copied);
        }
    }
    copy_manifest(upstreams, copy, (image.digest, &stored), tags, Tags::Move).await
}

/// Copies a manifest that belongs to the image, unless the target repository has it.
async fn copy_part(
    upstreams: &Upstreams,
    copy: &ImageCopy<'_>,
    ImageManifest { digest, tags }: &ImageManifest,
) -> RefusableResult<(), ImageCopyError> {
    let Some(stored) = stored_manifest(upstreams.store(), copy.from, digest)? else {
        return Ok(Err(ImageCopyError::NotFound));
    };
    let (tags_there, is_there) = {
        let reader = upstreams.store().metadata().read_local()?;
        let is_complete = |there: state::image::Image| {
            there.state.class == StorageClass::Active && there.manifest.blobs == stored.record.blobs
        };
        let is_there = state::image::image(&reader, copy.to, digest)?.is_some_and(is_complete);
        (state::tag::tags_of_manifest(&reader, copy.to, digest)?, is_there)
    };
    let missing = Vec::from_iter(tags.iter().filter(|tag| !tags_there.contains(tag)));
    if missing.is_empty() && !is_there {
        return copy_manifest(upstreams, copy, (*digest, &stored), Vec::new(), Tags::Move).await;
    }
    let mut result = Ok(());
    for tag in missing {
        result = result
            .and(copy_manifest(upstreams, copy, (*digest, &stored), vec![tag.clone()], Tags::Join).await?);
    }
    Ok(result)
}

/// Handling of a tag that names another manifest in the target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tags {
    Move,
    /// See [`PutSource::List`].
    Join,
}

async fn copy_manifest(
    upstreams: &Upstreams,
    copy: &ImageCopy<'_>,
    (digest, stored): (Digest, &StoredManifest),
    mut tags: Vec<Tag>,
    handling: Tags,
) -> RefusableResult<(), ImageCopyError> {
    if let Err(lost) = link_blobs(upstreams.store(), copy.to, &stored.record.blobs).await? {
        return Ok(Err(ImageCopyError::LayerLost(lost)));
    }
    // A repeated push counts as a use, and a backfill would repeat that of every image.
    if copy.by.replicated_from.is_some() {
        let reader = upstreams.store().metadata().read().await?;
        let tags_there = state::tag::tags_of_manifest(&reader, copy.to, &digest)?;
        let is_current = |there: state::image::Image| {
            there.state.class == StorageClass::Active
                && !there.state.is_evictable()
                && there.manifest.blobs == stored.record.blobs
                && there.pushes().last_push_ms >= stored.pushes.last_push_ms
        };
        if state::image::image(&reader, copy.to, &digest)?.is_some_and(is_current)
            && tags.iter().all(|tag| tags_there.contains(tag))
        {
            return Ok(Ok(()));
        }
    }
    let provenance = Provenance {
        source: copy.source(),
        copied: Some(match copy.kind {
            CopyKind::Push => Copied::pushed_again(stored.pushes.first_push_ms),
            CopyKind::Move | CopyKind::Replication { .. } => stored.pushes,
        }),
        replaces_list: handling == Tags::Join
            && copy.kind == CopyKind::Replication { passes_deletions: true },
    };
    let source =
        if handling == Tags::Join { PutSource::List(&provenance) } else { PutSource::Copy(&provenance) };
    loop {
        let (manifest, content, by) = (stored.parse()?, stored.content.clone(), copy.by.clone());
        let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition: None, by };
        let Err(refusal) = put_in_cluster(upstreams, copy.to, put, source).await? else { return Ok(Ok(())) };
        let Some(tag) = refusal.fixed_tag().filter(|_| copy.immutable_tags == ImmutableTags::Skip) else {
            return Ok(Err(refusal.into()));
        };
        tracing::warn!(repository = %copy.to, %tag, %digest, reason = %refusal, "an image arrives without its tag");
        tags.retain(|other| other != tag);
    }
}
