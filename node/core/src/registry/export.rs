//! Exports images to registries outside the cluster.

mod manifest;
mod selection;
mod shared_work;

use std::collections::BTreeMap;
use std::sync::Arc;

use blobs::Reader;
use bytes::Bytes;
use cluster_core::key::RepositoryId;
use cluster_core::plan::replication::{Step, TagSelection};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use outgoing::{BandwidthLimit, LayerSource, RegistryClient, RemoteError};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::image_manifests::{ImageManifest, TooManyManifests};
use proto::integration::Export;
use proto::name::{Reference, RepositoryName, Tag};
use proto::settings::DocumentId;
use tokio::sync::OnceCell;

use super::Registry;
use super::error::RegistryError;
use super::outbound::OutboundError;
use super::stored_manifest::StoredManifest;
use manifest::store_manifest;
use selection::selected_manifests;
use shared_work::SharedWork;

const CHUNK_SIZE: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The registry will never accept this image.
    #[error("{host} refuses the image")]
    ImageRefused {
        host: String,
        #[source]
        source: RemoteError,
    },
    /// The registry accepts no image at the moment.
    #[error("cannot send images to {host}")]
    RegistryUnavailable {
        host: String,
        #[source]
        source: RemoteError,
    },
    /// Everything else that belongs to the image was sent.
    #[error(
        "{host} has other signatures or documents under the tag {tag}: delete that tag there, then export again"
    )]
    TagInUse { host: String, tag: Tag },
    #[error(transparent)]
    TooMany(#[from] TooManyManifests),
    #[error("no node has the layer {0}")]
    LayerLost(Digest),
    /// This node repairs the damaged copy, so a retry can succeed.
    #[error("the layer {digest} cannot be sent")]
    LayerUnreadable {
        digest: Digest,
        #[source]
        source: RemoteError,
    },
    /// The image may have come from the other registry, so exporting it could start a cycle.
    #[error("the repository's name already contains the export's prefix: the image may have come from there")]
    Cycle,
    #[error("the export's prefix makes the repository's name invalid")]
    InvalidName,
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

impl ExportError {
    /// Whether a retry would fail again. The error concerns only this image, so the next images can be sent.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            Self::ImageRefused { .. }
                | Self::TagInUse { .. }
                | Self::TooMany(_)
                | Self::LayerLost(_)
                | Self::Cycle
                | Self::InvalidName
        )
    }
}

/// Sends images to the registry of an export.
pub struct Exporter<'a> {
    registry: &'a Registry,
    pub export: Export,
    remote: RegistryClient,
    /// Blobs of the images that are being sent, by their repository in the other registry.
    blobs: SharedWork<(RepositoryName, Digest), ()>,
    /// Manifests of the images that are being sent, with the tags to set. The value is the result of
    /// [`store_manifest`].
    manifests: SharedWork<(RepositoryName, Digest, Vec<Tag>), Option<Tag>>,
}

/// Layer on this node's disk, for sending it to another registry.
pub struct LocalLayer(pub Reader);

impl LayerSource for LocalLayer {
    async fn read(&self, offset: u64) -> Result<Bytes, RemoteError> {
        self.0.read(offset, CHUNK_SIZE).await.map_err(|_| RemoteError::LocalLayer("its copy is damaged"))
    }
}

impl<'a> Exporter<'a> {
    /// Reads the export's current settings. `None`: it was deleted.
    pub async fn find(
        registry: &'a Registry,
        registry_id: &RegistryId,
        name: &DocumentId,
    ) -> Result<Option<Self>, OutboundError> {
        let found = registry.document(registry_id, RegistryDocument::Export, name)?;
        let Some(found) = found else { return Ok(None) };
        let export: Export = serde_json::from_str(&found.text).map_err(|_| OutboundError::Settings)?;
        let credential = export.credential.as_ref().map(|name| name.parse());
        let credential = credential.transpose().map_err(|_| OutboundError::Settings)?;
        let (remote, _) =
            registry.outbound.remote(registry, registry_id, &export.url, credential.as_ref()).await?;
        let (blobs, manifests) = (SharedWork::default(), SharedWork::default());
        Ok(Some(Self { registry, export, remote, blobs, manifests }))
    }

    /// Whether the registry responds and accepts the credential.
    pub async fn ping(&self) -> Result<(), ExportError> {
        self.remote.ping().await.map_err(|error| self.export_error(error))
    }

    /// Executes one replication step, unless the export excludes it. Cancel safe and idempotent.
    pub async fn execute(&self, step: &Step) -> Result<(), ExportError> {
        match self.try_to_execute(step).await {
            // The credential works, so the registry denies access to this repository only.
            Err(ExportError::RegistryUnavailable {
                host,
                source: source @ (RemoteError::Denied(_) | RemoteError::Inaccessible),
            }) if self.remote.ping().await.is_ok() => Err(ExportError::ImageRefused { host, source }),
            done => done,
        }
    }

