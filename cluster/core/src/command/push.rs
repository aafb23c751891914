//! Commands of a push: they link blobs to a repository and store a manifest.

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::manifest::Manifest;
use proto::name::{RepositoryName, Tag};
use proto::upload::UploadId;

use super::node::Receipt;
use crate::key::RepositoryId;
use crate::record::ManifestOrigin;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitBlob {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// Size in bytes.
    pub size: u64,
    /// Id of the upload from which the copies on disk were made.
    pub generation: UploadId,
    /// Root of the hash tree over the blob's pieces.
    pub pieces_root: [u8; 32],
    /// The command is refused after this log time, because nodes may then delete the uploaded, uncommitted copies.
    pub staging_deadline_ms: u64,
    /// [`crate::state::blob::Staging::known_rewind`]. Ignored before [`crate::format_level::KNOWN_REWINDS`].
    pub known_rewind: u64,
    /// Receipts of the nodes that have the blob on disk, the uploading node first.
    pub copies: Vec<Receipt>,
    /// Minimum number of nodes with a valid receipt. If fewer nodes can be homes, that number is enough.
    pub required_copies: u32,
    /// Minimum number of zones with a valid receipt. If fewer zones have homes, that number is enough.
    pub required_zones: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountBlob {
    /// Repository in which the blob becomes readable.
    pub repository: RepositoryId,
    pub digest: Digest,
    /// Repositories of the same registry that the caller may read, in order of preference.
    pub from: Vec<RepositoryName>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutManifest {
    pub repository: RepositoryId,
    /// Digest of `content`.
    pub digest: Digest,
    /// Media type as pushed.
    pub media_type: String,
    /// Bytes of the manifest as pushed.
    pub content: Vec<u8>,
    /// Config and layers with the sizes that the manifest states. The repository must link each of them.
    pub blobs: Vec<(Digest, u64)>,
    /// Manifests that an index lists. They need not exist.
    pub children: Vec<Digest>,
    /// Manifest that this one refers to. It need not exist.
    pub subject: Option<Digest>,
    /// Shown in the subject's list of referrers.
    pub artifact_type: Option<String>,
    /// Shown in the subject's list of referrers. Stored only if there is a subject.
    pub annotations: BTreeMap<String, String>,
    /// Tags to move to this manifest, all or none.
    pub tags: Vec<Tag>,
    /// Condition on each of `tags` or, without tags, on the manifest itself.
    pub condition: Option<Condition>,
    /// Layers that may be stored outside this registry. Those that the repository links are kept as long as the
    /// manifest.
    pub foreign_layers: Vec<Digest>,
    /// Only in clusters of level [`crate::format_level::MANIFEST_ORIGINS`] or later.
    pub origin: Option<ManifestOrigin>,
}

/// Condition on the current manifest of a tag or digest, as in the HTTP headers `If-Match` and `If-None-Match`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The name points to one of these manifests.
    IfMatch(Vec<Digest>),
    /// The name points to any manifest.
    IfMatchAny,
    /// The name points to no manifest.
    IfNoneMatchAny,
}

impl Condition {
    /// Returns whether the condition holds for a name that points to `current`.
    pub fn is_met(&self, current: Option<Digest>) -> bool {
        match self {
            Self::IfMatch(digests) => current.is_some_and(|current| digests.contains(&current)),
            Self::IfMatchAny => current.is_some(),
            Self::IfNoneMatchAny => current.is_none(),
        }
    }
}

impl PutManifest {
    /// Returns the command for a manifest, without tags, condition and origin.
    pub fn new(repository: RepositoryId, digest: Digest, content: Vec<u8>, manifest: Manifest) -> Self {
        let (foreign, required): (Vec<_>, Vec<_>) = manifest.blobs.iter().partition(|blob| blob.foreign);
        Self {
            repository,
            digest,
            media_type: manifest.kind.media_type().to_owned(),
            content,
            blobs: required.into_iter().map(|blob| (blob.digest, blob.size)).collect(),
            foreign_layers: foreign.into_iter().map(|blob| blob.digest).collect(),
            children: manifest.children.iter().map(|child| child.digest).collect(),
            subject: manifest.subject,
            artifact_type: manifest.artifact_type,
            annotations: if manifest.subject.is_some() { manifest.annotations } else { BTreeMap::new() },
            tags: Vec::new(),
            condition: None,
            origin: None,
        }
    }

    pub(super) fn estimated_len(&self) -> usize {
        let annotations: usize = self.annotations.iter().map(|(name, text)| name.len() + text.len()).sum();
        self.content.len() + annotations + 80 * (self.blobs.len() + self.children.len()) + 1024
    }
}
