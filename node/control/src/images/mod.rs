//! Copies images between repositories. That needs the permissions to pull and to push.

mod about;
pub mod batch;
pub mod deletion;
pub mod details;
mod helm_chart;
pub mod history;
mod info;
pub mod layers;
pub mod list;
mod protection;
pub mod recent_pushes;
pub mod records;
pub mod search;
pub(crate) mod tag_restore;
pub mod trash;
pub(crate) mod trashed;

pub use protection::protect;

use crate::names::named_tag;
use auth::actor::{AccessError, Actor};
use cluster_core::command::image::ImageCommand;
use cluster_core::command::image::Pull;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::image::{Extent, Whole, whole};
use macros::boxed;
use node_core::images::copy::{CopyKind, ImageCopy, ImageCopyError, ImmutableTags};
use node_core::images::{self, CompleteImage, Completion, ImageError, Purpose};
use proto::admin::image::{ImageCopied, ImageCopyRequest};
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use proto::replication::ReplicatedChanges;
use proto::settings::Scenario;
use runtime::telemetry::log::error_chain;
use store::image_deletion::{DeletionRefusal, ImageDeletion};
use store::pull::find_manifest;

use crate::names::{parse_image_name, parse_image_reference};
use crate::{Control, Error, Result};
use cluster_core::command::removal::Removal;
use cluster_core::record::Cause;
use proto::ecr::OperationName as Ecr;
use proto::image_manifests::is_own_tag;

/// Maximum attempts to delete the source of a move. An attempt fails if its tags change meanwhile.
const MAX_ATTEMPTS: usize = 5;

#[boxed]
pub async fn copy(control: &Control, actor: &Actor, request: ImageCopyRequest) -> Result<ImageCopied> {
    let (name, reference) = parse_image_reference(&request.from)?;
    let from = control.repository(request.registry.as_deref(), name)?;
    let (name, requested) = parse_image_name(&request.to)?;
    let to = control.repository(request.to_registry.as_deref(), name)?;
    let tag = target_tag(requested, &reference)?;
    let mut tags: Vec<Tag> = tag.into_iter().collect();
    // `images::read` checks the permission for the manifest. Layers have no tags.
    actor.require(Ecr::GetDownloadUrlForLayer, &from)?;
    if request.removes {
        actor.require_on_image(Ecr::BatchDeleteImage, &from, named_tag(&reference))?;
    }
    actor.require_in_advance(Ecr::PutImage, &to, tags.first())?;
    control.refuse_on_edge()?;
    if request.removes {
        refuse_move_to_replica(control, &from, &to).await?;
        // The source loses all its tags, so they go along, unless the caller names a new one.
        if let (Reference::Digest(digest), []) = (&reference, &tags[..]) {
            tags = state::tag::tags_of_manifest(&control.metadata.read().await?, &from, digest)?;
            tags.retain(|tag| is_own_tag(tag, digest));
        }
    }
    let purpose = if request.removes { Purpose::Move } else { Purpose::Copy };
    let (digest, result) = match copy_image(control, actor, (&from, &reference), (&to, &tags), purpose).await
    {
        Err(Error::NoImage) if request.removes => {
            let moved = moved_image(control, (&from, &reference), (&to, tags.first())).await?;
            return moved.map(|digest| copied(&to, tags.first(), digest)).ok_or(Error::NoImage);
        }
        copied => copied?,
    };
    // Within a repository, the source stays if it is a digest or the target's tag: deleting it would delete the copy.
    let is_same_image = match &reference {
        Reference::Tag(tag) => tags.first() == Some(tag),
        Reference::Digest(_) => true,
    };
    if request.removes && !(from == to && is_same_image) {
        pass_on_last_pull(control, (&from, &to), digest).await?;
        remove_source(control, actor, (&from, &reference), digest).await?;
    }
    Ok(result)
}

/// An image that is in use stays so under its new name.
async fn pass_on_last_pull(
    control: &Control,
    (from, to): (&RepositoryId, &RepositoryId),
    digest: Digest,
) -> Result<()> {
    let reader = control.metadata.read_local()?;
    let image = state::image::image(&reader, from, &digest)?.filter(|_| from != to);
    let last_ms = image.map(|image| state::image::last_pull_ms(&reader, from, &image)).transpose()?;
    drop(reader);
    if let Some(at_ms) = last_ms.flatten() {
        control
            .propose(ImageCommand::RecordPulls(vec![Pull { repository: to.clone(), digest, at_ms }]).into())
            .await?;
    }
    Ok(())
}

