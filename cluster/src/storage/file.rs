//! Files of the Raft log, on the real file system or on a simulated machine.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::FallocateFlags;

#[cfg(feature = "simulation")]
use crate::environment::simulation;

/// Open file that is read and written at offsets.
#[derive(Debug)]
pub(super) enum File {
    Real(fs::File),
    #[cfg(feature = "simulation")]
    Simulated(std::sync::Arc<dyn simulation::File>),
}

impl File {
    /// Opens a file for reading and writing. Creates it if it is missing.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        #[cfg(feature = "simulation")]
        if let Some(file) = simulation::with(|machine| machine.file(path)) {
            return Ok(Self::Simulated(file));
        }
        let file = fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        Ok(Self::Real(file))
    }

    pub(super) fn read_all(&self) -> io::Result<Vec<u8>> {
        let size = match self {
            Self::Real(file) => file.metadata()?.len(),
            #[cfg(feature = "simulation")]
            Self::Simulated(file) => file.size()?,
        };
        let mut content = vec![0; usize::try_from(size).map_err(io::Error::other)?];
        self.read_at(0, &mut content)?;
        Ok(content)
    }

    /// Fills `out` with the bytes from `offset` on.
    pub(super) fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        match self {
            Self::Real(file) => file.read_exact_at(out, offset),
            #[cfg(feature = "simulation")]
            Self::Simulated(file) => file.read(offset, out),
        }
    }

    /// Writes `bytes` at `offset`, not durably.
    pub(super) fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Real(file) => file.write_all_at(bytes, offset),
            #[cfg(feature = "simulation")]
            Self::Simulated(file) => file.write(offset, bytes),
        }
    }

    /// Reserves disk space from `from` up to `end`, and fills it with zeros. Syncing a record there then changes
    /// neither the size of the file nor its list of blocks, which halves the time on ext4. Errors are ignored: records
    /// can be written without a reservation.
    pub(super) fn reserve(&self, from: u64, end: u64) {
        match self {
            Self::Real(file) => {
                const ZEROS: [u8; 16 << 10] = [0; 16 << 10];
                if rustix::fs::fallocate(file, FallocateFlags::empty(), from, end.saturating_sub(from))
                    .is_ok()
                {
                    let _ = (from..end).step_by(ZEROS.len()).try_for_each(|offset| {
                        file.write_all_at(&ZEROS[..(end - offset).min(ZEROS.len() as u64) as usize], offset)
                    });
                }
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => {}
        }
    }

    pub(super) fn set_len(&self, len: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.set_len(len),
            #[cfg(feature = "simulation")]
            Self::Simulated(file) => file.set_len(len),
        }
    }

    /// Makes all earlier writes durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.sync_data(),
            #[cfg(feature = "simulation")]
            Self::Simulated(file) => file.sync(),
        }
    }
}

pub(super) fn exists(dir: &Path) -> io::Result<bool> {
    #[cfg(feature = "simulation")]
    if let Some(names) = simulation::with(|machine| machine.names(dir)) {
        return Ok(!names?.is_empty());
    }
    dir.try_exists()
}

/// Creates the directory `dir` and lets `fill` write its files. The directory gets its name only when it is complete,
/// so that a crash never leaves a partial one under this name. The caller makes the name durable.
pub(super) fn create_dir(dir: &Path, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if simulation::with(|_| ()).is_some() {
        return fill(dir);
    }
    let unfinished = dir.with_extension("new");
    match fs::remove_dir_all(&unfinished) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => fs::create_dir(&unfinished)?,
    }
    fill(&unfinished)?;
    fs::rename(&unfinished, dir)
}

/// Names of the files in `dir`; none if it is missing.
pub(super) fn names(dir: &Path) -> io::Result<Vec<String>> {
    #[cfg(feature = "simulation")]
    if let Some(names) = simulation::with(|machine| machine.names(dir)) {
        return names;
    }
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Removes a file, not durably.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if let Some(removed) = simulation::with(|machine| machine.remove(path)) {
        return removed;
    }
    fs::remove_file(path)
}

/// Makes the file names in `dir` durable.
pub(super) fn sync_names(dir: &Path) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if simulation::with(|_| ()).is_some() {
        // On a simulated machine, names are durable at once.
        return Ok(());
    }
    fs::File::open(dir)?.sync_all()
}
