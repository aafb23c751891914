//! Checks the structure of the source code: which modules of `node` use which others, where the storage engine is used,
//! and the licences of all dependencies.

mod advice;
mod document_times;
mod links;
mod module_order;
mod wall_clock;

use std::fs;
use std::path::{Path, PathBuf};

/// Module of `node` or `node/core`, and the other modules of these crates that it may use.
const ALLOWED_USES: [(&str, &[&str]); 9] = [
    ("allocator", &[]),
    ("http", &[]),
    ("config", &["http"]),
    ("forwarder", &["http"]),
    ("edge", &["forwarder"]),
    ("images", &[]),
    ("layers", &["images"]),
    ("api", &["forwarder", "http", "images", "layers"]),
    ("app", &["allocator", "api", "config", "edge", "forwarder", "http", "images"]),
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

/// Returns the files below a folder of the repository, with their code: without tests and comments.
fn code_below(folder: &str) -> Vec<(String, String)> {
    let (root, mut files) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), Vec::new());
    sources(&root.join(folder), &mut files);
    files.retain(|file| !file.to_string_lossy().ends_with("_test.rs"));
    let read = |file: PathBuf| {
        let text = fs::read_to_string(&file).expect("a readable file");
        let lines = text.split("#[cfg(test)]").next().unwrap_or_default().lines();
        let code: Vec<&str> = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
        (file.strip_prefix(&root).expect("below the root").display().to_string(), code.join("\n"))
    };
    files.into_iter().map(read).collect()
}

#[test]
fn only_the_state_decides_what_a_manifest_is() {
    /// These walk other registries, of which the state knows nothing.
    const REMOTE_WALKS: [&str; 6] = [
        "node/cli/src/commands/bundle/collect.rs",
        "node/cli/src/commands/bundle/left_out.rs",
        "node/control/src/imports/source.rs",
        "node/control/src/exports/exporter/deletion.rs",
        "node/outgoing/src/fallback_index.rs",
        "node/outgoing/src/referrers.rs",
    ];
    let decides = |line: &&str| {
        let tests_subject =
            ["is_some", "is_none", "filter", "and_then", "map_or"].map(|test| format!(".subject.{test}"));
        let banned =
            [".children", "is_fallback_tag", "subject_of_fallback_tag", " fallback_tag(", ".subject =="];
        banned.iter().copied().chain(tests_subject.iter().map(String::as_str)).any(|part| line.contains(part))
            || (line.contains(".subject")
                && ["if ", "match ", "let Some"].iter().any(|part| line.contains(part)))
    };
    let mut wrong = Vec::new();
    for (file, code) in code_below("node") {
        // Tokens and certificates have subjects, too.
        if code.to_lowercase().contains("manifest") && !REMOTE_WALKS.contains(&file.as_str()) {
            wrong.extend(code.lines().filter(decides).map(|line| format!("{file}: {}", line.trim())));
        }
    }
    assert!(
        wrong.is_empty(),
        "ask `state::image::relations` or `whole`, or `proto::image_manifests`: {wrong:#?}"
    );
}

#[test]
fn nothing_proposes_a_retired_command() {
    let mut files = code_below("node");
    files.retain(|(_, code)| code.contains("RetiredCommand"));
    let files: Vec<_> = files.into_iter().map(|(file, _)| file).collect();
    assert!(files.is_empty(), "use `store::removal::remove`: {files:#?}");
}

/// Other crates cannot see these fields.
#[test]
fn only_records_and_their_sources_know_the_older_form_of_a_source() {
    const OLDER: [&str; 7] = [
        "TagOrigin",
        ".is_from_upstream",
        "client_tags",
        "upstream_tags",
        "was_pushed_again",
        "record.source",
        "manifest.source",
    ];
    let mut files = [code_below("cluster/core/src/state"), code_below("cluster/core/src/plan")].concat();
    files.retain(|(file, code)| {
        !file.ends_with("image/source.rs") && OLDER.iter().any(|name| code.contains(name))
    });
    let files: Vec<_> = files.into_iter().map(|(file, _)| file).collect();
    assert!(files.is_empty(), "ask `Image::source` or `tag_source`: {files:#?}");
}

