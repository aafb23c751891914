//! Decides whether a deletion is repeated in the target registry. Its users may have tagged or protected the image.

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::Step;
use cluster_core::state;
use node_core::registry::RegistryResult as Result;
use proto::digest::Digest;
use proto::image_manifests::is_own_tag;

/// Returns the command that repeats a deletion in `target`. `None`: the tag or image exists in the source again, is not
/// in the target, or belongs to an image that stays there. Blocks.
pub(super) fn command(
    reader: &StateReader,
    step: &Step,
    target: RepositoryId,
) -> Result<Option<ImageCommand>> {
    let (source, digest) = match step {
        Step::Copy { .. } => return Ok(None),
        Step::Untag { repository, tag, digest } => {
            let is_back_in_source = state::tag::tag(reader, repository, tag)?.is_some();
            let current = state::tag::tag(reader, &target, tag)?;
            if is_back_in_source || current.is_none_or(|record| record.digest != *digest) {
                return Ok(None);
            }
            (repository, *digest)
        }
        Step::Delete { repository, digest } => {
            if !is_only_in_target(reader, (repository, &target), digest)? {
                return Ok(None);
            }
            (repository, *digest)
        }
    };
    let removes_name = matches!(step, Step::Untag { tag, .. } if is_own_tag(tag, &digest));
    if !removes_name && let Some(image) = kept_owner(reader, (source, &target), digest)? {
        tracing::info!(%target, %digest, %image, "deletion not replicated: the image is tagged or protected there");
        return Ok(None);
    }
    Ok(Some(match step {
        Step::Untag { tag, .. } => {
            ImageCommand::DeleteTag { repository: target, tag: tag.clone(), digest: Some(digest) }
        }
        _ => ImageCommand::DeleteManifest { repository: target, digest },
    }))
}

fn is_only_in_target(
    reader: &StateReader,
    (source, target): (&RepositoryId, &RepositoryId),
    digest: &Digest,
) -> Result<bool> {
    Ok(state::manifest::manifest(reader, source, digest)?.is_none()
        && state::manifest::manifest(reader, target, digest)?.is_some())
}

/// Returns an image to which `part` belongs, and which only the target keeps. A signature that the source withdraws from
/// an image that it still has is deleted in any case.
fn kept_owner(
    reader: &StateReader,
    (source, target): (&RepositoryId, &RepositoryId),
    part: Digest,
) -> Result<Option<Digest>> {
    let now_ms = state::log_time(reader)?;
    for owner in state::image::owners(reader, target, part)? {
        if !is_only_in_target(reader, (source, target), &owner)? {
            continue;
        }
        let image = state::image::image(reader, target, &owner)?;
        if image.is_some_and(|image| image.state.protected_until_ms > Some(now_ms))
            || has_local_tag(reader, target, &owner)?
        {
            return Ok(Some(owner));
        }
    }
    Ok(None)
}

/// Whether the image has a tag of its own that no replication has set, as far as the history knows.
fn has_local_tag(reader: &StateReader, repository: &RepositoryId, image: &Digest) -> Result<bool> {
    for tag in
        state::tag::tags_of_manifest(reader, repository, image)?.iter().filter(|tag| is_own_tag(tag, image))
    {
        let last_move = state::history::changes(reader, repository, Some(tag), None, 1)?.changes.pop();
        if last_move.is_none_or(|(_, event)| event.replicated_from.is_none()) {
            return Ok(true);
        }
    }
    Ok(false)
}
