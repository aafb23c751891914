//! The cluster key of this node, with which operators can log in instead of a password.

use std::path::Path;

use macros::boxed;
use proto::cluster_key::ClusterKey;
use proto::text_file;

/// Reads the cluster key. The file is read for each use, so that a new key needs no restart.
///
/// # Errors
/// Message that names the file.
#[boxed]
pub async fn read_key(file: &Path) -> Result<ClusterKey, String> {
    let text = tokio::fs::read(file).await.and_then(|bytes| text_file::read(&bytes[..], text_file::MAX_SIZE));
    let text = text.map_err(|error| format!("{} cannot be read: {error}", file.display()))?;
    text.parse().map_err(|error| format!("{}: {error}", file.display()))
}
