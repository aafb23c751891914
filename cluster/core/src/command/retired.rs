//! Commands that only old log entries contain, and their encoding. Never propose one, and never change what it does: a
//! node that applies such an entry again must get the same bytes. `state::retired` applies them.

use proto::digest::Digest;
use proto::lifecycle::{Action, StorageClass};
use proto::name::{Reference, Tag};
use proto::wire::command as wire;
use wire::command::Kind as OuterKind;
use wire::image_command::Kind;

use super::image_identifier::ImageIdentifier;
use crate::codec::{WireError, WireField, choice, message, oneof};
use crate::format_level;
use crate::key::RepositoryId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetiredCommand {
    /// Removes tags and images by the rules of Amazon ECR's BatchDeleteImage. An image goes with its last tag, but not
    /// while an index lists it.
    Delete {
        repository: RepositoryId,
        image: ImageIdentifier,
    },
    /// Deletes a manifest with its tags, even if an index lists it.
    DeleteManifest {
        repository: RepositoryId,
        digest: Digest,
    },
    /// Deletes a tag. Its manifest stays. With a `digest`, only if the tag points to that image.
    DeleteTag {
        repository: RepositoryId,
        tag: Tag,
        digest: Option<Digest>,
    },
    Archive {
        repository: RepositoryId,
        digest: Digest,
    },
    DeleteOrArchive(DeleteOrArchive),
    /// As [`super::Command::UnlinkBlob`], but only after the blob's lease has ended.
    UnlinkUnused {
        repository: RepositoryId,
        digest: Digest,
    },
}

/// Moves an image to the trash or archives it, by the rules of [`RetiredCommand::Delete`] or
/// [`RetiredCommand::Archive`]. Refused if the image changed since the command was planned. The fields from
/// `tags` to `idle_since_ms` describe the image as the planner saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOrArchive {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// All tags, sorted.
    pub tags: Vec<Tag>,
    pub pushed_ms: u64,
    /// Last time at which the image became active again.
    pub activated_ms: Option<u64>,
    pub last_pull_ms: Option<u64>,
    /// The image was not used and lost no tag after this time. `None`: this is not checked.
    pub idle_since_ms: Option<u64>,
    pub action: Action,
    /// If there are any, these tags are removed instead of the action, and the image stays.
    pub only_tags: Vec<Tag>,
}

impl RetiredCommand {
    pub(super) fn required_level(&self) -> u32 {
        match self {
            Self::DeleteOrArchive(change) if !change.only_tags.is_empty() => format_level::IMAGE_USE,
            _ => format_level::OLDEST,
        }
    }

    /// Returns the image or the tag that the command removes.
    pub(crate) fn target(&self) -> Option<(&RepositoryId, Reference)> {
        match self {
            Self::Delete { repository, image: ImageIdentifier::Digest(digest) }
            | Self::DeleteManifest { repository, digest }
            | Self::Archive { repository, digest }
            | Self::DeleteOrArchive(DeleteOrArchive { repository, digest, .. }) => {
                Some((repository, Reference::Digest(*digest)))
            }
            Self::Delete {
                repository,
                image: ImageIdentifier::Tag(tag) | ImageIdentifier::DigestAndTag(_, tag),
            }
            | Self::DeleteTag { repository, tag, .. } => Some((repository, Reference::Tag(tag.clone()))),
            Self::UnlinkUnused { .. } => None,
        }
    }
}

oneof!(RetiredCommand = Kind {
    DeleteManifest { repository, digest } = DeleteManifest(wire::DeleteManifest { repository, digest }),
    DeleteTag { repository, tag, digest } = DeleteTag(wire::DeleteTag { repository, tag, digest }),
    DeleteOrArchive(change) = DeleteOrArchive(change),
    UnlinkUnused { repository, digest } = UnlinkUnused(wire::UnlinkBlob { repository, digest }),
} to_wire {
    Self::Delete { repository, image } => Kind::Delete(delete_to_wire(repository, image)),
    Self::Archive { repository, digest } => Kind::SetStorageClass(wire::SetStorageClass {
        repository: repository.to_wire(), digest: digest.to_wire(), target: StorageClass::Archived.to_wire()
    }),
} from_wire {
    Kind::Delete(delete) => delete_from_wire(delete)?,
});

message!(DeleteOrArchive = DeleteOrArchive {
    repository, digest, tags, pushed_ms, activated_ms, last_pull_ms, idle_since_ms, only_tags; action = archives
});
choice!(Action: bool => { Expire = false, Archive = true });

fn delete_to_wire(repository: &RepositoryId, image: &ImageIdentifier) -> wire::DeleteImage {
    let (digest, tag) = match image {
        ImageIdentifier::Digest(digest) => (Some(*digest), None),
        ImageIdentifier::Tag(tag) => (None, Some(tag)),
        ImageIdentifier::DigestAndTag(digest, tag) => (Some(*digest), Some(tag)),
    };
    let tag = tag.map(ToString::to_string);
    wire::DeleteImage { repository: repository.to_wire(), digest: digest.to_wire(), tag }
}

fn delete_from_wire(delete: wire::DeleteImage) -> Result<RetiredCommand, WireError> {
    let digest: Option<Digest> = WireField::from_wire(delete.digest, "digest")?;
    let tag: Option<Tag> = WireField::from_wire(delete.tag, "tag")?;
    let image = match (digest, tag) {
        (Some(digest), None) => ImageIdentifier::Digest(digest),
        (None, Some(tag)) => ImageIdentifier::Tag(tag),
        (Some(digest), Some(tag)) => ImageIdentifier::DigestAndTag(digest, tag),
        (None, None) => return Err(WireError::InvalidField("image")),
    };
    Ok(RetiredCommand::Delete { repository: WireField::from_wire(delete.repository, "repository")?, image })
}

/// Wraps a command about images in an `ImageCommand`. The first release wrote some commands without it.
pub(super) fn into_image_command(kind: OuterKind) -> OuterKind {
    let kind = match kind {
        OuterKind::CommitBlob(commit) => Kind::CommitBlob(commit),
        OuterKind::MountBlob(mount) => Kind::MountBlob(mount),
        OuterKind::PutManifest(put) => {
            Kind::Put(wire::PutImage { manifest: Some(put), ..wire::PutImage::default() })
        }
        OuterKind::DeleteManifest(delete) => Kind::DeleteManifest(delete),
        OuterKind::DeleteTag(delete) => Kind::DeleteTag(delete),
        kind => return kind,
    };
    OuterKind::Image(wire::ImageCommand { kind: Some(kind) })
}
