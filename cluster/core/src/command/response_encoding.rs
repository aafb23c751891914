//! Encodes and decodes responses to commands, for a node that proposed a command through another node
//! (`proto/wire/peer.proto`).

use prost::Message;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::Tag;
use proto::wire::peer as wire;
use wire::Nothing;
use wire::image_refused::Kind as ImageKind;
use wire::principal_refused::Kind as PrincipalKind;
use wire::response::Kind;

use super::image::ImageRefusal;
use super::job::JobRefusal;
use super::refusal::{Limit, PrincipalRefusal, ResourceKind};
use super::repository::RepositoryRefusal;
use super::response::{Response, TokenRefusal};
use crate::codec::{WireError, WireField, choice, oneof, pair};

impl Response {
    /// Encodes the response for another node.
    pub fn encode(&self) -> Vec<u8> {
        wire::Response { kind: self.to_wire() }.encode_to_vec()
    }

    /// Decodes the bytes from [`Response::encode`]. `None`: the bytes are invalid or from a newer release, so the
    /// result of the command is unknown.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_wire(wire::Response::decode(bytes).ok()?.kind, "response").ok()
    }
}

crate::codec::pair!(crate::record::Copies = ConfirmedCopies { nodes, is_in_bucket });

oneof!(Response = Kind {
    ClusterInitialized = ClusterInitialized(Nothing {}),
    BlobLinked { generation } = BlobLinked(generation),
    StagingExpired = StagingExpired(Nothing {}),
    Mounted { size } = Mounted(size),
    NotMounted = NotMounted(Nothing {}),
    LeaseRenewed { until_ms } = LeaseRenewed(until_ms),
    Unlinked = Unlinked(Nothing {}),
    InUse = InUse(Nothing {}),
    Dropped = Dropped(Nothing {}),
    Unchanged = Unchanged(Nothing {}),
    ManifestStored { created, index } = ManifestStored(wire::ManifestStored { created, index }),
    MissingBlobs(blobs) = MissingBlobs(blobs),
    SizeMismatch(blobs) = SizeMismatch(wire::SizedDigests { blobs }),
    ConditionFailed { current } = ConditionFailed(wire::ConditionFailed { current }),
    Deleted = Deleted(Nothing {}),
    NotFound = NotFound(Nothing {}),
    JoinTokenCreated = JoinTokenCreated(Nothing {}),
    Revoked = Revoked(Nothing {}),
    NodeAdded { node } = NodeAdded(node),
    TokenRefused(refusal) = TokenRefused(refusal),
    NodeExists { node } = NodeExists(node),
    StaleIncarnation { recorded } = StaleIncarnation(recorded),
    NodeUpdated = NodeUpdated(Nothing {}),
    NodeRemoved = NodeRemoved(Nothing {}),
    StaleLayout { version } = LayoutChanged(version),
    NotSupportedYet { needed, level } = NotSupportedYet(wire::NotSupportedYet { needed, level }),
    IncompatibleRelease { level } = IncompatibleRelease(level),
    StillNeeded { example } = StillNeeded(wire::StillNeeded { example }),
    CopiesConfirmed { copies } = CopiesConfirmed(copies),
    TooFewCopies { copies, zones } = TooFewCopies(wire::TooFewCopies { copies, zones }),
    InvalidReceipts(nodes) = InvalidReceipts(wire::Copies { nodes }),
    Recounted { is_done } = Recounted(wire::Recounted { done: is_done }),
    PrincipalChanged = PrincipalChanged(Nothing {}),
    PrincipalRefused(refusal) = PrincipalRefused(refusal),
    ImagesDeleted(images) = ImagesDeleted(wire::RemovedImages { images }),
    FetchedStored { evicted, generation } = FetchedStored(wire::FetchedStored { evicted, generation }),
    ImageChanged = ImageChanged(Nothing {}),
    ImageRefused(refusal) = ImageRefused(refusal),
    TagImmutable { tag } = TagImmutable(tag),
    RepositoryChanged { created_ms } = RepositoryChanged(created_ms),
    RepositoryCleared { is_done } = RepositoryCleared(wire::Recounted { done: is_done }),
    DocumentStored { created_ms, changed_ms } = DocumentStored(wire::DocumentStored { created_ms, changed_ms }),
    RepositoryRefused(refusal) = RepositoryRefused(refusal),
    JobChanged = JobChanged(Nothing {}),
    JobRefused(refusal) = JobRefused(refusal),
} to_wire {
    Self::AlreadyInitialized { cluster_id, registry } => {
        let (account, region) = registry.to_wire();
        Kind::AlreadyInitialized(wire::AlreadyInitialized { cluster_id: cluster_id.to_vec(), account, region })
    },
} from_wire {
    Kind::AlreadyInitialized(wire::AlreadyInitialized { cluster_id, account, region }) => {
        let registry: RegistryId = WireField::from_wire((account, region), "registry")?;
        Self::AlreadyInitialized { cluster_id: WireField::from_wire(cluster_id, "cluster id")?, registry }
    },
});
pair!((Digest, u64) = SizedDigest { digest, size });
pair!((Digest, Option<Tag>) = RemovedImage { digest, tag });

