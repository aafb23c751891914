//! The node's ed25519 key. It is created at the first start, stored in a file that only the owner may read, and never
//! replicated.
//!
//! The node's id is derived from the key.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::encoding::AsBigEndian as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use runtime::data_dir::{make_private, write_private};

/// Name of the file in the data directory.
const FILE_NAME: &str = "node.key";
/// Largest key file that is read, in bytes.
const MAX_FILE_SIZE: u64 = 4096;

#[derive(Debug, thiserror::Error)]
pub enum NodeKeyError {
    #[error("cannot read or write the node's key {path}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "{path} is not this node's key (ed25519, PKCS#8): put back a copy of it, have this node join anew with an empty --data-dir, or restore the whole cluster from a backup"
    )]
    InvalidFile { path: PathBuf },
    #[error("others may read {path}: run chmod 600 on it")]
    InsecurePermissions { path: PathBuf },
    #[error("cannot create the node's key: the operating system returned no random bytes")]
    NoRandomBytes,
}

/// The node's key pair and the node id derived from it.
pub struct NodeKey {
    pkcs8: Vec<u8>,
    seed: [u8; 32],
    public: [u8; 32],
    node: NodeId,
}

impl NodeKey {
    /// Reads `node.key` in `dir`, or creates it at the first start. Blocks.
    pub fn open_or_create(dir: &Path) -> Result<Self, NodeKeyError> {
        let path = dir.join(FILE_NAME);
        let failed = |source| NodeKeyError::Io { path: path.clone(), source };
        if !path.try_exists().map_err(failed)? {
            let made = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new())
                .map_err(|_| NodeKeyError::NoRandomBytes)?;
            write_private(dir, FILE_NAME, made.as_ref()).map_err(failed)?;
        }
        Self::open(dir)
    }

    /// Reads `node.key` in `dir`. Blocks.
    pub fn open(dir: &Path) -> Result<Self, NodeKeyError> {
        let path = dir.join(FILE_NAME);
        let failed = |source| NodeKeyError::Io { path: path.clone(), source };
        let invalid = || NodeKeyError::InvalidFile { path: path.clone() };
        let meta = std::fs::symlink_metadata(&path).map_err(failed)?;
        if !meta.is_file() || meta.len() > MAX_FILE_SIZE {
            return Err(invalid());
        }
        if !make_private(&path, meta.permissions().mode()) {
            return Err(NodeKeyError::InsecurePermissions { path });
        }
        let pkcs8 = std::fs::read(&path).map_err(failed)?;
        let pair = Ed25519KeyPair::from_pkcs8(&pkcs8).map_err(|_| invalid())?;
        let mut public = [0; 32];
        public.copy_from_slice(pair.public_key().as_ref());
        let seed = pair.seed().and_then(|seed| seed.as_be_bytes()).map_err(|_| invalid())?;
        let seed = seed.as_ref().try_into().map_err(|_| invalid())?;
        let node = derive_node_id(&public).ok_or_else(invalid)?;
        Ok(Self { pkcs8, seed, public, node })
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the public key, by which other nodes identify this one.
    pub fn public(&self) -> [u8; 32] {
        self.public
    }

    /// Returns the 32 bytes of the secret key, which libp2p needs.
    pub fn seed(&self) -> [u8; 32] {
        self.seed
    }

    /// Returns the key pair as PKCS#8 DER.
    pub fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }
}

impl std::fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeKey").field("node", &self.node).finish_non_exhaustive()
    }
}

/// Derives the id of the node with this public key: the first eight bytes of its SHA-256 hash.
pub fn derive_node_id(public: &[u8; 32]) -> Option<NodeId> {
    let hash = Digest::of(Algorithm::Sha256, public);
    let first: [u8; 8] = hash.hash().get(..8)?.try_into().ok()?;
    NodeId::new(u64::from_be_bytes(first))
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;

    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn the_key_is_made_once_and_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = NodeKey::open_or_create(dir.path()).expect("made");
        let second = NodeKey::open_or_create(dir.path()).expect("read");
        assert_eq!((first.node(), first.seed()), (second.node(), second.seed()));
    }

    #[test]
    fn a_key_that_ring_has_written_opens_unless_it_is_damaged() {
        let dir = tempfile::tempdir().expect("a directory");
        let text = "MFECAQEwBQYDK2VwBCIEIE3u3NzZT8lqTVue3gMuXtgPYQgx5DN2HNZz\
                    uoekjmyOgSEAivtNBdfEoo5cbfraotrXyJAPQJgiQbGZjmiziU2iWwc=";
        let mut stored = STANDARD.decode(text).expect("base64");
        write_private(dir.path(), FILE_NAME, &stored).expect("written");
        let key = NodeKey::open(dir.path()).expect("read");
        assert_eq!((&key.seed()[..], &key.public()[..]), (&stored[16..48], &stored[51..]));
        stored[16] ^= 1;
        std::fs::write(dir.path().join(FILE_NAME), stored).expect("written");
        assert!(matches!(NodeKey::open(dir.path()), Err(NodeKeyError::InvalidFile { .. })));
    }

    #[test]
    fn a_lost_foreign_or_readable_key_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(matches!(NodeKey::open(dir.path()), Err(NodeKeyError::Io { .. })));
        NodeKey::open_or_create(dir.path()).expect("made");
        let path = dir.path().join("node.key");
        std::fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("changed");
        assert!(matches!(NodeKey::open(dir.path()), Err(NodeKeyError::InsecurePermissions { .. })));
        std::fs::set_permissions(&path, Permissions::from_mode(0o660)).expect("changed");
        NodeKey::open(dir.path()).expect("the group of a volume loses its permissions");
        let mode = std::fs::metadata(&path).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        std::fs::write(&path, b"no key").expect("written");
        assert!(matches!(NodeKey::open(dir.path()), Err(NodeKeyError::InvalidFile { .. })));
    }
}
