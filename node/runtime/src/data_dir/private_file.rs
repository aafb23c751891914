//! Writes files with secrets, checks their permissions, and deletes them.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

/// Returns whether only the owner may read the file, whose mode is `mode`. Permissions of the group are removed first,
/// because Kubernetes adds them to all files of a volume (`fsGroup`). Blocks.
pub fn make_private(path: &Path, mode: u32) -> bool {
    let (is_for_others, is_for_group) = (mode & 0o007 != 0, mode & 0o070 != 0);
    !is_for_others && (!is_for_group || std::fs::set_permissions(path, Permissions::from_mode(0o600)).is_ok())
}

/// Writes a file that only its owner may read, durably and atomically. Blocks.
pub fn write_private(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let temporary = dir.join(format!("{name}.new"));
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.set_permissions(Permissions::from_mode(0o600))?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&temporary, dir.join(name))?;
    File::open(dir)?.sync_all()
}

/// Deletes a file or directory, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = match std::fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => std::fs::remove_dir_all(path),
        Ok(_) => std::fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
