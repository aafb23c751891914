//! Records of the tokens with which nodes join the cluster.

use proto::identity::NodeId;
use proto::repository_pattern::RepositoryPattern;
use proto::tls_name::TlsNames;
use proto::wire::record as wire;

use super::Record;
use super::node::NodeKind;
use crate::codec::message;

/// Secret with which one node can join.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinTokenRecord {
    /// SHA-256 of the secret, which is 32 random bytes.
    pub secret_hash: [u8; 32],
    pub expires_ms: u64,
    /// Kind of the node that joins.
    pub kind: NodeKind,
    /// Node that has joined with the token.
    pub used_by: Option<NodeId>,
    pub created_ms: u64,
    /// Repositories that the node may access, see [`super::NodeRecord::repositories`].
    pub repositories: Vec<RepositoryPattern>,
    /// See [`super::NodeRecord::withholds_admin_passwords`].
    pub withholds_admin_passwords: bool,
    /// See [`super::NodeRecord::tls_names`].
    pub tls_names: TlsNames,
}

impl std::fmt::Debug for JoinTokenRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinTokenRecord")
            .field("expires_ms", &self.expires_ms)
            .field("kind", &self.kind)
            .field("used_by", &self.used_by)
            .finish_non_exhaustive()
    }
}

message!(
    JoinTokenRecord = JoinToken {
        secret_hash,
        expires_ms,
        kind,
        used_by,
        created_ms,
        repositories,
        withholds_admin_passwords,
        tls_names
    }
);

impl Record for JoinTokenRecord {
    type Wire = wire::JoinToken;

    const VERSION: u8 = 4;

    fn version(&self) -> u8 {
        if !self.tls_names.is_empty() {
            Self::VERSION
        } else if self.withholds_admin_passwords {
            3
        } else {
            1 + u8::from(!self.repositories.is_empty())
        }
    }
}
