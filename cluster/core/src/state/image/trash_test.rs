//! Tests that images deleted by a lifecycle rule can be restored for some time, including their blobs.

use proto::settings::Quota;

use super::tests::{
    at, commit, digest, id, manifest, old_put, old_view, push, remove, removed, restart, set_quota, tag, view,
};
use super::*;
use crate::command::image::{ImageCommand, PushRules};
use crate::command::removal::{Planned, Removal, RemoveImage};
use crate::command::{Command, ImageRefusal, PutManifest, RepositoryCommand, RepositoryRefusal};
use crate::format_level::{NEXT, OLDEST};
use crate::record::{Cause, Expiry};
use crate::state::blob::{blob, link};
use crate::state::document::settings_version;
use crate::view::MemoryView;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Applies a lifecycle rule that was planned at the time 1, when the image had these tags.
fn by_rule(view: &mut MemoryView, content: &str, tags: &[&str], removal: Removal) -> Response {
    let tags = Some(tags.iter().copied().map(tag).collect());
    let mut command = RemoveImage::of_user(id("a"), None, removal);
    command.image = Some(Planned { digest: digest(content), tags, idle_since_ms: Some(1) });
    command.cause = Cause::Rule(Expiry::default());
    command.settings.version = settings_version(view).unwrap();
    at(view, 1, command.into())
}

fn drop_trashed(view: &mut MemoryView, time_ms: u64) -> Response {
    let (repository, digest) = (id("a"), digest("m"));
    at(view, time_ms, Command::Image(Box::new(ImageCommand::DeleteExpiredTrash { repository, digest })))
}

/// Creates the image `m` with a blob and two tags, and lets it expire.
fn expired() -> MemoryView {
    let mut view = view();
    commit(&mut view, "x");
    push(&mut view, 1, with_blob());
    let expired = by_rule(&mut view, "m", &["v1", "v2"], Removal::Trash);
    assert!(matches!(&expired, Response::ImagesDeleted(names) if names.len() == 2), "{expired:?}");
    view
}

fn with_blob() -> PutManifest {
    PutManifest { blobs: vec![(digest("x"), 1)], ..manifest("a", "m", &[], &["v1", "v2"]) }
}

#[test]
fn what_was_pushed_again_is_another_image() {
    let mut view = view();
    push(&mut view, 1, manifest("a", "m", &[], &[]));
    at(&mut view, 2, remove("m", Removal::Delete));
    push(&mut view, 2, manifest("a", "m", &[], &[]));
    assert_eq!(by_rule(&mut view, "m", &[], Removal::Trash), Response::ImageRefused(ImageRefusal::Changed));
}

#[test]
fn foreign_layers_that_are_here_stay_with_their_image_and_layers_with_the_index_that_names_them() {
    let mut view = view();
    commit(&mut view, "x");
    commit(&mut view, "yy");
    let foreign = vec![digest("x"), digest("absent")];
    push(&mut view, 1, PutManifest { foreign_layers: foreign, ..manifest("a", "m", &[], &[]) });
    push(&mut view, 1, manifest("a", "cache", &["yy"], &[]));
    let unlink = |view: &mut MemoryView, content| {
        let lease_until_ms = blob(view, &digest(content)).unwrap().unwrap().lease_until_ms;
        let release =
            ImageCommand::ReleaseLink { repository: id("a"), digest: digest(content), lease_until_ms };
        at(view, 9 * DAY_MS, release.into())
    };
    for content in ["x", "yy"] {
        assert_eq!(unlink(&mut view, content), Response::Unchanged);
    }
    at(&mut view, 9 * DAY_MS, remove("m", Removal::Delete));
    by_rule(&mut view, "cache", &[], Removal::Trash);
    for (content, image) in [("x", "m"), ("yy", "cache")] {
        assert_eq!(unlink(&mut view, content), Response::Unlinked);
        assert_eq!(links(&view, content), 1, "the trash needs the layer");
        let drop = ImageCommand::DeleteExpiredTrash { repository: id("a"), digest: digest(image) };
        assert_eq!(at(&mut view.clone(), 9 * DAY_MS, drop.clone().into()), Response::Unchanged);
        let mut later = view.clone();
        assert_eq!(at(&mut later, 99 * DAY_MS, drop.into()), Response::Dropped);
        assert_eq!(links(&later, content), 0);
    }
}

#[test]
fn a_late_layer_of_an_old_entry_stays_once_its_image_is_pushed_again() {
    let mut view = old_view(OLDEST);
    let foreign = || PutManifest { foreign_layers: vec![digest("x")], ..manifest("a", "m", &[], &[]) };
    at(&mut view, 1, old_put(PushRules::Oci, foreign()));
    commit(&mut view, "x");
    restart(&mut view, NEXT, 2);
    assert_eq!(references(&view), Some(0));
    push(&mut view, 1, foreign());
    push(&mut view, 1, foreign());
    assert_eq!(references(&view), Some(1));
    at(&mut view, 1, remove("m", Removal::Delete));
    assert_eq!(references(&view), Some(0));
}

