//! Reads manifests from the metadata.

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestRecord;
use cluster_core::state::{self, StateResult};
use proto::digest::Digest;
use proto::manifest::Manifest;

use super::Registry;
use super::error::{RegistryError, Result};

pub struct StoredManifest {
    pub record: ManifestRecord,
    /// Bytes of the manifest, as they were pushed.
    pub content: Vec<u8>,
}

impl StoredManifest {
    /// Returns `None` if the repository does not have the manifest.
    pub fn read(
        reader: &StateReader,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> StateResult<Option<Self>, StateReader> {
        let record = state::manifest::manifest_with_late_layers(reader, repository, digest)?;
        let content = state::manifest::manifest_content(reader, repository, digest)?;
        Ok(record.zip(content).map(|(record, content)| Self { record, content }))
    }

    pub fn parse(&self) -> Result<Manifest> {
        Manifest::parse(Some(&self.record.media_type), &self.content).map_err(|_| RegistryError::Unexpected)
    }
}

impl Registry {
    /// Reads a manifest from this node's state.
    pub fn stored_manifest(
        &self,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<Option<StoredManifest>> {
        Ok(StoredManifest::read(&self.metadata.read_local()?, repository, digest)?)
    }
}
