//! Computes and checks piece lists, which let a node verify parts of a blob without reading all of it.
//!
//! BLAKE3 is itself a hash tree. A *leaf* is one aligned [`LEAF_SIZE`] of the blob, and its entry in the piece list is
//! the BLAKE3 chaining value of that subtree. The *pieces root* is the plain BLAKE3 hash of the blob, as `b3sum` prints
//! it. The root is stored in the blob's record and proves a list from any source. A blob of at most one leaf has no
//! list, because the root checks it. This module does no IO.

use blake3::hazmat::{self, ChainingValue, HasherExt as _, Mode};
pub(crate) use proto::blob::{LEAF_SIZE, leaf_count};

/// Bytes of one entry of a piece list.
pub(crate) const ENTRY_SIZE: u64 = 32;

/// Returns the length of leaf `index` of a blob of `size` bytes; `None` if the leaf does not exist.
pub(crate) fn leaf_len(size: u64, index: u64) -> Option<usize> {
    let rest = size.checked_sub(index.checked_mul(LEAF_SIZE)?)?;
    (index < leaf_count(size)).then_some(usize::try_from(rest.min(LEAF_SIZE)).ok()?)
}

/// Whether a blob of `size` bytes has a piece list.
pub(crate) fn has_list(size: u64) -> bool {
    size > LEAF_SIZE
}

/// Computes the piece list and the root of content that arrives in parts of any length. Uses constant memory.
#[derive(Clone)]
pub struct PieceHasher {
    /// Boxed, because each future of an upload would otherwise hold several copies of its 2 KiB.
    leaf: Box<blake3::Hasher>,
    leaf_bytes: u64,
    tree: Tree,
}

impl Default for PieceHasher {
    fn default() -> Self {
        Self::new()
    }
}

impl PieceHasher {
    pub(crate) fn new() -> Self {
        Self { leaf: Box::default(), leaf_bytes: 0, tree: Tree::default() }
    }

    /// Number of entries appended to lists so far.
    pub(crate) fn entries(&self) -> u64 {
        self.tree.leaves
    }

    /// Adds content, and appends the entries of completed leaves to `list`. A leaf is complete only when more content
    /// follows, because the only leaf of a blob is hashed as a root.
    pub fn update(&mut self, mut part: &[u8], list: &mut Vec<u8>) {
        while !part.is_empty() {
            if self.leaf_bytes == LEAF_SIZE {
                self.complete_leaf(list);
            }
            let room = usize::try_from(LEAF_SIZE - self.leaf_bytes).unwrap_or(usize::MAX);
            let (now, rest) = part.split_at(room.min(part.len()));
            self.leaf.update(now);
            self.leaf_bytes += now.len() as u64;
            part = rest;
        }
    }

    /// Appends the last entry, if the blob has a list, and returns the root.
    pub fn finish(mut self, list: &mut Vec<u8>) -> [u8; 32] {
        if self.tree.leaves == 0 {
            return *self.leaf.finalize().as_bytes();
        }
        let last = self.leaf.finalize_non_root();
        list.extend_from_slice(&last);
        self.tree.root(last)
    }

    fn complete_leaf(&mut self, list: &mut Vec<u8>) {
        let value = self.leaf.finalize_non_root();
        list.extend_from_slice(&value);
        self.tree.push(value);
        // A new hasher, because `reset` in blake3 1.8 keeps the input offset, which makes the next call panic.
        *self.leaf = blake3::Hasher::new();
        self.leaf.set_input_offset(self.tree.leaves * LEAF_SIZE);
        self.leaf_bytes = 0;
    }
}

/// The incomplete right side of the hash tree: one complete subtree for each bit set in `leaves`.
#[derive(Clone, Default)]
struct Tree {
    leaves: u64,
    subtrees: Vec<ChainingValue>,
}

impl Tree {
    /// Adds a leaf that is not the last one.
    fn push(&mut self, mut value: ChainingValue) {
        self.leaves += 1;
        for _ in 0..self.leaves.trailing_zeros() {
            let Some(left) = self.subtrees.pop() else { break };
            value = hazmat::merge_subtrees_non_root(&left, &value, Mode::Hash);
        }
        self.subtrees.push(value);
    }

    /// Adds the last of several leaves and returns the root.
    fn root(&mut self, mut value: ChainingValue) -> [u8; 32] {
        while self.subtrees.len() > 1 {
            let Some(left) = self.subtrees.pop() else { break };
            value = hazmat::merge_subtrees_non_root(&left, &value, Mode::Hash);
        }
        match self.subtrees.pop() {
            Some(left) => *hazmat::merge_subtrees_root(&left, &value, Mode::Hash).as_bytes(),
            None => value,
        }
    }
}

