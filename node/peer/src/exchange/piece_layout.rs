//! Divides a blob into leaves and pieces, and stores sets of leaves.
//!
//! A *leaf* is 256 KiB, the unit that is checked, stored and sent. A *piece* is a run of leaves, the unit in which a
//! fetch chooses what to request next. A *block* is an eighth of a piece, but at least one leaf. The *piece list* has
//! the hash of each leaf.

use std::ops::Range;

pub use proto::blob::LEAF_SIZE;
use proto::blob::leaf_count;

/// Maximum size of a piece, and of the leaves in one request, in bytes.
pub const MAX_PIECE_SIZE: u64 = 8 * 1024 * 1024;

/// Number of pieces into which a large blob is divided at least.
const MIN_PIECES: u64 = 256;

/// Division of a blob into leaves and pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PieceLayout {
    size: u64,
    piece_leaves: u64,
}

impl PieceLayout {
    /// Returns the layout of a blob of `size` bytes. A piece has size/256 bytes, rounded up to a power of two, from 256
    /// KiB to 8 MiB.
    pub fn of(size: u64) -> Self {
        let piece = (size / MIN_PIECES).clamp(LEAF_SIZE, MAX_PIECE_SIZE).next_power_of_two();
        Self { size, piece_leaves: piece / LEAF_SIZE }
    }

    /// Length of the blob in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Number of leaves; at least one.
    pub fn leaves(&self) -> u64 {
        leaf_count(self.size)
    }

    /// Number of leaves in a piece; the last piece may have fewer.
    pub fn piece_leaves(&self) -> u64 {
        self.piece_leaves
    }

    /// Number of leaves that are requested together if possible: an eighth of a piece. Saves requests for large blobs.
    pub(super) fn block_leaves(&self) -> u64 {
        (self.piece_leaves / 8).max(1)
    }

    /// Number of pieces; at least one.
    pub fn pieces(&self) -> u64 {
        self.leaves().div_ceil(self.piece_leaves)
    }

    /// Returns the leaves of a piece.
    pub fn piece(&self, piece: u64) -> Range<u64> {
        let start = piece * self.piece_leaves;
        start..(start + self.piece_leaves).min(self.leaves())
    }

    /// Returns the piece that contains a leaf.
    pub fn piece_of(&self, leaf: u64) -> u64 {
        leaf / self.piece_leaves
    }

    /// Returns the length of a run of leaves in bytes.
    pub fn bytes(&self, leaves: &Range<u64>) -> u64 {
        (leaves.end * LEAF_SIZE).min(self.size).saturating_sub(leaves.start * LEAF_SIZE)
    }

    /// Length of the piece list in bytes.
    pub fn list_bytes(&self) -> u64 {
        if self.has_list() { self.leaves() * 32 } else { 0 }
    }

    /// Whether the blob has a piece list. A blob of one leaf is checked against its root hash.
    pub fn has_list(&self) -> bool {
        self.size > LEAF_SIZE
    }
}

/// A set of leaves (or pieces) of one blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafSet {
    words: Vec<u64>,
    len: u64,
}

impl LeafSet {
    /// Returns an empty set for a blob of `len` leaves.
    pub fn none(len: u64) -> Self {
        let words = usize::try_from(len.div_ceil(64)).unwrap_or(usize::MAX);
        Self { words: vec![0; words], len }
    }

    /// Returns the set of all `len` leaves.
    pub fn all(len: u64) -> Self {
        let mut all = Self::none(len);
        all.words.fill(u64::MAX);
        all.clear_excess_bits();
        all
    }

    /// Converts a bitmap: leaf i is bit i % 64 of word i / 64. Missing words count as zero; bits past `len` are
    /// ignored.
    pub fn from_words(len: u64, words: &[u64]) -> Self {
        let mut leaves = Self::none(len);
        leaves.words.iter_mut().zip(words).for_each(|(to, from)| *to = *from);
        leaves.clear_excess_bits();
        leaves
    }

    /// Decodes a received bitmap: leaf i is bit i % 8 of byte i / 8. `None` if it is longer than `len` leaves need.
    pub fn from_bytes(len: u64, bytes: &[u8]) -> Option<Self> {
        if bytes.len() as u64 > len.div_ceil(8) {
            return None;
        }
        let mut leaves = Self::none(len);
        for (index, byte) in bytes.iter().enumerate() {
            leaves.words[index / 8] |= u64::from(*byte) << (index % 8 * 8);
        }
        leaves.clear_excess_bits();
        Some(leaves)
    }

