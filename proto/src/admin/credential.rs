//! JSON documents of credentials for other registries.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Request to store a login for another registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCredential {
    pub registry: Option<String>,
    /// Name of the credential. For a pull-through cache rule it begins with `ecr-pullthroughcache/`.
    pub name: String,
    /// The only server that receives the password: a host with an optional port, or a URL without a path.
    pub server: String,
    /// User name on that server.
    pub user: String,
    pub password: String,
    /// Host of the token service, if it is not the registry's own host.
    pub realm: Option<String>,
}

impl std::fmt::Debug for NewCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewCredential").field("name", &self.name).finish_non_exhaustive()
    }
}

/// All credentials of a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Credentials {
    /// Sorted by name.
    pub credentials: Vec<CredentialInfo>,
}

/// Credential without its password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CredentialInfo {
    pub name: String,
    /// Name in ECR's API (`credentialArn`).
    pub arn: String,
    /// URL of the only server that receives the password.
    pub server: String,
    /// User name on that server.
    pub user: String,
    /// Host of the token service, if it is not the registry's own host.
    pub realm: Option<String>,
    /// Time of the last change, milliseconds since 1970.
    pub changed_ms: u64,
}
