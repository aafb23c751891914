//! Stores the logins of `shoal login`: servers, users and passwords, in one file that only its owner can read.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::atomic_file::write_atomically;
use crate::platform::{config_home, open_private_folder};
use crate::server_url::ServerUrl;

/// Version of the file format.
const VERSION: u32 = 1;
/// Largest file that is read, in bytes.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Addresses of a cluster, with the login for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Context {
    /// Addresses of the cluster's nodes, in the order in which they are tried.
    pub(crate) urls: Vec<ServerUrl>,
    pub(crate) user: String,
    /// Absent after `shoal logout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) password: Option<Password>,
    /// Whether the user signs in with a browser. The password is then a sign-in token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) by_browser: bool,
    /// Certificates to trust, if no public authority signed the servers' certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ca_file: Option<PathBuf>,
}

/// Password that `Debug` does not print.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Password(pub(crate) String);

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password")
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contexts {
    version: u32,
    /// Name of the context that commands use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    #[serde(default)]
    pub(crate) contexts: BTreeMap<String, Context>,
}

impl Default for Contexts {
    fn default() -> Self {
        Self { version: VERSION, current: None, contexts: BTreeMap::new() }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ContextError {
    #[error("logins cannot be stored: set HOME or XDG_CONFIG_HOME to a directory")]
    NoDirectory,
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    /// Does not contain the parser's error, which may quote a password.
    #[error("{} cannot be read: delete it and run `shoal login` again", .0.display())]
    Damaged(PathBuf),
    #[error(
        "{} was written by a newer shoal: use the newer version, or delete the file and run `shoal login` again",
        .0.display()
    )]
    Newer(PathBuf),
    #[error("there is no context {name}: {known}")]
    Unknown { name: String, known: String },
}

impl Contexts {
    /// Reads the logins of this user. There are no logins if the file does not exist, or if this user may not read it.
    pub(crate) fn load() -> Result<Self, ContextError> {
        match contexts_path() {
            Ok(path) => Self::read(&path),
            Err(_) => Ok(Self::default()),
        }
    }

    fn read(path: &Path) -> Result<Self, ContextError> {
        let mut text = Vec::new();
        let read = fs::File::open(path).and_then(|file| file.take(MAX_FILE_SIZE + 1).read_to_end(&mut text));
        match read {
            Ok(size) if size as u64 > MAX_FILE_SIZE => return Err(ContextError::Damaged(path.to_owned())),
            Ok(_) => {}
            Err(error) if means_no_logins(&error) => return Ok(Self::default()),
            Err(source) => return Err(ContextError::Io { path: path.to_owned(), source }),
        }
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let damaged = |_| ContextError::Damaged(path.to_owned());
        let Versioned { version } = serde_json::from_slice(&text).map_err(damaged)?;
        if version > VERSION {
            return Err(ContextError::Newer(path.to_owned()));
        }
        serde_json::from_slice(&text).map_err(damaged)
    }

    /// Changes the stored logins and returns the path of their file. Commands that run at the same time change them one
    /// after the other, so `change` must not wait for a person or a server. If it fails, nothing is stored.
    pub(crate) fn update(
        change: impl FnOnce(&mut Self) -> Result<(), ContextError>,
    ) -> Result<PathBuf, ContextError> {
        let path = contexts_path()?;
        Self::update_file(&path, change)?;
        Ok(path)
    }

    fn update_file(
        path: &Path,
        change: impl FnOnce(&mut Self) -> Result<(), ContextError>,
    ) -> Result<(), ContextError> {
        let lock = lock_directory(path.parent().unwrap_or(Path::new("/")));
        let mut contexts = Self::read(path)?;
        change(&mut contexts)?;
        let written = lock.and_then(|_lock| contexts.write(path));
        written.map_err(|source| ContextError::Io { path: path.to_owned(), source })
    }

    /// Replaces the file, whose directory the caller has locked. A crash leaves either the old file or the new one.
    fn write(&self, path: &Path) -> io::Result<()> {
        // A command that was killed leaves an unfinished file, which may contain a password.
        for left in fs::read_dir(path.parent().unwrap_or(Path::new("/")))?.flatten() {
            if left.path().extension().is_some_and(|ending| ending == "new") {
                fs::remove_file(left.path())?;
            }
        }
        let text = serde_json::to_vec_pretty(self)?;
        write_atomically(path, std::convert::identity, |file| file.write_all(&text))
    }

    /// Returns a context by its name.
    pub(crate) fn named(&self, name: &str) -> Result<&Context, ContextError> {
        self.contexts.get(name).ok_or_else(|| {
            let known = match self.contexts.len() {
                0 => "`shoal login URL` makes one".to_owned(),
                _ => {
                    let names: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
                    format!("known contexts: {}", names.join(", "))
                }
            };
            ContextError::Unknown { name: name.to_owned(), known }
        })
    }

