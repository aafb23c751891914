//! Types of the values in the replicated state, and their encoding.
//!
//! An encoded value is a version byte, followed by a message of `proto/wire/record.proto`. If a value cannot be
//! decoded, this node's storage is damaged or was written by a newer release. The value is never treated as missing.
//! All times are log time in milliseconds since 1970.

mod blob;
mod bucket;
mod credential;
mod deleted_repository;
mod document;
mod encoding;
mod event;
mod image;
mod job;
mod join_token;
mod node;
mod principal;
mod redacted;
mod repository;
mod run;
mod scan;
mod source;
mod usage;

use std::collections::BTreeMap;

use prost::Message;
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::platform::Platform;
use proto::route::Route;

use crate::codec::{WireError, WireField};
pub use blob::{BlobRecord, Copies};
pub use bucket::{BucketRecord, BucketState, UploadQueue};
pub(crate) use credential::RevokedCountRecord;
pub use credential::{
    AccessKeyRecord, EncryptedSecret, KeyState, PersonalToken, RevokedRecord, RobotTokenRecord,
};
pub(crate) use deleted_repository::DeletedItem;
pub use deleted_repository::DeletedRepository;
pub use document::{DocumentRecord, RegistryDocument};
pub(crate) use event::EventRangeRecord;
pub use event::{Change, EventRecord};
pub(crate) use image::{CountRecord, ImageRecord, LeaseRecord, PinRecord};
pub use image::{ImageState, PendingTag, ReplicaRecord, TrashRecord};
pub use job::{Job, JobClass, JobDocument, JobError};
pub use join_token::JoinTokenRecord;
pub(crate) use node::NodeLevels;
pub use node::{
    LayoutRecord, MAX_LABELS, MAX_RELEASE_LENGTH, NodeKind, NodeRecord, NodeState, REPLICAS, VoterPin,
};
pub(crate) use principal::PasswordExpiryRecord;
pub use principal::{
    AccountRecord, Entity, EntityHead, EntityKind, GroupRecord, Owner, Person, PolicyRecord, RoleRecord,
    UserOfPersonRecord, UserRecord,
};
pub use proto::lifecycle::StorageClass;
pub use redacted::Redacted;
pub use repository::{RepositoryDocument, RepositoryRecord, RepositorySettings};
pub use run::{EndedRun, JobRecord, JobRun, Outcome};
pub use scan::{EndedScan, ScanRecord, ScanState};
pub use source::{Cause, Expiry, Source, SourceError};
pub use usage::{RegistryBytesRecord, Traffic, UsageRecord};
pub(crate) use usage::{RepositoryBytesRecord, SizeCountRecord};

/// Why a stored value cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The value has no version byte.
    #[error("the value is empty")]
    Empty,
    /// A newer release wrote the value.
    #[error("the value has version {0}, which this release does not know: run the newer release")]
    UnknownVersion(u8),
    #[error("the value is not a valid protobuf message")]
    InvalidMessage(#[from] prost::DecodeError),
    /// The message was decoded, but this field has an invalid value.
    #[error("the value has an invalid {0}")]
    InvalidField(&'static str),
}

impl From<WireError> for RecordError {
    fn from(error: WireError) -> Self {
        match error {
            WireError::UnknownKind => Self::InvalidField("kind"),
            WireError::InvalidField(name) => Self::InvalidField(name),
        }
    }
}

/// Value of the replicated state that can be encoded.
pub(crate) trait Record: WireField<<Self as Record>::Wire> {
    type Wire: Message + Default;

    /// Newest version that is written. All versions from 1 on can be read. Increase it with each field whose loss would
    /// change the result of apply.
    const VERSION: u8 = 1;

    /// Returns the version to write for this value. If older releases write the same value, it must be the first
    /// version that can hold the value, so that all nodes store the same bytes.
    fn version(&self) -> u8 {
        Self::VERSION
    }

    fn encode(&self) -> Vec<u8> {
        let message: Self::Wire = self.to_wire();
        [&[self.version()], message.encode_to_vec().as_slice()].concat()
    }

    fn decode(value: &[u8]) -> Result<Self, RecordError> {
        match value.split_first() {
            None => Err(RecordError::Empty),
            Some((&version, message)) if (1..=Self::VERSION).contains(&version) => {
                Ok(Self::from_wire(Self::Wire::decode(message)?, "value")?)
            }
            Some((&version, _)) => Err(RecordError::UnknownVersion(version)),
        }
    }
}

/// Implements [`Record`] for a struct and the message with its fields, as in `message!`.
macro_rules! record {
    ($own:ident = $message:ident $($fields:tt)+) => {
        $crate::codec::message!($own = $message $($fields)+);

        impl $crate::record::Record for $own {
            type Wire = wire::$message;
        }
    };
}
use record;

/// Identity of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterRecord {
    /// Random, chosen at the first start.
    pub cluster_id: [u8; 16],
    /// Default registry, for requests that name none.
    pub registry: RegistryId,
    /// Whether the cluster still waits for its planned nodes, and so does not serve clients.
    pub is_incomplete: bool,
    /// Level below which the cluster never falls. Nodes that do not support it get no entries. 0: there is none.
    pub floor: u32,
    /// Time of the restore that made this cluster. The pulls between its backup and then are unknown. 0: there was none.
    pub restored_ms: u64,
}

