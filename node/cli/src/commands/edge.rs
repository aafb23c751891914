//! `shoal edge`: lets containerd pull through a node nearby, and manages the outbox of an edge.
//!
//! containerd reads one `hosts.toml` for each registry, which lists mirrors (containerd: docs/hosts.md). The files
//! written here begin with a comment that marks them. An existing file is kept beside the new one.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Subcommand;
use serde::Serialize;

use super::outbox;
use crate::OutputArgs;
use crate::atomic_file::write_atomically;
use crate::client::{ClientError, is_registry};
use crate::output::{columns, render};
use crate::server_url::{ServerUrl, ServerUrlError};
use crate::text_file::read_password;

/// First line of the files written here. Later commands find the files by it, so it must never change.
const MARKER: &str =
    "# Written by `shoal edge containerd install`, which keeps what was here before beside it.";
const HOSTS_FILE: &str = "hosts.toml";
const BACKUP_FILE: &str = "hosts.toml.before-shoal";
/// Docker Hub's host in image names, and the URL of its API, which is on another host.
const DOCKER_HUB: (&str, &str) = ("docker.io", "https://registry-1.docker.io");

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make containerd on this machine, and with it Kubernetes, pull through a node.
    #[command(subcommand)]
    Containerd(ContainerdCommand),
    /// Manage pushes that this edge accepted while it was offline.
    #[command(subcommand)]
    Outbox(outbox::Command),
}

#[derive(Debug, Subcommand)]
pub enum ContainerdCommand {
    /// Pull images of these registries through a node. If the node is unreachable, containerd uses the registry itself.
    Install {
        /// Registry such as docker.io, registry.example:5000, or `http://10.0.0.1:5000`
        #[arg(value_name = "REGISTRY", required = true)]
        registries: Vec<String>,
        /// URL of the node
        #[arg(long, default_value = "http://127.0.0.1:5000", value_name = "URL", value_parser = parse_url)]
        node: String,
        /// User name on the node, if it does not allow anonymous pulls
        #[arg(long, value_name = "NAME", requires = "secret")]
        login: Option<String>,
        /// File with the password. It is copied into containerd's files, which then only root can read
        #[arg(long, value_name = "FILE", requires = "login")]
        secret: Option<PathBuf>,
        /// CA certificate (PEM) of the node, if no public authority signed its certificate
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        #[command(flatten)]
        paths: ContainerdPaths,
    },
    /// Show which registries are configured, whether containerd reads the files, and whether the nodes respond.
    Verify(ContainerdPaths),
    /// Remove the configuration and restore the files from before.
    Uninstall(ContainerdPaths),
}

/// Paths of containerd's files.
#[derive(Debug, clap::Args)]
pub struct ContainerdPaths {
    /// Directory that containerd's configuration names as config_path
    #[arg(long, default_value = "/etc/containerd/certs.d", value_name = "FOLDER")]
    dir: PathBuf,
    /// containerd's configuration file
    #[arg(long, default_value = "/etc/containerd/config.toml", value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
}

impl ContainerdPaths {
    /// Returns the directory as containerd's configuration names it: absolute, and without a slash at the end.
    fn config_path(&self) -> String {
        let dir = std::path::absolute(&self.dir).unwrap_or_else(|_| self.dir.clone());
        dir.components().collect::<PathBuf>().to_string_lossy().into_owned()
    }
}

/// Registry whose images are pulled through a node.
#[derive(Debug, Serialize)]
struct RegistryMirror {
    registry: String,
    node: String,
    /// Whether the node responds now.
    answers: bool,
}

#[derive(Debug, Serialize)]
struct ContainerdStatus {
    registries: Vec<RegistryMirror>,
    /// Whether containerd's configuration names the directory.
    is_read: bool,
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Outbox(command) => outbox::run(command),
        Command::Containerd(ContainerdCommand::Install { registries, node, login, secret, ca, paths }) => {
            let authorization = match (login, secret) {
                (Some(login), Some(secret)) => {
                    Some(STANDARD.encode(format!("{login}:{}", read_password(&secret)?)))
                }
                _ => None,
            };
            // containerd reads a relative path from the folder of the registry.
            let absolute = |path: PathBuf| path.canonicalize().map_err(file_error(&path));
            let ca = ca.map(absolute).transpose()?;
            let registries: Result<Vec<_>, _> = registries.iter().map(|text| parse_registry(text)).collect();
            for (name, server) in registries? {
                let text = hosts_toml(&server, &node, authorization.as_deref(), ca.as_deref());
                install(&paths.dir.join(name), &text)?;
            }
            Ok(render(paths.output.output, &read_status(&paths)?, |status| show(status, &paths)))
        }
        Command::Containerd(ContainerdCommand::Verify(paths)) => {
            let status = read_status(&paths)?;
            let shown = render(paths.output.output, &status, |status| show(status, &paths));
            let mirrors = &status.registries;
            if status.is_read && !mirrors.is_empty() && mirrors.iter().all(|mirror| mirror.answers) {
                return Ok(shown);
            }
            Err(ClientError::refused(format!("images are not pulled through a node:\n{shown}")))
        }
        Command::Containerd(ContainerdCommand::Uninstall(paths)) => {
            let names: Vec<String> = our_files(&paths.dir)?.into_iter().map(|(name, _)| name).collect();
            for name in &names {
                uninstall(&paths.dir.join(name))?;
            }
            Ok(render(paths.output.output, &names, |names| format!("{} registries restored\n", names.len())))
        }
    }
}

