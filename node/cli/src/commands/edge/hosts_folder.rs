//! The folders with containerd's `hosts.toml` files: which one it opens for a registry, and how our file gets there and
//! goes again. Our files begin with a comment that marks them. An existing file is kept beside the new one.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use proto::text_file::MAX_SIZE;

use super::hosts_file::{DEFAULT_FOLDER, HostsFile};
use crate::atomic_file::write_atomically;
use crate::client::ClientError;

/// First line of our files. Later commands find the files by it, so it must never change.
const MARKER: &str =
    "# Written by `shoal edge containerd install`, which keeps what was here before beside it.";
/// Second line of our file in a folder that we did not make. Even an empty folder hides `_default`.
const WAS_EMPTY: &str = "# This folder was empty before.";
const HOSTS_FILE: &str = "hosts.toml";
const BACKUP_FILE: &str = "hosts.toml.before-shoal";

/// The folders of containerd's `config_path`, as absolute paths.
pub(super) struct HostsFolders {
    /// The only one that is changed.
    pub(super) dir: PathBuf,
    /// In containerd's order, and including `dir`.
    pub(super) roots: Vec<PathBuf>,
}

/// One of our files.
pub(super) struct Installed {
    pub(super) registry: String,
    pub(super) folder: PathBuf,
    /// The reason if containerd cannot read it.
    pub(super) file: Result<HostsFile, String>,
}

impl HostsFolders {
    /// Returns the existing folders that apply to `registry`. containerd opens only the first.
    fn matching(&self, registry: &str) -> impl Iterator<Item = PathBuf> {
        let names = own_names(registry).chain([DEFAULT_FOLDER.to_owned()]).collect::<Vec<_>>();
        let all: Vec<_> =
            self.roots.iter().flat_map(|root| names.iter().map(|name| root.join(name))).collect();
        all.into_iter().filter(|folder| folder.exists())
    }

    /// Returns the folder for our file.
    pub(super) fn target(&self, registry: &str) -> PathBuf {
        let existing = own_names(registry).map(|name| self.dir.join(name)).find(|folder| folder.exists());
        existing.unwrap_or_else(|| self.dir.join(registry))
    }

    /// Returns why containerd does not use this file, and what helps. `None`: it does.
    pub(super) fn advice(&self, Installed { registry, folder, file }: &Installed) -> Option<String> {
        let path = folder.join(HOSTS_FILE);
        let reason = match self.matching(registry).next().filter(|first| !is_same(first, folder)) {
            Some(first) if first.starts_with(&self.dir) => {
                format!("it opens {}. Install again", first.display())
            }
            Some(first) => format!(
                "it opens {}. Put {} first in its config_path, and restart it",
                first.display(),
                self.dir.display()
            ),
            None => format!("{}. Install again", file.as_ref().err()?),
        };
        Some(format!("{registry}: containerd ignores {}: {reason}", path.display()))
    }

    /// Returns what containerd would use for `registry` without our files, and a note for each part that is skipped.
    pub(super) fn former(&self, registry: &str) -> Result<(HostsFile, Vec<String>), ClientError> {
        for folder in self.matching(registry) {
            let (names, present) = (file_names(&folder)?, read_if_exists(&folder.join(HOSTS_FILE))?);
            let ours = present.as_ref().filter(|text| text.starts_with(MARKER));
            if names == [HOSTS_FILE] && ours.is_some_and(|text| !text.contains(WAS_EMPTY)) {
                continue;
            }
            let text = match (ours, &present) {
                (None, Some(text)) => text.clone(),
                _ => read_if_exists(&folder.join(BACKUP_FILE))?.unwrap_or_default(),
            };
            let (mut file, skipped) = HostsFile::parse(&text).unwrap_or_else(|reason| {
                (HostsFile::default(), vec![format!("the whole file, because {reason}")])
            });
            file.add_certificates(&names);
            if folder != self.target(registry) {
                file.resolve_paths(&folder);
            }
            let note = |part| {
                format!("of the former {}, this is left out: {part}", folder.join(HOSTS_FILE).display())
            };
            return Ok((file, skipped.into_iter().map(note).collect()));
        }
        Ok(Default::default())
    }

