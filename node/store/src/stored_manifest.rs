//! Reads manifests from the metadata.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestRecord;
use cluster_core::state::{self, StateResult};
use proto::copied::Copied;
use proto::digest::Digest;
use proto::manifest::Manifest;

use crate::Store;
use crate::error::{RegistryError, Result};

pub struct StoredManifest {
    pub record: ManifestRecord,
    /// Bytes of the manifest, as they were pushed.
    pub content: Vec<u8>,
    pub pushes: Copied,
}

impl StoredManifest {
    /// Returns `None` if the repository does not have the manifest.
    pub fn read(
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> StateResult<Option<Self>, StateReader> {
        let Some(image) = state::image::image(reader, repository, digest)? else { return Ok(None) };
        let record = state::manifest::manifest_with_late_layers(reader, repository, digest)?;
        let content = state::manifest::manifest_content(reader, repository, digest)?;
        Ok(record.zip(content).map(|(record, content)| Self { record, content, pushes: image.pushes() }))
    }

    pub fn parse(&self) -> Result<Manifest> {
        Manifest::parse(Some(&self.record.media_type), &self.content).map_err(|_| RegistryError::Unexpected)
    }
}

/// Reads a manifest from this node's state.
pub fn stored_manifest(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<StoredManifest>> {
    Ok(StoredManifest::read(&store.metadata.read_local()?, repository, digest)?)
}

/// Whether all layers of the image are here. True if the image does not exist.
pub fn is_complete(store: &Store, repository: &RepositoryId, digest: &Digest) -> Result<bool> {
    Ok(state::image::missing_layers(&store.metadata.read_local()?, repository, digest)?.is_empty())
}
