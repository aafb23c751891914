//! Checks the links of all pages, and the pages of the manual that code, messages, alerts and settings name.

use std::fs;
use std::path::{Path, PathBuf};

use tests::server::workspace;

/// Beginnings of paths in the manuals of other programs.
const OTHER_MANUALS: [&str; 2] = ["docs/spec/", "docs/hosts.md"];

/// Returns the path and the text of each text file in the folders of the project, and of the pages at its top.
fn text_files() -> Vec<(PathBuf, String)> {
    let top = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "SECURITY.md"];
    let folders = [".cargo", "benches", "cluster", "deploy", "docs", "node", "proto", "tests"];
    let mut paths = Vec::from_iter(top.iter().chain(&folders).map(|name| workspace().join(name)));
    let mut files = Vec::new();
    while let Some(path) = paths.pop() {
        if !path.is_dir() {
            files.extend(fs::read_to_string(&path).ok().map(|text| (path, text)));
        } else if !["target", "node_modules", "fixtures"].iter().any(|name| path.ends_with(name)) {
            paths.extend(fs::read_dir(path).expect("a folder").map(|entry| entry.expect("an entry").path()));
        }
    }
    files
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// Returns the parts of a page outside its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2)
}

/// Returns the targets of the links and pictures of a page.
fn links(page: &str) -> Vec<&str> {
    let mut targets = Vec::new();
    for text in prose(page) {
        for (begin, end) in [("](", ')'), ("src=\"", '"')] {
            targets.extend(text.split(begin).skip(1).filter_map(|rest| rest.split(end).next()));
        }
    }
    targets
}

/// Returns the anchors that GitHub gives the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let headings = prose(page).flat_map(str::lines).filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
    };
    headings.map(anchor).collect()
}

/// Returns the paths of pages of the manual in a file that is no page.
fn mentions(text: &str) -> impl Iterator<Item = &str> {
    let is_in_path = |letter: char| letter.is_alphanumeric() || "/-_.#".contains(letter);
    let paths = text
        .match_indices("docs/")
        .filter_map(move |(at, _)| text[at..].split(|one| !is_in_path(one)).next());
    paths
        .map(|path| path.trim_end_matches('.'))
        .filter(|path| path.contains(".md") && !OTHER_MANUALS.iter().any(|other| path.starts_with(other)))
}

fn leads_somewhere(folder: &Path, own_text: &str, link: &str) -> bool {
    match link.split_once('#') {
        None => folder.join(link).exists(),
        Some(("", anchor)) => anchors(own_text).iter().any(|found| found == anchor),
        Some((page, anchor)) => fs::read_to_string(folder.join(page))
            .is_ok_and(|text| anchors(&text).iter().any(|found| found == anchor)),
    }
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut broken, mut count) = (Vec::new(), 0);
    for (path, text) in text_files() {
        let (folder, targets) = match is_page(&path) {
            true => (path.parent().expect("a folder").to_owned(), links(&text)),
            false => (workspace(), mentions(&text).collect()),
        };
        for link in targets.into_iter().filter(|link| !link.contains("://")) {
            count += 1;
            if !leads_somewhere(&folder, &text, link) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(count > 200, "only {count} links were found");
}

#[test]
fn the_index_lists_every_page_of_the_manual() {
    let manual = workspace().join("docs");
    let index = fs::read_to_string(manual.join("README.md")).expect("the index");
    let listed = Vec::from_iter(links(&index).into_iter().chain(["README.md"]).map(|link| manual.join(link)));
    let pages = text_files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.starts_with(&manual) && is_page(path));
    let missing = Vec::from_iter(pages.filter(|path| !listed.contains(path)));
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn a_link_needs_a_heading_outside_of_code() {
    let page = "# The `--tls` flag, 2\n[a](#the---tls-flag-2) [b](#comment)\n```sh\n# comment [c](d)\n```\n";
    let found = Vec::from_iter(links(page).into_iter().map(|link| leads_somewhere(&workspace(), page, link)));
    assert_eq!(found, [true, false]);
}
