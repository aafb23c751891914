//! Compares the times that each kind of document declares with the fields of its types, so that `shoal time repair`
//! misses none. A field is a time if its name ends with `_ms` or `_s`.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::document::times::times;
use cluster_core::record::RegistryDocument;

use super::code_below;

/// For each name, the structs that can be read from JSON: their files and their lines.
type Structs<'a> = BTreeMap<&'a str, Vec<(&'a str, Vec<&'a str>)>>;

fn first_word(text: &str) -> &str {
    text.trim_start().split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default()
}

fn structs(files: &[(String, String)]) -> Structs<'_> {
    let mut found = Structs::new();
    for (file, code) in files.iter().filter(|(file, _)| !file.starts_with("node/cli/")) {
        for (head, rest) in code.split("\n\n").filter_map(|item| item.split_once("struct ")) {
            if head.contains("Deserialize") {
                found.entry(first_word(rest)).or_default().push((file, rest.lines().skip(1).collect()));
            }
        }
    }
    found
}

/// Returns the paths of the times in a type. Of several with this name, it takes the one in the file `near`.
fn paths(structs: &Structs<'_>, near: &str, name: &str) -> Vec<String> {
    let definition = structs.get(name).and_then(|all| all.iter().max_by_key(|(file, _)| *file == near));
    let Some((file, lines)) = definition else { return Vec::new() };
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let Some((field, field_type)) = line.split_once(": ").filter(|_| !line.contains("#[")) else {
            continue;
        };
        let field = field.rsplit(' ').next().unwrap_or_default();
        let is_flattened = index > 0 && lines[index - 1].contains("flatten");
        let items =
            "/*".repeat(["Vec<", "Set<", "Map<"].iter().map(|list| field_type.matches(list).count()).sum());
        let path = if is_flattened { String::new() } else { format!("/{field}{items}") };
        if field.ends_with("_ms") || field.ends_with("_s") {
            found.push(path.clone());
        }
        let inner =
            field_type.split(|c: char| !c.is_alphanumeric()).flat_map(|name| paths(structs, file, name));
        found.extend(inner.map(|rest| format!("{path}{rest}")));
    }
    found
}

/// Returns the type and the kind of each JSON document in a file.
fn documents(code: &str) -> Vec<(&str, &str)> {
    let by_macro = code.split("json_document!(").skip(1).filter_map(|rest| rest.split_once(','));
    let by_hand =
        code.split("impl Document for ").skip(1).filter_map(|rest| rest.split_once("RegistryDocument::"));
    by_macro.chain(by_hand).map(|(name, kind)| (first_word(name), first_word(kind))).collect()
}

#[test]
fn each_kind_of_document_declares_exactly_the_times_of_its_types() {
    let files = ["proto/src", "cluster/core/src", "node"].map(code_below).concat();
    let structs = structs(&files);
    // Some types have their names in camel case in JSON.
    let entry = |kind: &str, path: &str| format!("{kind} {}", path.replace('_', "").to_lowercase());
    // The values of this map are times, too.
    let mut found = BTreeSet::from([entry("Bucket", "/unused_objects/*")]);
    for (file, code) in &files {
        for (name, kind) in documents(code) {
            found.extend(paths(&structs, file, name).iter().map(|path| entry(kind, path)));
        }
    }
    let declared: BTreeSet<String> = RegistryDocument::ALL
        .into_iter()
        .flat_map(|kind| times(kind).iter().map(move |(path, _)| entry(&format!("{kind:?}"), path)))
        .collect();
    let (missing, unknown) = (&found - &declared, &declared - &found);
    assert!(missing.is_empty(), "add these to cluster/core/src/document/times.rs: {missing:#?}");
    assert!(unknown.is_empty(), "no type has these: {unknown:#?}");
}