/// A piece list that was proven by its root.
pub struct PieceList {
    size: u64,
    root: [u8; 32],
    entries: Vec<ChainingValue>,
}

impl PieceList {
    /// Proves `list` against the root of a blob of `size` bytes. The list is empty for a blob of one leaf. Returns
    /// `None` if the list does not belong to this blob.
    pub fn prove(size: u64, root: [u8; 32], list: &[u8]) -> Option<Self> {
        let (entries, rest) = list.as_chunks::<32>();
        if !has_list(size) {
            return list.is_empty().then_some(Self { size, root, entries: Vec::new() });
        }
        let (last, before) = entries.split_last()?;
        if !rest.is_empty() || entries.len() as u64 != leaf_count(size) {
            return None;
        }
        let mut tree = Tree::default();
        before.iter().for_each(|value| tree.push(*value));
        (tree.root(*last) == root).then(|| Self { size, root, entries: entries.to_vec() })
    }

    /// Returns the list in the form that [`PieceList::prove`] takes.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.entries.as_flattened().to_vec()
    }

    /// Whether this is the list of a blob with this size and root.
    pub(crate) fn is_of(&self, size: u64, root: [u8; 32]) -> bool {
        self.size == size && self.root == root
    }

    /// Whether `content` is leaf `index` of the blob.
    pub fn matches(&self, index: u64, content: &[u8]) -> bool {
        if self.entries.is_empty() {
            return index == 0 && blake3::hash(content) == self.root;
        }
        let expected = usize::try_from(index).ok().and_then(|index| self.entries.get(index));
        let mut hasher = blake3::Hasher::new();
        hasher.set_input_offset(index * LEAF_SIZE);
        hasher.update(content);
        expected == Some(&hasher.finalize_non_root())
    }

    /// Memory use in bytes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.entries.len() * size_of::<ChainingValue>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn hash_in_parts(content: &[u8], part: usize) -> (Vec<u8>, [u8; 32]) {
        let mut hasher = PieceHasher::new();
        let mut list = Vec::new();
        content.chunks(part).for_each(|part| hasher.update(part, &mut list));
        let root = hasher.finish(&mut list);
        (list, root)
    }

    fn content(size: usize) -> Vec<u8> {
        (0..size).map(|at| (at / 7 % 251) as u8).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        #[test]
        fn the_root_is_the_blake3_hash_and_proves_the_list(
            leaves in 0_usize..9, extra in -2_isize..3, part in 1_usize..600_000
        ) {
            let size = (leaves * LEAF_SIZE as usize).saturating_add_signed(extra);
            let content = content(size);
            let (list, root) = hash_in_parts(&content, part);
            prop_assert_eq!(root, *blake3::hash(&content).as_bytes());
            let proven = PieceList::prove(size as u64, root, &list).expect("an honest list is proven");
            for (index, leaf) in content.chunks(LEAF_SIZE as usize).enumerate() {
                prop_assert!(proven.matches(index as u64, leaf));
                prop_assert!(!proven.matches(index as u64 + 1, leaf));
            }
        }

        #[test]
        fn a_changed_list_or_leaf_is_noticed(size in 1_usize..1_200_000, at: prop::sample::Index, bit in 0_u8..8) {
            let mut content = content(size);
            let (mut list, root) = hash_in_parts(&content, 100_000);
            let proven = PieceList::prove(size as u64, root, &list).expect("an honest list is proven");
            let at_content = at.index(size);
            content[at_content] ^= 1 << bit;
            let index = at_content as u64 / LEAF_SIZE;
            let leaf = content.chunks(LEAF_SIZE as usize).nth(index as usize).expect("the leaf exists");
            prop_assert!(!proven.matches(index, leaf));
            if list.is_empty() {
                list.push(0);
            } else {
                let at_list = at.index(list.len());
                list[at_list] ^= 1 << bit;
            }
            prop_assert!(PieceList::prove(size as u64, root, &list).is_none());
        }
    }

    #[test]
    fn an_empty_blob_has_the_hash_of_nothing() {
        let (list, root) = hash_in_parts(&[], 1);
        assert!(list.is_empty());
        let proven = PieceList::prove(0, root, &list).expect("an empty list belongs to it");
        assert!(proven.matches(0, &[]));
        assert!(!proven.matches(0, b"x"));
    }
}
