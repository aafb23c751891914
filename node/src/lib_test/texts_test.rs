//! Collects the texts that the program and its alerts can show.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns each text with the path of its file in the repository.
pub(super) fn all_texts() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut files = vec![root.join("deploy/alerts.yaml")];
    ["cluster", "node", "proto"].iter().for_each(|folder| add_sources(&root.join(folder), &mut files));
    let texts = |file: PathBuf| {
        let content = fs::read_to_string(&file).unwrap();
        let name = file.strip_prefix(&root).unwrap().display().to_string();
        let texts = match name.rsplit('.').next() {
            Some("rs") => rust_texts(&content),
            _ => content.split(['"', '<', '>', '\n']).map(str::to_owned).collect(),
        };
        texts.into_iter().map(move |text| (name.clone(), text))
    };
    files.into_iter().flat_map(texts).collect()
}

fn add_sources(folder: &Path, files: &mut Vec<PathBuf>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_string_lossy();
        if path.is_dir() && !["tests", "target"].contains(&&*name) {
            add_sources(&path, files);
        } else if name.ends_with(".html") || name.ends_with(".rs") && !name.ends_with("_test.rs") {
            files.push(path);
        }
    }
}

/// Returns the string literals outside the module of tests, and the parts of doc comments in backticks: clap makes
/// its help of these.
fn rust_texts(code: &str) -> Vec<String> {
    let mut rest = code.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut texts = Vec::new();
    while let Some(start) = rest.find(['"', '\'', '/']) {
        let (before, here) = rest.split_at(start);
        let length = if here.starts_with("//") {
            let line = here.lines().next().unwrap();
            let quoted = line.split('`').skip(1).step_by(2).filter(|_| line.starts_with("///"));
            texts.extend(quoted.map(|text| format!("`{text}`")));
            line.len()
        } else if let Some(inside) = here.strip_prefix('"') {
            let unmarked = before.trim_end_matches('#');
            let (text, length) = if unmarked.ends_with('r') {
                let end = inside.find(&format!("\"{}", &before[unmarked.len()..])).unwrap();
                (inside[..end].to_owned(), end)
            } else {
                unescape(inside)
            };
            texts.push(text);
            length + 2
        } else {
            ["'\"'", "'\\\"'"].iter().find(|quote| here.starts_with(*quote)).map_or(1, |quote| quote.len())
        };
        rest = &here[length..];
    }
    texts
}

/// Reads a literal up to its closing quote. Returns its text, and its length in the code.
fn unescape(code: &str) -> (String, usize) {
    let (mut text, mut letters) = (String::new(), code.char_indices().peekable());
    loop {
        match letters.next().unwrap() {
            (length, '"') => return (text, length),
            (_, '\\') => match letters.next().unwrap().1 {
                '\n' => while letters.next_if(|(_, letter)| letter.is_whitespace()).is_some() {},
                'n' => text.push('\n'),
                other => text.push(other),
            },
            (_, letter) => text.push(letter),
        }
    }
}

#[test]
fn literals_are_read_as_the_compiler_does() {
    let code = "// a \" b\n/// See `c`.\nf('\"', \"d \\\n   e\\\"\", r#\"f\"g\"#, \"http://h\");";
    assert_eq!(rust_texts(code), ["`c`", "d e\"", "f\"g", "http://h"]);
}
