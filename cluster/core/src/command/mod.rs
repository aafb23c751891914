//! Commands: everything that can change the metadata, with the responses and the batch that carries commands.
//!
//! [`encoding`] converts commands to the bytes of the Raft log and back. A command is complete: times, ids and parsed
//! documents are in it, because applying it may read nothing but the state. The proposer limits its size, such as the
//! number of tags.

mod author;
mod bucket;
pub mod encoding;
pub mod fetched;
pub mod image;
mod image_encoding;
mod image_identifier;
pub mod job;
mod job_encoding;
pub mod node;
mod node_encoding;
pub mod principal;
mod principal_encoding;
mod push;
mod refusal;
pub mod removal;
pub mod repository;
mod repository_encoding;
mod response;
mod response_encoding;
pub mod retired;

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::upload::UploadId;

use crate::format_level;
use crate::key::RepositoryId;

use crate::record::{Job, RegistryDocument, Source};
pub use author::Author;
pub use bucket::{BucketCommand, BucketCopy};
pub use image::{ImageCommand, ImageRefusal};
pub use job::{JobChange, JobCommand, JobRefusal};
pub use node::{ConfirmCopies, NodeCommand, Receipt};
pub use principal::PrincipalCommand;
pub use push::{CommitBlob, Condition, MountBlob, PutManifest};
pub use refusal::{Limit, MIN_SESSION_SECONDS, PrincipalRefusal, ResourceKind};
pub use repository::{RepositoryCommand, RepositoryRefusal};
pub use response::{Response, TokenRefusal};

/// Content of one Raft entry: commands that share one time. An empty batch only advances log time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Time that the leader gave the entry, in milliseconds since 1970. Log time is the largest value so far, unless
    /// [`Command::RewindTime`] sets it back.
    pub time_ms: u64,
    /// Commands in the order in which they are applied. Each one is atomic: if it is refused, it changes nothing.
    pub commands: Vec<Command>,
}