#[test]
fn only_apply_knows_the_levels_of_earlier_releases() {
    const APPLY: [&str; 4] = ["command/", "record/", "state/", "format_level.rs"];
    /// These keep a node from serving in a cluster below the level of the last release.
    const FLOOR: [&str; 3] = ["plan/floor.rs", "app/floor.rs", "nodes/registration.rs"];
    let levels = fs::read_to_string(tests::server::workspace().join("cluster/core/src/format_level.rs"));
    let levels = levels.expect("a readable file");
    let names = levels.lines().filter_map(|line| line.strip_prefix("pub const ")?.split_once(": u32"));
    let names: Vec<_> = names.map(|(name, _)| name).filter(|name| *name != "NEXT").collect();
    assert!(names.contains(&"RELEASED") && names.contains(&"KEEPING"), "{names:?}");
    let mut wrong = Vec::new();
    for (file, code) in ["cluster/core/src", "cluster/src", "node"].into_iter().flat_map(code_below) {
        if APPLY.iter().any(|part| file.starts_with(&format!("cluster/core/src/{part}"))) {
            continue;
        }
        let is_floor = FLOOR.iter().any(|floor| file.ends_with(floor));
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let named = words.filter(|word| names.contains(word) && !(is_floor && *word == "RELEASED"));
        wrong.extend(named.filter(|_| code.contains("format_level")).map(|name| format!("{file}: {name}")));
        let compares = |line: &&str| {
            let rest = line.split_once("node::level(").and_then(|(_, call)| call.split_once(['<', '>', '=']));
            rest.is_some_and(|(_, rest)| rest.trim_start_matches(['=', ' ']).starts_with(char::is_numeric))
        };
        wrong.extend(code.lines().filter(compares).map(|line| format!("{file}: {}", line.trim())));
    }
    assert!(wrong.is_empty(), "ask only whether the cluster has `format_level::NEXT`: {wrong:#?}");
}

#[test]
fn documents_are_stored_only_with_their_type() {
    let mut files = code_below("node");
    files.retain(|(_, code)| code.contains("PutRegistryDocument") || code.contains("DeleteRegistryDocument"));
    let files: Vec<_> = files.into_iter().map(|(file, _)| file).collect();
    assert!(
        files.is_empty(),
        "use `cluster::documents`, or a command of `cluster_core::document`: {files:#?}"
    );
}

#[test]
fn other_crates_store_manifests_only_through_images() {
    let mut files = code_below("node");
    let stores = |line: &str| {
        line.contains("store::push::") && line.replace("restore_", "").contains("store_manifest")
    };
    files.retain(|(_, code)| code.lines().any(stores));
    let mut files: Vec<_> = files.into_iter().map(|(file, _)| file).collect();
    files.sort();
    assert_eq!(
        files,
        ["node/core/src/images/change.rs", "node/core/src/images/lists.rs"],
        "use `images::put`, which knows moves and edges"
    );
}

/// Calls of methods name no module, so `module_order` would not see a circle through them.
#[test]
fn the_shared_handles_have_methods_only_in_their_own_file() {
    let code = code_below("node");
    for (handle, own) in [
        ("Store", "node/store/src/lib.rs"),
        ("Gates", "node/gates/src/lib.rs"),
        ("Upstreams", "node/upstream/src/lib.rs"),
        ("Images", "node/core/src/images/mod.rs"),
    ] {
        let has_methods = |(_, code): &&(String, String)| code.contains(&format!("impl {handle} {{"));
        let files: Vec<_> = code.iter().filter(has_methods).map(|(file, _)| file).collect();
        assert_eq!(files, [own], "write a function that takes `&{handle}`");
    }
}

#[test]
fn handlers_of_the_oci_api_name_the_edge_and_its_outbox_only_to_forward() {
    const FORWARDING: [&str; 7] =
        ["edge.rs", "mirror.rs", "mod.rs", "outbox.rs", "token.rs", "upstream.rs", "upstream_layer.rs"];
    let mut files = code_below("node/core/src/api/oci");
    files.retain(|(file, code)| {
        let name = file.rsplit('/').next().unwrap_or_default();
        !FORWARDING.contains(&name) && (code.contains(".edge") || code.contains(".outbox"))
    });
    assert!(files.is_empty(), "{:?}", files.iter().map(|(file, _)| file).collect::<Vec<_>>());
}

#[test]
fn public_async_functions_are_boxed_so_that_they_are_compiled_once() {
    let mut files = Vec::new();
    for folder in
        ["runtime", "member", "auth", "copies", "store", "gates", "upstream", "core", "control", "outgoing"]
    {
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