/// Formats the id of a cluster as operators see it.
pub fn format_cluster_id(cluster_id: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(cluster_id))
}

/// Largest time that any batch has carried: the only clock that apply may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogTimeRecord {
    pub(crate) time_ms: u64,
}

/// The last time that the log time was set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RewindRecord {
    pub from_ms: u64,
    pub to_ms: u64,
    /// Index of the log entry.
    pub index: u64,
}

/// Root user of an account.
#[derive(Clone, PartialEq, Eq)]
pub struct RootRecord {
    /// PHC string.
    pub password_hash: String,
}

impl std::fmt::Debug for RootRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RootRecord").finish_non_exhaustive()
    }
}

/// Key with which a node signs bearer tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeKeyRecord {
    /// Ed25519 key.
    pub public_key: [u8; 32],
}

/// Manifest to which a tag points, with the manifest's media type and size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagRecord {
    /// Digest of the manifest, which is in the same repository.
    pub digest: Digest,
    pub media_type: String,
    /// In bytes.
    pub size: u64,
    /// Time of the last push that set the tag.
    pub pushed_ms: u64,
    /// Index of that push's log entry.
    pub updated_index: u64,
    /// `None`: the tag was set before [`crate::format_level::IMAGE_ROLES`].
    pub(crate) origin: Option<TagOrigin>,
    /// `None`: the tag was set before [`crate::format_level::KEEPING`]. See [`crate::state::image::tag_source`].
    pub(crate) source: Option<Source>,
}

impl TagRecord {
    /// Whether the record itself names this source. An older record names none.
    pub fn names_source(&self, source: &Source) -> bool {
        self.source.as_ref() == Some(source)
    }

    /// Whether the record says that a client, a replication or a cache has set the tag.
    pub(crate) fn is_of_client_or_cache(&self) -> bool {
        self.origin == Some(TagOrigin::Client) || self.source.as_ref().is_some_and(Source::is_cache)
    }
}

/// Kind of a tag's source, as entries before [`crate::format_level::KEEPING`] know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TagOrigin {
    /// A push, a copy or a replication.
    Client,
    /// A cache or an import. Only such a tag follows its source.
    Upstream,
}

/// Manifest of a repository, without its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestRecord {
    /// Media type of the first push.
    pub media_type: String,
    /// In bytes.
    pub size: u64,
    /// Time of the first push.
    pub pushed_ms: u64,
    /// Blobs that the manifest needs: sorted, without duplicates. The reference counts of their links include this
    /// manifest.
    pub blobs: Vec<Digest>,
    /// Manifests that an index contains. They need not exist.
    pub children: Vec<Digest>,
    /// Layers that the registry may lack, because other servers can store them. `blobs` also lists those that it has.
    /// Empty if the manifest was pushed before [`crate::format_level::LATE_LAYERS`].
    pub foreign_layers: Vec<Digest>,
    /// Manifest to which this one refers. It need not exist.
    pub subject: Option<Digest>,
    pub artifact_type: Option<String>,
    /// `None`: unknown, because the manifest was pushed before [`crate::format_level::MANIFEST_ORIGINS`].
    pub origin: Option<ManifestOrigin>,
    /// `None`: the manifest was pushed before [`crate::format_level::KEEPING`]. See
    /// [`crate::state::image::Image::source`].
    pub(crate) source: Option<Source>,
    /// Time of the first push anywhere, if it was before `pushed_ms`.
    pub first_pushed_ms: Option<u64>,
    /// Route of the copy that brought it. `None`: it was pushed here, or before [`crate::format_level::ROUTES`].
    pub route: Option<Route>,
}

impl ManifestRecord {
    /// Returns the time of the first push anywhere.
    pub fn age_ms(&self) -> u64 {
        self.first_pushed_ms.map_or(self.pushed_ms, |first_ms| first_ms.min(self.pushed_ms))
    }

    /// Whether the manifest lists others. An empty index does not.
    pub fn is_index(&self) -> bool {
        !self.children.is_empty()
    }
}

/// Facts about the first push of a manifest that its content does not show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestOrigin {
    /// In the format of [`EventRecord::actor`].
    pub pushed_by: String,
    /// From the configuration of a container image. `None` for indexes, for other artifacts, and if the configuration
    /// could not be read.
    pub platform: Option<Platform>,
}

/// Link by which a repository may read a blob.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkRecord {
    /// Number of manifests of the repository that need the blob. See also [`TrashRecord::holds_blobs`].
    pub references: u32,
    /// Copy of [`RepositoryRecord::survives_region_loss`] from the time when the blob was last linked.
    pub survives_region_loss: bool,
    /// The [`Source::server`] from which a cache has fetched the blob for this repository.
    pub fetched_from: Option<String>,
}

/// Referrer as shown in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReferrerRecord {
    pub media_type: String,
    /// In bytes.
    pub size: u64,
    pub artifact_type: Option<String>,
    pub annotations: BTreeMap<String, String>,
}
