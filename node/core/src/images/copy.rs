//! Copies images between repositories of the cluster, also of different registries. The cluster's nodes already have
//! the bytes.
//!
//! An image is copied with everything that belongs to it. For each manifest, the blobs are linked in the target
//! repository first. Then the region of the target registry gets copies, if it has nodes. The image itself is stored
//! last, so it becomes visible only when it is complete. A crash leaves unused links, which the job `collection`
//! removes, and manifests that a repeated copy keeps.

mod fallback_tag;
mod link;

use std::sync::Arc;
use std::time::Duration;

use cluster_core::command::{Author, Condition};
use cluster_core::key::RepositoryId;
use cluster_core::record::StorageClass;
use cluster_core::state;
use futures::future::join_all;
use macros::boxed;
use proto::digest::{Algorithm, Digest};
use proto::image_manifests::{ImageManifest, TooManyManifests, is_own_tag};
use proto::name::Tag;
use proto::referrer_list::is_list;
use proto::settings::Scenario;
use store::creation::ensure_repository;
use store::error::RefusableResult;
use store::stored_manifest::{StoredManifest, stored_manifest};
use store::system_files::store_blob;
use store::{ManifestPut, ManifestRefusal, PutSource};
use tokio_util::sync::CancellationToken;
use upstream::{UpstreamError, Upstreams};

use super::copy::link::link_blobs;
use crate::images::change::put_in_cluster;
use cluster_core::command::image::Provenance;
use cluster_core::record::Source;
use fallback_tag::FallbackTags;

const MAX_CONCURRENT_MANIFESTS: usize = 16;
/// Number of times that a manifest is copied again because its tags have changed meanwhile.
const MAX_RETRIES: usize = 10;

/// Handling of tags that the target repository does not allow to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImmutableTags {
    /// Copy the image without the tag. If one of its fallback tags cannot move, copy everything else, and then return
    /// [`ImageCopyError::TagInUse`].
    Skip,
    /// Refuse the image.
    RefuseImage,
}

/// Purpose of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    /// The copy is a new release.
    Promotion,
    /// The image keeps its age, as in a replication.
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
    #[error(
        "the target repository has other signatures or documents under the tag {0}: delete that tag there, then copy again"
    )]
    TagInUse(Tag),
}

/// Copies an image. It is stored only after `previous` is cancelled, because images are dated by their arrival. Cancel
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
                Err(refusal @ ImageCopyError::TagInUse(_)) if copy.immutable_tags == ImmutableTags::Skip => {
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
    copy_manifest(upstreams, copy, (image.digest, copy.source().into()), tags, None, &stored).await
}

/// Copies a manifest that belongs to the image, unless the target repository has it.
async fn copy_part(
    upstreams: &Upstreams,
    copy: &ImageCopy<'_>,
    part: &ImageManifest,
) -> RefusableResult<(), ImageCopyError> {
    for _ in 0..MAX_RETRIES {
        match try_to_copy_part(upstreams, copy, part).await? {
            // A client has moved a tag since it was compared. The next attempt must see that change.
            Err(ImageCopyError::Refused(ManifestRefusal::ConditionFailed(_))) => {
                upstreams.store().metadata().wait_until_current().await?;
            }
            done => return Ok(done),
        }
    }
    try_to_copy_part(upstreams, copy, part).await
}

