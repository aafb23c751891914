//! Tests the trash for repositories.

use super::*;
use crate::command::removal::{Removal, RemoveImage};
use crate::command::{Command, PutManifest, RepositoryCommand};
use crate::state::blob;
use crate::state::image::tests::{at, commit, create, digest, id, manifest, old_view, push, view};
use crate::view::MemoryView;

const CREATED_MS: u64 = 0;

fn until_done(view: &mut MemoryView, command: &RepositoryCommand) {
    loop {
        match at(view, 10, Command::Repository(Box::new(command.clone()))) {
            Response::RepositoryCleared { is_done: true } => return,
            response => assert_eq!(response, Response::RepositoryCleared { is_done: false }),
        }
    }
}

/// The repository `a` has an index with a platform and a signature, and an image in its trash.
fn filled(mut view: MemoryView) -> MemoryView {
    for (content, layer) in [("arm", "x"), ("old", "y")] {
        commit(&mut view, layer);
        push(
            &mut view,
            2,
            PutManifest { blobs: vec![(digest(layer), 1)], ..manifest("a", content, &[], &[]) },
        );
    }
    push(&mut view, 3, manifest("a", "index", &["arm"], &["v1", "latest"]));
    push(
        &mut view,
        4,
        PutManifest { subject: Some(digest("index")), ..manifest("a", "signature", &[], &[]) },
    );
    at(&mut view, 5, RemoveImage::of_user(id("a"), Some(digest("old")), Removal::Trash).into());
    view
}

fn delete(view: &mut MemoryView) {
    until_done(view, &RepositoryCommand::Clear { repository: id("a"), limit: 1 });
    until_done(view, &RepositoryCommand::Delete { repository: id("a"), limit: 1 });
}

fn links(view: &MemoryView) -> [u64; 2] {
    ["x", "y"].map(|layer| blob::blob(view, &digest(layer)).unwrap().unwrap().links)
}

#[test]
fn a_new_repository_of_the_name_has_nothing_until_the_old_one_is_restored() {
    let before = filled(view());
    let mut view = before.clone();
    delete(&mut view);
    create(&mut view, "a");
    assert!(image::trash(&view, &id("a"), None, 9).unwrap().items.is_empty());
    assert_eq!(blob::link(&view, &id("a"), &digest("x")).unwrap(), None);
    assert_eq!((links(&view), usage::repository_bytes(&view, &id("a")).unwrap()), ([1, 1], 0));

    push(&mut view, 10, manifest("a", "newer", &[], &["latest"]));
    until_done(&mut view, &RepositoryCommand::RestoreDeleted { repository: id("a"), created_ms: CREATED_MS });
    for content in ["arm", "index", "signature"] {
        let read = |view| image::image(view, &id("a"), &digest(content)).unwrap().unwrap();
        assert_eq!(read(&view), read(&before), "{content}");
        assert_eq!(
            image::role(&view, &id("a"), &digest(content)).unwrap(),
            image::role(&before, &id("a"), &digest(content)).unwrap()
        );
    }
    let named = |name: &str| tag::tag(&view, &id("a"), &name.parse().unwrap()).unwrap().unwrap().digest;
    assert_eq!([named("v1"), named("latest")], [digest("index"), digest("newer")]);
    assert!(image::trashed(&view, &id("a"), &digest("old")).unwrap().is_some());
    assert_eq!((links(&view), usage::repository_bytes(&view, &id("a")).unwrap()), ([1, 1], 1));
    assert_eq!(list(&view).unwrap(), []);
}

#[test]
fn a_dropped_repository_frees_its_blobs() {
    let mut view = filled(view());
    delete(&mut view);
    let expired =
        |now_ms| crate::state::collection::expired_repositories(&view, None, 9, now_ms).unwrap().unused;
    let week_ms = 7 * 24 * 60 * 60 * 1000;
    assert_eq!((expired(week_ms), expired(week_ms + 11)), (vec![], vec![(id("a"), CREATED_MS)]));
    until_done(&mut view, &RepositoryCommand::DropDeleted { repository: id("a"), created_ms: CREATED_MS });
    assert_eq!((links(&view), list(&view).unwrap()), ([0, 0], vec![]));
    assert!(next_items(&view, &id("a"), CREATED_MS).unwrap().items.is_empty());
}

#[test]
fn a_large_repository_returns_in_steps_and_no_rule_takes_its_platforms_meanwhile() {
    let mut view = view();
    for number in 0..=MAX_ITEMS {
        crate::state::apply(
            &mut view,
            7,
            crate::command::Batch {
                time_ms: 2,
                commands: vec![Command::push(manifest("a", &number.to_string(), &[], &[]))],
            },
        )
        .unwrap();
    }
    until_done(&mut view, &RepositoryCommand::Clear { repository: id("a"), limit: 500 });
    let restore = RepositoryCommand::RestoreDeleted { repository: id("a"), created_ms: CREATED_MS };
    let first = next_items(&view, &id("a"), CREATED_MS).unwrap().items[0].1.digest.unwrap();
    until_done(&mut view, &restore);
    assert_eq!(image::image_count(&view, &id("a")).unwrap(), MAX_ITEMS as u64 + 1);
    assert_eq!(image::lease_end_ms(&view, &id("a"), &first, PUSH_HOLDER).unwrap(), 10 + MAX_LEASE_MS);
}

#[test]
fn old_entries_delete_a_repository_for_good() {
    let mut view = filled(old_view(format_level::RELEASED));
    delete(&mut view);
    assert_eq!((links(&view), list(&view).unwrap()), ([0, 0], vec![]));
}