    /// Returns the context that commands use.
    pub(crate) fn current(&self) -> Option<&Context> {
        self.contexts.get(self.current.as_ref()?)
    }

    /// Returns a context with all of these addresses, preferably the current one.
    pub(crate) fn find_by_urls(&self, urls: &[ServerUrl]) -> Option<&Context> {
        self.contexts.get(self.name_by_urls(urls)?)
    }

    /// Like [`Self::find_by_urls`], but returns the name of the context.
    pub(crate) fn name_by_urls(&self, urls: &[ServerUrl]) -> Option<&String> {
        let has_all = |name: &&String| {
            self.contexts.get(*name).is_some_and(|context| urls.iter().all(|url| context.urls.contains(url)))
        };
        self.current.iter().chain(self.contexts.keys()).find(has_all)
    }
}

fn contexts_path() -> Result<PathBuf, ContextError> {
    Ok(config_home().ok_or(ContextError::NoDirectory)?.join("shoal").join("contexts.json"))
}

/// Creates the directory if it does not exist, and locks it until the returned file is closed.
fn lock_directory(directory: &Path) -> io::Result<fs::File> {
    let lock = open_private_folder(directory)?;
    // Some network file systems cannot lock directories. There, commands that run at the same time can undo each other.
    let _ = lock.lock();
    Ok(lock)
}

/// Returns whether the error means that this user has no logins. A service may run with the home directory of another
/// user, which it cannot read.
fn means_no_logins(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    matches!(error.kind(), Kind::NotFound | Kind::PermissionDenied | Kind::NotADirectory)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn contexts() -> Contexts {
        let context = |url: &str| Context {
            urls: vec![url.parse().expect("a URL")],
            user: "alice".to_owned(),
            password: Some(Password("secret".to_owned())),
            by_browser: false,
            ca_file: None,
        };
        let contexts = [("here", "http://127.0.0.1:5000"), ("there", "https://registry.example")];
        let contexts = contexts.map(|(name, url)| (name.to_owned(), context(url)));
        Contexts { current: Some("here".to_owned()), contexts: contexts.into(), ..Contexts::default() }
    }

    #[test]
    fn what_was_written_is_read_and_only_its_owner_can_read_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("shoal/contexts.json");
        assert_eq!(Contexts::read(&path).expect("no file"), Contexts::default());
        let store = |all: &mut Contexts| {
            *all = contexts();
            Ok(())
        };
        for _ in 0..2 {
            Contexts::update_file(&path, store).expect("written");
            // A command that was killed leaves such a file, which may contain a password.
            fs::write(path.with_extension("json.new"), "secret").expect("a file");
        }
        Contexts::update_file(&path, store).expect("written");
        assert_eq!(Contexts::read(&path).expect("a file"), contexts());
        let mode = |path: &Path| fs::metadata(path).expect("a file").permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(path.parent().expect("a directory"))), (0o600, 0o700));
        assert_eq!(fs::read_dir(directory.path().join("shoal")).expect("files").count(), 1);
    }

    #[test]
    fn logins_at_the_same_moment_are_all_kept() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("shoal/contexts.json");
        let names: Vec<String> = (0..8).map(|number| format!("host{number}")).collect();
        std::thread::scope(|scope| {
            for name in &names {
                let path = &path;
                scope.spawn(move || {
                    let login = contexts().contexts.remove("here").expect("a context");
                    let add = |all: &mut Contexts| {
                        all.contexts.insert(name.clone(), login);
                        Ok(())
                    };
                    Contexts::update_file(path, add).expect("written");
                });
            }
        });
        let stored = Contexts::read(&path).expect("a file").contexts;
        assert_eq!(stored.into_keys().collect::<Vec<_>>(), names);
    }

    #[test]
    fn a_refused_change_stores_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("shoal/contexts.json");
        let refused = Contexts::update_file(&path, |all| {
            all.named("x")?;
            Ok(())
        });
        assert!(matches!(refused, Err(ContextError::Unknown { .. })), "{refused:?}");
        assert!(!path.exists());
    }

    #[test]
    fn a_damaged_file_is_refused_without_showing_it() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, words) in [
            (r#"{"version":1,"contexts":{"a":{"urls":["x"],"user":"a","password":"secret"}}}"#, "delete it"),
            (r#"{"version":2,"contexts":7}"#, "newer"),
            ("secret", "delete it"),
        ] {
            fs::write(file.path(), text).expect("written");
            let error = Contexts::read(file.path()).expect_err("damaged").to_string();
            assert!(error.contains(words) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_context_is_found_by_its_address() {
        let contexts = contexts();
        let urls = ["https://registry.example".parse().expect("a URL")];
        assert_eq!(contexts.find_by_urls(&urls), contexts.contexts.get("there"));
        assert!(format!("{contexts:?}").contains("alice") && !format!("{contexts:?}").contains("secret"));
        let unknown = contexts.named("x").expect_err("unknown").to_string();
        assert!(unknown.contains("here, there"), "{unknown}");
    }
}
