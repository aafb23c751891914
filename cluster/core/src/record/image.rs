//! Records of images, in addition to those of their manifests.

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::lifecycle::StorageClass;
use proto::name::Tag;
use proto::settings::DocumentId;
use proto::wire::record as wire;

use super::{ManifestOrigin, Record, Source, record};
use crate::codec::{WireError, WireField, choice};

/// State of an image that can change while its manifest stays the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImageState {
    /// Time of the last recorded pull.
    pub last_pull_ms: Option<u64>,
    pub class: StorageClass,
    /// Time at which the image was last archived.
    pub archived_ms: Option<u64>,
    /// Time at which the image last came back from the archive or the trash.
    pub activated_ms: Option<u64>,
    /// The image is neither deleted nor archived before this time.
    pub protected_until_ms: Option<u64>,
    /// Older form of a source that is a cache: ask [`crate::state::image::Image::source`].
    /// Before [`crate::format_level::IMAGE_ROLES`], a push cleared this.
    pub(crate) is_from_upstream: bool,
    /// The image has at most this many tags. `None`: unknown, which is usual for images with few tags.
    pub tag_bound: Option<u64>,
    /// Time of the last push after the first one.
    pub pushed_again_ms: Option<u64>,
    /// For an image without tags, the time at which it lost the last one. `None`: it never had one, or lost it before
    /// [`crate::format_level::IMAGE_USE`].
    pub untagged_ms: Option<u64>,
    /// Whether the image was imported without a known time of its push. It is dated by its import, and lifecycle rules
    /// skip it.
    pub is_undated: bool,
    /// Whether an index that held the image was deleted, at [`crate::format_level::IMAGE_ROLES`] or later.
    pub was_part: bool,
    /// Whether another source than the first has sent the manifest too. Caches do not count.
    pub(crate) has_other_source: bool,
    /// Last push that a copy has carried. A client's push or a restore clears it.
    pub(crate) copied_push_ms: Option<u64>,
    /// Pulls before this time are unknown, because an import has brought the image then. It is not in use for that.
    pub(crate) pulls_known_ms: Option<u64>,
}

impl ImageState {
    /// Whether the image is only a copy of upstream's, which can be fetched again: no client has pushed it here.
    pub fn is_evictable(&self) -> bool {
        self.is_from_upstream && self.pushed_again_ms.is_none()
    }
}

/// State of an image. Images in their initial state have no such record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageRecord {
    /// Push time of the manifest.
    pub(crate) pushed_ms: u64,
    pub(crate) state: ImageState,
}

/// Number of images, of repositories, or of a tag's moves. It is stored because pushes need it, and counting each time
/// would take too long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CountRecord {
    pub(crate) count: u64,
}

record!(CountRecord = Count { count });

/// Keeps an image while a push or a copy needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaseRecord {
    pub(crate) until_ms: u64,
}

record!(LeaseRecord = Lease { until_ms });

/// Image to which the name of a tag is tied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PinRecord {
    pub(crate) digest: Digest,
}

record!(PinRecord = Pin { digest });

/// Tag of a cache or an import whose image has not arrived yet. The manifest is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingTag {
    pub digest: Digest,
    /// Entries of the index that must arrive, because the tag's former image has their platforms here. Otherwise one
    /// platform is enough.
    pub needs: Vec<Digest>,
    /// Manifests whose arrival does not move the tag: attestations, and the index of a build cache while it lacks layers.
    pub ignored: Vec<Digest>,
    pub source: Source,
    /// Author of the tag's move.
    pub author: String,
}

record!(PendingTag = PendingTag { digest, needs, ignored, source, author });

choice!(StorageClass: bool => { Active = false, Archived = true });
choice!(StorageClass: i32 => { Active = 1, Archived = 2 });

impl WireField<wire::Image> for ImageRecord {
    fn to_wire(&self) -> wire::Image {
        wire::Image {
            pushed_ms: self.pushed_ms,
            last_pull_ms: self.state.last_pull_ms,
            is_archived: self.state.class.to_wire(),
            archived_ms: self.state.archived_ms,
            activated_ms: self.state.activated_ms,
            protected_until_ms: self.state.protected_until_ms,
            is_from_upstream: self.state.is_from_upstream,
            tag_bound: self.state.tag_bound,
            pushed_again_ms: self.state.pushed_again_ms,
            untagged_ms: self.state.untagged_ms,
            is_undated: self.state.is_undated,
            was_part: self.state.was_part,
            has_other_source: self.state.has_other_source,
            copied_push_ms: self.state.copied_push_ms,
            pulls_known_ms: self.state.pulls_known_ms,
        }
    }

    fn from_wire(image: wire::Image, _: &'static str) -> Result<Self, WireError> {
        let state = ImageState {
            last_pull_ms: image.last_pull_ms,
            class: WireField::from_wire(image.is_archived, "class")?,
            archived_ms: image.archived_ms,
            activated_ms: image.activated_ms,
            protected_until_ms: image.protected_until_ms,
            is_from_upstream: image.is_from_upstream,
            tag_bound: image.tag_bound,
            pushed_again_ms: image.pushed_again_ms,
            untagged_ms: image.untagged_ms,
            is_undated: image.is_undated,
            was_part: image.was_part,
            has_other_source: image.has_other_source,
            copied_push_ms: image.copied_push_ms,
            pulls_known_ms: image.pulls_known_ms,
        };
        Ok(Self { pushed_ms: image.pushed_ms, state })
    }
}

