//! Names a copy of a blob, and the unit in which copies are checked and sent.

use crate::digest::Digest;
use crate::upload::UploadId;

/// Bytes in a leaf, the part of a blob that one hash of its hash tree covers. The last leaf may be shorter. A power of
/// two, as BLAKE3 subtrees require.
pub const LEAF_SIZE: u64 = 256 * 1024;

/// Returns how many leaves a blob of `size` bytes has; at least one.
pub fn leaf_count(size: u64) -> u64 {
    size.div_ceil(LEAF_SIZE).max(1)
}

/// Identifies one copy of a blob: the result of an upload, and the content of a blob's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobCopy {
    pub digest: Digest,
    /// Length in bytes.
    pub size: u64,
    /// Id of the upload that the copy came from.
    pub generation: UploadId,
    /// BLAKE3 hash of the content, which is the root of its piece list.
    pub pieces_root: [u8; 32],
}