fn file_error(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |source| ClientError::File { path: path.to_owned(), source }
}

fn parse_url(text: &str) -> Result<String, ServerUrlError> {
    text.parse::<ServerUrl>().map(String::from)
}

/// Returns the registry's name as in image names, and its URL.
fn parse_registry(text: &str) -> Result<(String, String), ClientError> {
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
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn hosts_toml(server: &str, node: &str, authorization: Option<&str>, ca: Option<&Path>) -> String {
    let node = quoted(node);
    let mut text = format!(
        "{MARKER}\nserver = {}\n\n[host.{node}]\n  capabilities = [\"pull\", \"resolve\"]\n",
        quoted(server)
    );
    if let Some(ca) = ca {
        text += &format!("  ca = {}\n", quoted(&ca.to_string_lossy()));
    }
    if let Some(authorization) = authorization {
        let value = quoted(&format!("Basic {authorization}"));
        text += &format!("  [host.{node}.header]\n    Authorization = {value}\n");
    }
    text
}

/// Reads a file, and replaces bytes that are not UTF-8. Returns `None` only if the file does not exist.
fn read_if_exists(path: &Path) -> Result<Option<String>, ClientError> {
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
fn install(folder: &Path, text: &str) -> Result<(), ClientError> {
    fs::create_dir_all(folder).map_err(file_error(folder))?;
    let (path, before) = (folder.join(HOSTS_FILE), folder.join(BACKUP_FILE));
    if read_if_exists(&path)?.is_some_and(|known| !known.starts_with(MARKER)) {
        fs::rename(&path, &before).map_err(file_error(&before))?;
    }
    // Only its owner may read the new file, because it may contain a password.
    write_atomically(&path, file_error(&path), |file| {
        file.write_all(text.as_bytes()).map_err(file_error(&path))
    })
}

fn uninstall(folder: &Path) -> Result<(), ClientError> {
    let (path, before) = (folder.join(HOSTS_FILE), folder.join(BACKUP_FILE));
    if before.exists() {
        return fs::rename(&before, &path).map_err(file_error(&path));
    }
    fs::remove_file(&path).map_err(file_error(&path))?;
    // This fails, as it should, if the directory has other files.
    let _ = fs::remove_dir(folder);
    Ok(())
}

/// Returns the registries that have one of our files, with its text.
fn our_files(dir: &Path) -> Result<Vec<(String, String)>, ClientError> {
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

fn read_status(paths: &ContainerdPaths) -> Result<ContainerdStatus, ClientError> {
    let value = |text: &str, before: &str, after: &str| {
        let line = text.lines().find_map(|line| line.trim_start().strip_prefix(before))?;
        serde_json::from_str::<String>(line.strip_suffix(after)?).ok()
    };
    let registries = our_files(&paths.dir)?.into_iter().map(|(registry, text)| {
        let node = value(&text, "[host.", "]").unwrap_or_default();
        let ca = value(&text, "ca = ", "").map(PathBuf::from);
        RegistryMirror { registry, answers: is_registry(&node, ca.as_deref()), node }
    });
    let config = fs::read_to_string(&paths.config).unwrap_or_default();
    let dir = paths.config_path();
    let names_it = |line: &str| line.trim_start().starts_with("config_path") && line.contains(&dir);
    Ok(ContainerdStatus { registries: registries.collect(), is_read: config.lines().any(names_it) })
}

fn show(status: &ContainerdStatus, paths: &ContainerdPaths) -> String {
    let row = |mirror: &RegistryMirror| {
        let responds = if mirror.answers { "yes" } else { "NO" };
        vec![mirror.registry.clone(), mirror.node.clone(), responds.to_owned()]
    };
    let table = columns(&["REGISTRY", "NODE", "RESPONDS"], status.registries.iter().map(row));
    if status.is_read {
        return table;
    }
    format!(
        "{table}\ncontainerd does not read these files: its configuration needs, in the section of the CRI plugin's \
         registry,\n\
         config_path = {}, and then a restart\n",
        quoted(&paths.config_path())
    )
}

#[cfg(test)]
#[path = "edge_test.rs"]
mod tests;
