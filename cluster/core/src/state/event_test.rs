//! Tests that old events are deleted, but not before the jobs that process them are done.

use proto::digest::{Algorithm, Digest};

use super::*;
use crate::record::{CountRecord, JobDocument, TagRecord};
use crate::state::{job, settings, tag};
use crate::view::MemoryView;

fn event(name: &str) -> EventRecord {
    EventRecord {
        is_restore: false,
        route: None,
        time_ms: 1,
        repository: format!("000000000001/{name}").parse().unwrap(),
        change: Change::RepositoryCreated,
        actor: String::new(),
        address: None,
        replicated_from: None,
        cause: None,
        source: None,
    }
}

#[test]
fn the_oldest_events_go() {
    let mut view = MemoryView::default();
    for _ in 0..14 {
        append(&mut view, &event("home/a"), (10, 20), false).unwrap();
    }
    assert_eq!((oldest_number(&view).unwrap(), newest_number(&view).unwrap()), (5, 14));
    let retained = events(&view, 0, usize::MAX, |_| true).unwrap().items;
    assert_eq!((retained.len(), retained[0].0), (10, 5));
    assert_eq!(events(&view, 12, 1, |_| true).unwrap().items[0].0, 13);
    let registry = event("home/a").repository.registry;
    assert_eq!(events_of_registry(&view, &registry, 0, 99).unwrap().items, retained);
    assert_eq!(events_of_registry(&view, &event("x/a").repository.registry, 0, 99).unwrap().items, []);

    let numbers = |before, limit| {
        let page = newest_events_of_registry(&view, &registry, before, limit).unwrap();
        (page.items.into_iter().map(|(number, _)| number).collect::<Vec<_>>(), page.more)
    };
    assert_eq!(numbers(None, 3), (vec![14, 13, 12], true));
    assert_eq!(numbers(Some(7), 9), (vec![6, 5], false));
}

#[test]
fn the_deletion_of_a_repository_is_found_behind_many_events() {
    let (mut view, created) = (MemoryView::default(), event("home/a"));
    let deleted = EventRecord { change: Change::RepositoryDeleted, ..created.clone() };
    for event in std::iter::repeat_n(&created, 2 * BATCH_SIZE + 1).chain([&deleted]) {
        append(&mut view, event, (9999, 9999), false).unwrap();
    }
    let number = newest_number(&view).unwrap();
    let is_found = |name, after| was_repository_deleted(&view, &event(name).repository, after).unwrap();
    assert!(is_found("home/a", 0) && is_found("home/a", number - 1));
    assert!(!is_found("home/a", number) && !is_found("home/b", 0));
}

#[test]
fn events_wait_for_who_follows_them_but_not_for_ever() {
    let mut view = MemoryView::default();
    let follower: Job = "replication/000000000001/home/000000000001/x".parse().unwrap();
    let JobDocument { registry, kind, id } = follower.document().unwrap();
    let context = ApplyContext::for_test(1, 1);
    settings::sync_jobs(&mut view, context, registry, kind, &id, std::slice::from_ref(&follower)).unwrap();
    let mut push = |name, times: usize| {
        for _ in 0..times {
            append(&mut view, &event(name), (10, 20), false).unwrap();
        }
        let record = job::job(&view, &follower).unwrap().unwrap();
        (
            oldest_number(&view).unwrap(),
            newest_number(&view).unwrap(),
            record.last_event,
            record.missed_events,
        )
    };
    assert_eq!(push("other/a", 12), (3, 12, 0, 0), "no job needs these events");
    assert_eq!(push("home/a", 16), (13, 28, 0, 0));
    assert_eq!(push("home/a", 5), (14, 33, 13, 1));
    let reach = job::JobChange::AdvanceTo { event: 33 };
    let reach = job::JobCommand { job: follower.clone(), change: reach };
    job::apply(&mut view, context, reach).unwrap();
    for _ in 0..11 {
        append(&mut view, &event("home/a"), (10, 20), false).unwrap();
    }
    assert_eq!((oldest_number(&view).unwrap(), newest_number(&view).unwrap()), (34, 44));
}

#[test]
fn the_moves_of_a_tag_outlast_their_events_but_those_of_a_deleted_tag_do_not() {
    let mut view = MemoryView::default();
    let (created, tag) = (event("home/a"), "v1".parse().unwrap());
    let (id, digest) = (&created.repository, Digest::of(Algorithm::Sha256, b"{}"));
    let moved = |from, to| {
        let change = Change::TagMoved { tag: "v1".parse().unwrap(), from, to };
        EventRecord { change, ..created.clone() }
    };
    let push = |view: &mut MemoryView, events: &[EventRecord]| {
        events.iter().for_each(|event| append(view, event, (3, 3), true).unwrap());
        let moves = change_index::moves_of_tag(view, id, &tag, None, 99).unwrap().items;
        moves.into_iter().map(|(number, _)| number).collect::<Vec<_>>()
    };
    // The tag exists.
    let record = TagRecord {
        digest,
        media_type: String::new(),
        size: 2,
        pushed_ms: 1,
        updated_index: 1,
        origin: None,
        source: None,
    };
    tag::point(&mut view, id, &tag, &record).unwrap();
    let others = vec![created.clone(); 4];
    assert_eq!(push(&mut view, &[moved(None, Some(digest))]), [1]);
    assert_eq!(push(&mut view, &others), [1]);
    assert_eq!(oldest_number(&view).unwrap(), 3);
    let indexed = newest_indexed_events(&view, id, None, 99).unwrap().items;
    assert_eq!(indexed.len(), 3, "the index has only events that are kept");

    tag::delete(&mut view, id, &tag).unwrap();
    assert_eq!(push(&mut view, &[moved(Some(digest), None)]), [6, 1]);
    let count = |view: &MemoryView| {
        read::<CountRecord, _>(view, &key::tag_move_count(id, &tag)).unwrap().map(|record| record.count)
    };
    assert_eq!(count(&view), Some(2));
    // The event of this move is newer than that of the deletion, so it stays.
    assert_eq!(push(&mut view, &[moved(None, Some(digest))]), [7, 6, 1]);
    assert_eq!(push(&mut view, &others[..2]), [7]);
    assert_eq!(count(&view), Some(1));
    push(&mut view, &[moved(Some(digest), None)]);
    assert_eq!(push(&mut view, &others), Vec::<u64>::new());
    assert_eq!(count(&view), None);
}

#[test]
fn a_tag_keeps_its_last_hundred_moves() {
    let mut view = MemoryView::default();
    let created = event("home/a");
    let to = Some(Digest::of(Algorithm::Sha256, b"{}"));
    let change = Change::TagMoved { tag: "v1".parse().unwrap(), from: None, to };
    let moved = EventRecord { change, ..created.clone() };
    for _ in 0..102 {
        append(&mut view, &moved, (3, 3), true).unwrap();
    }
    let tag = "v1".parse().unwrap();
    let moves = change_index::moves_of_tag(&view, &created.repository, &tag, None, 200).unwrap().items;
    assert_eq!((moves.len(), moves[0].0, moves[99].0), (100, 102, 3));
}
