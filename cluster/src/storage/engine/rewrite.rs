//! Replaces the file of the engine by a copy of its keys and values. redb leaves deleted values in free pages, and has no
//! way to clear those.

use std::fs::{self, File};
use std::path::Path;

use redb::{ReadableDatabase, ReadableTable};

use super::error::engine_error;
use super::waiting_file::WaitingFile;
use super::{Durability, Engine, StorageError, TABLE};

impl Engine {
    /// Writes wait meanwhile, readers do not. A crash leaves the old file or the new one, with the same content. Fails
    /// if the disk has no room for the copy.
    pub(in crate::storage) fn rewrite(&self) -> Result<(), StorageError> {
        let _writing = self.writing.lock();
        self.flush(Durability::Now)?;
        let copy = self.path.with_extension("new");
        self.replace_by_copy(&copy).map_err(|source| {
            // The next attempt overwrites a copy that cannot be removed.
            let _ = fs::remove_file(&copy);
            engine_error(&copy, source)
        })
    }

    fn replace_by_copy(&self, path: &Path) -> Result<(), redb::Error> {
        let directory = File::open(path.with_file_name("."))?;
        File::create(path)?;
        let file = WaitingFile::open(path, self.space.clone())?;
        let copy = redb::Database::builder().set_cache_size(self.cache_bytes).create_with_backend(file)?;
        let mut transaction = copy.begin_write()?;
        transaction.set_quick_repair(true);
        {
            let source = self.database.read().begin_read()?.open_table(TABLE)?;
            let mut target = transaction.open_table(TABLE)?;
            for pair in source.iter()? {
                let (key, value) = pair?;
                target.insert(key.value(), value.value())?;
            }
        }
        transaction.commit()?;
        fs::rename(path, &self.path)?;
        let (old, replaced) = {
            let mut current = self.current.lock();
            current.file = None;
            (std::mem::replace(&mut *self.database.write(), copy), std::mem::take(&mut current.replaced))
        };
        replaced.get_or_init(|| old);
        Ok(directory.sync_all()?)
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::view::View;

    use super::*;

    #[test]
    fn a_rewritten_file_has_no_old_values_and_readers_go_on() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.db");
        Engine::create(&path).unwrap();
        let engine = Engine::open(&path, 0).unwrap();
        let put = |key: &str, value: &str, durability| {
            engine.write([(key.into(), Some(value.into()))], durability).unwrap()
        };
        let has_secret = || fs::read(&path).unwrap().windows(6).any(|part| part == b"secret");
        put("a", "secret", Durability::Now);
        let earlier = engine.reader().unwrap();
        put("a", "buffered", Durability::Later);
        assert!(has_secret());
        engine.rewrite().unwrap();
        assert!(!has_secret());
        assert_eq!(earlier.get(b"a").unwrap().unwrap(), b"secret");
        assert!(Engine::open(&path, 0).is_err(), "the new file is locked");
        put("b", "later", Durability::Now);
        drop(engine);
        let engine = Engine::open(&path, 0).unwrap();
        let get = |key| engine.reader().unwrap().get(key).unwrap().unwrap();
        assert_eq!((get(b"a"), get(b"b")), (b"buffered".to_vec(), b"later".to_vec()));
    }
}
