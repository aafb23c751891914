use super::*;
use crate::commands::edge::hosts_file::{Mirror, Registry, Route};

const REGISTRY: &str = "r.example:5000";

/// A machine whose `config_path` is `first:certs:last`.
struct Machine {
    root: tempfile::TempDir,
    folders: HostsFolders,
}

impl Machine {
    /// A path that ends with `/` is an empty folder. Each file names its own path as the server.
    fn with(paths: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        for path in paths {
            let (folder, name) = path.rsplit_once('/').unwrap();
            fs::create_dir_all(root.path().join(folder)).unwrap();
            if !name.is_empty() {
                fs::write(root.path().join(path), format!("server = 'https://x/{folder}'")).unwrap();
            }
        }
        let roots = ["first", "certs", "last"].map(|name| root.path().join(name)).into();
        Self { folders: HostsFolders { dir: root.path().join("certs"), roots }, root }
    }

    /// Returns the text of our file, with paths from the machine's root.
    fn install(&self) -> String {
        let mirror = Mirror { url: "http://node".to_owned(), ..Mirror::default() };
        let (former, _) = self.folders.former(REGISTRY).unwrap();
        let (file, _) = former.with_node(&mirror, &Registry::parse(REGISTRY).unwrap(), Route::NodeFirst);
        install(&self.folders.target(REGISTRY), &file).unwrap();
        file.text().replace(self.root.path().to_str().unwrap(), "")
    }

    fn uninstall(&self) {
        self.folders.installed().unwrap().iter().for_each(|one| uninstall(&one.folder).unwrap());
    }

    fn advice(&self) -> String {
        self.folders.installed().unwrap().iter().filter_map(|one| self.folders.advice(one)).collect()
    }

    /// Returns the folders of registries, and their files.
    fn content(&self) -> Vec<(PathBuf, Option<Vec<u8>>)> {
        let inside = |folder: &PathBuf| {
            Vec::from_iter(file_names(folder).unwrap().iter().map(|name| folder.join(name)))
        };
        let folders: Vec<_> = self.folders.roots.iter().flat_map(inside).collect();
        let files: Vec<_> = folders.iter().flat_map(inside).collect();
        folders.into_iter().chain(files).map(|path| (path.clone(), fs::read(path).ok())).collect()
    }
}

#[test]
fn our_file_is_where_containerd_reads_and_has_what_it_hides() {
    let (portable, plain) = ("certs/r.example_5000_/hosts.toml", "certs/r.example:5000/hosts.toml");
    let default = "certs/_default/hosts.toml";
    for (paths, expected) in [
        (&[][..], "server = \"https://r.example:5000\"\n\n"),
        (&[plain, default], "server = \"https://x/certs/r.example:5000\"\n\n"),
        (&[portable, plain], "server = \"https://x/certs/r.example_5000_\"\n\n"),
        (&["certs/r.example_5000_/", plain], "server = \"https://r.example:5000\"\n\n"),
        (&["certs/r.example:5000/", default], "server = \"https://r.example:5000\"\n\n"),
        (
            &["certs/r.example_5000_/a.crt", default],
            "server = \"https://r.example:5000\"\nca = [\"a.crt\"]\n",
        ),
        (
            &[default, "certs/_default/a.crt"],
            "server = \"https://x/certs/_default\"\nca = [\"/certs/_default/a.crt\"]",
        ),
        (
            &["last/r.example:5000/a.crt"],
            "server = \"https://r.example:5000\"\nca = [\"/last/r.example:5000/a.crt\"]",
        ),
    ] {
        let machine = Machine::with(paths);
        let (before, text) = (machine.content(), machine.install());
        assert!(text.starts_with(expected), "{paths:?}: {text}");
        assert_eq!(machine.install(), text, "{paths:?}: a second installation");
        let installed = machine.folders.installed().unwrap();
        assert_eq!(Vec::from_iter(installed.iter().map(|one| &one.registry)), [REGISTRY]);
        assert_eq!(machine.advice(), "", "{paths:?}");
        machine.uninstall();
        assert_eq!(machine.content(), before, "{paths:?}");
    }
}

#[test]
fn a_file_that_containerd_ignores_is_reported() {
    for (folder, advice) in [
        ("certs/r.example_5000_", "r.example_5000_. Install again"),
        ("first/r.example:5000", "first in its config_path"),
        ("first/_default", "first in its config_path"),
    ] {
        let machine = Machine::with(&[]);
        machine.install();
        fs::create_dir_all(machine.root.path().join(folder)).unwrap();
        assert!(machine.advice().contains(advice), "{}", machine.advice());
    }
    let machine = Machine::with(&[]);
    let text = format!("{MARKER}\n{}skip_verify = 1", machine.install());
    fs::write(machine.folders.target(REGISTRY).join(HOSTS_FILE), text).unwrap();
    assert!(machine.advice().contains("skip_verify has a wrong value"), "{}", machine.advice());
}

#[test]
fn a_folder_with_two_names_is_restored_once() {
    let machine = Machine::with(&["certs/r.example:5000/hosts.toml"]);
    std::os::unix::fs::symlink(REGISTRY, machine.folders.dir.join("r.example_5000_")).unwrap();
    let before = machine.content();
    machine.install();
    assert_eq!(machine.advice(), "");
    machine.uninstall();
    assert_eq!(machine.content(), before);
}

#[test]
fn a_former_file_that_is_not_valid_is_reported_and_backed_up() {
    let machine = Machine::with(&["certs/r.example:5000/"]);
    let path = machine.folders.target(REGISTRY).join(HOSTS_FILE);
    fs::write(&path, b"\ncaf\xe9").unwrap();
    let (_, notes) = machine.folders.former(REGISTRY).unwrap();
    assert!(notes[0].ends_with("the whole file, because line 2 is not valid"), "{notes:?}");
    machine.install();
    machine.uninstall();
    assert_eq!(fs::read(&path).unwrap(), b"\ncaf\xe9");
}

#[test]
fn an_unreadable_hosts_file_is_an_error() {
    assert!(Machine::with(&["certs/README"]).folders.installed().unwrap().is_empty());
    assert!(Machine::with(&["certs/quay.io/hosts.toml/"]).folders.installed().is_err());
}
