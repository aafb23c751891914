//! Stores manifests.

use std::collections::BTreeMap;

use cluster_core::command::image::{ImageCommand, ImageRefusal, ImportImage, PushRules, PutImage};
use cluster_core::command::{Author, Command, Condition, PutManifest, Response};
use cluster_core::format_level;
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestOrigin;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::import::{LastPull, SourceTimes};
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::settings::DocumentId;

use super::Registry;
use super::error::{RefusableResult, RegistryError, Result};
use super::quota::ExceededQuota;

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
    /// Nodes of older releases could not read the manifest: copies and scans of the image would fail there.
    #[error("until all nodes run this release, mediaType must not be empty or contain capital letters")]
    InexactMediaType,
}

pub enum EcrPutRefusal {
    NoRepository,
    /// The image exists already, with this tag if one was given.
    AlreadyThere,
    /// The repository lacks these images, which the index contains.
    MissingChildren(Vec<Digest>),
    /// A reason that applies to all APIs.
    Manifest(ManifestRefusal),
}

impl Registry {
    /// Stores a manifest and moves tags to it, in one log entry.
    #[boxed]
    pub async fn put_manifest(
        &self,
        repository: &RepositoryId,
        put: ManifestPut,
    ) -> RefusableResult<(), ManifestRefusal> {
        if !self.can_all_nodes_read(&put.manifest)? {
            return Ok(Err(ManifestRefusal::InexactMediaType));
        }
        let (by, subject, kind) = (put.by.clone(), put.manifest.subject, put.manifest.artifact_type.clone());
        let (origin, digest) = (self.origin(repository, &put).await?, put.digest);
        let command = put.into_command(repository, origin, PushRules::Oci);
        let result = match self.propose_push(repository, command, &by).await? {
            Response::RepositoryRefused(refusal) => return Err(self.creation_error(repository, refusal)),
            response => self.put_result(repository, &digest, response)?,
        };
        if result.is_ok() {
            self.rescan_after_vex_change(repository, kind.as_deref(), subject).await;
        }
        Ok(result)
    }

    /// Stores a manifest from an upstream registry in an existing repository. Tags that a client has pushed to this
    /// cluster do not move.
    #[boxed]
    pub async fn put_cached(
        &self,
        repository: &RepositoryId,
        put: ManifestPut,
    ) -> RefusableResult<(), ManifestRefusal> {
        if !self.can_all_nodes_read(&put.manifest)? {
            return Ok(Err(ManifestRefusal::InexactMediaType));
        }
        let (by, digest) = (put.by.clone(), put.digest);
        // The image's configuration is not here yet, so its platform is unknown.
        let origin = || ManifestOrigin { pushed_by: by.name.clone(), platform: None };
        let origin = self.stores_origins()?.then(origin);
        let command = put.into_command(repository, origin, PushRules::Upstream).with_author(by);
        self.put_result(repository, &digest, self.propose(command).await?)
    }

    /// Stores a manifest from the source of the import `import` in an existing repository. Tags that were pushed or
    /// deleted here do not move.
    #[boxed]
    pub async fn put_imported(
        &self,
        repository: &RepositoryId,
        put: ManifestPut,
        import: &DocumentId,
        times: SourceTimes,
    ) -> RefusableResult<(), ManifestRefusal> {
        let (by, subject, kind) = (put.by.clone(), put.manifest.subject, put.manifest.artifact_type.clone());
        let (platform, digest) = (self.platform(repository, &put.manifest).await, put.digest);
        let manifest =
            put.into_fields(repository, Some(ManifestOrigin { pushed_by: by.name.clone(), platform }));
        let last_pull_ms = match times.last_pull {
            LastPull::Never => None,
            LastPull::At(time_ms) => Some(time_ms),
            // Becomes the log time. Otherwise rules about unpulled images would delete those that are in use.
            LastPull::Unknown => Some(u64::MAX),
        };
        let command =
            ImportImage { manifest, import: import.clone(), pushed_ms: times.pushed_ms, last_pull_ms };
        let response = self.propose(Command::from(ImageCommand::Import(command)).with_author(by)).await?;
        let result = self.put_result(repository, &digest, response)?;
        if result.is_ok() {
            self.rescan_after_vex_change(repository, kind.as_deref(), subject).await;
        }
        Ok(result)
    }

