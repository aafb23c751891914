//! Credentials for other registries, and the tokens that were issued for them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;

/// Cached values of `Authorization` by token scope, with their expiry.
pub(crate) type TokenCache = Arc<Mutex<HashMap<String, (String, Instant)>>>;

/// User name that stands for the role of the machine at Amazon ECR. No name that a caller gives may have a colon.
pub const MACHINE_ROLE_USER: &str = ":machine-role";
/// Stands between the secret of a temporary access key and its session token. Secrets are in Base64.
pub(crate) const SESSION_SEPARATOR: char = ':';

/// Returns the password of a login that has a temporary access key for Amazon ECR.
pub fn temporary_secret(secret: &str, session_token: &str) -> String {
    format!("{secret}{SESSION_SEPARATOR}{session_token}")
}

/// Credentials for another registry.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub user: String,
    /// Password, or a token that is used as one.
    pub password: String,
    /// Host of the token server, if it is not the registry's own.
    pub realm: Option<String>,
}

impl Login {
    /// Returns the value of `Authorization` for Basic authentication (RFC 7617).
    pub fn basic(&self) -> String {
        format!("Basic {}", STANDARD.encode(format!("{}:{}", self.user, self.password)))
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}