/// Number of times that a copy reads its source. Under a small quota, a cache can evict it before it is leased.
const MAX_READS: usize = 32;

/// Copies an image with these tags, and returns its digest with the response.
async fn copy_image(
    control: &Control,
    actor: &Actor,
    (from, reference): (&RepositoryId, &Reference),
    (to, tags): (&RepositoryId, &[Tag]),
    purpose: Purpose,
) -> Result<(Digest, ImageCopied)> {
    let images = &control.images;
    // Within a repository, a copy only adds a tag.
    let completion = if from == to { Completion::Stored } else { Completion::For(actor) };
    let mut reads = 1..MAX_READS;
    let (source, _leases, complete) = loop {
        let source = images::read_here(images, actor, from, reference, purpose).await?;
        let digest = source.manifest.digest;
        let leases = if from == to {
            images::complete_cached(images.upstreams(), actor, from, &[digest]).await?
        } else {
            Vec::new()
        };
        match images::complete(images.upstreams(), from, digest, completion).await {
            Err(ImageError::NotFound) if reads.next().is_some() => {}
            complete => break (source, leases, complete?),
        }
    };
    let CompleteImage { whole: Whole { mut manifests, missing, .. }, left_out, lease: _lease } = complete;
    let (digest, is_stale) = (source.manifest.digest, source.freshness != upstream::Freshness::Current);
    let left_out = left_out.iter().filter(|_| from != to).map(ToString::to_string).collect();
    manifests.last_mut().ok_or(Error::NoImage)?.tags = tags.to_vec();
    if from != to {
        refuse_incomplete(&missing)?;
        if purpose == Purpose::Move {
            refuse_archived(control, from, &digest)?;
        }
    }
    let all_tags: Vec<Tag> = manifests.iter().flat_map(|manifest| manifest.tags.clone()).collect();
    actor.require_on_image(Ecr::PutImage, to, &all_tags)?;
    // The image is stored last, so the same refusal by apply would leave its platforms and signatures in the target.
    for tag in tags.iter().filter(|tag| is_own_tag(tag, &digest)) {
        if immutable_image(control, to, tag).await?.is_some_and(|present| present != digest) {
            return Err(Error::conflict(store::ManifestRefusal::TagImmutable(tag.clone())));
        }
        if let Some(obstacle) = state::image::pin_obstacle(&control.metadata.read_local()?, to, tag, &digest)?
        {
            return Err(Error::conflict(store::ManifestRefusal::TagKept {
                tag: tag.clone(),
                reason: obstacle.to_string(),
            }));
        }
    }
    let (scenario, immutable_tags) = (Scenario::CreateOnPush, ImmutableTags::RefuseImage);
    let has_new_tag = from == to || !named_tag(reference).iter().all(|tag| tags.contains(tag));
    let kind = if purpose == Purpose::Move && !has_new_tag { CopyKind::Move } else { CopyKind::Push };
    let copy = ImageCopy { from, manifests, to, scenario, immutable_tags, kind, by: actor.author() };
    match node_core::images::copy::copy_image(images.upstreams(), copy, None).await? {
        Ok(()) => Ok((digest, ImageCopied { left_out, is_stale, ..copied(to, tags.first(), digest) })),
        Err(ImageCopyError::NotFound) => Err(ImageError::NotFound.into()),
        Err(refusal) => Err(Error::Conflict(error_chain(&refusal))),
    }
}

/// Returns the image of a tag that exists and cannot move.
pub(crate) async fn immutable_image(
    control: &Control,
    id: &RepositoryId,
    tag: &Tag,
) -> Result<Option<Digest>> {
    let reader = control.metadata.read().await?;
    let Some(record) = state::tag::tag(&reader, id, tag)? else { return Ok(None) };
    Ok(state::image::immutability::is_immutable(&reader, id, tag)?.then_some(record.digest))
}

/// The replication would repeat the deletion of the source in the target.
async fn refuse_move_to_replica(control: &Control, from: &RepositoryId, to: &RepositoryId) -> Result<()> {
    if from.name != to.name || from.registry == to.registry {
        return Ok(());
    }
    let rules = store::replication_rules::rules(&control.metadata.read().await?, &from.registry)?;
    let changes = rules.replicated_changes(&from.name, &to.registry);
    if changes.is_some_and(|changes| changes != ReplicatedChanges::Pushes) {
        return Err(Error::conflict(
            "deletions are replicated to the target, so the image would be deleted there too: move it to another \
             repository name, or turn off deleteReplication first",
        ));
    }
    Ok(())
}

