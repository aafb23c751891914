//! Opens the metadata directory, or creates it. Refuses a directory of another program or release, or with missing
//! files.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::engine::Engine;
use super::error::StorageError;
use super::file;
use super::log::{LogHead, LogStore};
use super::state::StateStore;

const FORMAT: &str = "shoal-metadata 2\n";

#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error("cannot use {}: check that it can be written and the disk has room", .path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Another program or another release wrote the directory.
    #[error("{} is not a metadata directory of this release: choose another one or run the release that wrote it", .path.display())]
    WrongFormat { path: PathBuf },
    #[error("{} is missing: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    Missing { path: PathBuf },
    #[error("{} is older than the first entry of the log beside it: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    StateBehindLog { path: PathBuf },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) log: LogStore,
    pub(crate) state: StateStore,
}

impl Directory {
    /// Opens or creates `dir`. `cache_bytes` limits the memory for pages of the state. Blocks on IO.
    pub(crate) fn open(dir: &Path, cache_bytes: usize) -> Result<Self, DirectoryError> {
        let io_error = |path: &Path| {
            let path = path.to_owned();
            |source| DirectoryError::Io { path, source }
        };
        fs::create_dir_all(dir).map_err(io_error(dir))?;
        let format = dir.join("FORMAT");
        let (log_path, state_path) = (dir.join("log"), dir.join("state.db"));
        let has_format = match fs::read_to_string(&format) {
            Ok(text) if text == FORMAT => true,
            Ok(_) => return Err(DirectoryError::WrongFormat { path: dir.to_owned() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(DirectoryError::WrongFormat { path: dir.to_owned() });
            }
            Err(error) => return Err(io_error(&format)(error)),
        };
        // FORMAT is written last. Without it, a crash interrupted the creation, or the file was lost. Existing files
        // are complete either way and stay. The log is created first.
        let log_exists = file::exists(&log_path).map_err(io_error(&log_path))?;
        let state_exists = Engine::exists(&state_path).map_err(io_error(&state_path))?;
        match (log_exists, has_format || state_exists) {
            (true, _) => {}
            (false, true) => return Err(DirectoryError::Missing { path: log_path }),
            (false, false) => {
                LogStore::create(&log_path, LogHead::default())?;
                file::sync_names(dir).map_err(io_error(dir))?;
            }
        }
        match (state_exists, has_format) {
            (true, _) => {}
            (false, true) => return Err(DirectoryError::Missing { path: state_path }),
            (false, false) => Engine::create(&state_path)?,
        }
        // The state first, since two processes cannot open it at the same time.
        let state = Arc::new(Engine::open(&state_path, cache_bytes)?);
        if !has_format {
            write_format_file(dir, &format).map_err(io_error(dir))?;
        }
        let snapshots = dir.join("snapshot");
        // The directory has only incomplete snapshots. A failed removal matters only if the next line fails, too.
        let _ = fs::remove_dir_all(&snapshots);
        fs::create_dir_all(&snapshots).map_err(io_error(&snapshots))?;
        let log = LogStore::open(&log_path, Arc::clone(&state))?;
        let stores = Self { state: StateStore::open(state, log.clone(), snapshots)?, log };
        if stores.state.applied_index() < stores.log.purged_index() {
            return Err(DirectoryError::StateBehindLog { path: state_path });
        }
        Ok(stores)
    }
}

/// Writes the FORMAT file after all other files are on disk. After a crash it is either complete or absent.
pub(super) fn write_format_file(dir: &Path, format: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()?;
    if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        File::open(parent)?.sync_all()?;
    }
    let unfinished = dir.join("FORMAT.new");
    fs::write(&unfinished, FORMAT)?;
    File::open(&unfinished)?.sync_all()?;
    fs::rename(&unfinished, format)?;
    File::open(dir)?.sync_all()
}
