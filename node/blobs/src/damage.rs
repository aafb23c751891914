//! Records which copies are damaged or missing. The files in the quarantine keep the marks across restarts. A missing
//! copy leaves no file; the next reader reports it again.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use parking_lot::{Mutex, MutexGuard};
use proto::digest::Digest;
use proto::upload::UploadId;
use tokio::sync::Notify;

use crate::path;

/// Damage marks in memory.
#[derive(Default)]
pub(crate) struct Damage {
    marks: Mutex<BTreeMap<Digest, BTreeSet<UploadId>>>,
    names_lock: Mutex<()>,
    /// Notified at each mark.
    marked: Notify,
}

impl Damage {
    /// Marks the copies whose files are in the quarantine.
    pub(crate) fn restore(names: Vec<OsString>) -> Self {
        let damage = Self::default();
        for name in names {
            match path::parse_quarantined(&name) {
                Some((digest, generation)) => _ = damage.mark(&digest, generation),
                None => tracing::warn!(name = %name.display(), "unknown file in the quarantine: ignored"),
            }
        }
        damage
    }

    /// Locks the file names of all copies while a file is replaced. Otherwise a reader that found damage could
    /// quarantine the new file. Only for blocking threads. Do not wait for an incoming copy with this lock held,
    /// because finishing the copy takes it, too.
    pub(crate) fn lock_names(&self) -> MutexGuard<'_, ()> {
        self.names_lock.lock()
    }

    pub(crate) fn is_damaged(&self, digest: &Digest) -> bool {
        self.marks.lock().contains_key(digest)
    }

    pub(crate) fn list(&self) -> Vec<(Digest, UploadId)> {
        let marks = self.marks.lock();
        marks.iter().flat_map(|(digest, all)| all.iter().map(|generation| (*digest, *generation))).collect()
    }

    /// Returns whether the mark is new.
    pub(crate) fn mark(&self, digest: &Digest, generation: UploadId) -> bool {
        let is_new = self.marks.lock().entry(*digest).or_default().insert(generation);
        self.marked.notify_one();
        is_new
    }

    /// Waits for a mark made since the last call returned. Supports one waiter. Dropping the future is safe.
    pub(crate) async fn wait_for_mark(&self) {
        self.marked.notified().await;
    }

    pub(crate) fn unmark(&self, digest: &Digest, generation: UploadId) {
        let mut marks = self.marks.lock();
        if let Some(all) = marks.get_mut(digest) {
            all.remove(&generation);
            if all.is_empty() {
                marks.remove(digest);
            }
        }
    }
}
