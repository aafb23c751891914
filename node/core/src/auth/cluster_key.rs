//! The cluster key of this node, with which operators can log in instead of a password.

use std::path::Path;

use macros::boxed;
use proto::cluster_key::ClusterKey;
use proto::text_file;

use super::error::AuthError;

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

/// Checks a token that an operator made with the cluster key. `now_s`: seconds since 1970.
pub(super) async fn check_operator_token(
    key_file: Option<&Path>,
    token: &str,
    now_s: u64,
) -> Result<(), AuthError> {
    let key = read_key(key_file.ok_or(AuthError::Invalid)?).await.map_err(|reason| {
        tracing::warn!(reason, "the cluster key cannot be used");
        AuthError::Invalid
    })?;
    if key.is_operator_token(token, now_s) { Ok(()) } else { Err(AuthError::Invalid) }
}
