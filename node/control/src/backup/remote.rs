//! Scheduled backups in another registry (form: `proto::backup_artifact`). The registry decides how long they stay.

use blobs::{BlobCopy, Reader};
use bytes::Bytes;
use outgoing::{BandwidthLimit, RegistryClient, RemoteError};
use proto::backup_artifact::{
    BLOBS_TYPE, EMPTY_CONFIG, MANIFEST_TYPE, MAX_LAYERS, STATE_TYPE, index, manifest, sized,
};
use proto::bundle::SizedDigest;
use proto::manifest::OCI_INDEX;
use proto::name::{Reference, RepositoryName, Tag};
use store::RegistryError;
use store::outbound::LocalLayer;

use super::state_export::StateExport;
use crate::job_run::error::JobError;

/// Bytes of metadata in one layer. They are in memory until the layer is sent.
const STATE_LAYER_SIZE: usize = 16 << 20;
/// Tag of the newest backup.
const LATEST: &str = "latest";

/// Unfinished backup in a repository of another registry. `finish` gives it its tags.
pub(super) struct BackupRepository {
    registry: RegistryClient,
    name: RepositoryName,
    /// Layers with the metadata.
    state: Vec<SizedDigest>,
}

impl BackupRepository {
    /// Sends the metadata.
    pub(super) async fn start(
        registry: RegistryClient,
        name: RepositoryName,
        mut export: StateExport,
    ) -> Result<Self, JobError> {
        let mut repository = Self { registry, name, state: Vec::new() };
        loop {
            let (rest, layer) = export.next_part(STATE_LAYER_SIZE).await?;
            if layer.is_empty() {
                return Ok(repository);
            }
            export = rest;
            let layer = repository.put_bytes(layer).await?;
            repository.state.push(layer);
        }
    }

    async fn put_bytes(&self, content: Vec<u8>) -> Result<SizedDigest, RemoteError> {
        let part = sized(&content);
        if !self.registry.has_blob(&self.name, &part.digest).await? {
            let (content, limit) = (Bytes::from(content), BandwidthLimit::default());
            self.registry.push_blob(&self.name, &part.digest, part.size, &content, limit).await?;
        }
        Ok(part)
    }

    pub(super) async fn has_blob(&self, copy: &BlobCopy) -> Result<bool, JobError> {
        Ok(self.registry.has_blob(&self.name, &copy.digest).await?)
    }

    pub(super) async fn put_blob(&self, blob: Reader) -> Result<(), JobError> {
        let BlobCopy { digest, size, .. } = *blob.copy();
        let limit = BandwidthLimit::default();
        Ok(self.registry.push_blob(&self.name, &digest, size, &LocalLayer(blob), limit).await?)
    }

    /// Stores the manifests and the tags of the backup, after all blobs.
    pub(super) async fn finish(&self, name: &str, blobs: &[SizedDigest]) -> Result<(), JobError> {
        self.put_bytes(EMPTY_CONFIG.to_vec()).await?;
        let parts = |kind, layers: &[SizedDigest]| -> Vec<_> {
            layers.chunks(MAX_LAYERS).map(|layers| (kind, manifest(kind, layers))).collect()
        };
        let mut listed = Vec::new();
        for (kind, content) in [parts(STATE_TYPE, &self.state), parts(BLOBS_TYPE, blobs)].concat() {
            let part = sized(&content);
            self.put_manifest(&Reference::Digest(part.digest), MANIFEST_TYPE, content).await?;
            listed.push((kind, part));
        }
        let index = index(&listed);
        for tag in [name, LATEST] {
            let tag: Tag = tag.parse().map_err(|_| RegistryError::Unexpected)?;
            self.put_manifest(&Reference::Tag(tag), OCI_INDEX, index.clone()).await?;
        }
        Ok(())
    }

    async fn put_manifest(
        &self,
        reference: &Reference,
        media_type: &str,
        content: Vec<u8>,
    ) -> Result<(), JobError> {
        Ok(self.registry.put_manifest(&self.name, reference, media_type, content.into(), None).await?)
    }
}
