//! Reads containerd's configuration, to tell whether Kubernetes' pulls use a folder of `hosts.toml` files.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use proto::settings::matches_wildcards;
use toml::{Table, Value};

use super::hosts_file::{quoted, read_if_exists};

/// Names of the plugin that pulls for Kubernetes, in the versions 1, 2 and 3 of the file format.
const PLUGINS: [&str; 3] = ["cri", "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images"];
/// Settings with which containerd 2.1 and later pulls without its transfer service, and so reads several folders.
const LOCAL_PULL: [&str; 2] = ["use_local_image_pull", "discard_unpacked_layers"];
/// Maximum number of files that are read. Imports can form a circle.
const MAX_FILES: usize = 256;
/// Distributions that run a containerd of their own.
const DISTRIBUTIONS: [&str; 2] = ["k3s", "rke2"];

/// Settings about pulls, after all imports.
#[derive(Debug, Default, PartialEq, Eq)]
struct PullSettings {
    /// Version of the main file's format. `None`: the file is missing or empty.
    version: Option<i64>,
    /// Folders, separated by colons, and the file that names them.
    config_path: Option<(String, PathBuf)>,
    /// Whether containerd is known to read more than one folder.
    reads_several: bool,
    /// The older way to name mirrors. containerd refuses to have both.
    has_mirrors: bool,
}

/// Returns why containerd with the configuration in `config` does not read `dir`, and what helps. `None`: it does.
pub(super) fn advice(config: &Path, dir: &Path) -> Option<String> {
    let dir: PathBuf = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).components().collect();
    let mut settings = match read_files(config) {
        Ok(files) => PullSettings::of(&files),
        Err(reason) => return Some(format!("containerd's configuration cannot be read: {reason}")),
    };
    // Only containerd 2 reads version 3, whatever the program on the PATH is.
    settings.reads_several |= settings.version < Some(3) && is_containerd_1();
    let advice = settings.advice(config, &dir)?;
    let folder = |name: &&str| PathBuf::from(format!("/var/lib/rancher/{name}/agent/etc/containerd"));
    Some(match DISTRIBUTIONS.iter().map(folder).find(|folder| folder.is_dir()) {
        Some(own) if !config.starts_with(&own) => {
            let own = own.display();
            format!(
                "{advice}\nk3s and RKE2 have their own containerd: add --dir {own}/certs.d --config {own}/config.toml"
            )
        }
        _ => advice,
    })
}

fn is_containerd_1() -> bool {
    let Ok(output) = std::process::Command::new("containerd").arg("--version").output() else { return false };
    let text = String::from_utf8_lossy(&output.stdout);
    text.split_whitespace().nth(2).is_some_and(|version| version.trim_start_matches('v').starts_with("1."))
}

/// Returns the main file and its imports, in the order in which containerd applies them.
fn read_files(main: &Path) -> Result<Vec<(PathBuf, Table)>, String> {
    let mut files: Vec<(PathBuf, Table)> = Vec::new();
    let mut pending = VecDeque::from([main.to_owned()]);
    while let Some(path) = pending.pop_front().filter(|_| files.len() < MAX_FILES) {
        if files.iter().any(|(known, _)| *known == path) {
            continue;
        }
        let text = read_if_exists(&path).map_err(|error| error.to_string())?.unwrap_or_default();
        let table: Table = text.parse().map_err(|error| format!("{}: {error}", path.display()))?;
        let imports = table.get("imports").and_then(Value::as_array).into_iter().flatten();
        for pattern in imports.filter_map(Value::as_str) {
            pending.extend(matching_files(&path.with_file_name(pattern)));
        }
        files.push((path, table));
    }
    Ok(files)
}

