//! The few things that Linux, macOS and Windows do differently.
//!
//! On Windows, files get the permissions of their folder. A user's own folders are closed to other users.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the folder for the settings of this user's programs (XDG Base Directory Specification), or `%APPDATA%`.
pub(crate) fn config_home() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let default =
        || if cfg!(windows) { absolute("APPDATA") } else { Some(absolute("HOME")?.join(".config")) };
    absolute("XDG_CONFIG_HOME").or_else(default)
}

/// Starts the browser that `BROWSER` names, or the system's. Does not wait for it.
pub(crate) fn open_browser(url: &str) -> io::Result<()> {
    let mut command = match std::env::var_os("BROWSER").filter(|name| !name.is_empty()) {
        Some(program) => Command::new(program),
        None if cfg!(windows) => {
            // `cmd /c start` would take the & of a query for the end of a command.
            let mut command = Command::new("rundll32");
            command.arg("url.dll,FileProtocolHandler");
            command
        }
        None => Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" }),
    };
    command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(drop)
}

/// Creates a file with permissions such as `0o600`. Fails if it exists.
#[cfg_attr(not(unix), expect(unused_variables, reason = "only Unix has modes"))]
pub(crate) fn create_new(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    options.write(true).create_new(true).open(path)
}

/// Creates a folder that only its owner can open, unless it exists. Returns a file on which commands can take a lock.
pub(crate) fn open_private_folder(path: &Path) -> io::Result<File> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)?;
    // Windows neither opens nor locks a folder.
    if cfg!(windows) { File::create(path.join("lock")) } else { File::open(path) }
}

/// Makes the names in a folder durable. Windows offers no way to ask for that.
pub(crate) fn sync_folder(path: &Path) -> io::Result<()> {
    if cfg!(windows) { Ok(()) } else { File::open(path)?.sync_all() }
}

/// Lets everybody read an open file.
#[cfg_attr(not(unix), expect(unused_variables, reason = "only Unix has modes"))]
pub(crate) fn share_file(file: &File) -> io::Result<()> {
    #[cfg(unix)]
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
    Ok(())
}

/// Sets the permissions of a file or folder, such as `0o755`.
#[cfg_attr(not(unix), expect(unused_variables, reason = "only Unix has modes"))]
pub(crate) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    #[cfg(unix)]
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode))?;
    Ok(())
}
