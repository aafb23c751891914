//! Reads the comments that describe things to users from the source files.

use std::fs;
use std::path::{Path, PathBuf};

use super::values::value;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Reads a file of the repository.
pub(super) fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Returns the paths and contents of the program's source files, without those of tests.
pub(super) fn sources() -> Vec<(String, String)> {
    let (mut folders, mut files) = (Vec::from(["cluster", "node", "proto"].map(str::to_owned)), Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root().join(&folder)).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            let path = format!("{folder}/{name}");
            if entry.path().is_dir() && !["lib_test", "target", "tests"].contains(&name.as_str()) {
                folders.push(path);
            } else if name.ends_with(".rs") && !name.ends_with("_test.rs") {
                files.push((path.clone(), read(&path)));
            }
        }
    }
    files.sort();
    files
}

/// Variant of an enum, or entry of a list.
pub(super) struct Item {
    pub(super) name: String,
    /// Paragraphs of its comment. There is at least one.
    pub(super) paragraphs: Vec<String>,
}

/// Returns the items of the definition that begins in the line with `head`. Each must have a comment.
///
/// `{module::NAME}` in a comment is replaced by the value of that constant.
pub(super) fn items(file: &str, head: &str) -> Vec<Item> {
    let (code, sources) = (read(file), sources());
    let (_, body) = code.split_once(head).unwrap_or_else(|| panic!("{file} lacks `{head}`"));
    let (mut items, mut comment) = (Vec::new(), String::new());
    for line in body.lines().skip(1).take_while(|line| !line.starts_with(['}', ']'])) {
        let line = line.strip_prefix("    ").unwrap_or(line);
        if line.starts_with("//") {
            let text = line.trim_start_matches('/');
            comment += if text.is_empty() { "\n" } else { text };
        } else if line.starts_with(|letter: char| letter.is_alphabetic() || letter == '"') {
            let name = line.trim_start_matches('"').split(['"', ',', '(', ' ']).next().unwrap().to_owned();
            assert!(!comment.is_empty(), "{name} in {file} needs a comment for the manual");
            let paragraphs = comment.lines().map(|text| with_values(text.trim(), &sources)).collect();
            items.push(Item { name, paragraphs });
            comment.clear();
        }
    }
    assert!(!items.is_empty(), "`{head}` in {file} has no items");
    items
}

/// Returns the paragraphs about the item with this name.
pub(super) fn comment<'a>(items: &'a [Item], name: &str) -> &'a [String] {
    let item = items.iter().find(|item| item.name == name);
    &item.unwrap_or_else(|| panic!("{name} has no comment")).paragraphs
}

/// Returns the name of an enum's variant.
pub(super) fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

fn with_values(text: &str, sources: &[(String, String)]) -> String {
    let Some((before, rest)) = text.split_once('{') else { return text.to_owned() };
    let (path, after) = rest.split_once('}').unwrap();
    format!("{before}{}{}", constant(path, sources), with_values(after, sources))
}

/// Formats the constant `module::NAME`.
fn constant(path: &str, sources: &[(String, String)]) -> String {
    let (module, name) = path.split_once("::").unwrap_or_else(|| panic!("{path} lacks its module"));
    let ends = [format!("/{module}.rs"), format!("/{module}/mod.rs")];
    let files = sources.iter().filter(|(file, _)| ends.iter().any(|end| file.ends_with(end)));
    let found = Vec::from_iter(files.filter_map(|(_, code)| code.split_once(&format!("const {name}: "))));
    let [(_, definition)] = found[..] else { panic!("{} constants are named {path}", found.len()) };
    let (kind, expression) = definition.split(';').next().unwrap().split_once(" = ").unwrap();
    let unit = match name.rsplit('_').next() {
        _ if kind == "Duration" => "time",
        Some("MS") => "milliseconds",
        Some("SECONDS") => "seconds",
        _ => "count",
    };
    value(expression, unit)
}
