//! Table of the copies that are being received, and the removal of those that nobody continues.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::blob::BlobCopy;
use proto::upload::UploadId;

use super::speculative_copy::SpeculativeCopies;
use super::transfer::Transfer;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::remove_all;
use crate::path;
use crate::verification_cache::Key;

/// Time without a write after which a speculative copy is removed.
const SPECULATIVE_IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// The copies that are being received.
pub(crate) struct IncomingCopies {
    pub(super) disk: Arc<Disk>,
    pub(super) speculative: SpeculativeCopies,
    /// Stays locked while files are removed. So async tasks may lock it only for a lookup.
    transfers: Mutex<HashMap<Key, Weak<Transfer>>>,
}

impl IncomingCopies {
    pub(crate) fn new(disk: &Arc<Disk>) -> Self {
        Self {
            disk: Arc::clone(disk),
            speculative: SpeculativeCopies::new(disk),
            transfers: Mutex::default(),
        }
    }

    pub(super) fn get(&self, key: &Key) -> Option<Arc<Transfer>> {
        self.transfers.lock().get(key).and_then(Weak::upgrade)
    }

    /// Returns the running transfer of this copy, or starts one.
    pub(super) fn get_or_begin(&self, copy: BlobCopy) -> Arc<Transfer> {
        let mut table = self.transfers.lock();
        let key = (copy.digest, copy.generation);
        if let Some(running) = table.get(&key).and_then(Weak::upgrade) {
            return running;
        }
        table.retain(|_, transfer| transfer.strong_count() > 0);
        let transfer =
            Arc::new(Transfer::new(copy, self.disk.layout.incoming(&copy.digest, copy.generation)));
        table.insert(key, Arc::downgrade(&transfer));
        transfer
    }

    /// Removes a finished or superseded transfer, so that the next one starts anew.
    pub(super) fn remove(&self, ended: &Arc<Transfer>) {
        // Locked before the table: the wait for this lock can be long, and every request of a peer needs the table.
        let _removing = ended.files_lock.lock();
        let mut table = self.transfers.lock();
        let key = (ended.copy.digest, ended.copy.generation);
        if table.get(&key).is_some_and(|found| std::ptr::eq(found.as_ptr(), Arc::as_ptr(ended))) {
            table.remove(&key);
            remove_all(&ended.paths.both());
        }
    }

    /// Ends the transfer of a copy that was pushed in the meantime. Only for blocking threads.
    pub(crate) fn supersede(&self, key: &Key) {
        if let Some(transfer) = self.get(key) {
            transfer.supersede();
            self.remove(&transfer);
        }
    }

    /// See [`crate::BlobStore::expire_incoming`].
    pub(crate) fn expire(&self, idle: Duration) -> Result<usize, BlobError> {
        let uploads = self.disk.layout.uploads();
        let mut expired = 0;
        for entry in fs::read_dir(&uploads).map_err(BlobError::io("list", &uploads))? {
            let name = entry.map_err(BlobError::io("list", &uploads))?.file_name();
            if let Some(upload) = path::parse_speculative(&name) {
                expired += usize::from(self.expire_speculative(upload));
            }
            let Some(key) = path::parse_incoming(&name) else { continue };
            let paths = self.disk.layout.incoming(&key.0, key.1);
            let table = self.transfers.lock();
            if table.get(&key).is_none_or(|transfer| transfer.strong_count() == 0)
                && is_idle(&paths.both(), idle)
                && remove_all(&paths.both())
            {
                expired += 1;
            }
        }
        Ok(expired)
    }

    /// Removes a speculative copy that nobody used for [`SPECULATIVE_IDLE_TIMEOUT`]. Returns whether it was removed.
    fn expire_speculative(&self, upload: UploadId) -> bool {
        let path = self.disk.layout.speculative(upload);
        let is_abandoned =
            !self.speculative.is_running(upload) && is_idle(&[&path], SPECULATIVE_IDLE_TIMEOUT);
        is_abandoned && remove_all(&[&path])
    }
}

/// Whether all of these files were unchanged for `idle`. A missing file counts as unchanged.
fn is_idle(paths: &[&PathBuf], idle: Duration) -> bool {
    paths.iter().all(|path| match fs::symlink_metadata(path) {
        Err(error) => error.kind() == io::ErrorKind::NotFound,
        Ok(found) => found
            .modified()
            .is_ok_and(|modified| SystemTime::now().duration_since(modified).is_ok_and(|age| age >= idle)),
    })
}
