//! Fast checksums of leaves: XXH3 with 64 bits. They are only taken of bytes whose hashes are right, and are only kept
//! in memory. [`crate::verification_cache`] says when they replace the hashes.

use std::hash::Hasher as _;

use twox_hash::XxHash3_64;

use crate::pieces::LEAF_SIZE;

pub(crate) fn checksum(leaf: &[u8]) -> u64 {
    XxHash3_64::oneshot(leaf)
}

/// Computes the checksums of content that arrives in parts of any length. Needs 32 KiB for each GiB.
#[derive(Clone, Default)]
pub(crate) struct ChecksumHasher {
    complete: Vec<u64>,
    /// Leaf of which only a part has arrived, and the length of that part. Boxed, because futures hold copies.
    partial: Option<Box<(XxHash3_64, usize)>>,
}

impl ChecksumHasher {
    pub(crate) fn update(&mut self, mut part: &[u8]) {
        const LEAF_LEN: usize = LEAF_SIZE as usize;
        while !part.is_empty() {
            // The usual case, since an upload's buffers have whole leaves. In debug builds it is 30 times faster.
            if self.partial.is_none()
                && let Some((leaf, rest)) = part.split_at_checked(LEAF_LEN)
            {
                self.complete.push(checksum(leaf));
                part = rest;
                continue;
            }
            let (hasher, len) = &mut **self.partial.get_or_insert_default();
            let (now, rest) = part.split_at(part.len().min(LEAF_LEN - *len));
            hasher.write(now);
            *len += now.len();
            if *len == LEAF_LEN {
                self.complete_leaf();
            }
            part = rest;
        }
    }

    /// Returns the [`checksum`] of each leaf.
    pub(crate) fn finish(mut self) -> Vec<u64> {
        self.complete_leaf();
        self.complete
    }

    fn complete_leaf(&mut self) {
        self.complete.extend(self.partial.take().map(|partial| partial.0.finish()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::content;

    #[test]
    fn the_lengths_of_the_parts_do_not_matter() {
        let leaf = LEAF_SIZE as usize;
        for size in [0, 1, leaf, 2 * leaf + 1] {
            let content = content(size);
            let expected: Vec<u64> = content.chunks(leaf).map(checksum).collect();
            for part in [999, leaf, leaf + 1, 3 * leaf] {
                let mut hasher = ChecksumHasher::default();
                content.chunks(part).for_each(|part| hasher.update(part));
                assert_eq!(hasher.finish(), expected, "{size} bytes in parts of {part}");
            }
        }
    }
}
