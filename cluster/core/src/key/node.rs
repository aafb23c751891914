//! Keys of the cluster, its nodes, and the blobs with their copies. The table in [`crate::key`] shows the values.

use proto::digest::Digest;
use proto::identity::NodeId;

use crate::record::UploadQueue;

pub(crate) const CLUSTER: &[u8] = b"c";
pub(crate) const LOG_TIME: &[u8] = b"ctime";
/// Changes with each recall and each removal of one.
pub(crate) const SETTINGS_VERSION: &[u8] = b"crecalls";
pub(crate) const REWIND: &[u8] = b"crewind";
pub(crate) const PASSWORD_EXPIRY: &[u8] = b"cpasswords";
pub(crate) const BUCKET: &[u8] = b"cbucket";

/// Prefix of every [`node_key`] key. Its value is the public key of a node.
pub(crate) const NODE_KEYS: &[u8] = b"k";

pub(crate) fn node_key(node: NodeId) -> Vec<u8> {
    [NODE_KEYS, &node.get().to_be_bytes()].concat()
}

/// Prefix of every [`node`] key.
pub(crate) const NODES: &[u8] = b"n";

pub(crate) fn node(node: NodeId) -> Vec<u8> {
    [NODES, &node.get().to_be_bytes()].concat()
}

/// Prefix of every [`join_token`] key.
pub(crate) const JOIN_TOKENS: &[u8] = b"j";

pub(crate) fn join_token(token: &[u8; 16]) -> Vec<u8> {
    [JOIN_TOKENS, token.as_slice()].concat()
}

pub(crate) const LAYOUT: &[u8] = b"y";

/// Prefix of every [`blob`] key.
pub(crate) const BLOBS: &[u8] = b"b";

pub(crate) fn blob(digest: &Digest) -> Vec<u8> {
    [BLOBS, digest.to_bytes().as_slice()].concat()
}

/// Prefix of every [`copy`] key.
pub(crate) const COPIES: &[u8] = b"h";

/// Prefix of every [`copy`] key on a node.
pub(crate) fn copies(node: NodeId) -> Vec<u8> {
    [COPIES, &node.get().to_be_bytes()].concat()
}

pub(crate) fn copy(node: NodeId, digest: &Digest) -> Vec<u8> {
    [copies(node), digest.to_bytes()].concat()
}

/// Prefix of every [`invalid_copies`] key.
pub(crate) const INVALID_COPIES: &[u8] = b"v";

pub(crate) fn invalid_copies(node: NodeId) -> Vec<u8> {
    [INVALID_COPIES, &node.get().to_be_bytes()].concat()
}

/// Prefix of every [`too_few_copies`] key.
pub(crate) const TOO_FEW_COPIES: &[u8] = b"u";

pub(crate) fn too_few_copies(digest: &Digest) -> Vec<u8> {
    [TOO_FEW_COPIES, digest.to_bytes().as_slice()].concat()
}

/// Prefix of every [`in_one_region`] key.
pub(crate) const IN_ONE_REGION: &[u8] = b"1";

pub(crate) fn in_one_region(digest: &Digest) -> Vec<u8> {
    [IN_ONE_REGION, digest.to_bytes().as_slice()].concat()
}

/// Prefix of every [`waiting_blob`] key.
pub(crate) const WAITING_BLOBS: &[u8] = b"5";

pub(crate) fn waiting_blobs(queue: UploadQueue) -> Vec<u8> {
    [WAITING_BLOBS, &[queue as u8]].concat()
}

pub(crate) fn waiting_blob(queue: UploadQueue, digest: &Digest) -> Vec<u8> {
    [waiting_blobs(queue), digest.to_bytes()].concat()
}
