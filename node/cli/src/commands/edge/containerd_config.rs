//! Reads containerd's configuration, to tell whether Kubernetes' pulls use a folder of `hosts.toml` files.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use proto::settings::matches_wildcards;
use toml::{Table, Value};

use super::hosts_file::quoted;
use super::hosts_folder::{HostsFolders, read_if_exists};

/// Names of the plugin that pulls for Kubernetes, in the versions 1, 2 and 3 of the file format.
const PLUGINS: [&str; 3] = ["cri", "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images"];
/// Settings with which containerd 2.1 and later pulls without its transfer service, and so reads several folders.
const LOCAL_PULL: [&str; 2] = ["use_local_image_pull", "discard_unpacked_layers"];
/// Maximum number of files that are read. Imports can form a circle.
const MAX_FILES: usize = 256;
/// Distributions that run a containerd of their own.
const DISTRIBUTIONS: [&str; 2] = ["k3s", "rke2"];

/// Major version of containerd. The two read the same files differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Generation {
    One,
    Two,
}

/// Settings about pulls, after all imports.
#[derive(Debug, Default, PartialEq, Eq)]
struct PullSettings {
    /// Version of the main file's format. `None`: the file is missing or empty.
    version: Option<i64>,
    /// Folders, separated by colons, and the file that names them.
    config_path: Option<(String, PathBuf)>,
    /// The import that has replaced the plugin's section, and with it an earlier `config_path`.
    replaced_by: Option<PathBuf>,
    /// Whether containerd reads more than one folder.
    reads_several: bool,
    /// The older way to name mirrors. containerd refuses to have both.
    has_mirrors: bool,
    is_disabled: bool,
}

/// Returns `dir` among the other folders of the `config_path`. If that lacks it, [`advice`] says so, and it is alone.
pub(super) fn folders(config: &Path, dir: &Path) -> HostsFolders {
    let dir: PathBuf = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).components().collect();
    let generation = installed_generation().unwrap_or(Generation::Two);
    let settings = PullSettings::of(&read_files(config, generation).unwrap_or_default(), generation);
    let named =
        settings.config_path.map(|(folders, _)| Vec::from_iter(folders.split(':').map(PathBuf::from)));
    let roots = named.filter(|roots| roots.contains(&dir)).unwrap_or_else(|| vec![dir.clone()]);
    HostsFolders { dir, roots }
}

