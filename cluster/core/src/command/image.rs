//! Commands about images, their blobs and tags. A push does not create a missing repository.

use proto::copied::Copied;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::Tag;
use proto::settings::{DocumentId, Quota};

use super::fetched::StoreFetched;
pub use super::image_identifier::ImageIdentifier;
use super::push::{CommitBlob, MountBlob, PutManifest};
use super::removal::RemoveImage;
use super::retired::RetiredCommand;
use crate::key::RepositoryId;
use crate::record::{EndedScan, Source, Traffic};

/// Maximum entries in one [`ImageCommand::RecordPulls`] or [`ImageCommand::RecordTraffic`]. The rest is ignored.
pub const MAX_USAGE_ENTRIES: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushRules {
    /// OCI distribution: a push can be repeated any number of times.
    Oci,
    /// Amazon ECR's PutImage: the repository and the children of an index must exist, and the push must change
    /// something.
    Ecr,
    /// Pull-through cache: only the tags that this cache has set move.
    Upstream,
    /// Like `Oci`, for an image in the trash: it and its tags get back their origins. Needs level
    /// [`IMAGE_ROLES`](crate::format_level::IMAGE_ROLES).
    Trash,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutImage {
    pub manifest: PutManifest,
    pub rules: PushRules,
    /// `None` only in entries before [`KEEPING`](crate::format_level::KEEPING).
    pub provenance: Option<Provenance>,
}

/// Where a manifest and its tags come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provenance {
    pub source: Source,
    /// `None`: it is no copy.
    pub copied: Option<Copied>,
    /// Its fallback tags may move although they are immutable: a copy adds signatures, or repeats their withdrawal.
    pub replaces_list: bool,
}

impl From<Source> for Provenance {
    fn from(source: Source) -> Self {
        Self { source, copied: None, replaces_list: false }
    }
}

/// Gives cached manifests and their cached tags the source `cache`, if their records name no cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignToCache {
    pub repository: RepositoryId,
    pub digests: Vec<Digest>,
    pub cache: Source,
    /// Whether the tags of other caches get it too. Before [`crate::format_level::TAG_ADOPTION`], so did their manifests.
    pub adopts: bool,
}

/// Stores a manifest of an import's source. Moves only the tags that `state::import::plan_tag` lets follow the
/// source. Times after the log time are replaced by it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportImage {
    pub manifest: PutManifest,
    /// Name of the import. The command is refused if it no longer exists.
    pub import: DocumentId,
    /// Time of the push to the source. `None`: unknown.
    pub pushed_ms: Option<u64>,
    /// Time of the last pull from the source. `None`: there was none. `u64::MAX`: unknown.
    pub last_pull_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pull {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// Time of the pull. A time later than the log time is replaced by the log time.
    pub at_ms: u64,
}

