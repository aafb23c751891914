//! JSON documents of join tokens, with which new nodes join the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::node_role::NodeKind;
use crate::repository_pattern::RepositoryPattern;
use crate::tls_name::TlsNames;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenRequest {
    pub ttl_seconds: u64,
    /// Kind of the node that joins with the token.
    pub kind: NodeKind,
    /// Edges only: the repositories that the edge may know, such as `team/*`. Empty: all. A pattern applies to the
    /// default registry unless it names another one, as in `ACCOUNT/REGION/team/*`.
    #[serde(default)]
    pub repositories: Vec<String>,
    /// Whether an edge with `repositories` gets the password hashes of administrators. All other nodes always do.
    #[serde(default)]
    pub admin_passwords: bool,
    /// Edges only: the names for which the edge gets a certificate from the cluster's own authority.
    #[serde(default)]
    pub tls_names: TlsNames,
}

/// New join token. The secret is shown only in this response.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct IssuedJoinToken {
    /// Id for revoking the token; not secret.
    pub id: String,
    /// Value for `shoal serve --join`.
    pub token: String,
    pub expires_ms: u64,
}

/// Join token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenInfo {
    pub id: String,
    /// Kind of the node that joins with the token.
    pub kind: NodeKind,
    pub created_ms: u64,
    pub expires_ms: u64,
    pub is_expired: bool,
    /// Id of the node that joined with the token.
    pub used_by: Option<String>,
    /// Edges only: the repositories that the edge may know. Empty: all.
    #[serde(default)]
    pub repositories: Vec<RepositoryPattern>,
    /// Whether the node is an edge that gets no password hashes of administrators.
    #[serde(default)]
    pub withholds_admin_passwords: bool,
    /// Edges only: the names for which the edge gets a certificate from the cluster's own authority.
    #[serde(default)]
    pub tls_names: TlsNames,
}

/// All stored join tokens, sorted by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokens {
    pub tokens: Vec<JoinTokenInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenRevoked {
    pub id: String,
}