/// Digests without sizes, such as those of [`Response::MissingBlobs`]: the message has 0 instead.
impl WireField<wire::SizedDigests> for Vec<Digest> {
    fn to_wire(&self) -> wire::SizedDigests {
        let blob = |digest: &Digest| wire::SizedDigest { digest: digest.to_wire(), size: 0 };
        wire::SizedDigests { blobs: self.iter().map(blob).collect() }
    }

    fn from_wire(digests: wire::SizedDigests, name: &'static str) -> Result<Self, WireError> {
        digests.blobs.into_iter().map(|blob| WireField::from_wire(blob.digest, name)).collect()
    }
}

oneof!(PrincipalRefusal = PrincipalKind in PrincipalRefused {
    Exists(kind) = Exists(kind),
    NotFound(kind) = NotFound(kind),
    LimitExceeded(limit) = Limit(limit),
    InUse(kind) = InUse(kind),
    Changed = Changed(Nothing {}),
});
oneof!(ImageRefusal = ImageKind in ImageRefused {
    NoRepository = NoRepository(Nothing {}),
    AlreadyExists = AlreadyThere(Nothing {}),
    MissingChildren(children) = MissingChildren(children),
    NotFound = NotFound(Nothing {}),
    Changed = Changed(Nothing {}),
    TagDoesNotMatchDigest = TagDoesNotMatchDigest(Nothing {}),
    ReferencedByIndex(index) = ReferencedByIndex(index),
    IndexNotArchived(index) = IndexNotArchived(index),
    OverQuota(quota) = OverQuota(quota),
    Protected = Protected(Nothing {}),
    Kept(reason) = Kept(reason),
    NotWhole = NotWhole(Nothing {}),
    TagKept { tag, reason } = TagKept(wire::TagKept { tag, reason }),
});
choice!(TokenRefusal: i32 => { Unknown = 1, Expired = 2, Used = 3 });
choice!(ResourceKind: i32 => {
    Account = 1, User = 2, Group = 3, Role = 4, Policy = 5, AccessKey = 6, RobotToken = 7, Password = 8
});
choice!(Limit: i32 => {
    Text = 1, Users = 2, Groups = 3, Roles = 4, GroupsOfUser = 5, Policies = 6, PolicyBytes = 7, TrustPolicyBytes = 8,
    SessionSeconds = 9, AccessKeys = 10, RobotTokens = 11, RobotTokensOfOwner = 12, TokenPolicyBytes = 13,
    RevokedTokens = 14
});
choice!(RepositoryRefusal: i32 => {
    Exists = 1, NotFound = 2, NotEmpty = 3, LimitReached = 4, TooManyTags = 5, DocumentTooLong = 6, DocumentExists = 7,
    DocumentNotFound = 8, DocumentChanged = 9, Protected = 10
});
choice!(JobRefusal: i32 => { NotFound = 1, Paused = 2, NotDue = 3, Running = 4, NotThisRun = 5 });