fn links(view: &MemoryView, content: &str) -> u64 {
    blob(view, &digest(content)).unwrap().unwrap().links
}

fn references(view: &MemoryView) -> Option<u32> {
    link(view, &id("a"), &digest("x")).unwrap().map(|link| link.references)
}

#[test]
fn images_that_changed_since_the_plan_are_kept() {
    let mut view = view();
    push(&mut view, 1, manifest("a", "m", &[], &["v1", "v2"]));
    push(&mut view, 1, manifest("a", "i", &["m"], &["v3"]));
    let changed = Response::ImageRefused(ImageRefusal::Changed);
    for tags in [&[][..], &["v1"], &["v1", "v2", "v3"]] {
        assert_eq!(by_rule(&mut view, "m", tags, Removal::Trash), changed);
    }
    let refused = by_rule(&mut view, "m", &["v1", "v2"], Removal::Trash);
    assert_eq!(refused, Response::ImageRefused(ImageRefusal::ReferencedByIndex(digest("i"))));
    let refused = by_rule(&mut view, "m", &["v1", "v2"], Removal::Archive);
    assert_eq!(refused, Response::ImageRefused(ImageRefusal::IndexNotArchived(digest("i"))));
    assert_eq!(by_rule(&mut view, "i", &["v3"], Removal::Archive), removed("i", &["v3"]));
    assert_eq!(by_rule(&mut view, "m", &["v1", "v2"], Removal::Archive), removed("m", &["v1", "v2"]));
    assert!(trash(&view, &id("a"), None, 9).unwrap().items.is_empty());
}

#[test]
fn an_expired_image_is_kept_for_a_week_with_all_that_it_needs() {
    let mut view = expired();
    assert!(image(&view, &id("a"), &digest("m")).unwrap().is_none());
    assert_eq!((references(&view), links(&view, "x")), (Some(0), 2));
    let trashed = trash(&view, &id("a"), None, 9).unwrap().items.remove(0);
    assert_eq!((trashed.0, trashed.1.tags.len(), trashed.1.until_ms), (digest("m"), 2, 1 + 7 * DAY_MS));
    assert_eq!(trashed_content(&view, &id("a"), &digest("m")).unwrap().unwrap(), b"m");
    assert_eq!(drop_trashed(&mut view, 1 + 7 * DAY_MS), Response::Unchanged);
    assert_eq!(drop_trashed(&mut view, 2 + 7 * DAY_MS), Response::Dropped);
    assert_eq!(drop_trashed(&mut view, 2 + 7 * DAY_MS), Response::Unchanged);
    assert_eq!(links(&view, "x"), 1);
    assert!(trashed_content(&view, &id("a"), &digest("m")).unwrap().is_none());
}

#[test]
fn who_pushes_it_again_takes_it_out_of_the_trash() {
    let mut view = expired();
    push(&mut view, 2, with_blob());
    assert!(trash(&view, &id("a"), None, 9).unwrap().items.is_empty());
    assert_eq!(references(&view), Some(1));
}

#[test]
fn a_repository_goes_with_its_trash() {
    let mut view = expired();
    let delete =
        || Command::Repository(Box::new(RepositoryCommand::Delete { repository: id("a"), limit: 9 }));
    assert_eq!(at(&mut view, 2, delete()), Response::RepositoryCleared { is_done: false });
    assert_eq!(at(&mut view, 2, delete()), Response::RepositoryCleared { is_done: true });
    assert_eq!(at(&mut view, 2, delete()), Response::RepositoryRefused(RepositoryRefusal::NotFound));
    assert!(view.iter().all(|(key, _)| !b"Zz".contains(&key[0])));
}

#[test]
fn a_registry_can_have_no_trash() {
    let mut view = view();
    set_quota(&mut view, Quota::TrashHours.as_str(), 0);
    push(&mut view, 1, manifest("a", "m", &[], &[]));
    by_rule(&mut view, "m", &[], Removal::Trash);
    assert!(trash(&view, &id("a"), None, 9).unwrap().items.is_empty());
}

#[test]
fn the_trash_can_be_emptied_before_its_time() {
    let mut view = expired();
    let (repository, digest) = (id("a"), digest("m"));
    let empty = Command::Image(Box::new(ImageCommand::DeleteTrash { repository, digest }));
    assert_eq!(at(&mut view, 2, empty.clone()), Response::Dropped);
    assert_eq!(trashed(&view, &id("a"), &digest).unwrap(), None);
    assert_eq!(link(&view, &id("a"), &super::tests::digest("x")).unwrap().unwrap().references, 0);
    assert_eq!(at(&mut view, 2, empty), Response::NotFound);
}
