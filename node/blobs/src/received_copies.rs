//! Lists the copies that may have joined the cache, so that its size can be updated without listing all files.

use std::mem;

use parking_lot::Mutex;
use proto::blob::BlobCopy;

/// Maximum length of the list. It is normally emptied several times a second.
const CAPACITY: usize = 4096;

#[derive(Default)]
pub(crate) struct ReceivedCopies(Mutex<List>);

#[derive(Default)]
struct List {
    copies: Vec<BlobCopy>,
    has_overflowed: bool,
    /// Whether copies were taken that the size of the cache does not include yet.
    is_counting: bool,
}

impl ReceivedCopies {
    pub(crate) fn add(&self, copy: BlobCopy) {
        let mut list = self.0.lock();
        if list.copies.len() < CAPACITY {
            list.copies.push(copy);
        } else {
            list.has_overflowed = true;
        }
    }

    /// Empties the list. Returns `None` if it had overflowed.
    pub(crate) fn take(&self) -> Option<Vec<BlobCopy>> {
        let mut list = self.0.lock();
        let (copies, has_overflowed) = (mem::take(&mut list.copies), mem::take(&mut list.has_overflowed));
        list.is_counting |= !copies.is_empty();
        (!has_overflowed).then_some(copies)
    }

    /// Records that the size of the cache includes all copies that were taken.
    pub(crate) fn set_counted(&self) {
        self.0.lock().is_counting = false;
    }

    /// Whether the cache may be larger than its last count.
    pub(crate) fn has_uncounted(&self) -> bool {
        let list = self.0.lock();
        list.is_counting || !list.copies.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::{Algorithm, Digest};
    use proto::identity::NodeId;
    use proto::upload::UploadId;

    use super::*;

    fn copy() -> BlobCopy {
        let generation = UploadId::new(NodeId::new(1).expect("a valid id"), 1);
        BlobCopy { digest: Digest::of(Algorithm::Sha256, b""), size: 0, generation, pieces_root: [0; 32] }
    }

    #[test]
    fn a_copy_is_uncounted_until_the_count_after_it_was_taken() {
        let received = ReceivedCopies::default();
        received.add(copy());
        received.set_counted();
        assert!(received.has_uncounted());
        received.take();
        assert!(received.has_uncounted());
        received.set_counted();
        assert!(!received.has_uncounted());
    }

    #[test]
    fn an_overflow_is_reported_once() {
        let (received, copy) = (ReceivedCopies::default(), copy());
        (0..CAPACITY).for_each(|_| received.add(copy));
        assert_eq!(received.take(), Some(vec![copy; CAPACITY]));
        (0..CAPACITY + 2).for_each(|_| received.add(copy));
        assert_eq!((received.take(), received.take()), (None, Some(Vec::new())));
    }
}