/// Returns the files whose names match the last part of `pattern`, sorted.
fn matching_files(pattern: &Path) -> Vec<PathBuf> {
    let name = pattern.file_name().unwrap_or_default().to_string_lossy();
    let entries = pattern.parent().and_then(|folder| folder.read_dir().ok()).into_iter().flatten().flatten();
    let matching = entries.filter(|entry| matches_wildcards(&name, &entry.file_name().to_string_lossy()));
    let mut paths: Vec<PathBuf> = matching.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

impl PullSettings {
    fn of(files: &[(PathBuf, Table)]) -> Self {
        let version = |table: &Table| table.get("version").and_then(Value::as_integer).unwrap_or(1);
        let main = files.first().map(|(_, table)| table).filter(|table| !table.is_empty());
        let mut settings = Self { version: main.map(version), ..Self::default() };
        for (path, table) in files {
            // containerd translates the older names only in files of an older version.
            let names = if version(table) >= 3 { &PLUGINS[2..] } else { &PLUGINS[..] };
            for plugin in names.iter().filter_map(|name| table.get("plugins")?.get(name)) {
                let registry = |key: &str| plugin.get("registry")?.get(key);
                if let Some(folders) =
                    registry("config_path").and_then(Value::as_str).filter(|text| !text.is_empty())
                {
                    settings.config_path = Some((folders.to_owned(), path.clone()));
                }
                settings.has_mirrors |=
                    registry("mirrors").and_then(Value::as_table).is_some_and(|all| !all.is_empty());
                let sections = [Some(plugin), plugin.get("containerd")];
                let is_set = |key: &&str| {
                    sections.iter().flatten().any(|section| section.get(key) == Some(&true.into()))
                };
                settings.reads_several |= LOCAL_PULL.iter().any(is_set);
            }
        }
        settings
    }

    fn advice(&self, main: &Path, dir: &Path) -> Option<String> {
        let (reason, file) = match &self.config_path {
            None => ("its configuration has no config_path".to_owned(), main),
            Some((folders, file)) if !folders.split(':').any(|folder| Path::new(folder) == dir) => {
                (format!("its config_path is {}", quoted(folders)), file.as_path())
            }
            Some((folders, file)) if folders.contains(':') && !self.reads_several => {
                let reason =
                    "its config_path has several folders, and containerd 2.1 and later then ignores them all";
                (reason.to_owned(), file.as_path())
            }
            Some(_) => return None,
        };
        // Version 2 works from containerd 1.3 on.
        let (version, plugin) = match self.version {
            None => ("version = 2\n", PLUGINS[1]),
            Some(..=1) => ("", PLUGINS[0]),
            Some(2) => ("", PLUGINS[1]),
            Some(_) => ("", PLUGINS[2]),
        };
        let mirrors = if self.has_mirrors { " remove the tables registry.mirrors," } else { "" };
        Some(format!(
            "containerd does not read these files: {reason}.\nSet this in {},{mirrors} and restart containerd:\n\n\
             {version}[plugins.{}.registry]\n  config_path = {}",
            file.display(),
            quoted(plugin),
            quoted(&dir.to_string_lossy())
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str = "config_path = '/etc/containerd/certs.d:/etc/docker/certs.d'";
    const ONE: &str = "config_path = '/etc/containerd/certs.d/'";
    const NEW: &str = "version = 3\n[plugins.'io.containerd.cri.v1.images'.registry]\n";
    const OLD: &str = "[plugins.'io.containerd.grpc.v1.cri'.registry]\n";

    fn advice_for(text: &str) -> Option<String> {
        let settings = PullSettings::of(&[("config.toml".into(), text.parse().unwrap())]);
        settings.advice(Path::new("config.toml"), Path::new("/etc/containerd/certs.d"))
    }

    #[test]
    fn the_folder_is_read_only_if_the_plugin_for_kubernetes_names_it_alone() {
        let eks = "[plugins.'io.containerd.cri.v1.images']\ndiscard_unpacked_layers = true";
        for text in [format!("{NEW}{ONE}"), format!("version = 2\n{OLD}{ONE}"), format!("{NEW}{TWO}\n{eks}")]
        {
            assert_eq!(advice_for(&text), None, "{text}");
        }
        for (text, expected) in [
            (format!("{NEW}{TWO}"), "ignores them all"),
            (
                format!("{NEW}{TWO}"),
                "[plugins.\"io.containerd.cri.v1.images\".registry]\n  config_path = \"/etc/containerd/certs.d\"",
            ),
            (format!("version = 2\n{OLD}{TWO}"), "\n[plugins.\"io.containerd.grpc.v1.cri\".registry]"),
            (format!("version = 3\n{OLD}{ONE}"), "has no config_path"),
            (
                format!("version = 3\n[plugins.'io.containerd.transfer.v1.local']\n{ONE}"),
                "has no config_path",
            ),
            (
                format!("{NEW}config_path = '/etc/containerd/certs.d.old'"),
                "is \"/etc/containerd/certs.d.old\"",
            ),
            (format!("{NEW}mirrors.'docker.io'.endpoint = []"), "remove the tables registry.mirrors"),
            (String::new(), "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\""),
        ] {
            let advice = advice_for(&text).unwrap_or_default();
            assert!(advice.contains(expected), "{text}: {advice}");
        }
    }

    #[test]
    fn the_last_import_decides() {
        let dir = tempfile::tempdir().unwrap();
        let (main, certs) = (dir.path().join("config.toml"), Path::new("/etc/containerd/certs.d"));
        let write = |name: &str, text: String| std::fs::write(dir.path().join(name), text).unwrap();
        std::fs::create_dir(dir.path().join("conf.d")).unwrap();
        write("config.toml", format!("imports = ['conf.d/*.toml', 'config.toml']\n{NEW}{TWO}"));
        write("conf.d/10.toml", format!("{NEW}{ONE}"));
        write("conf.d/30.toml.off", format!("{NEW}{TWO}"));
        assert_eq!(advice(&main, certs), None);
        write("conf.d/20.toml", format!("{NEW}{TWO}"));
        assert!(advice(&main, certs).unwrap().contains("conf.d/20.toml, and restart"));
        write("conf.d/20.toml", "[".to_owned());
        assert!(advice(&main, certs).unwrap().contains("cannot be read"));
    }
}
