//! A manifest that is to be stored: where it comes from, and why it may be refused.

use std::sync::Arc;

use cluster_core::command::image::Provenance;
use cluster_core::command::{Author, Condition, PutManifest};
use cluster_core::key::RepositoryId;
use cluster_core::record::{ManifestOrigin, Source};
use cluster_core::state::image::OWN_AUTHOR;
use proto::admin::recall::Recalled;
use proto::copied::Copied;
use proto::digest::Digest;
use proto::import::SourceTimes;
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::referrer_list::ListBase;
use proto::settings::DocumentId;

use crate::quota::ExceededQuota;

#[derive(Clone)]
pub struct ManifestPut {
    /// Digest of `content`, already checked.
    pub digest: Digest,
    /// Bytes of the manifest, unchanged.
    pub content: Vec<u8>,
    /// The parsed `content`.
    pub manifest: Manifest,
    /// Tags that are moved to the manifest, all or none.
    pub tags: Vec<Tag>,
    /// Checked when the command is applied.
    pub condition: Option<Condition>,
    pub by: Author,
}

impl ManifestPut {
    pub(crate) fn into_fields(
        self,
        repository: &RepositoryId,
        origin: Option<ManifestOrigin>,
    ) -> PutManifest {
        let Self { digest, content, manifest, tags, condition, .. } = self;
        PutManifest {
            tags,
            condition,
            origin,
            ..PutManifest::new(repository.clone(), digest, content, manifest)
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ManifestRefusal {
    #[error("the repository does not have all blobs of the manifest")]
    MissingBlobs(Vec<Digest>),
    /// Contains the blobs with their real sizes.
    #[error("the manifest gives wrong sizes for its blobs")]
    SizeMismatch(Vec<(Digest, u64)>),
    /// Contains the digest to which the tag points now.
    #[error("the condition of the request does not hold: a tag has changed meanwhile")]
    ConditionFailed(Option<Digest>),
    /// The tag points to another image, and the repository does not allow it to move.
    #[error("the tag {0} is immutable")]
    TagImmutable(Tag),
    #[error("the tag {tag} cannot name this manifest: {reason}")]
    TagKept { tag: Tag, reason: String },
    /// Only for [`PutSource::List`]. The manifest is stored without the tag.
    #[error(
        "the target repository has other signatures or documents under the tag {0}: delete that tag there, then copy again"
    )]
    OtherList(Tag),
    #[error(transparent)]
    OverQuota(ExceededQuota),
    #[error(transparent)]
    Recalled(Arc<Recalled>),
    /// Only for [`PutSource::Ecr`], like the next two.
    #[error("the repository does not exist")]
    NoRepository,
    #[error("the image exists already, with these tags")]
    AlreadyThere,
    #[error("the repository lacks images that the index contains")]
    MissingChildren(Vec<Digest>),
    /// The source of a move may have another image under this immutable tag.
    #[error(
        "the tag {0} is immutable, and the registry that is being imported does not say whether it has it: try again"
    )]
    SourceUnavailable(Tag),
    /// An edge cannot check this push alone.
    #[error(
        "this site is cut off from the cluster, or still delivers earlier pushes: push without conditions and with one tag at a time"
    )]
    NeedsCluster,
}

impl ManifestRefusal {
    /// Returns the tag that cannot name the manifest. Without it, the push may succeed.
    pub fn fixed_tag(&self) -> Option<&Tag> {
        match self {
            Self::TagImmutable(tag) | Self::TagKept { tag, .. } => Some(tag),
            _ => None,
        }
    }
}

/// Where a manifest comes from. It decides which rules apply, and which source it and its tags get.
#[derive(Clone, Copy, Debug)]
pub enum PutSource<'a> {
    /// An OCI client, which reached the registry under `host`. The repository is created if necessary. Exports and
    /// bundles tell when the image was pushed. With `list_base`, a fallback tag is treated as for [`Self::List`].
    Oci { host: &'a str, copied: Option<Copied>, list_base: Option<ListBase> },
    /// ECR's `PutImage`: the repository must exist, the image must not, and an index needs all of its images.
    Ecr,
    /// Like `Oci`, for what the cluster makes itself, such as a signature, and for a tag that is moved back.
    Cluster,
    /// Like `Oci`, for a manifest that the cluster has already.
    Copy(&'a Provenance),
    /// Like `Copy`, with one fallback tag. The list that this tag names here is joined with the manifest. With
    /// [`Provenance::replaces_list`], a list that the same source has set is replaced instead.
    List(&'a Provenance),
    /// The upstream registry of a cache. Layers may follow later. Only the tags of this cache move.
    Upstream(&'a Source),
    /// The source of an import. Tags that were pushed or deleted here do not move.
    Import { name: &'a DocumentId, times: SourceTimes },
    /// The trash. The image and its tags get back their sources.
    Trash,
}

impl PutSource<'_> {
    pub(crate) fn provenance(self, by: &Author) -> Provenance {
        match self {
            Self::Oci { copied, .. } => Provenance { copied, ..Source::Push.into() },
            Self::Cluster if by.name == OWN_AUTHOR => Source::Cluster.into(),
            Self::Ecr | Self::Cluster | Self::Trash => Source::Push.into(),
            Self::Copy(provenance) | Self::List(provenance) => provenance.clone(),
            Self::Upstream(cache) => cache.clone().into(),
            Self::Import { name, .. } => Source::Import(Some(name.clone())).into(),
        }
    }
}
