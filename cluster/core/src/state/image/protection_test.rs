//! Tests that no command deletes a protected image or repository before the protection ends.

use super::super::tests::{at, digest, id, manifest, push, remove, removed, tag, view};
use super::has_protected;
use crate::command::image::ImageCommand;
use crate::command::removal::Removal;
use crate::command::{Batch, Command, ImageRefusal, RepositoryCommand, RepositoryRefusal, Response};
use crate::state::apply;

const UNTIL_MS: u64 = 100;

fn protect(content: Option<&str>, until_ms: Option<u64>) -> Command {
    ImageCommand::Protect { repository: id("a"), digest: content.map(digest), until_ms, tag: None }.into()
}

#[test]
fn a_protected_image_is_neither_deleted_nor_archived_until_its_time_is_over() {
    let mut before = view();
    push(&mut before, 1, manifest("a", "m", &[], &["v1"]));
    assert_eq!(at(&mut before, 1, protect(Some("m"), Some(UNTIL_MS))), Response::ImageChanged);
    for removal in [Removal::Delete, Removal::TagOrImage(tag("v1")), Removal::Trash, Removal::Archive] {
        let command = remove("m", removal);
        let mut view = before.clone();
        let refused = Response::ImageRefused(ImageRefusal::Protected);
        assert_eq!(at(&mut view, UNTIL_MS - 1, command.clone()), refused, "{command:?}");
        let mut released = view.clone();
        assert_eq!(at(&mut released, 2, protect(Some("m"), None)), Response::ImageChanged);
        for (mut view, time_ms) in [(view, UNTIL_MS), (released, UNTIL_MS - 1)] {
            assert_eq!(at(&mut view, time_ms, command.clone()), removed("m", &["v1"]), "{command:?}");
        }
    }
    let missing = at(&mut before, 2, protect(Some("x"), None));
    assert_eq!(missing, Response::ImageRefused(ImageRefusal::NotFound));
}

#[test]
fn images_that_a_protected_index_names_stay_too() {
    let mut view = view();
    for (content, children) in [("m", &[][..]), ("ix", &["m"]), ("all", &["ix"]), ("other", &[])] {
        push(&mut view, 1, manifest("a", content, children, &[]));
    }
    at(&mut view, 1, protect(Some("all"), Some(UNTIL_MS)));
    let delete = |content| remove(content, Removal::Delete);
    for content in ["m", "ix", "all"] {
        let refused = Response::ImageRefused(ImageRefusal::Protected);
        assert_eq!(at(&mut view, 2, delete(content)), refused, "{content}");
    }
    assert_eq!(at(&mut view, 2, delete("other")), removed("other", &[]));
    assert!(has_protected(&view, &id("a"), 2).unwrap());
    assert!(!has_protected(&view, &id("a"), UNTIL_MS).unwrap());
}

/// Recursion would exhaust the stack.
#[test]
fn an_image_below_thousands_of_nested_indexes_is_judged() {
    let mut view = view();
    let contents: Vec<String> = (0..5000).map(|number| number.to_string()).collect();
    let put = |number: usize| {
        let child = number.checked_sub(1).map(|child| contents[child].as_str());
        Command::push(manifest("a", &contents[number], child.as_slice(), &[]))
    };
    let commands = (0..contents.len()).map(put).collect();
    apply(&mut view, 7, Batch { time_ms: 1, commands }).unwrap();
    let in_index = Response::ImageRefused(ImageRefusal::ReferencedByIndex(digest("1")));
    assert_eq!(at(&mut view, 2, remove("0", Removal::Delete)), in_index);
}

#[test]
fn no_repository_goes_with_a_protected_image() {
    let mut view = view();
    for content in ["m", "n"] {
        push(&mut view, 1, manifest("a", content, &[], &[content]));
    }
    at(&mut view, 1, protect(Some("n"), Some(UNTIL_MS)));
    let clear = RepositoryCommand::Clear { repository: id("a"), limit: 2 };
    let clear = Command::Repository(Box::new(clear));
    let refused = Response::RepositoryRefused(RepositoryRefusal::Protected);
    let before = view.clone();
    assert_eq!(at(&mut view, 1, clear.clone()), refused);
    assert_eq!(view, before);
    assert_eq!(at(&mut view, UNTIL_MS, clear), Response::RepositoryCleared { is_done: true });
}

#[test]
fn a_protected_repository_stays() {
    let mut view = view();
    at(&mut view, 1, protect(None, Some(u64::MAX)));
    let clear = RepositoryCommand::Clear { repository: id("a"), limit: 1 };
    let delete = RepositoryCommand::Delete { repository: id("a"), limit: 1 };
    for command in [clear, delete].map(|command| Command::Repository(Box::new(command))) {
        at(&mut view, 1, protect(None, Some(u64::MAX)));
        let refused = at(&mut view, 2, command.clone());
        assert_eq!(refused, Response::RepositoryRefused(RepositoryRefusal::Protected));
        at(&mut view, 2, protect(None, None));
        assert_eq!(at(&mut view, 2, command), Response::RepositoryCleared { is_done: true });
    }
    assert_eq!(at(&mut view, 3, protect(None, None)), Response::ImageRefused(ImageRefusal::NoRepository));
}
