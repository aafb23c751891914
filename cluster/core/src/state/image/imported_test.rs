//! Tests that imported images keep their times, and that changes in this registry win over the source.

use proto::import::AUTHOR_PREFIX;
use proto::name::Tag;
use proto::settings::DocumentId;

use super::super::images;
use super::super::tests::{at, digest, id, manifest, push, untag, view};
use super::*;
use crate::command::Command;
use crate::command::RepositoryCommand;
use crate::command::image::ImageCommand;
use crate::command::repository::{DocumentCondition, PutRegistryDocument};
use crate::record::ManifestOrigin;
use crate::state::tag;
use crate::view::MemoryView;

const NOW_MS: u64 = 1000;

fn name() -> DocumentId {
    "old".parse().unwrap()
}

fn with_import(mut view: MemoryView) -> MemoryView {
    let put = PutRegistryDocument {
        registry: id("a").registry,
        kind: RegistryDocument::Import,
        id: name(),
        text: "{}".into(),
        condition: DocumentCondition::Any,
        jobs: Vec::new(),
    };
    at(&mut view, NOW_MS, Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put))));
    view
}

fn import(view: &mut MemoryView, content: &str, tags: &[&str], pushed_ms: Option<u64>) -> Response {
    let mut manifest = manifest("a", content, &[], tags);
    manifest.origin =
        Some(ManifestOrigin { pushed_by: format!("{AUTHOR_PREFIX}old.example"), platform: None });
    let command = ImportImage { manifest, import: name(), pushed_ms, last_pull_ms: Some(u64::MAX) };
    at(view, NOW_MS, ImageCommand::Import(command).into())
}

fn stored(view: &MemoryView, content: &str) -> (u64, bool) {
    let image = image(view, &id("a"), &digest(content)).unwrap().unwrap();
    assert!(!image.state.is_evictable());
    (image.manifest.pushed_ms, image.state.is_undated)
}

fn target(view: &MemoryView, name: &str) -> Option<Digest> {
    tag::tag(view, &id("a"), &name.parse::<Tag>().unwrap()).unwrap().map(|record| record.digest)
}

#[test]
fn images_are_ordered_by_their_times_in_the_source() {
    let mut view = with_import(view());
    for (content, pushed_ms) in [("v10", 30), ("future", 5000), ("v9", 20)] {
        import(&mut view, content, &[content], Some(pushed_ms));
    }
    assert_eq!(stored(&view, "future"), (NOW_MS, false));
    let listed = images(&view, &id("a"), None, 10).unwrap().items;
    let order: Vec<Digest> = listed.iter().map(|image| image.digest).collect();
    assert_eq!(order, ["v9", "v10", "future"].map(digest));
    let state = &listed[0].image.state;
    assert_eq!((state.last_pull_ms, state.pulls_known_ms), (None, Some(NOW_MS)));
}

#[test]
fn only_an_undated_image_gets_another_time() {
    let mut view = with_import(view());
    import(&mut view, "m", &[], None);
    assert_eq!(stored(&view, "m"), (NOW_MS, true));
    import(&mut view, "m", &[], Some(20));
    import(&mut view, "m", &[], Some(10));
    import(&mut view, "m", &[], None);
    assert_eq!(stored(&view, "m"), (20, false));
    assert_eq!(images(&view, &id("a"), None, 10).unwrap().items.len(), 1);
    push(&mut view, NOW_MS, manifest("a", "own", &[], &[]));
    import(&mut view, "own", &[], Some(10));
    assert_eq!(stored(&view, "own"), (NOW_MS, false));
}

#[test]
fn tags_that_were_pushed_or_deleted_here_stay_so() {
    let mut view = with_import(view());
    let tags = ["follows", "pushed", "deleted"];
    import(&mut view, "first", &tags, Some(10));
    push(&mut view, NOW_MS, manifest("a", "own", &[], &["pushed"]));
    at(&mut view, NOW_MS, untag("deleted"));
    import(&mut view, "second", &tags, Some(20));
    assert_eq!(tags.map(|tag| target(&view, tag)), [Some(digest("second")), Some(digest("own")), None]);
}

#[test]
fn a_removed_import_stores_nothing() {
    let mut view = with_import(view());
    let (registry, kind) = (id("a").registry, RegistryDocument::Import);
    let remove = RepositoryCommand::DeleteRegistryDocument { registry, kind, id: name() };
    at(&mut view, NOW_MS, Command::Repository(Box::new(remove)));
    assert_eq!(import(&mut view, "m", &["v1"], None), Response::ImageRefused(ImageRefusal::NotFound));
    assert_eq!(target(&view, "v1"), None);
}
