//! Cache for recently read or written copies: the verified piece list of each, when each of its blocks was checked, and
//! the checksums of its leaves. In memory, with a limit on entries and bytes. Accesses files only with `fstat`.
//!
//! A leaf is hashed with BLAKE3 when it arrives, or at its first check. While the file's time stamps stay the same,
//! later checks only have to find damage by faulty hardware. So they compare a checksum that is several times faster.

use std::fs::{File, Metadata};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lru::LruCache;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::upload::UploadId;

use crate::file::unix_millis;
use crate::pieces::{LEAF_SIZE, PieceList};

/// Bytes that are checked together; a multiple of the leaf size.
pub const VERIFY_BLOCK_SIZE: u64 = 1024 * 1024;
const LEAVES_PER_BLOCK: usize = (VERIFY_BLOCK_SIZE / LEAF_SIZE) as usize;

/// Checksums of the leaves of one block. Those past the end of the blob are 0.
pub(crate) type LeafChecksums = [u64; LEAVES_PER_BLOCK];

/// How long a check is valid while the file's time stamps do not change. Time stamps do not reveal damage of the disk,
/// which reaches clients once the kernel has evicted the pages and read them again.
const VERIFICATION_TTL: Duration = Duration::from_secs(60);

/// Kernels update time stamps in ticks of up to 10 ms. A file changed this recently could change again without a new
/// time stamp, so its checks are not cached.
const TIMESTAMP_GRANULARITY: Duration = Duration::from_millis(20);

const MAX_COPIES: NonZeroUsize = NonZeroUsize::new(4096).expect("not zero");
/// Maximum number of copies whose time of last use is cached. For other copies, the file's time stamp is used.
const MAX_LAST_USES: NonZeroUsize = NonZeroUsize::new(65_536).expect("not zero");
const MAX_BYTES: usize = 32 * 1024 * 1024;

/// Identifies the state of a file without reading its content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileState {
    device: u64,
    pub(crate) inode: u64,
    pub(crate) size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl From<&Metadata> for FileState {
    fn from(found: &Metadata) -> Self {
        Self {
            device: found.dev(),
            inode: found.ino(),
            size: found.size(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: (found.ctime(), found.ctime_nsec()),
        }
    }
}

impl FileState {
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        Ok(Self::from(&file.metadata()?))
    }

    /// Whether the last change is so old that another one would get a new time stamp.
    fn is_settled(&self, now: SystemTime) -> bool {
        let (Ok(secs), Ok(nanos)) = (u64::try_from(self.changed.0), u32::try_from(self.changed.1)) else {
            return false;
        };
        let changed = SystemTime::UNIX_EPOCH + Duration::new(secs, nanos);
        now.duration_since(changed).is_ok_and(|age| age > TIMESTAMP_GRANULARITY)
    }
}

/// Cached data of one copy: its verified piece list and the times of the checks.
pub(crate) struct VerifiedCopy {
    pub(crate) list: PieceList,
    checked: Mutex<BlockChecks>,
}

struct BlockChecks {
    state: FileState,
    /// The last check of each block in this state of the file, if there was one.
    blocks: Vec<Option<BlockCheck>>,
}

#[derive(Clone, Copy)]
struct BlockCheck {
    /// When the check expires, in time since the store was opened.
    valid_until: Duration,
    checksums: LeafChecksums,
}

impl VerifiedCopy {
    pub(crate) fn new(list: PieceList, state: FileState) -> Self {
        let blocks = usize::try_from(state.size.div_ceil(VERIFY_BLOCK_SIZE)).unwrap_or(usize::MAX);
        Self { list, checked: Mutex::new(BlockChecks { state, blocks: vec![None; blocks] }) }
    }

    /// Creates the entry of a copy that was just written. `checksums` has those of all leaves, as they arrived. No block
    /// is fresh, because nothing was read from the file yet.
    pub(crate) fn of_new_copy(list: PieceList, state: FileState, checksums: &[u64]) -> Self {
        let block = |leaves: &[u64]| {
            let checksums = std::array::from_fn(|leaf| leaves.get(leaf).copied().unwrap_or(0));
            Some(BlockCheck { valid_until: Duration::ZERO, checksums })
        };
        let blocks = checksums.chunks(LEAVES_PER_BLOCK).map(block).collect();
        Self { list, checked: Mutex::new(BlockChecks { state, blocks }) }
    }

