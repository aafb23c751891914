//! Plans the removal that repeats a deletion in the target registry. Apply decides whether the image stays there.
//!
//! The plan goes by the present state of the source, so the order in which its manifests were deleted does not matter.

use cluster::StateReader;
use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::Step;
use cluster_core::record::{Cause, Source};
use cluster_core::state;
use cluster_core::state::image::order::image_to_untag;
use cluster_core::state::image::{Extent, whole};
use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use store::{RegistryResult as Result, keep_settings};

/// `None`: there is nothing to repeat. The caller has checked that the name is still deleted. Blocks.
pub(super) fn command(
    reader: &StateReader,
    step: &Step,
    target: &RepositoryId,
) -> Result<Option<RemoveImage>> {
    let (Step::Untag { repository: source, digest, cause, .. }
    | Step::Delete { repository: source, digest, cause, .. }) = step
    else {
        return Ok(None);
    };
    let is_in_source = |digest: &Digest| -> Result<bool> {
        Ok(state::manifest::manifest(reader, source, digest)?.is_some())
    };
    let (removal, digest) = match step {
        Step::Untag { tag, .. } => (
            Removal::Tags(vec![tag.clone()]),
            &image_to_untag(reader, (&source.registry, target), tag, *digest)?,
        ),
        _ => (Removal::Delete, digest),
    };
    let Some(related) = state::image::relations(reader, target, digest)? else { return Ok(None) };
    // A cache that lacks room says nothing about the replica.
    if *cause == Cause::Eviction {
        return Ok(None);
    }
    // A signature whose image the source has deleted too goes with that image, or stays with it. One that the source has
    // withdrawn from an image that it still has goes in any case.
    if !matches!(step, Step::Untag { tag, .. } if is_own_tag(tag, digest)) {
        for subject in &related.subjects {
            if !is_in_source(subject)? {
                return Ok(None);
            }
        }
    }
    let (replica, mut parts) = (Source::Replica(Some(source.registry.clone())), Vec::new());
    if removal == Removal::Delete {
        for part in whole(reader, target, digest, Extent::Delete)?.unwrap_or_default().digests().rev().skip(1)
        {
            let is_replicated =
                state::image::image(reader, target, &part)?.is_some_and(|part| replica.owns(&part.source()));
            parts.extend((is_replicated && !is_in_source(&part)?).then(|| part.into()));
        }
    }
    Ok(Some(RemoveImage {
        repository: target.clone(),
        cause: Cause::Replication { from: source.registry.clone(), expiry: cause.expiry() },
        removal,
        image: Some((*digest).into()),
        parts,
        settings: keep_settings(reader, target)?,
    }))
}