/// Result of replicating an image to another registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordReplica {
    pub repository: RepositoryId,
    pub digest: Digest,
    pub to: RegistryId,
    /// Reason for the failure. `None`: the image was copied.
    pub failure: Option<String>,
    /// Backfill that copied the image, if any.
    pub backfill: Option<DocumentId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordScan {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// [`EndedScan::at_ms`] is ignored: the time of the log entry is stored instead.
    pub scan: EndedScan,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageCommand {
    /// Makes an uploaded blob readable in a repository.
    CommitBlob(CommitBlob),
    /// Makes a blob of another repository readable in this one.
    MountBlob(MountBlob),
    /// Makes any blob of the cluster readable in a repository. The proposer has checked that the caller may read the
    /// blob.
    LinkBlob {
        repository: RepositoryId,
        digest: Digest,
    },
    /// Records the result of a replication. Ignored if the image was deleted.
    RecordReplica(RecordReplica),
    /// Creates the job that scans an image once.
    RequestScan {
        repository: RepositoryId,
        digest: Digest,
    },
    /// Records the result of a scan. Ignored if the image was deleted.
    RecordScan(RecordScan),
    /// Adds the event of a recall or a cool-down, at the log time. Other kinds are ignored: they follow from the state.
    RecordEvent(crate::record::EventRecord),
    /// Stores a manifest and moves tags to it. An archived image becomes active.
    Put(PutImage),
    /// Needs level [`IMPORTS`](crate::format_level::IMPORTS).
    Import(ImportImage),
    /// Needs level [`KEEPING`](crate::format_level::KEEPING), like the next two.
    Remove(RemoveImage),
    /// Keeps an image from all removals but those of users, for at most an hour. Each holder has its own lease, which
    /// a duration of 0 ends.
    Lease {
        repository: RepositoryId,
        digest: Digest,
        holder: u64,
        duration_ms: u64,
    },
    AssignToCache(AssignToCache),
    /// Needs level [`PENDING_TAGS`](crate::format_level::PENDING_TAGS), like the next one.
    StoreFetched(StoreFetched),
    /// Forgets a pending tag if it waits for this image.
    DropPendingTag {
        repository: RepositoryId,
        tag: Tag,
        digest: Digest,
    },
    /// Makes an archived image active again.
    Activate {
        repository: RepositoryId,
        digest: Digest,
    },
    /// Protects an image from being deleted or archived, or a repository from being deleted if there is no `digest`.
    /// The protection ends at the log time `until_ms`. `None` removes it.
    Protect {
        repository: RepositoryId,
        digest: Option<Digest>,
        until_ms: Option<u64>,
        /// A tag of the image that then neither moves nor goes. Ignored before [`NEXT`](crate::format_level::NEXT).
        tag: Option<Tag>,
    },
    /// Records the last pulls of images, at most [`MAX_USAGE_ENTRIES`]. Missing images are ignored, and a recorded time
    /// never decreases.
    RecordPulls(Vec<Pull>),
    /// Adds traffic that a node sent, at most [`MAX_USAGE_ENTRIES`] entries. `None` instead of a repository: traffic
    /// between nodes.
    RecordTraffic(Vec<(Option<RepositoryId>, Traffic)>),
    /// Unlinks a blob that nothing in the repository needs, even before its lease ends. The proposer has checked that
    /// no push can need the blob. `lease_until_ms` is the end of the lease at the time of that check. If the lease was
    /// renewed since, a push uses the blob, and the link stays. Deleting the last link shortens the lease, so that it
    /// ends `state::blob::STAGING_MS` after its last renewal.
    ReleaseLink {
        repository: RepositoryId,
        digest: Digest,
        lease_until_ms: u64,
    },
    /// Deletes an image from the trash if its time there has ended.
    DeleteExpiredTrash {
        repository: RepositoryId,
        digest: Digest,
    },
    /// Deletes an image from the trash before its time there has ended.
    DeleteTrash {
        repository: RepositoryId,
        digest: Digest,
    },
    /// Continues to count the sizes of all repositories. Needed in clusters that the first release restored from a
    /// backup, and for the layers that repositories shared before [`NEXT`](crate::format_level::NEXT). Reads at most `limit` images.
    CountSizes {
        limit: u32,
    },
    Retired(RetiredCommand),
}

impl ImageCommand {
    /// Returns the command that stores a manifest of `source` and moves its tags at once, by the rules of that source.
    pub fn put_fetched(source: &Source, manifest: PutManifest) -> Self {
        match source {
            // The next pass adds the times. Until then, rules about unpulled images must not take the image for unused.
            Source::Import(Some(import)) => Self::Import(ImportImage {
                manifest,
                import: import.clone(),
                pushed_ms: None,
                last_pull_ms: Some(u64::MAX),
            }),
            cache => Self::Put(PutImage {
                manifest,
                rules: PushRules::Upstream,
                provenance: Some(cache.clone().into()),
            }),
        }
    }

    /// Returns the layer or manifest that the command adds to a repository, and that may complete an image.
    pub(crate) fn arrival(&self) -> Option<(RepositoryId, Digest)> {
        match self {
            Self::CommitBlob(CommitBlob { repository, digest, .. })
            | Self::MountBlob(MountBlob { repository, digest, .. })
            | Self::LinkBlob { repository, digest }
            | Self::Put(PutImage { manifest: PutManifest { repository, digest, .. }, .. })
            | Self::Import(ImportImage { manifest: PutManifest { repository, digest, .. }, .. }) => {
                Some((repository.clone(), *digest))
            }
            _ => None,
        }
    }

    /// Whether the command can make the state larger. Such commands are refused while the disk is nearly full.
    pub fn can_grow_state(&self) -> bool {
        !matches!(
            self,
            Self::Remove(_)
                | Self::Lease { duration_ms: 0, .. }
                | Self::AssignToCache(_)
                | Self::DropPendingTag { .. }
                | Self::DeleteExpiredTrash { .. }
                | Self::DeleteTrash { .. }
                | Self::ReleaseLink { .. }
                | Self::Retired(_)
        )
    }

    pub(super) fn estimated_len(&self) -> usize {
        match self {
            Self::CommitBlob(commit) => 512 + 24 * commit.copies.len(),
            Self::MountBlob(mount) => 256 * (1 + mount.from.len()),
            Self::Put(put) => put.manifest.estimated_len(),
            Self::Import(import) => import.manifest.estimated_len(),
            Self::RecordPulls(pulls) => 512 * (1 + pulls.len()),
            Self::RecordTraffic(traffic) => 512 * (1 + traffic.len()),
            Self::RecordEvent(_) => 4096,
            Self::Remove(remove) => remove.estimated_len(),
            Self::StoreFetched(store) => store.estimated_len(),
            Self::AssignToCache(assign) => 1024 + 80 * assign.digests.len(),
            _ => 1024,
        }
    }
}

/// Why a command about images changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageRefusal {
    /// The repository does not exist, and PutImage does not create it.
    NoRepository,
    /// The image exists, and all the tags already point to it.
    AlreadyExists,
    /// The repository lacks these manifests, which the index lists.
    MissingChildren(Vec<Digest>),
    NotFound,
    /// The image changed since the command was planned.
    Changed,
    TagDoesNotMatchDigest,
    /// This index lists the image and must be deleted first.
    ReferencedByIndex(Digest),
    /// This index lists the image and must be archived first.
    IndexNotArchived(Digest),
    OverQuota(Quota),
    Protected,
    /// Another reason keeps the image. Contains its text.
    Kept(String),
    /// Parts or attachments of the image are archived or in the trash, and must come back before it gets a tag.
    NotWhole,
    /// The tag must not name this manifest. Contains the text of a [`crate::state::image::TagObstacle`].
    TagKept {
        tag: Tag,
        reason: String,
    },
}
