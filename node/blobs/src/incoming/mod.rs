//! Receives copies from other nodes, leaf by leaf in any order.
//!
//! First the piece list arrives and is proven by the root in the blob's record. Leaves that the file already has are
//! then checked against the list. Every further leaf is checked *before* it is written, so a partial file contains only
//! correct leaves and holes, and its leaves can already be served. The module [`speculative_copy`] writes files that
//! later become incoming copies. This module never uses the network and does not choose the nodes to fetch from.

mod resume;
mod speculative_copy;
mod table;
mod transfer;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::upload::UploadId;

use crate::error::BlobError;
use crate::pieces::LEAF_SIZE;

pub use speculative_copy::SpeculativeCopy;
pub(crate) use table::IncomingCopies;
use transfer::Transfer;

/// A copy that is being received. Clones share it. When the last one is dropped, the files stay, so that it can be
/// continued.
#[derive(Clone)]
pub struct IncomingCopy {
    copies: Arc<IncomingCopies>,
    transfer: Arc<Transfer>,
}

impl IncomingCopy {
    /// Identifies the copy that [`IncomingCopy::finish`] will produce.
    pub fn copy(&self) -> &BlobCopy {
        &self.transfer.copy
    }

    /// Returns the proven piece list, in the form of [`crate::Reader::piece_list`]; `None` before it arrived.
    pub fn piece_list(&self) -> Option<Vec<u8>> {
        self.transfer.list().map(|list| list.to_bytes())
    }

    /// Whether the copy can receive leaves: it is neither finished nor replaced by a copy that a client pushed to this
    /// node.
    pub fn is_open(&self) -> bool {
        self.transfer.is_open()
    }

    /// Returns how many leaves are missing.
    pub fn missing(&self) -> u64 {
        self.transfer.missing()
    }

    /// Whether the copy has leaf `index`.
    pub fn has(&self, index: u64) -> bool {
        self.transfer.has(index)
    }

    /// Returns a bitmap of the leaves that the copy has: leaf i is bit i % 64 of word i / 64.
    pub fn leaf_bitmap(&self) -> Vec<u64> {
        self.transfer.state.lock().leaf_bitmap.clone()
    }

    /// Stores the piece list if the root proves it. Does nothing if the copy already has one.
    ///
    /// # Errors
    /// [`BlobError::WrongPiece`], and nothing is stored; [`BlobError::Full`], [`BlobError::VolumeFailed`]. Dropping the
    /// future is safe: the work continues.
    pub async fn put_list(&self, list: Bytes) -> Result<(), BlobError> {
        let (copies, transfer) = (Arc::clone(&self.copies), Arc::clone(&self.transfer));
        self.copies.disk.blocking(move || transfer.put_list(&copies.disk, &list)).await
    }

    /// Checks a whole leaf, and writes it unless the copy already has it. Calls can run in parallel. Not durable before
    /// [`IncomingCopy::finish`].
    ///
    /// # Errors
    /// As [`IncomingCopy::put_list`]; [`BlobError::Incomplete`] before the piece list arrived; [`BlobError::Missing`]
    /// after a pushed copy took the place of this one. Dropping the future is safe: the work continues.
    pub async fn put_leaf(&self, index: u64, content: Bytes) -> Result<(), BlobError> {
        // Space is not reserved, so other writes may have taken it.
        let began = Instant::now();
        loop {
            let (copies, transfer, content) =
                (Arc::clone(&self.copies), Arc::clone(&self.transfer), content.clone());
            match self.copies.disk.blocking(move || transfer.put_leaf(&copies.disk, index, &content)).await {
                Err(BlobError::Full) if self.copies.disk.volume.wait_for_eviction(began).await => {}
                done => return done,
            }
        }
    }

    /// Reads leaf `index` and checks it again, for sending it to another node; `None` if the copy does not have it.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] if the leaf changed on the disk; it is then missing again. Dropping the future is safe.
    pub async fn leaf(&self, index: u64) -> Result<Option<Bytes>, BlobError> {
        if !self.has(index) {
            return Ok(None);
        }
        let transfer = Arc::clone(&self.transfer);
        self.copies.disk.blocking(move || transfer.read_leaf(index)).await.map(Some)
    }

    /// Moves the copy to its final name and replaces an existing file. File, piece list and directory are synced before
    /// this returns. Further calls return the same copy, and this handle can still serve its leaves.
    ///
    /// # Errors
    /// [`BlobError::Incomplete`]; [`BlobError::VolumeFailed`]; [`BlobError::Missing`] after a pushed copy took the
    /// place of this one. Dropping the future is safe: the work continues.
    pub async fn finish(&self) -> Result<BlobCopy, BlobError> {
        let this = self.clone();
        self.copies.disk.blocking(move || this.finish_blocking()).await
    }

    fn finish_blocking(&self) -> Result<BlobCopy, BlobError> {
        let copy = self.transfer.finish(&self.copies.disk)?;
        self.copies.remove(&self.transfer);
        Ok(copy)
    }
}

/// See [`crate::BlobStore::receive`].
pub(crate) async fn receive(copies: &Arc<IncomingCopies>, copy: BlobCopy) -> Result<IncomingCopy, BlobError> {
    let began = Instant::now();
    loop {
        let beginning = Arc::clone(copies);
        match copies.disk.blocking(move || begin(beginning, copy)).await {
            Err(BlobError::Full) if copies.disk.volume.wait_for_eviction(began).await => {}
            done => return done,
        }
    }
}

/// See [`crate::BlobStore::write_small`]. Blocks.
pub(crate) fn write_whole(
    copies: Arc<IncomingCopies>,
    copy: BlobCopy,
    content: &[u8],
) -> Result<(), BlobError> {
    if Arc::clone(&copies.disk).open_if_exists(copy)?.is_some() {
        return Ok(());
    }
    let incoming = begin(copies, copy)?;
    incoming.transfer.put_leaf(&incoming.copies.disk, 0, content)?;
    incoming.finish_blocking().map(drop)
}

/// Blocks.
fn begin(copies: Arc<IncomingCopies>, copy: BlobCopy) -> Result<IncomingCopy, BlobError> {
    copies.disk.volume.ensure_healthy()?;
    let transfer = copies.get_or_begin(copy);
    if transfer.copy != copy {
        return Err(BlobError::WrongPiece);
    }
    transfer.open(&copies.speculative)?;
    copies.disk.volume.check_space(transfer.missing().saturating_mul(LEAF_SIZE).min(copy.size))?;
    Ok(IncomingCopy { copies, transfer })
}

/// See [`crate::BlobStore::incoming`].
pub(crate) fn find(
    copies: &Arc<IncomingCopies>,
    digest: &Digest,
    generation: UploadId,
) -> Option<IncomingCopy> {
    let transfer = copies.get(&(*digest, generation)).filter(|transfer| transfer.is_open())?;
    Some(IncomingCopy { copies: Arc::clone(copies), transfer })
}

/// See [`crate::BlobStore::speculative_copy`].
pub(crate) async fn begin_speculative(
    copies: &Arc<IncomingCopies>,
    upload: UploadId,
) -> Result<SpeculativeCopy, BlobError> {
    copies.disk.volume.ensure_healthy()?;
    let starting = Arc::clone(copies);
    copies.disk.blocking(move || starting.speculative.begin(upload)).await
}