fn refuse_incomplete(missing: &[Digest]) -> Result<()> {
    let Some(first) = missing.first() else { return Ok(()) };
    Err(Error::Conflict(format!(
        "the source lacks {} of the entries of the index, such as {first}: push or pull them there first, or copy one \
         platform by its digest. For a cache, `shoal cache test` says whether its upstream responds",
        missing.len()
    )))
}

/// A copy leaves out archived attachments, and a move would then delete them.
fn refuse_archived(control: &Control, repository: &RepositoryId, image: &Digest) -> Result<()> {
    let reader = control.metadata.read_local()?;
    let all = tokio::task::block_in_place(|| whole(&reader, repository, image, Extent::Restore))?;
    for part in all.map_err(Error::invalid)?.digests() {
        if state::image::is_archived(&reader, repository, &part)? {
            return Err(Error::Conflict(format!(
                "the attachment {part} is archived, and would be lost: restore it with `aws ecr \
                 update-image-storage-class` or delete it, then move the image again"
            )));
        }
    }
    Ok(())
}

fn copied(to: &RepositoryId, tag: Option<&Tag>, digest: Digest) -> ImageCopied {
    let tag = tag.map(|tag| format!(":{tag}")).unwrap_or_default();
    ImageCopied {
        image: format!("{}{tag}", to.name),
        digest: digest.to_string(),
        left_out: Vec::new(),
        is_stale: false,
    }
}

/// Returns the moved image if its source was deleted by an earlier request: `shoal` repeats a request that takes too
/// long. `None`: the target is another image.
async fn moved_image(
    control: &Control,
    (from, source): (&RepositoryId, &Reference),
    (to, tag): (&RepositoryId, Option<&Tag>),
) -> Result<Option<Digest>> {
    let reader = control.metadata.read().await?;
    let is_archived = match source {
        Reference::Digest(digest) => state::manifest::manifest(&reader, from, digest)?.is_some(),
        Reference::Tag(tag) => state::tag::tag(&reader, from, tag)?.is_some(),
    };
    drop(reader);
    if is_archived {
        return Err(Error::conflict(
            "the image is archived: restore it with `aws ecr update-image-storage-class`, then move it",
        ));
    }
    let target = tag.map_or_else(|| source.clone(), |tag| Reference::Tag(tag.clone()));
    let Some(there) = find_manifest(&control.store, to, &target).await? else { return Ok(None) };
    let moved = match source {
        Reference::Digest(digest) => Some(*digest),
        Reference::Tag(tag) => tag_restore::previous_image(&control.store, from, tag).await?,
    };
    Ok(moved.filter(|moved| *moved == there.digest))
}

/// Deletes the source of a move with everything that belongs to it. If the image has other tags, deletes only the tag.
/// `copied` is the digest that was copied.
async fn remove_source(
    control: &Control,
    actor: &Actor,
    (repository, image): (&RepositoryId, &Reference),
    copied: Digest,
) -> Result<()> {
    let kept = |reason: &str| {
        Error::conflict(format!("the image was copied, but the original could not be deleted: {reason}"))
    };
    let author = actor.author();
    for _ in 0..MAX_ATTEMPTS {
        let reader = control.metadata.read().await?;
        let planned = tokio::task::block_in_place(|| {
            ImageDeletion::plan(&reader, repository, image, Cause::User, Removal::Trash)
        })?;
        drop(reader);
        let planned = match planned {
            Ok(planned) if planned.digest == copied => planned,
            Ok(_) => return Err(kept("the tag was moved meanwhile")),
            Err(DeletionRefusal::NotFound) => return Ok(()),
            Err(DeletionRefusal::Kept(reason)) => return Err(kept(&reason.to_string())),
        };
        match actor.require_each_tag(Ecr::BatchDeleteImage, repository, &planned.all_tags()) {
            Err(AccessError::Denied(_)) => return Err(kept("you may not delete all of its tags")),
            result => result?,
        }
        if deletion::delete_planned(control, planned, false, &author).await?.is_some() {
            return Ok(());
        }
    }
    Err(kept("it was changed too often meanwhile"))
}

/// Returns the tag of a copy: the requested one, otherwise that of the source.
fn target_tag(requested: Option<Reference>, source: &Reference) -> Result<Option<Tag>> {
    match (requested, source) {
        (Some(Reference::Tag(tag)), _) => Ok(Some(tag)),
        (Some(Reference::Digest(_)), _) => {
            Err(Error::invalid("a copy keeps the digest of its source: give a tag"))
        }
        (None, Reference::Tag(tag)) => Ok(Some(tag.clone())),
        (None, Reference::Digest(_)) => Ok(None),
    }
}
