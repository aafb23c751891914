//! Tests that no command deletes a protected image or repository before the protection ends.

use proto::lifecycle::Action;

use super::super::tests::{at, digest, id, manifest, view};
use super::has_protected;
use crate::command::image::{DeleteOrArchive, ImageCommand, ImageIdentifier, PushRules, PutImage};
use crate::command::{Batch, Command, ImageRefusal, RepositoryCommand, RepositoryRefusal, Response};
use crate::record::StorageClass;
use crate::state::apply;

const UNTIL_MS: u64 = 100;

fn of_images(command: ImageCommand) -> Command {
    Command::Image(Box::new(command))
}

fn protect(content: Option<&str>, until_ms: Option<u64>) -> Command {
    of_images(ImageCommand::Protect { repository: id("a"), digest: content.map(digest), until_ms })
}

#[test]
fn a_protected_image_is_neither_deleted_nor_archived_until_its_time_is_over() {
    let mut before = view();
    let put =
        PutImage { manifest: manifest("a", "m", &[], &["v1"]), rules: PushRules::Oci, provenance: None };
    at(&mut before, 1, of_images(ImageCommand::Put(put)));
    assert_eq!(at(&mut before, 1, protect(Some("m"), Some(UNTIL_MS))), Response::ImageChanged);
    let delete_or_archive = |action| {
        let tags = vec!["v1".parse().unwrap()];
        let (repository, digest) = (id("a"), digest("m"));
        ImageCommand::DeleteOrArchive(DeleteOrArchive {
            repository,
            digest,
            tags,
            pushed_ms: 1,
            activated_ms: None,
            last_pull_ms: None,
            idle_since_ms: None,
            only_tags: Vec::new(),
            action,
        })
    };
    let delete = |image| ImageCommand::Delete { repository: id("a"), image };
    let commands = [
        ImageCommand::DeleteManifest { repository: id("a"), digest: digest("m") },
        delete(ImageIdentifier::Digest(digest("m"))),
        delete(ImageIdentifier::Tag("v1".parse().unwrap())),
        delete_or_archive(Action::Expire),
        delete_or_archive(Action::Archive),
        ImageCommand::SetStorageClass {
            repository: id("a"),
            digest: digest("m"),
            target: StorageClass::Archived,
        },
    ];
    for command in commands.map(of_images) {
        let mut view = before.clone();
        let refused = Response::ImageRefused(ImageRefusal::Protected);
        assert_eq!(at(&mut view, UNTIL_MS - 1, command.clone()), refused, "{command:?}");
        let mut released = view.clone();
        assert_eq!(at(&mut released, 2, protect(Some("m"), None)), Response::ImageChanged);
        for mut view in [view, released] {
            let done = at(&mut view, UNTIL_MS, command.clone());
            assert!(!matches!(done, Response::ImageRefused(_) | Response::NotFound), "{command:?}: {done:?}");
        }
    }
    let missing = at(&mut before, 2, protect(Some("x"), None));
    assert_eq!(missing, Response::ImageRefused(ImageRefusal::NotFound));
}

#[test]
fn images_that_a_protected_index_names_stay_too() {
    let mut view = view();
    for (content, children) in [("m", &[][..]), ("ix", &["m"]), ("all", &["ix"]), ("other", &[])] {
        let put = PutImage {
            manifest: manifest("a", content, children, &[]),
            rules: PushRules::Oci,
            provenance: None,
        };
        at(&mut view, 1, of_images(ImageCommand::Put(put)));
    }
    at(&mut view, 1, protect(Some("all"), Some(UNTIL_MS)));
    let delete =
        |content| of_images(ImageCommand::DeleteManifest { repository: id("a"), digest: digest(content) });
    for content in ["m", "ix", "all"] {
        let refused = Response::ImageRefused(ImageRefusal::Protected);
        assert_eq!(at(&mut view, 2, delete(content)), refused, "{content}");
    }
    assert_eq!(at(&mut view, 2, delete("other")), Response::Deleted);
    assert!(has_protected(&view, &id("a"), 2).unwrap());
    assert!(!has_protected(&view, &id("a"), UNTIL_MS).unwrap());
}

/// Recursion would exhaust the stack.
#[test]
fn an_image_below_thousands_of_nested_indexes_can_be_deleted() {
    let mut view = view();
    let contents: Vec<String> = (0..5000).map(|number| number.to_string()).collect();
    let put = |number: usize| {
        let child = number.checked_sub(1).map(|child| contents[child].as_str());
        let manifest = manifest("a", &contents[number], child.as_slice(), &[]);
        of_images(ImageCommand::Put(PutImage { manifest, rules: PushRules::Oci, provenance: None }))
    };
    let commands = (0..contents.len()).map(put).collect();
    apply(&mut view, 7, Batch { time_ms: 1, commands }).unwrap();
    let delete = ImageCommand::DeleteManifest { repository: id("a"), digest: digest("0") };
    assert_eq!(at(&mut view, 2, of_images(delete)), Response::Deleted);
}

#[test]
fn no_repository_goes_with_a_protected_image() {
    let mut view = view();
    for content in ["m", "n"] {
        let put = PutImage {
            manifest: manifest("a", content, &[], &[content]),
            rules: PushRules::Oci,
            provenance: None,
        };
        at(&mut view, 1, of_images(ImageCommand::Put(put)));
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