impl Record for ImageRecord {
    type Wire = wire::Image;
}

/// Result of replicating an image to another registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaRecord {
    pub at_ms: u64,
    /// `None`: the image was copied.
    pub failure: Option<String>,
    /// Backfill that copied the image, if any.
    pub backfill: Option<DocumentId>,
}

record!(ReplicaRecord = Replica { at_ms, failure, backfill });

/// Image in the trash: a lifecycle rule or a user deleted it, but it can still be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrashRecord {
    pub media_type: String,
    pub tags: Vec<Tag>,
    /// Blobs that are kept for the image.
    pub blobs: Vec<Digest>,
    pub subject: Option<Digest>,
    pub deleted_ms: u64,
    /// The image may be deleted for good after this time.
    pub until_ms: u64,
    /// Subset of `tags` with a client as their source, for entries before [`crate::format_level::KEEPING`].
    pub(crate) client_tags: Vec<Tag>,
    /// Like `client_tags`, for a cache or an import.
    pub(crate) upstream_tags: Vec<Tag>,
    /// See [`ImageState::is_from_upstream`].
    pub(crate) is_from_upstream: bool,
    /// Whether a client has pushed an image from upstream.
    pub(crate) was_pushed_again: bool,
    /// See [`ImageState::was_part`].
    pub was_part: bool,
    /// `None`: the image was deleted before [`crate::format_level::KEEPING`], and the following fields are empty.
    pub(crate) source: Option<Source>,
    /// See [`ImageState::has_other_source`].
    pub(crate) has_other_source: bool,
    /// See [`super::ManifestRecord::age_ms`].
    pub first_pushed_ms: Option<u64>,
    pub(crate) tag_sources: BTreeMap<Tag, Source>,
    /// Subjects with which an attachment was removed, each by its fallback tag. Empty if it was withdrawn.
    pub removed_with: Vec<Tag>,
    /// Whether the record [holds](super::BlobRecord::links) its blobs, so that clients and quotas see the repository as if
    /// the image were gone. Before [`crate::format_level::NEXT`], the reference counts of their links include it instead,
    /// and the following fields are empty.
    pub holds_blobs: bool,
    /// A restored image gets back this time and the next two fields.
    pub(crate) pushed_ms: Option<u64>,
    pub(crate) origin: Option<ManifestOrigin>,
    pub(crate) last_pull_ms: Option<u64>,
}

impl TrashRecord {
    /// Whether a cache has brought the image.
    pub fn is_cached(&self) -> bool {
        self.source.as_ref().map_or(self.is_from_upstream, Source::is_cache)
    }

    /// Whether an attachment was deleted by itself, and not with its subject, which went at `subject_deleted_ms`.
    pub(crate) fn is_withdrawn(&self, subject_deleted_ms: u64) -> bool {
        match self.source {
            Some(_) => self.removed_with.is_empty(),
            None => self.deleted_ms < subject_deleted_ms,
        }
    }
}

record!(
    TrashRecord = Trash {
        media_type,
        tags,
        blobs,
        subject,
        deleted_ms,
        until_ms,
        client_tags,
        upstream_tags,
        is_from_upstream,
        was_pushed_again,
        was_part,
        source,
        has_other_source,
        first_pushed_ms,
        tag_sources,
        removed_with,
        holds_blobs,
        pushed_ms,
        origin,
        last_pull_ms
    }
);

#[cfg(test)]
mod tests {
    use super::super::RecordError;
    use super::*;

    #[test]
    fn records_of_images_keep_their_bytes() {
        let state = ImageState {
            last_pull_ms: Some(0),
            class: StorageClass::Archived,
            archived_ms: Some(2),
            activated_ms: None,
            protected_until_ms: Some(3),
            is_from_upstream: true,
            is_undated: true,
            ..ImageState::default()
        };
        let image = ImageRecord { pushed_ms: 1, state };
        assert_eq!(image.encode(), [1, 8, 1, 16, 0, 24, 1, 32, 2, 48, 3, 56, 1, 88, 1]);
        assert_eq!(ImageRecord::decode(&image.encode()).unwrap(), image);
        assert!(matches!(ImageRecord::decode(&[2, 8, 1]), Err(RecordError::UnknownVersion(2))));
        let digest = Digest::of(proto::digest::Algorithm::Sha256, b"{}");
        let tags = vec!["a".parse().unwrap()];
        let (media_type, blobs) = ("m".to_owned(), vec![digest]);
        let trashed = TrashRecord {
            media_type,
            tags,
            blobs,
            subject: None,
            deleted_ms: 1,
            until_ms: 2,
            ..TrashRecord::default()
        };
        let expected = [&[1, 10, 1, b'm', 18, 1, b'a', 26, 33][..], &digest.to_bytes(), &[32, 1, 40, 2]];
        assert_eq!(trashed.encode(), expected.concat());
        assert_eq!(TrashRecord::decode(&trashed.encode()).unwrap(), trashed);
    }
}