    /// Encodes the set for [`LeafSet::from_bytes`].
    pub fn to_bytes(&self) -> Vec<u8> {
        let bytes = usize::try_from(self.len.div_ceil(8)).unwrap_or(usize::MAX);
        self.words.iter().flat_map(|word| word.to_le_bytes()).take(bytes).collect()
    }

    pub fn has(&self, index: u64) -> bool {
        let word = usize::try_from(index / 64).ok().and_then(|word| self.words.get(word));
        word.is_some_and(|word| word & (1 << (index % 64)) != 0)
    }

    /// Adds a leaf. Returns false if it was already in the set or is past the end.
    pub fn insert(&mut self, index: u64) -> bool {
        if index >= self.len || self.has(index) {
            return false;
        }
        self.words[(index / 64) as usize] |= 1 << (index % 64);
        true
    }

    pub(super) fn remove(&mut self, index: u64) {
        if let Some(word) = usize::try_from(index / 64).ok().and_then(|word| self.words.get_mut(word)) {
            *word &= !(1 << (index % 64));
        }
    }

    /// Divides the blob into runs of `run` leaves (a power of two up to 64). In each run, chooses one block of `block`
    /// leaves that are all in this set and, if given, in `other`. Prefers a block whose first leaf is in `better`.
    /// Calls `visit` with the first leaf of each chosen block. Starts at a position that depends on `from`, and ends
    /// when `visit` returns false.
    pub(super) fn visit_blocks(
        &self,
        (other, better): (Option<&Self>, &Self),
        (run, block): (u64, u64),
        from: u64,
        mut visit: impl FnMut(u64) -> bool,
    ) {
        let mask = if run < 64 { (1_u64 << run) - 1 } else { u64::MAX };
        let begin = usize::try_from(from % self.words.len().max(1) as u64).unwrap_or_default();
        let (before, after) = self.words.split_at(begin);
        let words = (begin..).zip(after).chain((0..).zip(before));
        for (index, word) in words {
            let word_of = |set: &Self| set.words.get(index).copied().unwrap_or_default();
            let mut rest = whole_blocks(word & other.map_or(u64::MAX, word_of), block);
            let better = word_of(better);
            while rest != 0 {
                let first = u64::from(rest.trailing_zeros());
                let within = mask << (first / run * run);
                let best = rest & within & better;
                let bit = if best == 0 { first } else { u64::from(best.trailing_zeros()) };
                if !visit(index as u64 * 64 + bit) {
                    return;
                }
                rest &= !within;
            }
        }
    }

    /// Returns how many leaves are in the set.
    pub fn count(&self) -> u64 {
        self.words.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    /// Returns how many leaves the blob has.
    pub fn blob_leaves(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    pub fn is_full(&self) -> bool {
        self.count() == self.len
    }

    /// Whether this set has a leaf that `other` lacks.
    pub(super) fn exceeds(&self, other: &Self) -> bool {
        self.words.iter().zip(&other.words).any(|(own, other)| own & !other != 0)
    }

    /// Returns the leaves in order.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        self.iter_without(None)
    }

    /// Returns the leaves that are not in `other`, in order.
    pub(super) fn iter_without(&self, other: Option<&Self>) -> impl Iterator<Item = u64> {
        self.words.iter().enumerate().flat_map(move |(index, word)| {
            let other = other.and_then(|other| other.words.get(index)).copied().unwrap_or_default();
            let mut rest = word & !other;
            std::iter::from_fn(move || {
                let bit = rest.trailing_zeros();
                rest &= rest.checked_sub(1)?;
                Some(index as u64 * 64 + u64::from(bit))
            })
        })
    }

    /// Returns the leaves that are not in `other`, as a set.
    pub fn without(&self, other: &Self) -> Self {
        let words = self.words.iter().zip(&other.words).map(|(own, other)| own & !other);
        Self { words: words.collect(), len: self.len }
    }

    fn clear_excess_bits(&mut self) {
        let past = self.len % 64;
        if let Some(last) = self.words.last_mut().filter(|_| past > 0) {
            *last &= (1 << past) - 1;
        }
    }
}

/// Returns a word in which a bit is set if the aligned block of `block` bits (a power of two) that starts there is
/// complete.
fn whole_blocks(word: u64, block: u64) -> u64 {
    let (mut all, mut width) = (word, 1);
    while width < block {
        all &= all >> width;
        width *= 2;
    }
    // A mask with one bit for each block: 2^64-1 divided by 2^block-1.
    if block < 64 { all & (u64::MAX / ((1 << block) - 1)) } else { all & 1 }
}

#[cfg(test)]
#[path = "leaves_test.rs"]
mod tests;
