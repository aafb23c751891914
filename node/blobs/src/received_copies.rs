//! Lists the copies that have arrived from other nodes, so that the size of the cache can be updated without listing
//! all files.

use parking_lot::Mutex;
use proto::blob::BlobCopy;

/// Most copies in the list. It is normally emptied several times a second.
const CAPACITY: usize = 4096;

/// `None`: more than [`CAPACITY`] copies have arrived.
pub(crate) struct ReceivedCopies(Mutex<Option<Vec<BlobCopy>>>);

impl ReceivedCopies {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }

    pub(crate) fn add(&self, copy: BlobCopy) {
        let mut list = self.0.lock();
        match list.as_mut() {
            Some(copies) if copies.len() < CAPACITY => copies.push(copy),
            _ => *list = None,
        }
    }

    /// Empties the list. Returns `None` if it had overflowed.
    pub(crate) fn take(&self) -> Option<Vec<BlobCopy>> {
        self.0.lock().replace(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::{Algorithm, Digest};
    use proto::identity::NodeId;
    use proto::upload::UploadId;

    use super::*;

    #[test]
    fn an_overflow_is_reported_once() {
        let generation = UploadId::new(NodeId::new(1).expect("a valid id"), 1);
        let copy = BlobCopy {
            digest: Digest::of(Algorithm::Sha256, b""),
            size: 0,
            generation,
            pieces_root: [0; 32],
        };
        let received = ReceivedCopies::new();
        (0..CAPACITY).for_each(|_| received.add(copy));
        assert_eq!(received.take(), Some(vec![copy; CAPACITY]));
        (0..CAPACITY + 2).for_each(|_| received.add(copy));
        assert_eq!((received.take(), received.take()), (None, Some(Vec::new())));
    }
}
