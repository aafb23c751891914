//! The command that removes images and tags, for every cause. `state::image::removal` applies it.

use proto::digest::Digest;
use proto::name::Tag;
use proto::prefetch::ImageSelector;
use proto::wire::command as wire;
use wire::remove_image::Removal as Kind;

use crate::codec::{WireError, WireField, message, oneof, wire_field};
use crate::key::RepositoryId;
use crate::record::{Cause, ManifestRecord, Record as _, Source};

/// Maximum number of manifests in one command. Further commands take the rest of a larger image.
pub const MAX_REMOVED_MANIFESTS: usize = 1000;
/// Maximum size of the parts in one command, in bytes, because the trash copies them.
pub const MAX_REMOVED_BYTES: u64 = 4 << 20;

/// Returns what a manifest counts towards [`MAX_REMOVED_MANIFESTS`]. Removing an index changes rows for each of its entries.
pub fn removal_cost(manifest: &ManifestRecord) -> usize {
    1 + manifest.children.len()
}

/// Removes an image or some tags, unless there is a reason to keep them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveImage {
    pub repository: RepositoryId,
    pub cause: Cause,
    pub removal: Removal,
    /// `None`: the image that the tags of `removal` name. Without tags, the command has only `parts`.
    pub image: Option<Planned>,
    /// Platforms and attachments that go too, each after its indexes and subjects. Each one stays if something else
    /// still needs it.
    pub parts: Vec<Planned>,
    pub settings: KeepSettings,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Only these tags go.
    Tags(Vec<Tag>),
    /// The tag goes, or its image is deleted if it has no other tag, as in ECR's `BatchDeleteImage`.
    TagOrImage(Tag),
    Archive,
    Trash,
    /// Deletes a manifest that a client or a job names. Only an eviction bypasses the trash; before
    /// [`crate::format_level::NEXT`], all did.
    Delete,
}

impl Removal {
    /// Returns the tags that it names.
    pub fn tags(&self) -> &[Tag] {
        match self {
            Self::Tags(tags) => tags,
            Self::TagOrImage(tag) => std::slice::from_ref(tag),
            Self::Archive | Self::Trash | Self::Delete => &[],
        }
    }
}

/// A manifest as the planner saw it. It stays if it has changed since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub digest: Digest,
    /// All tags, sorted. `None`: they are not checked.
    pub tags: Option<Vec<Tag>>,
    /// The manifest was not used and lost no tag after this time. `None`: this is not checked.
    pub idle_since_ms: Option<u64>,
}

impl From<Digest> for Planned {
    fn from(digest: Digest) -> Self {
        Self { digest, tags: None, idle_since_ms: None }
    }
}

/// Settings that keep images of one repository. The command carries them, because apply parses no settings. They
/// bind no user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeepSettings {
    /// The [`crate::state::document::settings_version`] at which they were read.
    pub version: u64,
    /// The cache that fetches the repository.
    pub cache: Option<Source>,
    /// Images of the active prefetch rules that cover the repository.
    pub prefetch: Vec<ImageSelector>,
    /// Tags of the highest versions that mirrors keep. `None` if there are none, and before
    /// [`crate::format_level::MIRRORED_VERSIONS`].
    pub mirrored: Option<Vec<Tag>>,
}

impl RemoveImage {
    /// Returns the command of a user, without parts.
    pub fn of_user(repository: RepositoryId, image: Option<Digest>, removal: Removal) -> Self {
        let (image, settings) = (image.map(Planned::from), KeepSettings::default());
        Self { repository, cause: Cause::User, removal, image, parts: Vec::new(), settings }
    }

    /// Returns the image and its parts.
    pub fn manifests(&self) -> impl Iterator<Item = Digest> {
        self.image.iter().chain(&self.parts).map(|planned| planned.digest)
    }

    pub(super) fn estimated_len(&self) -> usize {
        let planned = |one: &Planned| 128 + 132 * one.tags.as_ref().map_or(0, Vec::len);
        let tags = if let Removal::Tags(tags) = &self.removal { tags.len() } else { 1 };
        let manifests: usize = self.image.iter().chain(&self.parts).map(planned).sum();
        1024 + 132 * (tags + self.settings.mirrored.as_ref().map_or(0, Vec::len))
            + manifests
            + 512 * self.settings.prefetch.len()
    }
}

message!(RemoveImage = RemoveImage { repository, cause, removal, image, parts, settings });
message!(Planned = Planned { digest, tags, idle_since_ms });
message!(KeepSettings = KeepSettings { version, cache, prefetch, mirrored });
wire_field!(Cause as Vec<u8>: |cause| cause.encode(), |bytes| Cause::decode(&bytes).ok());

oneof!(Removal = Kind {
    Tags(tags) = Tags(tags),
    TagOrImage(tag) = TagOrImage(tag),
    Archive = Archive(wire::Nothing {}),
    Trash = Trash(wire::Nothing {}),
    Delete = Delete(wire::Nothing {}),
});

impl WireField<wire::Tags> for Vec<Tag> {
    fn to_wire(&self) -> wire::Tags {
        wire::Tags { tags: self.iter().map(ToString::to_string).collect() }
    }

    fn from_wire(tags: wire::Tags, name: &'static str) -> Result<Self, WireError> {
        WireField::from_wire(tags.tags, name)
    }
}
