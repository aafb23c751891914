//! Decides which fallback tags of attached manifests move with a copy.
//!
//! cosign lists all signatures of an image in the manifest under such a tag. The target repository can have signatures
//! that the source lacks, and a copy must not remove them.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::Source;
use cluster_core::state;
use proto::digest::Digest;
use proto::image_manifests::ImageManifest;
use proto::name::Tag;
use proto::referrer_list::{TagChange, compare};
use store::error::{RegistryError, Result};
use store::stored_manifest::StoredManifest;

/// Fallback tags of a copied manifest.
#[derive(Default)]
pub(super) struct FallbackTags {
    /// Tags that the target repository does not have.
    pub(super) new: Vec<Tag>,
    /// Tags that move to the copy.
    pub(super) movable: Vec<Tag>,
    /// Manifests to which `movable` point now.
    pub(super) replaceable: Vec<Digest>,
    /// Lists with the entries of both repositories, to be stored after the copy.
    pub(super) joined: Vec<JoinedList>,
    /// Tags that must stay, although the manifest to which they point lacks content of the copied one.
    pub(super) conflicting: Vec<Tag>,
}

pub(super) struct JoinedList {
    pub(super) tag: Tag,
    pub(super) manifest: StoredManifest,
    /// New configuration of the list, which no repository has yet.
    pub(super) config: Option<Vec<u8>>,
    /// Manifest to which the tag points now.
    pub(super) replaces: Digest,
}

impl FallbackTags {
    /// Compares the tags of `part` with those in the repository `to`. `stored` is `part` in the source repository.
    /// A list that the source `replaces` has set is replaced, whatever it contains.
    pub(super) fn read(
        reader: &StateReader,
        to: &RepositoryId,
        part: &ImageManifest,
        stored: &StoredManifest,
        replaces: Option<&Source>,
    ) -> Result<Self> {
        let mut tags = Self::default();
        for tag in &part.tags {
            let Some(current) = state::tag::tag(reader, to, tag)? else {
                tags.new.push(tag.clone());
                continue;
            };
            if current.digest == part.digest {
                continue;
            }
            let mut old =
                StoredManifest::read(reader, to, &current.digest)?.ok_or(RegistryError::Unexpected)?;
            // A list from before tags had sources may have been joined with signatures of the target.
            let is_own = replaces.is_some_and(|source| current.names_source(source));
            match if is_own { TagChange::Move } else { compare(&old.content, &stored.content) } {
                TagChange::Move => {
                    tags.movable.push(tag.clone());
                    tags.replaceable.push(current.digest);
                }
                TagChange::Keep => {}
                TagChange::Join { manifest, config } => {
                    old.content = manifest;
                    old.record.blobs.extend(&stored.record.blobs);
                    tags.joined.push(JoinedList {
                        tag: tag.clone(),
                        manifest: old,
                        config,
                        replaces: current.digest,
                    });
                }
                TagChange::Conflict => tags.conflicting.push(tag.clone()),
            }
        }
        Ok(tags)
    }
}