    /// Stores an image by Amazon ECR's rules: the repository must exist, the image must not, and an index needs all of
    /// its images.
    #[boxed]
    pub async fn put_image(
        &self,
        repository: &RepositoryId,
        put: ManifestPut,
    ) -> RefusableResult<(), EcrPutRefusal> {
        if !self.can_all_nodes_read(&put.manifest)? {
            return Ok(Err(EcrPutRefusal::Manifest(ManifestRefusal::InexactMediaType)));
        }
        let (by, subject, kind) = (put.by.clone(), put.manifest.subject, put.manifest.artifact_type.clone());
        let (origin, digest) = (self.origin(repository, &put).await?, put.digest);
        let command = put.into_command(repository, origin, PushRules::Ecr).with_author(by);
        Ok(Err(match self.propose(command).await? {
            Response::ImageRefused(ImageRefusal::NoRepository) => EcrPutRefusal::NoRepository,
            Response::ImageRefused(ImageRefusal::AlreadyExists) => EcrPutRefusal::AlreadyThere,
            Response::ImageRefused(ImageRefusal::MissingChildren(children)) => {
                EcrPutRefusal::MissingChildren(children)
            }
            response => match self.put_result(repository, &digest, response)? {
                Ok(()) => {
                    self.rescan_after_vex_change(repository, kind.as_deref(), subject).await;
                    return Ok(Ok(()));
                }
                Err(refusal) => EcrPutRefusal::Manifest(refusal),
            },
        }))
    }

    /// Returns who pushes an image, and its platform. `None` if the image is stored already and keeps its origin, or if
    /// a node runs a release that cannot store origins.
    async fn origin(&self, repository: &RepositoryId, put: &ManifestPut) -> Result<Option<ManifestOrigin>> {
        let stored = state::manifest::manifest(&self.metadata.read_local()?, repository, &put.digest)?;
        if stored.is_some() || !self.stores_origins()? {
            return Ok(None);
        }
        let platform = self.platform(repository, &put.manifest).await;
        Ok(Some(ManifestOrigin { pushed_by: put.by.name.clone(), platform }))
    }

    /// Converts the response to the push of the image `digest`.
    fn put_result(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        response: Response,
    ) -> RefusableResult<(), ManifestRefusal> {
        Ok(Err(match response {
            Response::ManifestStored { .. } => return Ok(Ok(())),
            Response::MissingBlobs(digests) => ManifestRefusal::MissingBlobs(digests),
            Response::SizeMismatch(sizes) => ManifestRefusal::SizeMismatch(sizes),
            Response::ConditionFailed { current } => ManifestRefusal::ConditionFailed(current),
            Response::TagImmutable { tag } => ManifestRefusal::TagImmutable(tag),
            Response::ImageRefused(ImageRefusal::OverQuota(quota)) => {
                ManifestRefusal::OverQuota(self.exceeded_quota(repository, quota, Some(digest))?)
            }
            _ => return Err(RegistryError::Unexpected),
        }))
    }

    fn stores_origins(&self) -> Result<bool> {
        Ok(state::node::level(&self.metadata.read_local()?)? >= format_level::MANIFEST_ORIGINS)
    }

    fn can_all_nodes_read(&self, manifest: &Manifest) -> Result<bool> {
        Ok(manifest.has_exact_type
            || state::node::level(&self.metadata.read_local()?)? >= format_level::INEXACT_MEDIA_TYPES)
    }
}

impl ManifestPut {
    fn into_command(
        self,
        repository: &RepositoryId,
        origin: Option<ManifestOrigin>,
        rules: PushRules,
    ) -> Command {
        ImageCommand::Put(PutImage { manifest: self.into_fields(repository, origin), rules }).into()
    }

    fn into_fields(self, repository: &RepositoryId, origin: Option<ManifestOrigin>) -> PutManifest {
        let manifest = self.manifest;
        let (foreign, required): (Vec<_>, Vec<_>) = manifest.blobs.iter().partition(|blob| blob.foreign);
        PutManifest {
            repository: repository.clone(),
            digest: self.digest,
            media_type: manifest.kind.media_type().to_owned(),
            content: self.content,
            blobs: required.into_iter().map(|blob| (blob.digest, blob.size)).collect(),
            foreign_layers: foreign.into_iter().map(|blob| blob.digest).collect(),
            origin,
            children: manifest.children.iter().map(|child| child.digest).collect(),
            subject: manifest.subject,
            artifact_type: manifest.artifact_type,
            annotations: if manifest.subject.is_some() { manifest.annotations } else { BTreeMap::new() },
            tags: self.tags,
            condition: self.condition,
        }
    }
}