/// Returns why containerd with the configuration in `config` does not read the absolute path `dir`, and what helps.
/// `None`: it does.
pub(super) fn advice(config: &Path, dir: &Path) -> Option<String> {
    let advice = advice_for(config, dir, installed_generation())?;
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

/// `None`: containerd is not on the PATH, as in a container.
fn installed_generation() -> Option<Generation> {
    let output = std::process::Command::new("containerd").arg("--version").output().ok()?;
    let is_one = String::from_utf8_lossy(&output.stdout)
        .split_whitespace()
        .nth(2)?
        .trim_start_matches('v')
        .starts_with("1.");
    Some(if is_one { Generation::One } else { Generation::Two })
}

/// If the generation is unknown, the configuration must work with both.
fn advice_for(config: &Path, dir: &Path, installed: Option<Generation>) -> Option<String> {
    [Generation::Two, Generation::One].into_iter().find_map(|generation| {
        let settings = match read_files(config, generation) {
            Ok(files) => PullSettings::of(&files, generation),
            Err(reason) => return Some(format!("containerd's configuration cannot be read: {reason}")),
        };
        // Only containerd 2 reads version 3, whatever the program on the PATH is.
        let known = if settings.version >= Some(3) { Some(Generation::Two) } else { installed };
        settings.advice(config, dir).filter(|_| known.is_none_or(|known| known == generation))
    })
}

/// Returns the main file and its imports, in the order in which containerd applies them.
fn read_files(main: &Path, generation: Generation) -> Result<Vec<(PathBuf, Table)>, String> {
    let mut files: Vec<(PathBuf, Table)> = Vec::new();
    let mut pending = VecDeque::from([main.to_owned()]);
    while let Some(path) = pending.pop_front().filter(|_| files.len() < MAX_FILES) {
        if files.iter().any(|(known, _)| *known == path) {
            continue;
        }
        let text = match read_if_exists(&path).map_err(|error| error.to_string())? {
            None if path != main => return Err(format!("the import {} does not exist", path.display())),
            text => text.unwrap_or_default(),
        };
        let table: Table = text.parse().map_err(|error| format!("{}: {error}", path.display()))?;
        let imports = table.get("imports").and_then(Value::as_array).into_iter().flatten();
        for pattern in imports.filter_map(Value::as_str) {
            if !pattern.contains('*') {
                pending.push_back(path.with_file_name(pattern));
            // containerd 1 looks for a relative pattern in its working directory.
            } else if generation == Generation::Two || pattern.starts_with('/') {
                pending.extend(matching_files(&path.with_file_name(pattern)));
            }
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
    fn of(files: &[(PathBuf, Table)], generation: Generation) -> Self {
        let version = |table: &Table| table.get("version").and_then(Value::as_integer).unwrap_or(1);
        let main = files.first().map(|(_, table)| table).filter(|table| !table.is_empty());
        let mut settings = Self { version: main.map(version), ..Self::default() };
        settings.reads_several = generation == Generation::One;
        for (path, table) in files {
            let disabled = table.get("disabled_plugins").and_then(Value::as_array).into_iter().flatten();
            settings.is_disabled |= disabled.filter_map(Value::as_str).any(|name| PLUGINS.contains(&name));
            // containerd 1 goes by the version of the main file, containerd 2 by that of each file.
            let names = match generation {
                Generation::One if settings.version.max(Some(version(table))) >= Some(2) => &PLUGINS[1..2],
                Generation::Two if version(table) >= 3 => &PLUGINS[2..],
                Generation::Two if version(table) == 2 => &PLUGINS[1..],
                _ => &PLUGINS[..1],
            };
            for plugin in names.iter().filter_map(|name| table.get("plugins")?.get(name)) {
                if generation == Generation::One {
                    settings.has_mirrors = false;
                    if settings.config_path.take().is_some() || settings.replaced_by.is_some() {
                        settings.replaced_by = Some(path.clone());
                    }
                }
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
        if self.is_disabled {
            return Some(
                "containerd does not pull for Kubernetes: remove cri from its disabled_plugins".to_owned(),
            );
        }
        let (reason, file) = match &self.config_path {
            None => match &self.replaced_by {
                Some(import) => (
                    "containerd 1 replaces the whole section by that of an import".to_owned(),
                    import.as_path(),
                ),
                None => ("its configuration has no config_path".to_owned(), main),
            },
            Some((folders, file)) if !folders.split(':').any(|folder| Path::new(folder) == dir) => {
                (format!("its config_path is {}", quoted(folders)), file.as_path())
            }
            Some((folders, file)) if folders.contains(':') && !self.reads_several => {
                let reason =
                    "its config_path has several folders, and containerd 2.1 and later then ignores them all";
                (reason.to_owned(), file.as_path())
            }
            Some((_, file)) if self.has_mirrors => {
                ("it refuses config_path beside mirrors".to_owned(), file.as_path())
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
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        super::advice_for(file.path(), Path::new("/etc/containerd/certs.d"), None)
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
            (format!("{NEW}{ONE}\nmirrors.'docker.io'.endpoint = []"), "beside mirrors"),
            (format!("{OLD}{ONE}"), "[plugins.\"cri\".registry]"),
            (format!("{}{ONE}", NEW.replace("version = 3", "version = 2")), "has no config_path"),
            (format!("disabled_plugins = ['cri']\n{NEW}{ONE}"), "disabled_plugins"),
            (format!("imports = ['/missing.toml']\n{NEW}{ONE}"), "does not exist"),
            (String::new(), "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\""),
        ] {
            let advice = advice_for(&text).unwrap_or_default();
            assert!(advice.contains(expected), "{text}: {advice}");
        }
    }

    #[test]
    fn the_other_folders_count_only_if_ours_is_among_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("version = 2\n{OLD}config_path = '/a:/b/'")).unwrap();
        assert_eq!(folders(file.path(), Path::new("/b")).roots, ["/a", "/b"].map(PathBuf::from));
        assert_eq!(folders(file.path(), Path::new("/c")).roots, [PathBuf::from("/c")]);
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

    #[test]
    fn an_import_replaces_the_whole_section_only_in_containerd_1() {
        let dir = tempfile::tempdir().unwrap();
        let (main, import) = (dir.path().join("config.toml"), dir.path().join("nvidia.toml"));
        std::fs::write(&main, format!("version = 2\nimports = ['nvidia.toml']\n{OLD}{ONE}")).unwrap();
        std::fs::write(
            import,
            "version = 2\n[plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.nvidia]",
        )
        .unwrap();
        let advice = |installed| super::advice_for(&main, Path::new("/etc/containerd/certs.d"), installed);
        assert_eq!(advice(Some(Generation::Two)), None);
        assert!(advice(Some(Generation::One)).unwrap().contains("nvidia.toml, and restart"));
        assert!(advice(None).is_some());
    }
}
