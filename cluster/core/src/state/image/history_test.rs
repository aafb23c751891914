//! Tests the history of tags and repositories, also of changes from before it had an index.

use super::super::history::{HistoryPage, changes};
use super::tests::{at, digest, id, manifest, old_put, old_view, restart, view};
use crate::command::Command;
use crate::command::image::PushRules;
use crate::format_level::{CHANGE_INDEX, NEXT};
use crate::record::Change;
use crate::view::MemoryView;

/// Pushes an image with the tag `latest` to a repository. Records an event for the image and one for the tag.
fn push(view: &mut MemoryView, repository: &str, content: &str) {
    at(view, 7, Command::push(manifest(repository, content, &[], &["latest"])).with_author("alice"));
}

fn old_push(view: &mut MemoryView, repository: &str, content: &str) {
    at(
        view,
        7,
        old_put(PushRules::Oci, manifest(repository, content, &[], &["latest"])).with_author("alice"),
    );
}

/// Returns the images to which the tag `latest` of the repository `a` moved, newest first, and the next page.
fn moves(view: &MemoryView, before: Option<u64>, limit: usize) -> (Vec<Change>, Option<u64>) {
    let tag = "latest".parse().unwrap();
    let HistoryPage { changes, next } = changes(view, &id("a"), Some(&tag), before, limit).unwrap();
    assert!(changes.iter().all(|(_, event)| event.actor == "alice"));
    (changes.into_iter().map(|(_, event)| event.change).collect(), next)
}

fn moved(from: Option<&str>, to: &str) -> Change {
    Change::TagMoved { tag: "latest".parse().unwrap(), from: from.map(digest), to: Some(digest(to)) }
}

#[test]
fn a_history_includes_old_entries_that_were_not_indexed() {
    let mut view = old_view(CHANGE_INDEX - 1);
    old_push(&mut view, "a", "1");
    restart(&mut view, CHANGE_INDEX, 1);
    old_push(&mut view, "a", "2");
    old_push(&mut view, "a/b", "other");
    let expected = [moved(Some("1"), "2"), moved(None, "1")];
    assert_eq!(moves(&view, None, 9), (expected.to_vec(), None));
    let (first, next) = moves(&view, None, 1);
    assert_eq!((first, moves(&view, next, 9).0), (expected[..1].to_vec(), expected[1..].to_vec()));

    restart(&mut view, CHANGE_INDEX - 1, 2);
    old_push(&mut view, "a", "3");
    restart(&mut view, NEXT, 3);
    push(&mut view, "a", "4");
    let newer = [moved(Some("3"), "4"), moved(Some("2"), "3")];
    assert_eq!(moves(&view, None, 9).0, [newer, expected].concat());
    let page = changes(&view, &id("a"), None, None, 99).unwrap();
    assert_eq!((page.changes.len(), page.next), (8, None), "an image and a tag for each push");
}

#[test]
fn the_last_hundred_moves_of_a_tag_are_kept() {
    let mut view = view();
    (0..=120).for_each(|number| push(&mut view, "a", &number.to_string()));
    let (kept, next) = moves(&view, None, 999);
    assert_eq!((kept.len(), next), (100, None));
    assert_eq!((&kept[0], &kept[99]), (&moved(Some("119"), "120"), &moved(Some("20"), "21")));
    let (page, next) = moves(&view, None, 60);
    assert_eq!((page.as_slice(), next.is_some()), (&kept[..60], true));
    assert_eq!(moves(&view, next, 60), (kept[60..].to_vec(), None));
}
