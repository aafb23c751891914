//! Locks for changes that depend on the manifest under a tag of another registry.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use tokio::sync::Mutex;

const LOCKS: u64 = 64;

/// A fixed set of locks. The hash of a tag selects its lock, so several tags may have the same lock. Clones share the
/// set.
#[derive(Clone, Debug)]
pub(crate) struct TagLocks(Arc<[Mutex<()>]>);

impl Default for TagLocks {
    fn default() -> Self {
        Self((0..LOCKS).map(|_| Mutex::default()).collect())
    }
}

impl TagLocks {
    /// Returns the lock of a tag. `tag` also names the registry and the repository.
    pub(crate) fn find(&self, tag: impl Hash) -> &Mutex<()> {
        let mut hasher = DefaultHasher::new();
        tag.hash(&mut hasher);
        &self.0[usize::try_from(hasher.finish() % LOCKS).unwrap_or(0)]
    }
}