/// One change of the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Sets the cluster's id, default registry and root password. Only the first such command has an effect.
    InitCluster(InitCluster),
    /// Lets an incomplete cluster serve clients, see [`InitCluster::is_incomplete`].
    CompleteCluster,
    /// Sets a log time that is in the future back, see [`crate::state::rewind`].
    RewindTime { to_ms: u64 },
    /// Renews the lease that keeps a blob without links from being deleted.
    RenewLease { digest: Digest },
    /// Makes a blob unreadable in a repository.
    UnlinkBlob { repository: RepositoryId, digest: Digest },
    /// Deletes the record of a blob without links, if the blob still has this generation.
    DropBlob { digest: Digest, generation: UploadId },
    /// Adds, changes or removes nodes, and manages join tokens.
    Node(Box<NodeCommand>),
    /// Updates the list of nodes with a copy of a blob.
    ConfirmCopies(ConfirmCopies),
    /// Changes the use of the bucket, or says whether it has a blob.
    Bucket(BucketCommand),
    /// Recounts the copies of the next `limit` blobs at most. Needed after the nodes have changed.
    RecountCopies { limit: u32 },
    /// Changes accounts, users, groups, roles or their credentials.
    Principal(Box<PrincipalCommand>),
    /// Changes images, their tags, their links to blobs, or their usage records.
    Image(Box<ImageCommand>),
    /// Changes settings of repositories and registries, or creates and deletes repositories.
    Repository(Box<RepositoryCommand>),
    /// Changes the state of a job that the leader schedules.
    Job(Box<JobCommand>),
    /// Adds an author to a command and records its effects as events.
    Authored(Box<AuthoredCommand>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthoredCommand {
    pub author: Author,
    pub command: Command,
}

impl Command {
    /// Returns the first level with this command. The command is refused until all nodes support that level.
    pub fn required_level(&self) -> u32 {
        match self {
            Self::Image(command) => match **command {
                ImageCommand::ReleaseLink { .. } | ImageCommand::DeleteTrash { .. } => {
                    format_level::EARLY_COLLECTION
                }
                ImageCommand::Retired(ref retired) => retired.required_level(),
                ImageCommand::Import(_) => format_level::IMPORTS,
                ImageCommand::RecordEvent(_) => format_level::RECALLS,
                ImageCommand::Remove(_) | ImageCommand::Lease { .. } | ImageCommand::AssignToCache(_) => {
                    format_level::KEEPING
                }
                ImageCommand::StoreFetched(_) | ImageCommand::DropPendingTag { .. } => {
                    format_level::PENDING_TAGS
                }
                ImageCommand::Put(ref put) if put.provenance.is_some() => format_level::KEEPING,
                ImageCommand::Put(ref put) if put.rules == image::PushRules::Trash => {
                    format_level::IMAGE_ROLES
                }
                ImageCommand::Put(ref put) if put.manifest.origin.is_some() => format_level::MANIFEST_ORIGINS,
                ImageCommand::RecordScan(ref result) if result.scan.findings_hash != 0 => {
                    format_level::ADVISORY_UPDATES
                }
                _ => format_level::OLDEST,
            },
            Self::Bucket(_) => format_level::HOME_BUCKET,
            Self::Job(command) if matches!(command.job, Job::BucketBackup | Job::BucketSweep) => {
                format_level::HOME_BUCKET
            }
            Self::Job(command) if matches!(command.job, Job::Import(..)) => format_level::IMPORTS,
            Self::Job(command) if command.job == Job::Vulndb => format_level::ADVISORY_UPDATES,
            Self::Job(command) if command.job == Job::Backup => format_level::SCHEDULED_BACKUPS,
            Self::Job(command) => match command.change {
                JobChange::Wake => format_level::EXPORT_RECORDS,
                JobChange::RequestUrgent | JobChange::ReportFreedBytes { .. } => {
                    format_level::EARLY_COLLECTION
                }
                _ => format_level::OLDEST,
            },
            Self::Principal(command) => command.required_level(),
            Self::Repository(command) => match **command {
                RepositoryCommand::SetSurvivesRegionLoss { .. } => format_level::REGION_LOSS,
                RepositoryCommand::RestoreDeleted { .. } | RepositoryCommand::DropDeleted { .. } => {
                    format_level::NEXT
                }
                RepositoryCommand::PutRegistryDocument(ref put) if put.deletes_policy() => {
                    format_level::CONDITIONAL_POLICY_DELETION
                }
                RepositoryCommand::PutRegistryDocument(ref put)
                    if put.kind == RegistryDocument::Quota && put.id.as_str().ends_with('*') =>
                {
                    format_level::PREFIX_QUOTAS
                }
                _ => command.document_kind().map_or(format_level::OLDEST, RegistryDocument::first_level),
            },
            Self::Node(command) => match **command {
                NodeCommand::SetName { .. } => format_level::NODE_NAMES,
                NodeCommand::SetTlsNames { .. } => format_level::CERTIFICATES,
                NodeCommand::CreateToken(ref create) if !create.tls_names.is_empty() => {
                    format_level::CERTIFICATES
                }
                NodeCommand::CreateToken(ref create) if create.withholds_admin_passwords => {
                    format_level::WITHHELD_ADMIN_PASSWORDS
                }
                _ => format_level::OLDEST,
            },
            Self::CompleteCluster => format_level::INCOMPLETE_CLUSTERS,
            Self::RewindTime { .. } => format_level::TIME_REWIND,
            Self::Authored(authored) => authored.command.required_level(),
            _ => format_level::OLDEST,
        }
    }

    /// Returns the command of a client's push by the OCI API. For tests and benchmarks.
    pub fn push(manifest: PutManifest) -> Self {
        let provenance = Some(Source::Push.into());
        ImageCommand::Put(image::PutImage { manifest, rules: image::PushRules::Oci, provenance }).into()
    }

    #[must_use]
    pub fn with_author(self, author: impl Into<Author>) -> Self {
        Self::Authored(Box::new(AuthoredCommand { author: author.into(), command: self }))
    }
}

impl From<removal::RemoveImage> for Command {
    fn from(command: removal::RemoveImage) -> Self {
        ImageCommand::Remove(command).into()
    }
}

impl From<ImageCommand> for Command {
    fn from(command: ImageCommand) -> Self {
        Self::Image(Box::new(command))
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct InitCluster {
    /// Random id.
    pub cluster_id: [u8; 16],
    /// Registry of requests that name none.
    pub registry: RegistryId,
    /// PHC string: hash of the first password of the root user.
    pub root_password_hash: String,
    /// Whether the cluster serves clients only after [`Command::CompleteCluster`].
    pub is_incomplete: bool,
}

impl std::fmt::Debug for InitCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InitCluster")
            .field("cluster_id", &self.cluster_id)
            .field("registry", &self.registry)
            .finish_non_exhaustive()
    }
}
