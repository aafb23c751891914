//! The files from which containerd learns where to pull: one `hosts.toml` for each registry (containerd:
//! docs/hosts.md). The files written here begin with a comment that marks them. An existing file is kept beside the new
//! one.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::atomic_file::write_atomically;
use crate::client::ClientError;

/// First line of the files written here. Later commands find the files by it, so it must never change.
const MARKER: &str =
    "# Written by `shoal edge containerd install`, which keeps what was here before beside it.";
const HOSTS_FILE: &str = "hosts.toml";
const BACKUP_FILE: &str = "hosts.toml.before-shoal";
/// Docker Hub's host in image names, and the URL of its API, which is on another host.
const DOCKER_HUB: (&str, &str) = ("docker.io", "https://registry-1.docker.io");

/// A node from which containerd pulls.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Mirror {
    pub(super) url: String,
    /// Value of the header `Authorization`, which replaces the pull secrets of pods.
    pub(super) authorization: Option<String>,
    pub(super) ca: Option<PathBuf>,
}

impl Mirror {
    /// Reads the node from one of our files. A damaged file gives a node without a URL.
    pub(super) fn read(text: &str) -> Self {
        let file: toml::Table = text.parse().unwrap_or_default();
        let first = file.get("host").and_then(toml::Value::as_table).and_then(|hosts| hosts.iter().next());
        let Some((url, host)) = first else { return Self::default() };
        let authorization = host.get("header").and_then(|header| header.get("Authorization")?.as_str());
        Self {
            url: url.clone(),
            authorization: authorization.map(str::to_owned),
            ca: host.get("ca").and_then(toml::Value::as_str).map(PathBuf::from),
        }
    }

    /// Returns the file with which containerd asks this node first, and then `server`. containerd 1.6 ignores a file
    /// without a table `host`, so the node has one even if it is the server itself. `server_tls` are the lines of
    /// [`server_tls`].
    pub(super) fn hosts_toml(&self, server: &str, server_tls: &str) -> String {
        let (node, server) = (quoted(&self.url), quoted(server));
        let mut text = format!(
            "{MARKER}\nserver = {server}\n{server_tls}\n[host.{node}]\n  capabilities = [\"pull\", \"resolve\"]\n"
        );
        if let Some(ca) = &self.ca {
            text += &format!("  ca = {}\n", quoted(&ca.to_string_lossy()));
        }
        if let Some(authorization) = &self.authorization {
            text += &format!("  [host.{node}.header]\n    Authorization = {}\n", quoted(authorization));
        }
        text
    }
}

/// Returns the lines with which containerd still reaches `server` as it did before our file was in `folder`: by the
/// settings of the former file, or else by the folder's certificates, which it reads only without a `hosts.toml`.
pub(super) fn server_tls(folder: &Path, server: &str) -> Result<String, ClientError> {
    let former = match read_if_exists(&folder.join(HOSTS_FILE))?.filter(|text| !text.starts_with(MARKER)) {
        None => read_if_exists(&folder.join(BACKUP_FILE))?,
        present => present,
    };
    let former =
        toml::Value::from(former.and_then(|text| text.parse::<toml::Table>().ok()).unwrap_or_default());
    let sections = [former.get("host").and_then(|hosts| hosts.get(server)), Some(&former)];
    let mut names: Vec<String> = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort();
    let authorities: Vec<&String> = names.iter().filter(|name| name.ends_with(".crt")).collect();
    let pairs: Vec<[String; 2]> = names
        .iter()
        .filter_map(|name| Some([name.clone(), format!("{}.key", name.strip_suffix(".cert")?)]))
        .filter(|[_, key]| names.contains(key))
        .collect();
    // JSON writes these values as TOML does.
    let line = |(key, of_folder): (&str, serde_json::Value)| {
        let set = sections.iter().flatten().find_map(|section| serde_json::to_value(section.get(key)?).ok());
        let value = set.or(Some(of_folder).filter(|all| all.get(0).is_some()))?;
        Some(format!("{key} = {value}\n"))
    };
    Ok([("ca", json!(authorities)), ("client", json!(pairs)), ("skip_verify", json!(null))]
        .into_iter()
        .filter_map(line)
        .collect())
}

fn change_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |error| ClientError::cannot_change(path, &error)
}

pub(super) fn file_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |source| ClientError::File { path: path.to_owned(), source }
}

/// Returns the registry's name as in image names, and its URL.
pub(super) fn parse_registry(text: &str) -> Result<(String, String), ClientError> {
    let name = text.split_once("://").map_or(text, |(_, name)| name).trim_end_matches('/');
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    if name.is_empty() || name.starts_with('.') || !name.bytes().all(is_plain) {
        return Err(ClientError::refused(format!("{text} is not the name of a registry")));
    }
    let url = match text {
        _ if name == DOCKER_HUB.0 => DOCKER_HUB.1.to_owned(),
        text if text.contains("://") => text.trim_end_matches('/').to_owned(),
        name => format!("https://{name}"),
    };
    Ok((name.to_owned(), url))
}

/// Formats a TOML string. JSON escapes are valid in TOML.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Reads a file, and replaces bytes that are not UTF-8. Returns `None` only if the file does not exist.
pub(super) fn read_if_exists(path: &Path) -> Result<Option<String>, ClientError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(file_error(path)(error)),
    }
}

/// Writes the file of one registry. After a crash, running the command again completes it: the old file is still there
/// under one of its two names.
pub(super) fn install(folder: &Path, text: &str) -> Result<(), ClientError> {
    fs::create_dir_all(folder).map_err(change_error(folder))?;
    let (path, before) = (folder.join(HOSTS_FILE), folder.join(BACKUP_FILE));
    if read_if_exists(&path)?.is_some_and(|known| !known.starts_with(MARKER)) {
        fs::rename(&path, &before).map_err(change_error(&before))?;
    }
    // Only its owner may read the new file, because it may contain a password.
    write_atomically(&path, change_error(&path), |file| {
        file.write_all(text.as_bytes()).map_err(change_error(&path))
    })
}

pub(super) fn uninstall(folder: &Path) -> Result<(), ClientError> {
    let (path, before) = (folder.join(HOSTS_FILE), folder.join(BACKUP_FILE));
    if before.exists() {
        return fs::rename(&before, &path).map_err(change_error(&path));
    }
    fs::remove_file(&path).map_err(change_error(&path))?;
    // This fails, as it should, if the directory has other files.
    let _ = fs::remove_dir(folder);
    Ok(())
}

/// Returns the registries that have one of our files, with its text.
pub(super) fn our_files(dir: &Path) -> Result<Vec<(String, String)>, ClientError> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(file_error(dir))?,
    };
    let mut found = Vec::new();
    for entry in entries.flatten() {
        let text = read_if_exists(&entry.path().join(HOSTS_FILE))?.unwrap_or_default();
        if text.starts_with(MARKER) {
            found.push((entry.file_name().to_string_lossy().into_owned(), text));
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
#[path = "hosts_file_test.rs"]
mod tests;
