//! Tests that events show what users have changed, in a sensible order, and that commands without an effect cause none.

use std::net::IpAddr;

use super::super::event::events;
use super::tests::{activate, at, create, digest, id, manifest, old_put, remove, tag, untag, view};
use super::*;
use crate::command::image::PushRules;
use crate::command::removal::{Removal, RemoveImage};
use crate::command::{Author, Batch, Command, RepositoryCommand};
use crate::format_level::{CLIENT_ADDRESSES, NEXT};
use crate::record::Change;
use crate::state::apply_entry;
use crate::view::MemoryView;

fn by(view: &mut MemoryView, command: Command) -> Response {
    at(view, 7, command.with_author("alice"))
}

fn push(view: &mut MemoryView, content: &str, tags: &[&str]) {
    by(view, Command::push(manifest("a", content, &[], tags)));
}

/// Returns the changes of all events after number `after`.
fn recorded_changes(view: &MemoryView, after: u64) -> Vec<Change> {
    let events = events(view, after, usize::MAX, |_| true).unwrap().items;
    let numbers: Vec<u64> = events.iter().map(|(number, _)| *number).collect();
    assert_eq!(numbers, (after + 1..).take(numbers.len()).collect::<Vec<_>>());
    assert!(events.iter().all(|(_, event)| event.actor == "alice" && event.time_ms == 7));
    events.into_iter().map(|(_, event)| event.change).collect()
}

fn moved(tag: &str, from: Option<&str>, to: Option<&str>) -> Change {
    Change::TagMoved { tag: tag.parse().unwrap(), from: from.map(digest), to: to.map(digest) }
}

#[test]
fn pushes_and_deletions_are_told_with_their_tags() {
    let mut view = view();
    push(&mut view, "m", &["v1", "latest"]);
    let first =
        [Change::ImagePushed(digest("m")), moved("v1", None, Some("m")), moved("latest", None, Some("m"))];
    assert_eq!(recorded_changes(&view, 0), first);
    push(&mut view, "m", &["v1"]);
    assert_eq!(recorded_changes(&view, 3), [], "nothing changed");
    push(&mut view, "n", &["latest"]);
    assert_eq!(
        recorded_changes(&view, 3),
        [Change::ImagePushed(digest("n")), moved("latest", Some("m"), Some("n"))]
    );
    by(&mut view, untag("latest"));
    assert_eq!(recorded_changes(&view, 5), [moved("latest", Some("n"), None)]);
    by(&mut view, RemoveImage::of_user(id("a"), None, Removal::TagOrImage(tag("v1"))).into());
    assert_eq!(recorded_changes(&view, 6), [moved("v1", Some("m"), None), Change::ImageDeleted(digest("m"))]);
    by(&mut view, remove("m", Removal::Delete));
    assert_eq!(recorded_changes(&view, 8), [], "the image was deleted before");
}

#[test]
fn events_have_the_address_of_the_client_except_in_old_entries() {
    let address = Some(IpAddr::from([10, 0, 0, 1]));
    for (level, expected) in [(CLIENT_ADDRESSES - 1, None), (CLIENT_ADDRESSES, address), (NEXT, address)] {
        let mut view = view();
        let author = Author { address, ..Author::from("alice") };
        let commands = vec![old_put(PushRules::Oci, manifest("a", "m", &[], &["v1"])).with_author(author)];
        apply_entry(&mut view, 8, level, Batch { time_ms: 7, commands }).unwrap();
        let recorded = events(&view, 0, usize::MAX, |_| true).unwrap().items;
        assert_eq!(recorded.len(), 2);
        assert!(recorded.iter().all(|(_, event)| event.address == expected), "level {level}");
    }
}

#[test]
fn archiving_images_and_deleting_repositories_cause_events() {
    let mut view = view();
    push(&mut view, "m", &["v1"]);
    by(&mut view, remove("m", Removal::Archive));
    by(&mut view, activate("m"));
    assert_eq!(
        recorded_changes(&view, 2),
        [Change::ImageArchived(digest("m")), Change::ImageRestored(digest("m"))]
    );
    let repository = |command| Command::Repository(Box::new(command));
    by(&mut view, repository(RepositoryCommand::Clear { repository: id("a"), limit: 9 }));
    by(&mut view, repository(RepositoryCommand::Delete { repository: id("a"), limit: 9 }));
    let deletions =
        [moved("v1", Some("m"), None), Change::ImageDeleted(digest("m")), Change::RepositoryDeleted];
    assert_eq!(recorded_changes(&view, 4), deletions);
}

#[test]
fn commands_without_an_author_cause_no_events() {
    let mut view = view();
    create(&mut view, "b");
    at(&mut view, 7, Command::push(manifest("a", "m", &[], &["v1"])));
    assert_eq!(recorded_changes(&view, 0), []);
}
