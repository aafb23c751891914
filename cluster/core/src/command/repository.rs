//! Commands about repositories and the settings of repositories and registries.
//!
//! The proposer has checked that the caller may do this, and has validated the texts. Applying a command checks only
//! their length and number.

use std::collections::{BTreeMap, BTreeSet};

use proto::identity::RegistryId;
use proto::settings::{DocumentId, Mutability, ResourceTagKey, ResourceTagValue};

use crate::key::RepositoryId;
use crate::record::{Job, RegistryDocument, RepositoryDocument, RepositorySettings};

/// Maximum length of a document in bytes. The longest ones are catalog data, with up to 57 224 characters of four
/// bytes. This limit bounds a log entry; the APIs have lower ones.
pub const MAX_DOCUMENT_BYTES: usize = 256 << 10;

/// Creates a repository with its settings and documents. Unlike most commands, it is refused when it is repeated: a
/// client that missed the first response learns that the repository exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateRepository {
    pub repository: RepositoryId,
    pub settings: RepositorySettings,
    pub documents: BTreeMap<RepositoryDocument, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutRegistryDocument {
    pub registry: RegistryId,
    pub kind: RegistryDocument,
    pub id: DocumentId,
    pub text: String,
    pub condition: DocumentCondition,
    /// All jobs that belong to this document, such as the job of a webhook. Missing jobs are created, and other jobs of
    /// the document are deleted.
    pub jobs: Vec<Job>,
}

impl PutRegistryDocument {
    /// Whether the command deletes the registry's policy if the condition holds. An empty text, which is never a valid
    /// policy, requests this. Needs [`CONDITIONAL_POLICY_DELETION`](crate::format_level::CONDITIONAL_POLICY_DELETION).
    pub(crate) fn deletes_policy(&self) -> bool {
        self.kind == RegistryDocument::Policy && self.text.is_empty()
    }
}

/// Condition on the present document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentCondition {
    /// The document does not exist.
    Create,
    /// The document exists, and the entry with this index changed it last. This keeps a client from overwriting a
    /// change that was made since it read the document.
    Replace(u64),
    /// The document may or may not exist.
    Any,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepositoryCommand {
    /// Refused if the repository exists.
    Create(CreateRepository),
    /// Sets which tags can move.
    SetMutability { repository: RepositoryId, mutability: Mutability },
    /// Sets whether images are scanned when they are pushed.
    SetScanOnPush { repository: RepositoryId, scans_on_push: bool },
    /// Sets whether each blob should have copies in two regions. For a blob that the repository already links, the
    /// setting takes effect when the blob is linked again.
    SetSurvivesRegionLoss { repository: RepositoryId, survives: bool },
    /// Adds resource tags, all or none. Replaces those with the same keys.
    Tag { repository: RepositoryId, tags: BTreeMap<ResourceTagKey, ResourceTagValue> },
    /// Removes resource tags. Missing ones are ignored.
    Untag { repository: RepositoryId, keys: BTreeSet<ResourceTagKey> },
    /// Stores a document of a repository. Replaces the present text.
    SetDocument { repository: RepositoryId, kind: RepositoryDocument, text: String },
    /// Deletes a document of a repository.
    DeleteDocument { repository: RepositoryId, kind: RepositoryDocument },
    /// Deletes a repository that has no manifests. Removes at most `limit` links, at least 1. Repeat the command until
    /// the response says that it is done.
    Delete { repository: RepositoryId, limit: u32 },
    /// Deletes the manifests of a repository, with their tags: at most `limit`, at least 1. Repeat the command until
    /// the response says that it is done.
    Clear { repository: RepositoryId, limit: u32 },
    /// Moves the next contents of a deleted repository to the present one of that name. `created_ms` is the time at which
    /// the deleted one was created. Repeat the command until the response says that it is done.
    RestoreDeleted { repository: RepositoryId, created_ms: u64 },
    /// Like `RestoreDeleted`, but deletes them for good.
    DropDeleted { repository: RepositoryId, created_ms: u64 },
    /// Stores a document of a registry. A policy with an empty text is deleted instead.
    PutRegistryDocument(PutRegistryDocument),
    /// Deletes a document of a registry.
    DeleteRegistryDocument { registry: RegistryId, kind: RegistryDocument, id: DocumentId },
}

/// Why a command about repositories changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RepositoryRefusal {
    Exists,
    NotFound,
    NotEmpty,
    /// The registry has reached its limit of repositories, or of documents of this kind.
    LimitReached,
    TooManyTags,
    /// The text is longer than [`MAX_DOCUMENT_BYTES`].
    DocumentTooLong,
    DocumentExists,
    DocumentNotFound,
    /// The document was changed after the client read it.
    DocumentChanged,
    /// The repository or one of its images is protected from being deleted.
    Protected,
}

impl RepositoryCommand {
    /// Whether the command can make the state larger. Such commands are refused while the disk is nearly full. Changes
    /// of access policies and recalls return false, because they may take rights away.
    pub fn can_grow_state(&self) -> bool {
        match self {
            Self::Create(_) | Self::SetMutability { .. } | Self::Tag { .. } | Self::RestoreDeleted { .. } => {
                true
            }
            Self::SetSurvivesRegionLoss { survives, .. } => *survives,
            Self::SetDocument { kind, .. } => *kind != RepositoryDocument::Policy,
            Self::PutRegistryDocument(put) => {
                !matches!(put.kind, RegistryDocument::Policy | RegistryDocument::Recall)
            }
            Self::SetScanOnPush { .. }
            | Self::Untag { .. }
            | Self::DeleteDocument { .. }
            | Self::Delete { .. }
            | Self::Clear { .. }
            | Self::DropDeleted { .. }
            | Self::DeleteRegistryDocument { .. } => false,
        }
    }

    /// Returns the kind of the registry document that the command changes, if it changes one.
    pub(super) fn document_kind(&self) -> Option<RegistryDocument> {
        match self {
            Self::PutRegistryDocument(put) => Some(put.kind),
            Self::DeleteRegistryDocument { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    /// Estimates the bytes that the command's texts, tags and jobs take in the log, including their encoding.
    pub(super) fn text_len(&self) -> usize {
        let tags_len = |tags: &BTreeMap<ResourceTagKey, ResourceTagValue>| -> usize {
            tags.iter().map(|(key, value)| key.as_str().len() + value.as_str().len() + 16).sum()
        };
        match self {
            Self::Create(create) => {
                tags_len(&create.settings.tags) + create.documents.values().map(String::len).sum::<usize>()
            }
            Self::Tag { tags, .. } => tags_len(tags),
            Self::Untag { keys, .. } => keys.iter().map(|key| key.as_str().len() + 8).sum(),
            Self::SetDocument { text, .. } => text.len(),
            Self::PutRegistryDocument(put) => put.text.len() + 256 * put.jobs.len(),
            _ => 0,
        }
    }
}
