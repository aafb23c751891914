//! Configurations of container images: small JSON blobs with the image's platform and settings.

use std::time::Duration;

use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
pub use proto::image_manifests::CONFIGURATION_TYPES;
use proto::manifest::Manifest;
use proto::platform::Platform;

use crate::Store;
use crate::pull::{find_blob, read_whole};

/// Largest configuration that is read, in bytes. Usual ones have a few KiB.
const MAX_CONFIGURATION_BYTES: u64 = 1 << 20;
/// Maximum time for which a push waits for a configuration on another node.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the digest of a container image's configuration. `None`: the manifest is an index or another artifact.
pub fn configuration_of(manifest: &Manifest) -> Option<&Digest> {
    let first = manifest.blobs.first()?;
    CONFIGURATION_TYPES.contains(&first.media_type.as_str()).then_some(&first.digest)
}

/// Reads a configuration. `None`: it is too large, or no node sends it in time.
#[boxed]
pub async fn configuration(store: &Store, repository: &RepositoryId, digest: &Digest) -> Option<Vec<u8>> {
    let (copy, _) = find_blob(store, repository, digest).await.ok()??;
    if copy.size > MAX_CONFIGURATION_BYTES {
        return None;
    }
    tokio::time::timeout(READ_TIMEOUT, read_whole(store, repository, digest)).await.ok()?.ok()?
}

/// Returns the platform of the container image that is being pushed. `None`: unknown.
pub(super) async fn platform(
    store: &Store,
    repository: &RepositoryId,
    manifest: &Manifest,
) -> Option<Platform> {
    let configuration = configuration(store, repository, configuration_of(manifest)?).await?;
    Platform::from_configuration(&configuration)
}
