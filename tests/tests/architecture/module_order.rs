//! Checks that the modules of each folder import each other in one direction only. A module may use the file that
//! contains it (`lib.rs`, `mod.rs`).
//!
//! Reads the paths in the source code that begin with `crate::`, `super::` or `self::`. Tests are left out, and so
//! is `pub(in …)`, which imports nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

const SOURCES: [&str; 21] = [
    "cluster/core/src",
    "cluster/src",
    "node/advisories/src",
    "node/auth/src",
    "node/blobs/src",
    "node/cli/src",
    "node/console/src",
    "node/control/src",
    "node/copies/src",
    "node/core/src",
    "node/delta/src",
    "node/gates/src",
    "node/member/src",
    "node/outgoing/src",
    "node/peer/src",
    "node/runtime/src",
    "node/scanner/src",
    "node/src",
    "node/store/src",
    "node/upstream/src",
    "proto/src",
];

type ModulePath = Vec<String>;

/// Returns all modules below `dir` with their source code.
fn modules(dir: &Path, above: &[String], found: &mut BTreeMap<ModulePath, String>) {
    for entry in fs::read_dir(dir).expect("a readable directory") {
        let path = entry.expect("a readable entry").path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        if name.ends_with("_test") || name == "testing" {
            continue;
        }
        let mut module = above.to_vec();
        if !["lib", "main", "mod"].contains(&name.as_str()) {
            module.push(name);
        }
        if path.is_dir() {
            modules(&path, &module, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a readable file");
            let code: Vec<&str> = text
                .split("#[cfg(test)]\nmod tests")
                .next()
                .unwrap_or_default()
                .lines()
                .map(|line| line.split("//").next().unwrap_or_default())
                .collect();
            found.entry(module).or_default().push_str(&code.join("\n"));
        }
    }
}

/// Returns the paths in the code that name a module of the same crate, with the lists in braces spelled out.
fn paths(code: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    for root in ["crate::", "super::", "self::"] {
        for (at, _) in code.match_indices(root) {
            let is_inside = code[..at].ends_with(|c: char| is_name(c) || c == ':' || c == '$');
            let is_visibility = code[..at].ends_with("pub(in ");
            if !is_inside && !is_visibility {
                spell_out(&code[at..], &[], &mut found);
            }
        }
    }
    found
}

/// Adds the paths at the start of `code`. Returns the rest.
fn spell_out<'a>(code: &'a str, begin: &[String], found: &mut Vec<Vec<String>>) -> &'a str {
    let mut path = begin.to_vec();
    let mut rest = code.trim_start();
    loop {
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        if end > 0 {
            path.push(rest[..end].to_owned());
        }
        rest = &rest[end..];
        let Some(after) = rest.strip_prefix("::") else { break };
        rest = after;
        if let Some(mut list) = rest.strip_prefix('{') {
            while !list.trim_start().starts_with('}') && !list.trim_start().is_empty() {
                list = spell_out(list, &path, found);
                let next = list.find([',', '}']).unwrap_or(list.len());
                list = list[next..].trim_start_matches(',');
            }
            return list.trim_start().strip_prefix('}').unwrap_or_default();
        }
    }
    found.push(path);
    rest
}

/// Resolves a path in `module` to a path from the root of the crate.
fn resolve(module: &[String], path: &[String]) -> ModulePath {
    let ups = path.iter().take_while(|name| *name == "super").count();
    let begin = match path.first().map(String::as_str) {
        Some("crate") => &[],
        _ => &module[..module.len().saturating_sub(ups)],
    };
    let rest = path.iter().skip(ups).filter(|name| *name != "crate" && *name != "self");
    begin.iter().chain(rest).cloned().collect()
}

/// Imports between the modules of one folder. The target `None` is the file that contains them.
type Imports = BTreeMap<String, BTreeSet<Option<String>>>;

fn imports_by_folder(sources: &Path) -> BTreeMap<ModulePath, Imports> {
    let mut all = BTreeMap::new();
    modules(sources, &[], &mut all);
    assert!(all.len() > 5, "no sources in {}", sources.display());
    let is_module = |path: &[String]| all.keys().any(|module| module.starts_with(path));
    let mut folders: BTreeMap<ModulePath, Imports> = BTreeMap::new();
    for (module, code) in &all {
        for path in paths(code) {
            let mut used = resolve(module, &path);
            while !is_module(&used) {
                used.pop();
            }
            let common = module.iter().zip(&used).take_while(|(a, b)| a == b).count();
            // A file may use all modules that it contains.
            if let Some(user) = module.get(common) {
                let folder = folders.entry(module[..common].to_vec()).or_default();
                folder.entry(user.clone()).or_default().insert(used.get(common).cloned());
            }
        }
    }
    folders
}

/// Returns the modules that are part of a circle: repeatedly leaves out those that import none of the others.
fn in_circles(imports: &Imports) -> Vec<&String> {
    let mut left: Vec<&String> = imports.keys().collect();
    loop {
        let before = left.len();
        let all = left.clone();
        left.retain(|module| imports[*module].iter().flatten().any(|used| all.contains(&used)));
        if left.len() == before {
            return left;
        }
    }
}

#[test]
fn the_modules_of_a_folder_import_each_other_in_one_direction() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut wrong = Vec::new();
    for sources in SOURCES {
        for (folder, imports) in imports_by_folder(&root.join(sources)) {
            let folder = [&[sources.to_owned()], folder.as_slice()].concat().join("/");
            let circle = in_circles(&imports);
            if !circle.is_empty() {
                wrong.push(format!("{folder}: these modules or what they import form a circle: {circle:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn paths_are_found_in_lists() {
    let code = "use super::{a, b::{self, C}, D as E};\nfn f() { crate::g::h(); x::super_::y }";
    let found: Vec<String> = paths(code).iter().map(|path| path.join("::")).collect();
    assert_eq!(found, ["crate::g::h", "super::a", "super::b::self", "super::b::C", "super::D"]);
}

#[test]
fn a_visibility_is_not_an_import() {
    assert_eq!(paths("pub(in crate::a) fn f(_: crate::b::C) {}"), [["crate", "b", "C"]]);
}
