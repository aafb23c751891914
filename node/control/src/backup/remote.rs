//! Scheduled backups in another registry (form: `proto::backup_artifact`). The registry decides how long they stay.

use blobs::{BlobCopy, Reader};
use bytes::Bytes;
use outgoing::{BandwidthLimit, RegistryClient, RemoteError};
use proto::backup_artifact::{
    BLOBS_TYPE, EMPTY_CONFIG, MANIFEST_TYPE, MAX_LAYERS, STATE_TYPE, index, manifest, part_tag, sized,
};
use proto::bundle::SizedDigest;
use proto::manifest::OCI_INDEX;
use proto::name::{Reference, RepositoryName};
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
        let state = self.state.chunks(MAX_LAYERS).map(|layers| (STATE_TYPE, layers));
        let parts: Vec<_> =
            state.chain(blobs.chunks(MAX_LAYERS).map(|layers| (BLOBS_TYPE, layers))).collect();
        let mut listed = Vec::new();
        for (kind, layers) in parts {
            let tag = part_tag(name, listed.len());
            let content = manifest(&tag, kind, layers);
            listed.push((kind, sized(&content)));
            self.put_manifest(&tag, MANIFEST_TYPE, content).await?;
        }
        let index = index(&listed);
        for tag in [name, LATEST] {
            self.put_manifest(tag, OCI_INDEX, index.clone()).await?;
        }
        Ok(())
    }

    async fn put_manifest(&self, tag: &str, media_type: &str, content: Vec<u8>) -> Result<(), JobError> {
        let reference = Reference::Tag(tag.parse().map_err(|_| RegistryError::Unexpected)?);
        Ok(self.registry.put_manifest(&self.name, &reference, media_type, content.into(), None).await?)
    }
}
