//! Applies old log entries, and compares the state after each one with the state that the release that wrote it had. A
//! node that crashed applies such entries again, so every byte must be equal.
//!
//! `first_release.bin` was written by the `apply` of commit 695bd41 for random commands of every kind. It starts with a
//! new cluster, and continues with a cluster that was restored from the first one's backup.
//!
//! `rising_levels.bin` was written by the `apply` of commit 4963a307 for random commands about images, including the
//! retired ones. It has 12 clusters that start at levels from 7 to 19, and rise up to level 26.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must fail")]

use cluster_core::command::Batch;
use cluster_core::state;
use cluster_core::view::{MemoryView, ViewMut};
use proto::digest::{Algorithm, Digest};

/// Reads the fixture from its start.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> [u8; N] {
        let (array, rest) = self.0.split_first_chunk().unwrap();
        self.0 = rest;
        *array
    }

    fn bytes(&mut self) -> &'a [u8] {
        let length = u32::from_le_bytes(self.array()) as usize;
        let (bytes, rest) = self.0.split_at(length);
        self.0 = rest;
        bytes
    }

    /// Reads a whole state.
    fn state(&mut self) -> MemoryView {
        let mut view = MemoryView::default();
        for _ in 0..u32::from_le_bytes(self.array()) {
            let (key, value) = (self.bytes(), self.bytes());
            view.put(key.to_vec(), value.to_vec());
        }
        view
    }
}

/// Returns the start of the SHA-256 of all keys and values, each with its length.
fn checksum(view: &MemoryView) -> [u8; 8] {
    let mut all = Vec::new();
    for part in view.iter().flat_map(|(key, value)| [key, value]) {
        all.extend(u32::try_from(part.len()).unwrap().to_le_bytes());
        all.extend(part);
    }
    // The first byte names the algorithm.
    Digest::of(Algorithm::Sha256, &all).to_bytes()[1..9].try_into().unwrap()
}

#[test]
fn entries_of_the_first_release_have_the_same_effect() {
    replay(include_bytes!("first_release.bin"));
}

#[test]
fn old_entries_about_images_have_the_same_effect_at_each_level() {
    replay(include_bytes!("rising_levels.bin"));
}

fn replay(fixture: &[u8]) {
    let mut reader = Reader(fixture);
    let (mut view, mut count) = (MemoryView::default(), 0);
    while !reader.0.is_empty() {
        if reader.array() == *b"S" {
            view = reader.state();
            continue;
        }
        let index = u64::from_le_bytes(reader.array());
        let batch = Batch::decode(reader.bytes()).unwrap();
        state::apply(&mut view, index, batch.clone()).unwrap();
        assert_eq!(checksum(&view), reader.array(), "the state differs after entry {index}: {batch:?}");
        count += 1;
    }
    assert!(count > 200, "the fixture has only {count} entries");
}
