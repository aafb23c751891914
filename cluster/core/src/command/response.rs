//! Responses to commands. A refusal is a response, too, and means that nothing changed.

use proto::digest::Digest;
use proto::identity::{NodeId, RegistryId};
use proto::name::Tag;
use proto::upload::UploadId;

use super::image::ImageRefusal;
use super::job::JobRefusal;
use super::refusal::PrincipalRefusal;
use super::repository::RepositoryRefusal;
use crate::record::Copies;

/// Response to one command. A batch has them in the order of its commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The cluster now has its id, default registry and root password. Also the response to `CompleteCluster`.
    ClusterInitialized,
    /// The cluster was initialized before, with these values.
    AlreadyInitialized { cluster_id: [u8; 16], registry: RegistryId },
    /// The blob is readable in the repository. Its record has this generation: that of the command, or that of an
    /// earlier upload if the blob was already stored.
    BlobLinked { generation: UploadId },
    /// The commit came after its staging deadline, so nodes may have deleted the uploaded copies. The client must
    /// upload the blob again.
    StagingExpired,
    /// The blob, which has this many bytes, is readable in the repository.
    Mounted { size: u64 },
    /// None of the repositories links the blob.
    NotMounted,
    /// The blob is kept at least until this log time.
    LeaseRenewed { until_ms: u64 },
    /// The blob is no longer readable in the repository.
    Unlinked,
    /// The blob stays linked, because a manifest of the repository needs it.
    InUse,
    /// The record was deleted. For a blob, its files of that generation may be deleted now.
    Dropped,
    /// Nothing changed, for example because the blob to drop has another generation, a link or a lease.
    Unchanged,
    /// The manifest was stored, and the tags were moved, by the log entry at `index`. `created` is false if the
    /// repository had the manifest already.
    ManifestStored { created: bool, index: u64 },
    /// The repository does not link these blobs. Does not tell whether they exist elsewhere.
    MissingBlobs(Vec<Digest>),
    /// Blobs whose size differs from the one in the manifest, with their real sizes.
    SizeMismatch(Vec<(Digest, u64)>),
    /// The condition of the push is not met: the tag or digest points to this manifest, or to none.
    ConditionFailed { current: Option<Digest> },
    /// The manifest, tag or document was deleted.
    Deleted,
    /// The object of the command does not exist.
    NotFound,
    /// One node can join with the token.
    JoinTokenCreated,
    /// The token is invalid from now on.
    Revoked,
    /// The node is a member of the cluster.
    NodeAdded { node: NodeId },
    /// The node cannot join with this token.
    TokenRefused(TokenRefusal),
    /// This other node has the key or the id, or is the first node of the cluster.
    NodeExists { node: NodeId },
    /// The node has started again since, and its record has this newer incarnation. The process that sent the command
    /// must stop.
    StaleIncarnation { recorded: u64 },
    /// The node's record has the new values.
    NodeUpdated,
    /// The node and its key were removed from the cluster.
    NodeRemoved,
    /// The layout changed since the command was planned, and has this version now.
    StaleLayout { version: u64 },
    /// The command needs a later level than that of the cluster, because not all nodes support it yet.
    NotSupportedYet { needed: u32, level: u32 },
    /// The node's release is too old or too new for a cluster of this level.
    IncompatibleRelease { level: u32 },
    /// The node must stay, because blobs need its copies. `example` is such a blob; `None`: no other node could store
    /// blobs.
    StillNeeded { example: Option<Digest> },
    /// The blob's record was updated, and names these nodes.
    CopiesConfirmed { copies: Copies },
    /// The valid receipts come from only `copies` nodes in `zones` zones, which is too few.
    TooFewCopies { copies: u32, zones: u32 },
    /// No receipt is valid. Each of these nodes is unknown, an edge or lost, or has got a new disk since.
    InvalidReceipts(Vec<NodeId>),
    /// The copies of some or all blobs, or the sizes of some or all repositories, were counted again. Also the response
    /// to `RewindTime`.
    Recounted { is_done: bool },
    /// The change of accounts or principals was made, now or by an earlier command.
    PrincipalChanged,
    /// The change of accounts or principals was refused.
    PrincipalRefused(PrincipalRefusal),
    /// Deleted images and tags: each tag with its image, and images without tags.
    ImagesDeleted(Vec<(Digest, Option<Tag>)>),
    /// Fetched content was stored after the eviction of these images. A layer that was committed has this generation.
    FetchedStored { evicted: Vec<Digest>, generation: Option<UploadId> },
    /// The change of images was made, now or by an earlier command.
    ImageChanged,
    /// The change of images was refused.
    ImageRefused(ImageRefusal),
    /// The tag is immutable and points to another manifest.
    TagImmutable { tag: Tag },
    /// The change was made, now or by an earlier command. The repository was created at this time.
    RepositoryChanged { created_ms: u64 },
    /// Some images or links of the repository were deleted. `is_done`: none are left.
    RepositoryCleared { is_done: bool },
    /// The registry has the document, which was created and last changed at these times.
    DocumentStored { created_ms: u64, changed_ms: u64 },
    /// The change of repositories or registries was refused.
    RepositoryRefused(RepositoryRefusal),
    /// The job's state was changed.
    JobChanged,
    /// The change of the job's state was refused.
    JobRefused(JobRefusal),
}

/// Why a node cannot join with a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenRefusal {
    /// The token does not exist, or the secret is wrong. The response does not say which, so that
    /// nobody can probe for tokens.
    Unknown,
    Expired,
    /// Another node has joined with the token.
    Used,
}