    /// Returns our files, sorted by registry.
    pub(super) fn installed(&self) -> Result<Vec<Installed>, ClientError> {
        let mut found = Vec::new();
        for name in file_names(&self.dir)? {
            let folder = self.dir.join(&name);
            if let Some(text) = read_ours(&folder)? {
                let mut file = HostsFile::parse(&text).map(|(file, _)| file);
                file.iter_mut().for_each(|file| file.resolve_paths(&folder));
                found.push(Installed { registry: registry_of(&name), folder, file });
            }
        }
        found.sort_by(|one, other| one.registry.cmp(&other.registry));
        Ok(found)
    }
}

/// Returns the names that a registry's folder can have, in containerd's order: `HOST_PORT_`, then `HOST:PORT`.
fn own_names(registry: &str) -> impl Iterator<Item = String> {
    let portable = registry.rsplit_once(':').map(|(host, port)| format!("{host}_{port}_"));
    portable.into_iter().chain([registry.to_owned()])
}

/// The reverse of [`own_names`].
fn registry_of(folder: &str) -> String {
    let parts = folder.strip_suffix('_').and_then(|rest| rest.rsplit_once('_'));
    parts.map_or_else(|| folder.to_owned(), |(host, port)| format!("{host}:{port}"))
}

/// Follows symbolic links, with which one folder can serve several names.
pub(super) fn is_same(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// Writes the file of one registry. After a crash, running the command again completes it: the old file is still there
/// under one of its two names.
pub(super) fn install(folder: &Path, file: &HostsFile) -> Result<(), ClientError> {
    let ours = read_ours(folder)?;
    let was_empty = match &ours {
        Some(text) => text.contains(WAS_EMPTY),
        None => folder.exists() && file_names(folder)?.is_empty(),
    };
    fs::create_dir_all(folder).map_err(change_error(folder))?;
    let (path, before) = (folder.join(HOSTS_FILE), folder.join(BACKUP_FILE));
    if ours.is_none() && path.exists() {
        fs::rename(&path, &before).map_err(change_error(&before))?;
    }
    let head = if was_empty { format!("{MARKER}\n{WAS_EMPTY}") } else { MARKER.to_owned() };
    let text = format!("{head}\n{}", file.text());
    // Only its owner may read the new file, because it may contain a password.
    write_atomically(&path, change_error(&path), |file| {
        file.write_all(text.as_bytes()).map_err(change_error(&path))
    })
}

/// Does nothing if the file is not ours, as after a call for another name of the same folder.
pub(super) fn uninstall(folder: &Path) -> Result<(), ClientError> {
    let Some(text) = read_ours(folder)? else { return Ok(()) };
    let (path, before) = (folder.join(HOSTS_FILE), folder.join(BACKUP_FILE));
    if before.exists() {
        return fs::rename(&before, &path).map_err(change_error(&path));
    }
    fs::remove_file(&path).map_err(change_error(&path))?;
    if !text.contains(WAS_EMPTY) {
        // This fails, as it should, if the directory has other files.
        let _ = fs::remove_dir(folder);
    }
    Ok(())
}

fn read_ours(folder: &Path) -> Result<Option<String>, ClientError> {
    Ok(read_if_exists(&folder.join(HOSTS_FILE))?.filter(|text| text.starts_with(MARKER)))
}

/// Returns the sorted names in a folder, and none if it does not exist.
fn file_names(folder: &Path) -> Result<Vec<String>, ClientError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(file_error(folder))?,
    };
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// Reads a file, and replaces bytes that are not UTF-8. Returns `None` only if the file does not exist.
pub(super) fn read_if_exists(path: &Path) -> Result<Option<String>, ClientError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_SIZE + 1).read_to_end(&mut bytes)) {
        Ok(size) if size as u64 > MAX_SIZE => Err(ClientError::refused(format!(
            "{} is longer than {MAX_SIZE} bytes: shorten it",
            path.display()
        ))),
        Ok(_) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(file_error(path)(error)),
    }
}

fn change_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |error| ClientError::cannot_change(path, &error)
}

pub(super) fn file_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |source| ClientError::File { path: path.to_owned(), source }
}

#[cfg(test)]
#[path = "hosts_folder_test.rs"]
mod tests;
