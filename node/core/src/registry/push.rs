//! Stores manifests.

use std::sync::Arc;

use cluster_core::command::image::Provenance;
use cluster_core::command::image::{ImageCommand, ImageRefusal, ImportImage, PushRules, PutImage};
use cluster_core::command::{Author, Command, Condition, PutManifest, Response};
use cluster_core::format_level;
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestOrigin;
use cluster_core::record::Source;
use cluster_core::state;
use cluster_core::state::image::{Arriving, OWN_AUTHOR};
use macros::boxed;
use proto::admin::recall::Recalled;
use proto::digest::Digest;
use proto::image_manifests::{entry_digests, is_own_tag};
use proto::import::{LastPull, SourceTimes};
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::settings::DocumentId;

use super::Registry;
use super::error::{RefusableResult, RegistryError, Result};
use super::quota::ExceededQuota;

/// Number of times that a push brings back dormant manifests. Each round reaches one more level of nested indexes.
const MAX_ROUNDS: usize = 32;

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
    #[error("this site is cut off from the cluster: push without conditions and with one tag at a time")]
    NeedsCluster,
}

/// Where a manifest comes from. It decides which rules apply, and which source it and its tags get.
#[derive(Clone, Copy, Debug)]
pub enum PutSource<'a> {
    /// An OCI client, which reached the registry under `host`. The repository is created if necessary. Exports and
    /// bundles tell when the image was first pushed.
    Oci { host: &'a str, first_pushed_ms: Option<u64> },
    /// ECR's `PutImage`: the repository must exist, the image must not, and an index needs all of its images.
    Ecr,
    /// Like `Oci`, for what the cluster makes itself, such as a signature, and for a tag that is moved back.
    Cluster,
    /// Like `Oci`, for a manifest that the cluster has already.
    Copy(&'a Provenance),
    /// The upstream registry of a cache. Layers may follow later. Only the tags of this cache move.
    Upstream(&'a Source),
    /// The source of an import. Tags that were pushed or deleted here do not move.
    Import { name: &'a DocumentId, times: SourceTimes },
    /// The trash. The image and its tags get back their sources.
    Trash,
}

impl PutSource<'_> {
    fn provenance(self, by: &Author) -> Provenance {
        match self {
            Self::Oci { first_pushed_ms, .. } => Provenance { source: Source::Push, first_pushed_ms },
            Self::Cluster if by.name == OWN_AUTHOR => Source::Cluster.into(),
            Self::Ecr | Self::Cluster | Self::Trash => Source::Push.into(),
            Self::Copy(provenance) => provenance.clone(),
            Self::Upstream(cache) => cache.clone().into(),
            Self::Import { name, .. } => Source::Import(Some(name.clone())).into(),
        }
    }
}

impl Registry {
    /// Stores a manifest and moves tags to it, in one log entry. Other crates call `images::put`.
    #[boxed]
    pub(crate) async fn store_manifest(
        &self,
        repository: &RepositoryId,
        put: ManifestPut,
        source: PutSource<'_>,
    ) -> RefusableResult<(), ManifestRefusal> {
        // The trash is no way around a recall: the restored image is refused like any other.
        if !matches!(source, PutSource::Trash)
            && let Some(recalled) = self.refuse_recalled_manifest(repository, &put.digest, &put.manifest)?
        {
            return Ok(Err(ManifestRefusal::Recalled(recalled)));
        }
        if matches!(source, PutSource::Oci { .. } | PutSource::Ecr | PutSource::Cluster | PutSource::Copy(_))
            && let Err(refusal) = self.check_against_move(repository, &put).await?
        {
            return Ok(Err(refusal));
        }
        let (by, digest) = (put.by.clone(), put.digest);
        let (subject, kind) = (put.manifest.subject, put.manifest.artifact_type.clone());
        let (is_index, has_own_tag) =
            (put.manifest.kind.is_index(), put.tags.iter().any(|tag| is_own_tag(tag, &digest)));
        let (entries, sender) = (entry_digests(&put.manifest), source.provenance(&by).source);
        let arriving = Arriving { digest, entries: &entries, source: &sender };
        let (command, mut rounds) = (self.put_command(repository, put, source).await?, 0..MAX_ROUNDS);
        let response = loop {
            let response = self.propose_manifest(repository, command.clone(), source, &by).await?;
            if response != Response::ImageRefused(ImageRefusal::NotWhole) || rounds.next().is_none() {
                break response;
            }
            if let Err(refusal) = self.bring_back(repository, arriving, &by).await? {
                return Ok(Err(refusal));
            }
        };
        let result = self.put_result(repository, &digest, response)?;
        // Apply reads only so much of a large index, and nothing before `format_level::KEEPING`.
        if result.is_ok()
            && is_index
            && has_own_tag
            && !sender.is_cache()
            && self.has_dormant(repository, arriving)?
        {
            self.bring_back(repository, arriving, &by).await?.unwrap_or_else(|reason| {
                tracing::warn!(%repository, %digest, %reason, "cannot bring back all parts of an index");
            });
        }
        // The layers of a cached document are not here yet.
        if result.is_ok() && !matches!(source, PutSource::Upstream(_)) {
            self.rescan_after_vex_change(repository, kind.as_deref(), subject).await;
        }
        Ok(result)
    }

    async fn propose_manifest(
        &self,
        repository: &RepositoryId,
        command: Command,
        source: PutSource<'_>,
        by: &Author,
    ) -> Result<Response> {
        match source {
            PutSource::Oci { .. } | PutSource::Cluster | PutSource::Copy(_) | PutSource::Trash => {
                match self.propose_push(repository, command, by).await? {
                    Response::RepositoryRefused(refusal) => Err(self.creation_error(repository, refusal)),
                    response => Ok(response),
                }
            }
            PutSource::Ecr | PutSource::Upstream(_) | PutSource::Import { .. } => {
                Ok(self.propose(command.with_author(by)).await?)
            }
        }
    }

    async fn put_command(
        &self,
        repository: &RepositoryId,
        put: ManifestPut,
        source: PutSource<'_>,
    ) -> Result<Command> {
        let level = state::node::level(&self.metadata.read_local()?)?;
        let rules = match source {
            PutSource::Import { name, times } => {
                let platform = self.platform(repository, &put.manifest).await;
                let origin = ManifestOrigin { pushed_by: put.by.name.clone(), platform };
                let last_pull_ms = match times.last_pull {
                    LastPull::Never => None,
                    LastPull::At(time_ms) => Some(time_ms),
                    // Becomes the log time. Otherwise rules about unpulled images would delete those that are in use.
                    LastPull::Unknown => Some(u64::MAX),
                };
                let (manifest, import) = (put.into_fields(repository, Some(origin)), name.clone());
                return Ok(ImageCommand::Import(ImportImage {
                    manifest,
                    import,
                    pushed_ms: times.pushed_ms,
                    last_pull_ms,
                })
                .into());
            }
            PutSource::Ecr => PushRules::Ecr,
            PutSource::Upstream(_) => PushRules::Upstream,
            PutSource::Trash => PushRules::Trash,
            PutSource::Oci { .. } | PutSource::Cluster | PutSource::Copy(_) => PushRules::Oci,
        };
        // An image that is stored already keeps its origin.
        let is_new =
            state::manifest::manifest(&self.metadata.read_local()?, repository, &put.digest)?.is_none();
        let mut origin = None;
        if is_new || rules == PushRules::Upstream {
            // The configuration of a cached image is not here yet, so its platform is unknown.
            let platform = if rules == PushRules::Upstream {
                None
            } else {
                self.platform(repository, &put.manifest).await
            };
            origin = Some(ManifestOrigin { pushed_by: put.by.name.clone(), platform });
        }
        let provenance = (level >= format_level::KEEPING).then(|| source.provenance(&put.by));
        Ok(ImageCommand::Put(PutImage { manifest: put.into_fields(repository, origin), rules, provenance })
            .into())
    }

    /// Converts the response to the push of the image `digest`.
    pub(super) fn put_result(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        response: Response,
    ) -> RefusableResult<(), ManifestRefusal> {
        Ok(Err(match response {
            Response::ManifestStored { .. } | Response::ImageChanged => return Ok(Ok(())),
            Response::MissingBlobs(digests) => ManifestRefusal::MissingBlobs(digests),
            Response::SizeMismatch(sizes) => ManifestRefusal::SizeMismatch(sizes),
            Response::ConditionFailed { current } => ManifestRefusal::ConditionFailed(current),
            Response::TagImmutable { tag } => ManifestRefusal::TagImmutable(tag),
            // `NotFound`: the import that has fetched the manifest was removed meanwhile.
            Response::ImageRefused(ImageRefusal::NoRepository | ImageRefusal::NotFound) => {
                ManifestRefusal::NoRepository
            }
            Response::ImageRefused(ImageRefusal::AlreadyExists) => ManifestRefusal::AlreadyThere,
            Response::ImageRefused(ImageRefusal::MissingChildren(children)) => {
                ManifestRefusal::MissingChildren(children)
            }
            Response::ImageRefused(ImageRefusal::OverQuota(quota)) => {
                ManifestRefusal::OverQuota(self.exceeded_quota(repository, quota, Some(digest))?)
            }
            _ => return Err(RegistryError::Unexpected),
        }))
    }
}

impl ManifestPut {
    fn into_fields(self, repository: &RepositoryId, origin: Option<ManifestOrigin>) -> PutManifest {
        let Self { digest, content, manifest, tags, condition, .. } = self;
        PutManifest {
            tags,
            condition,
            origin,
            ..PutManifest::new(repository.clone(), digest, content, manifest)
        }
    }
}