    /// Keeps the checksums across a rename, which changes a time stamp. Every block has to be checked again.
    pub(crate) fn record_rename(&self, before: FileState, after: FileState) {
        let mut checked = self.checked.lock();
        if checked.state == before && before == (FileState { changed: before.changed, ..after }) {
            checked.state = after;
            checked.blocks.iter_mut().flatten().for_each(|check| check.valid_until = Duration::ZERO);
        }
    }

    /// Whether the checks of all these blocks are still valid for this state of the file.
    pub(crate) fn is_fresh(&self, state: FileState, blocks: Range<usize>, now: Duration) -> bool {
        let checked = self.checked.lock();
        let is_valid = |check: &Option<BlockCheck>| check.is_some_and(|check| now < check.valid_until);
        checked.state == state && checked.blocks.get(blocks).is_some_and(|all| all.iter().all(is_valid))
    }

    /// Returns the checksums of a block that was correct in this state of the file, even if that check has expired.
    pub(crate) fn checksums(&self, state: FileState, block: usize) -> Option<LeafChecksums> {
        let checked = self.checked.lock();
        let check = checked.blocks.get(block).filter(|_| checked.state == state)?;
        check.map(|check| check.checksums)
    }

    /// Records that a block was correct at `now`. `before` and `after` are the states of the file around the read.
    pub(crate) fn record_check(
        &self,
        before: FileState,
        after: FileState,
        block: usize,
        checksums: LeafChecksums,
        now: Duration,
    ) {
        if before != after || !before.is_settled(SystemTime::now()) {
            return;
        }
        let mut checked = self.checked.lock();
        if checked.state != before {
            checked.state = before;
            checked.blocks.fill(None);
        }
        if let Some(check) = checked.blocks.get_mut(block) {
            *check = Some(BlockCheck { valid_until: now + VERIFICATION_TTL, checksums });
        }
    }

    fn bytes(&self) -> usize {
        self.list.bytes() + self.checked.lock().blocks.len() * size_of::<Option<BlockCheck>>()
    }
}

pub(crate) type Key = (Digest, UploadId);

/// Cache of the copies that were read or written last.
pub(crate) struct VerificationCache(Mutex<CacheEntries>);

struct CacheEntries {
    copies: LruCache<Key, Arc<VerifiedCopy>>,
    bytes: usize,
    /// Last use of copies, in milliseconds since 1970, by the hash of their key. Whole keys would need much more
    /// memory, and a collision only delays an eviction.
    last_uses: LruCache<u64, u64>,
    hasher: RandomState,
}

