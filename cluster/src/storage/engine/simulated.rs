//! Runs the storage engine on the files of a simulated machine. Part of `engine`, because only that module uses redb.
//!
//! The simulation creates a file and its first content in one step. Tests on real disks cover crashes between the two.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::TABLE;
use crate::environment::simulation;

#[derive(Clone, Debug)]
pub(super) struct Backend(Arc<dyn simulation::File>);

/// Returns a file of the simulated machine; `None` if this thread uses the real one.
pub(super) fn file(path: &Path) -> Option<Backend> {
    simulation::with(|machine| Backend(machine.file(path)))
}

impl Backend {
    pub(super) fn create(self) -> Result<(), redb::Error> {
        let file = Arc::clone(&self.0);
        let transaction = redb::Database::builder().create_with_backend(self)?.begin_write()?;
        transaction.open_table(TABLE)?;
        transaction.commit()?;
        Ok(file.sync()?)
    }

    pub(super) fn open(self, cache_bytes: usize) -> Result<redb::Database, redb::Error> {
        let mut builder = redb::Database::builder();
        builder.set_cache_size(cache_bytes).set_check_integrity_on_open(true);
        Ok(builder.create_with_backend(self)?)
    }

    pub(super) fn exists(self) -> io::Result<bool> {
        Ok(self.0.size()? > 0)
    }
}

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, redb::BackendError> {
        Ok(self.0.size()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), redb::BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), redb::BackendError> {
        Ok(self.0.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
        Ok(self.0.write(offset, data)?)
    }
}
