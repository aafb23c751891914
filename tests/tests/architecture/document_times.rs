//! Compares the times that each kind of document declares with the fields of its types, so that `shoal time repair`
//! misses none. A field is a time if its name ends with `_ms` or `_s`.

use std::collections::BTreeSet;

use cluster_core::document::times::times;
use cluster_core::record::RegistryDocument;

use super::code_below;

/// Names and code of files.
type Files = [(String, String)];

/// Returns the lines of the type `name`, with its file. That is `near` if it has one of that name.
fn definition<'a>(files: &'a Files, near: &str, name: &str) -> Option<(&'a str, Vec<&'a str>)> {
    let starts = [format!("struct {name} {{"), format!("enum {name} {{")];
    let found = files.iter().filter_map(|(file, code)| {
        let at = starts.iter().find_map(|start| code.find(start))?;
        let is_stored = code[..at].rsplit("\n\n").next()?.contains("Deserialize");
        is_stored.then(|| (&**file, code[at..].lines().skip(1).take_while(|line| *line != "}").collect()))
    });
    found.max_by_key(|(file, _)| (*file == near, !file.contains("/cli/")))
}

/// Returns the paths of the times in a type.
fn paths(files: &Files, near: &str, name: &str) -> Vec<String> {
    let Some((file, lines)) = definition(files, near, name) else { return Vec::new() };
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
            field_type.split(|c: char| !c.is_alphanumeric()).flat_map(|name| paths(files, file, name));
        found.extend(inner.map(|rest| format!("{path}{rest}")));
    }
    found
}

/// Returns the type and the kind of each JSON document in a file.
fn documents(code: &str) -> Vec<(&str, &str)> {
    fn word(text: &str) -> &str {
        text.trim_start().split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default()
    }
    let by_macro = code.split("json_document!(").skip(1).filter_map(|rest| rest.split_once(','));
    let by_hand =
        code.split("impl Document for ").skip(1).filter_map(|rest| rest.split_once("RegistryDocument::"));
    by_macro.chain(by_hand).map(|(name, kind)| (word(name), word(kind))).collect()
}

#[test]
fn each_kind_of_document_declares_exactly_the_times_of_its_types() {
    let files = ["proto/src", "cluster/core/src", "node"].map(code_below).concat();
    // Some types have their names in camel case in JSON.
    let entry = |kind: &str, path: &str| format!("{kind} {}", path.replace('_', "").to_lowercase());
    let mut found = BTreeSet::from([entry("Bucket", "/unused_objects/*")]);
    for (file, code) in &files {
        for (name, kind) in documents(code) {
            found.extend(paths(&files, file, name).iter().map(|path| entry(kind, path)));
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
