//! The readers of a fetch, and the checked leaves that wait for them in memory. Other leaves are read from the disk and
//! checked again: those that no reader needs soon, those that waited too long, and those for which there was no slot.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Maximum number of leaves that wait for readers, in all fetches together: 16 MiB.
pub(super) const MAX_WAITING_LEAVES: usize = 64;

/// Time after which a waiting leaf is freed. This is checked at the same interval, so a leaf can stay twice as long.
/// The limit is needed because a client may pause for an hour while others need the slots, and because a leaf's hash
/// check is valid for one minute only.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Readers {
    next_id: u64,
    /// Leaves that each reader still needs, by reader id.
    needed: BTreeMap<u64, Range<u64>>,
    waiting: BTreeMap<u64, WaitingLeaf>,
}

struct WaitingLeaf {
    bytes: Bytes,
    since: Instant,
    _slot: OwnedSemaphorePermit,
}

impl Readers {
    /// Returns the id of a new reader.
    pub(super) fn add(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Returns the leaves that each reader still needs, by reader id.
    pub(super) fn needed(&self) -> &BTreeMap<u64, Range<u64>> {
        &self.needed
    }

    /// Records which leaves a reader still needs. Frees the leaves that no reader needs soon.
    pub(super) fn set_needed(&mut self, reader: u64, leaves: Range<u64>) {
        if leaves.is_empty() {
            self.needed.remove(&reader);
        } else {
            self.needed.insert(reader, leaves);
        }
        let needed = &self.needed;
        self.waiting.retain(|leaf, _| is_needed_soon(needed, *leaf));
    }

    /// Keeps a checked leaf in memory if a reader needs it soon and one of the `slots` is free.
    pub(super) fn offer(&mut self, leaf: u64, bytes: Bytes, slots: &Arc<Semaphore>) {
        if is_needed_soon(&self.needed, leaf)
            && let Ok(_slot) = Arc::clone(slots).try_acquire_owned()
        {
            self.waiting.insert(leaf, WaitingLeaf { bytes, since: Instant::now(), _slot });
        }
    }

    /// Frees the leaves that have waited for `time` or longer.
    pub(super) fn free_after(&mut self, time: Duration) {
        self.waiting.retain(|_, leaf| leaf.since.elapsed() < time);
    }

    /// Returns a leaf if it is in memory.
    pub(super) fn leaf(&self, leaf: u64) -> Option<Bytes> {
        self.waiting.get(&leaf).map(|leaf| leaf.bytes.clone())
    }
}

fn is_needed_soon(needed: &BTreeMap<u64, Range<u64>>, leaf: u64) -> bool {
    needed.values().any(|leaves| leaves.contains(&leaf) && leaf - leaves.start < MAX_WAITING_LEAVES as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_wait_until_the_last_reader_that_needs_them_soon_has_them() {
        let (mut readers, slots) = (Readers::default(), Arc::new(Semaphore::new(2)));
        let leaf = Bytes::from_static(b"leaf");
        readers.offer(0, leaf.clone(), &slots);
        assert_eq!(readers.leaf(0), None, "nobody reads");

        let [first, second] = [readers.add(), readers.add()];
        readers.set_needed(first, 0..1000);
        readers.set_needed(second, 1..1000);
        for index in [MAX_WAITING_LEAVES as u64 + 1, 1000, 1, 2, 3] {
            readers.offer(index, leaf.clone(), &slots);
        }
        let in_memory =
            |readers: &Readers| (0..=1000).filter(|index| readers.leaf(*index).is_some()).collect::<Vec<_>>();
        assert_eq!(in_memory(&readers), [1, 2], "the others are not needed soon, or found no slot");

        readers.set_needed(second, 3..1000);
        assert_eq!(in_memory(&readers), [1, 2], "the first reader still needs them");
        readers.set_needed(first, 2..1000);
        assert_eq!((in_memory(&readers), slots.available_permits()), (vec![2], 1));
        readers.set_needed(first, 0..0);
        assert_eq!((in_memory(&readers), slots.available_permits()), (vec![], 2));
    }

    #[test]
    fn leaves_that_waited_too_long_free_their_slots() {
        let (mut readers, slots) = (Readers::default(), Arc::new(Semaphore::new(1)));
        let reader = readers.add();
        readers.set_needed(reader, 0..9);
        readers.offer(0, Bytes::from_static(b"leaf"), &slots);
        readers.free_after(Duration::from_secs(3600));
        assert!(readers.leaf(0).is_some());
        readers.free_after(Duration::ZERO);
        assert_eq!((readers.leaf(0), slots.available_permits()), (None, 1));
    }
}