async fn try_to_copy_part(
    upstreams: &Upstreams,
    copy: &ImageCopy<'_>,
    part: &ImageManifest,
) -> RefusableResult<(), ImageCopyError> {
    let Some(stored) = stored_manifest(upstreams.store(), copy.from, &part.digest)? else {
        return Ok(Err(ImageCopyError::NotFound));
    };
    let (mut tags, is_copied) = {
        let reader = upstreams.store().metadata().read_local()?;
        let replaces = (copy.kind == CopyKind::Replication { passes_deletions: true }).then(|| copy.source());
        let mut tags = FallbackTags::read(&reader, copy.to, part, &stored, replaces.as_ref())?;
        if copy.immutable_tags == ImmutableTags::RefuseImage
            && let Some(tag) = tags.conflicting.pop()
        {
            return Ok(Err(ImageCopyError::TagInUse(tag)));
        }
        let existing = state::image::image(&reader, copy.to, &part.digest)?;
        let is_complete = |existing: state::image::Image| {
            existing.state.class == StorageClass::Active && existing.manifest.blobs == stored.record.blobs
        };
        (tags, existing.is_some_and(is_complete))
    };
    if !is_copied || !tags.new.is_empty() {
        let condition = Some(Condition::IfNoneMatchAny);
        let copied =
            copy_manifest(upstreams, copy, (part.digest, copy.source().into()), tags.new, condition, &stored)
                .await?;
        if copied.is_err() {
            return Ok(copied);
        }
    }
    for mut list in tags.joined {
        if let Some(config) = list.config {
            let config = store_blob(upstreams.store(), copy.to, config.into(), &copy.by).await?;
            list.manifest.record.blobs.push(config);
        }
        let digest = Digest::of(Algorithm::Sha256, &list.manifest.content);
        let condition = Some(Condition::IfMatch(vec![list.replaces]));
        // It also has signatures that were made in the target, so no replication may replace it.
        let provenance = Provenance { replaces_list: true, ..Source::Push.into() };
        let copied =
            copy_manifest(upstreams, copy, (digest, provenance), vec![list.tag], condition, &list.manifest)
                .await?;
        if copied.is_err() {
            return Ok(copied);
        }
    }
    if !tags.movable.is_empty() {
        let condition = Some(Condition::IfMatch(tags.replaceable));
        let provenance = Provenance { replaces_list: true, ..copy.source().into() };
        let copied =
            copy_manifest(upstreams, copy, (part.digest, provenance), tags.movable, condition, &stored)
                .await?;
        if copied.is_err() {
            return Ok(copied);
        }
    }
    Ok(tags.conflicting.pop().map_or(Ok(()), |tag| Err(ImageCopyError::TagInUse(tag))))
}

/// Copies a manifest and moves `tags` to it, if the condition holds for each of them.
async fn copy_manifest(
    upstreams: &Upstreams,
    copy: &ImageCopy<'_>,
    (digest, provenance): (Digest, Provenance),
    mut tags: Vec<Tag>,
    condition: Option<Condition>,
    stored: &StoredManifest,
) -> RefusableResult<(), ImageCopyError> {
    if let Err(lost) = link_blobs(upstreams.store(), copy.to, &stored.record.blobs).await? {
        return Ok(Err(ImageCopyError::LayerLost(lost)));
    }
    // A repeated push counts as a use, and a backfill would repeat that of every image.
    if copy.by.replicated_from.is_some() {
        let reader = upstreams.store().metadata().read().await?;
        let there = state::image::image(&reader, copy.to, &digest)?;
        let tags_there = state::tag::tags_of_manifest(&reader, copy.to, &digest)?;
        let there =
            there.filter(|there| there.state.class == StorageClass::Active && !there.state.is_evictable());
        if there.is_some_and(|there| there.manifest.blobs == stored.record.blobs)
            && tags.iter().all(|tag| tags_there.contains(tag))
        {
            return Ok(Ok(()));
        }
    }
    let first_pushed_ms = (copy.kind != CopyKind::Promotion).then(|| stored.record.age_ms());
    let provenance = Provenance { first_pushed_ms, ..provenance };
    loop {
        let (manifest, content, by) = (stored.parse()?, stored.content.clone(), copy.by.clone());
        // Without tags, the condition would apply to the manifest itself.
        let condition = condition.clone().filter(|_| !tags.is_empty());
        let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition, by };
        match put_in_cluster(upstreams, copy.to, put, PutSource::Copy(&provenance)).await? {
            Err(ManifestRefusal::TagImmutable(tag)) if copy.immutable_tags == ImmutableTags::Skip => {
                tracing::warn!(repository = %copy.to, %tag, %digest, "an image arrives without its tag, which is immutable here");
                tags.retain(|other| *other != tag);
            }
            done => return Ok(done.map_err(ImageCopyError::Refused)),
        }
    }
}