    async fn try_to_execute(&self, step: &Step) -> Result<(), ExportError> {
        let (Step::Copy { repository, .. }
        | Step::Untag { repository, .. }
        | Step::Delete { repository, .. }) = step;
        let selection = &self.export.selection;
        if !selection.matches_repository(&repository.name) {
            return Ok(());
        }
        let there = self.remote_name(&repository.name)?;
        let deleted = match step {
            Step::Copy { digest, tags, .. } => return self.copy(repository, digest, tags, &there).await,
            Step::Untag { tag, .. } if !selection.matches_tag(tag) => return Ok(()),
            Step::Untag { tag, .. } => Reference::Tag(tag.clone()),
            Step::Delete { digest, .. } => Reference::Digest(*digest),
        };
        if !self.export.deletes || self.exists(repository, &deleted)? {
            return Ok(());
        }
        match self.remote.delete_manifest(&there, &deleted).await {
            // Some registries cannot delete a tag. It then stays until its image is deleted.
            Err(RemoteError::Refused(_)) if matches!(deleted, Reference::Tag(_)) => Ok(()),
            done => done.map_err(|error| self.export_error(error)),
        }
    }

    /// Whether the tag or image exists in this cluster.
    fn exists(&self, repository: &RepositoryId, reference: &Reference) -> Result<bool, RegistryError> {
        let reader = self.registry.metadata.read_local()?;
        Ok(match reference {
            Reference::Tag(tag) => state::tag::tag(&reader, repository, tag)?.is_some(),
            Reference::Digest(digest) => state::manifest::manifest(&reader, repository, digest)?.is_some(),
        })
    }

    /// Returns the repository's name in the other registry. Refuses names that contain the prefix already: if both
    /// registries export to each other, names would grow forever.
    fn remote_name(&self, name: &RepositoryName) -> Result<RepositoryName, ExportError> {
        let prefix = self.export.prefix.trim_end_matches('/');
        if prefix.is_empty() {
            return Ok(name.clone());
        }
        if format!("/{name}/").contains(&format!("/{prefix}/")) {
            return Err(ExportError::Cycle);
        }
        format!("{prefix}/{name}").parse().map_err(|_| ExportError::InvalidName)
    }

    async fn copy(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
        tags: &TagSelection,
        target_repository: &RepositoryName,
    ) -> Result<(), ExportError> {
        let select = || selected_manifests(self.registry, &self.export.selection, repository, digest, tags);
        let manifests = tokio::task::block_in_place(select)??;
        self.blobs.remove_unused();
        self.manifests.remove_unused();
        // Held until the whole image is sent, so that other images do not send these parts again meanwhile.
        let (mut sent_manifests, mut sent_blobs) = (Vec::new(), BTreeMap::new());
        let mut conflicting = None;
        for manifest in manifests {
            let key = (target_repository.clone(), manifest.digest, manifest.tags.clone());
            let cell = self.manifests.cell(key);
            let sending = self.send(repository, &manifest, target_repository, &mut sent_blobs);
            let tag = cell.get_or_try_init(|| sending).await?.clone();
            conflicting = tag.or(conflicting);
            sent_manifests.push(cell);
        }
        match conflicting {
            Some(tag) => Err(ExportError::TagInUse { host: self.remote.host(), tag }),
            None => Ok(()),
        }
    }

    /// Sends a manifest after those of its blobs that were not sent with an earlier one. Returns a fallback tag that
    /// was not moved, because the manifest under it lists signatures that this one lacks.
    async fn send(
        &self,
        repository: &RepositoryId,
        manifest: &ImageManifest,
        target_repository: &RepositoryName,
        sent_blobs: &mut BTreeMap<Digest, Arc<OnceCell<()>>>,
    ) -> Result<Option<Tag>, ExportError> {
        let stored = self.registry.stored_manifest(repository, &manifest.digest)?;
        // The image was deleted meanwhile.
        let Some(StoredManifest { record, content }) = stored else { return Ok(None) };
        for blob in &record.blobs {
            if sent_blobs.contains_key(blob) {
                continue;
            }
            let cell = self.blobs.cell((target_repository.clone(), *blob));
            cell.get_or_try_init(|| self.send_blob(repository, blob, target_repository)).await?;
            sent_blobs.insert(*blob, cell);
        }
        let stored =
            store_manifest(&self.remote, target_repository, manifest, &record.media_type, content.into());
        stored.await.map_err(|error| self.export_error(error))
    }

    /// Sends a blob unless the other registry has it.
    async fn send_blob(
        &self,
        repository: &RepositoryId,
        blob: &Digest,
        target_repository: &RepositoryName,
    ) -> Result<(), ExportError> {
        let is_there = self.remote.has_blob(target_repository, blob).await;
        if is_there.map_err(|error| self.export_error(error))? {
            return Ok(());
        }
        let layer = self.registry.open_local(repository, blob).await?;
        let layer = LocalLayer(layer.ok_or(ExportError::LayerLost(*blob))?);
        let limit = BandwidthLimit { bytes_per_second: self.export.rate };
        let sent = self.remote.push_blob(target_repository, blob, layer.0.size(), &layer, limit).await;
        sent.map_err(|error| match error {
            source @ RemoteError::LocalLayer(_) => ExportError::LayerUnreadable { digest: *blob, source },
            error => self.export_error(error),
        })
    }

    /// Decides whether the error concerns this image only or all images.
    fn export_error(&self, source: RemoteError) -> ExportError {
        let host = self.remote.host();
        match source {
            RemoteError::Refused(_) | RemoteError::InvalidResponse(_) | RemoteError::NotFound => {
                ExportError::ImageRefused { host, source }
            }
            source => ExportError::RegistryUnavailable { host, source },
        }
    }
}