impl VerificationCache {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(CacheEntries {
            copies: LruCache::sparse(MAX_COPIES),
            bytes: 0,
            last_uses: LruCache::sparse(MAX_LAST_USES),
            hasher: RandomState::new(),
        }))
    }

    /// Returns the cached data of a copy and records the use.
    pub(crate) fn get(&self, key: &Key) -> Option<Arc<VerifiedCopy>> {
        let mut entries = self.0.lock();
        let hash = entries.hasher.hash_one(key);
        entries.last_uses.put(hash, unix_millis(SystemTime::now()));
        entries.copies.get(key).cloned()
    }

    /// Returns when the copy was last opened, in milliseconds since 1970; 0 if unknown.
    pub(crate) fn last_use_ms(&self, key: &Key) -> u64 {
        let entries = self.0.lock();
        entries.last_uses.peek(&entries.hasher.hash_one(key)).copied().unwrap_or(0)
    }

    /// Adds a copy. Evicts the least recently used ones if the cache grows beyond its limits.
    pub(crate) fn insert(&self, key: Key, copy: &Arc<VerifiedCopy>) {
        let mut entries = self.0.lock();
        entries.bytes += copy.bytes();
        if let Some((_, old)) = entries.copies.push(key, Arc::clone(copy)) {
            entries.bytes -= old.bytes();
        }
        while entries.bytes > MAX_BYTES && entries.copies.len() > 1 {
            let Some((_, old)) = entries.copies.pop_lru() else { break };
            entries.bytes -= old.bytes();
        }
    }

    pub(crate) fn forget(&self, key: &Key) {
        self.take(key);
    }

    /// Removes the cached data of a copy, and returns it.
    pub(crate) fn take(&self, key: &Key) -> Option<Arc<VerifiedCopy>> {
        let mut entries = self.0.lock();
        let old = entries.copies.pop(key)?;
        entries.bytes -= old.bytes();
        Some(old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::digest::Algorithm;
    use proto::identity::NodeId;

    const NOW: Duration = Duration::from_secs(5);
    const CHECKSUMS: LeafChecksums = [1, 2, 3, 4];

    /// State of a file with two blocks that was changed `ago` seconds ago.
    fn state(ago: i64) -> FileState {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
        let changed = (now.as_secs().cast_signed() - ago, now.subsec_nanos().into());
        FileState { device: 1, inode: 1, size: VERIFY_BLOCK_SIZE + 1, modified: (0, 0), changed }
    }

    fn cache_entry(state: FileState) -> VerifiedCopy {
        VerifiedCopy::new(PieceList::prove(0, [0; 32], &[]).expect("an empty list"), state)
    }

    #[test]
    fn a_check_is_valid_for_a_minute_and_for_one_state_of_the_file() {
        let (then, changed) = (state(10), state(5));
        let known = cache_entry(then);
        assert!(!known.is_fresh(then, 0..1, NOW), "nothing is trusted before a check");
        known.record_check(then, then, 0, CHECKSUMS, NOW);
        assert!(known.is_fresh(then, 0..1, NOW));
        assert!(!known.is_fresh(then, 0..2, NOW), "the other block was not checked");
        assert!(!known.is_fresh(then, 0..1, NOW + VERIFICATION_TTL));
        assert!(!known.is_fresh(changed, 0..1, NOW));
        known.record_check(changed, changed, 1, CHECKSUMS, NOW);
        assert!(known.is_fresh(changed, 1..2, NOW));
        assert!(!known.is_fresh(changed, 0..1, NOW), "the first was checked in another state");
    }

    #[test]
    fn checksums_count_for_one_block_and_one_state_of_the_file() {
        let (then, changed) = (state(10), state(5));
        let known = cache_entry(then);
        known.record_check(then, then, 0, CHECKSUMS, NOW);
        assert_eq!(known.checksums(then, 0), Some(CHECKSUMS));
        assert_eq!((known.checksums(then, 1), known.checksums(changed, 0)), (None, None));
        known.record_check(changed, changed, 1, CHECKSUMS, NOW);
        assert_eq!(known.checksums(changed, 0), None);
    }

    #[test]
    fn a_check_during_a_change_is_not_remembered() {
        let (then, changed, future) = (state(10), state(5), state(-1000));
        for (before, after) in [(then, changed), (future, future)] {
            let known = cache_entry(before);
            known.record_check(before, after, 0, CHECKSUMS, NOW);
            assert!(!known.is_fresh(before, 0..1, NOW) && !known.is_fresh(after, 0..1, NOW));
        }
    }

    #[test]
    fn a_change_settles_after_a_tick() {
        let state = FileState { changed: (1000, 0), ..state(0) };
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        assert!(!state.is_settled(at(999_000)));
        assert!(!state.is_settled(at(1_000_020)));
        assert!(state.is_settled(at(1_000_021)));
    }

    #[test]
    fn a_use_counts_for_its_copy_only() {
        let (copies, digest) = (VerificationCache::new(), Digest::of(Algorithm::Sha256, b""));
        let [used, other] = [1, 2].map(|n| (digest, UploadId::new(NodeId::new(1).expect("not zero"), n)));
        let before_ms = unix_millis(SystemTime::now());
        copies.get(&used);
        assert!(copies.last_use_ms(&used) >= before_ms);
        assert_eq!(copies.last_use_ms(&other), 0);
    }

    #[test]
    fn what_is_remembered_is_bounded_and_counted_right() {
        let copies = VerificationCache::new();
        let digest = Digest::of(Algorithm::Sha256, b"");
        let key = |n: u128| (digest, UploadId::new(NodeId::new(1).expect("not zero"), n));
        let large = Arc::new(cache_entry(FileState { size: VERIFY_BLOCK_SIZE * 100_000, ..state(10) }));
        for n in 0..100 {
            copies.insert(key(n), &large);
            copies.insert(key(n), &large);
            assert!(copies.0.lock().bytes <= MAX_BYTES);
        }
        assert!(copies.get(&key(99)).is_some(), "the last one stays");
        assert!(copies.get(&key(0)).is_none(), "the oldest one goes");
        (0..100).for_each(|n| copies.forget(&key(n)));
        assert_eq!(copies.0.lock().bytes, 0);
    }
}
