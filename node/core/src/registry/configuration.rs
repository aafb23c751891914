//! Configurations of container images: small JSON blobs with the image's platform and settings.

use std::time::Duration;

use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
pub use proto::image_manifests::CONFIGURATION_TYPES;
use proto::manifest::Manifest;
use proto::platform::Platform;

use super::Registry;

/// Largest configuration that is read, in bytes. Usual ones have a few KiB.
const MAX_CONFIGURATION_BYTES: u64 = 1 << 20;
/// Maximum time for which a push waits for a configuration on another node.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the digest of a container image's configuration. `None`: the manifest is an index or another artifact.
pub fn configuration_of(manifest: &Manifest) -> Option<&Digest> {
    let first = manifest.blobs.first()?;
    CONFIGURATION_TYPES.contains(&first.media_type.as_str()).then_some(&first.digest)
}

impl Registry {
    /// Reads a configuration. `None`: it is too large, or no node sends it in time.
    #[boxed]
    pub async fn configuration(&self, repository: &RepositoryId, digest: &Digest) -> Option<Vec<u8>> {
        let (copy, _) = self.find_blob(repository, digest).await.ok()??;
        if copy.size > MAX_CONFIGURATION_BYTES {
            return None;
        }
        tokio::time::timeout(READ_TIMEOUT, self.read_whole(repository, digest)).await.ok()?.ok()?
    }

    /// Returns the platform of the container image that is being pushed. `None`: unknown.
    pub(super) async fn platform(&self, repository: &RepositoryId, manifest: &Manifest) -> Option<Platform> {
        let configuration = self.configuration(repository, configuration_of(manifest)?).await?;
        Platform::from_configuration(&configuration)
    }
}
