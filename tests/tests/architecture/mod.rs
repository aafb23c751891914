//! Checks the structure of the source code: which modules of `node` use which others, where the storage engine is used,
//! and the licences of all dependencies.

mod module_order;

use std::fs;
use std::path::{Path, PathBuf};

/// Module of `node` or `node/core`, and the other modules of these crates that it may use.
const ALLOWED_USES: [(&str, &[&str]); 13] = [
    ("telemetry", &[]),
    ("allocator", &["telemetry"]),
    ("tasks", &["telemetry"]),
    ("config", &["auth", "http", "registry", "telemetry"]),
    ("data_dir", &[]),
    ("http", &["telemetry"]),
    ("auth", &["data_dir", "telemetry"]),
    ("adapters", &["auth", "http"]),
    ("registry", &["adapters", "telemetry"]),
    ("edge", &["adapters", "auth", "http", "registry", "tasks", "telemetry"]),
    ("images", &["auth", "registry"]),
    ("api", &["adapters", "auth", "http", "images", "registry", "telemetry"]),
    (
        "app",
        &[
            "adapters",
            "allocator",
            "api",
            "app",
            "auth",
            "config",
            "data_dir",
            "edge",
            "http",
            "registry",
            "tasks",
            "telemetry",
        ],
    ),
];

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a readable directory") {
        let path = entry.expect("a readable entry").path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

#[test]
fn modules_of_the_node_use_only_what_is_below_them() {
    let mut wrong = Vec::new();
    for root in ["../node/src", "../node/core/src"] {
        wrong.extend(wrong_uses(&Path::new(env!("CARGO_MANIFEST_DIR")).join(root)));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn wrong_uses(root: &Path) -> Vec<String> {
    let mut files = Vec::new();
    sources(root, &mut files);
    assert!(files.len() > 20, "the sources of {} are not where they are expected", root.display());
    let mut wrong = Vec::new();
    for file in files {
        let inside = file.strip_prefix(root).expect("below the root");
        let module = inside.components().next().expect("a name").as_os_str().to_string_lossy().into_owned();
        let module = module.trim_end_matches(".rs").trim_end_matches("_test");
        if module == "main" || module == "lib" {
            continue;
        }
        let (_, allowed) = ALLOWED_USES.iter().find(|(name, _)| *name == module).unwrap_or_else(|| {
            panic!("{module} is not in the table: add it with the modules that it may use");
        });
        let text = fs::read_to_string(&file).expect("a readable file");
        for used in text.split("crate::").skip(1).chain(text.split("node_core::").skip(1)) {
            let used: String = used.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            if used != module && !allowed.contains(&used.as_str()) {
                wrong.push(format!("{} uses crate::{used}", inside.display()));
            }
        }
    }
    wrong
}

#[test]
fn handlers_reach_the_state_only_through_operations() {
    let mut files = Vec::new();
    sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/src/api"), &mut files);
    assert!(files.len() > 20, "the handlers are not where they are expected");
    let mut wrong = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("a readable file");
        let is_console = file.components().any(|part| part.as_os_str() == "console");
        let banned = ["cluster_core::state", "Command::", ".propose("]
            .into_iter()
            .chain(is_console.then_some("api::admin"));
        wrong.extend(
            banned.filter(|name| text.contains(name)).map(|name| format!("{}: {name}", file.display())),
        );
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn public_async_functions_are_boxed_so_that_they_are_compiled_once() {
    let mut files = Vec::new();
    for folder in ["control", "core", "outgoing"] {
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../node").join(folder).join("src"), &mut files);
    }
    let mut wrong = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("a readable file");
        for (at, _) in text.match_indices("pub async fn ") {
            let signature = text[at..].split('{').next().unwrap_or_default();
            let name = signature.split('(').next().unwrap_or_default();
            let is_generic = name.contains('<') || signature.contains("impl ");
            if !is_generic && !text[..at].trim_end().ends_with("#[boxed]") {
                wrong.push(format!("{}: {name} lacks #[boxed]", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_engine_of_the_metadata_is_named_in_one_module() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../cluster/src");
    let mut files = Vec::new();
    sources(&root, &mut files);
    let is_engine =
        |file: &Path| file.with_extension("").components().any(|part| part.as_os_str() == "engine");
    let (engine, others): (Vec<_>, Vec<_>) = files
        .into_iter()
        .filter(|file| {
            let text = fs::read_to_string(file).expect("a readable file");
            text.lines().any(|line| !line.trim_start().starts_with("//") && line.contains("redb::"))
        })
        .partition(|file| is_engine(file));
    assert!(!engine.is_empty() && others.is_empty(), "{others:?}");
}

/// Returns all packages in the dependency tree, as `cargo metadata` lists them.
fn packages() -> Vec<serde_json::Value> {
    let metadata = std::process::Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--locked"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    let metadata: serde_json::Value = serde_json::from_slice(&metadata.stdout).expect("JSON");
    metadata["packages"].as_array().expect("a list").clone()
}

/// Returns whether the `allowed` licences satisfy an SPDX expression. Ignores brackets, because in all expressions in
/// use they only group alternatives.
fn is_allowed(expression: &str, allowed: &[&str]) -> bool {
    let plain = expression.replace(['(', ')'], " ").replace('/', " OR ");
    let all = |part: &str| part.split(" AND ").all(|licence| allowed.contains(&licence.trim()));
    plain.split(" OR ").any(all)
}

#[test]
fn every_dependency_has_a_licence_of_the_list_and_comes_from_the_registry() {
    let deny = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deny.toml");
    let deny: toml::Table = fs::read_to_string(deny).expect("readable").parse().expect("TOML");
    let allowed = deny["licenses"]["allow"].as_array().expect("a list");
    let allowed: Vec<&str> = allowed.iter().filter_map(toml::Value::as_str).collect();
    let mut wrong = Vec::new();
    for package in packages() {
        let name = package["name"].as_str().expect("a name");
        let licence = package["license"].as_str().unwrap_or_default();
        let source = package["source"].as_str();
        if !is_allowed(licence, &allowed) || source.is_some_and(|source| !source.starts_with("registry+")) {
            wrong.push(format!("{name}: {licence:?} from {source:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
