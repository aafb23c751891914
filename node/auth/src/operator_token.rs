//! Tokens that operators make with the cluster key.

use std::path::Path;

use member::cluster_key::read_key;

use crate::error::AuthError;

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
