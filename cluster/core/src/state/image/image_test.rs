//! Tests what each command about images does and refuses.

use std::collections::BTreeMap;

use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, PeerKey, RegistryId};
use proto::name::Tag;
use proto::settings::Quota;
use proto::upload::UploadId;

use super::super::{apply as apply_batch, referrer};
use super::*;
use crate::command::image::{ImageCommand, PushRules, PutImage};
use crate::command::node::{AddNode, Admission, DiskState, NodeCommand, NodeInfo, UpdateNode};
use crate::command::removal::{Removal, RemoveImage};
use crate::command::repository::{CreateRepository, DocumentCondition, PutRegistryDocument};
use crate::command::{
    Batch, Command, CommitBlob, ImageRefusal, PutManifest, Receipt, RepositoryCommand, RepositoryRefusal,
};
use crate::format_level::{self, SupportedLevels};
use crate::record::{ManifestOrigin, RegistryDocument, RepositorySettings, Source, StorageClass};
use crate::state::counting_view::CountingView;
use crate::state::tag::{first_tag_of_manifest, tag_records_with_prefix};
use crate::view::MemoryView;

pub(in crate::state) fn id(name: &str) -> RepositoryId {
    let registry = RegistryId { account: "000000000001".parse().unwrap(), region: "home".parse().unwrap() };
    RepositoryId { registry, name: name.parse().unwrap() }
}

pub(in crate::state) fn digest(content: &str) -> Digest {
    Digest::of(Algorithm::Sha256, content.as_bytes())
}

fn node() -> NodeId {
    NodeId::new(1).unwrap()
}

fn node_info(newest: u32) -> NodeInfo {
    NodeInfo {
        addresses: Vec::new(),
        zone: "a".parse().unwrap(),
        capacity_bytes: 1,
        release: "v".to_owned(),
        levels: SupportedLevels { oldest: 2, newest },
    }
}

/// Creates a cluster with one node of this release, and the repositories `a` and `a/b`.
pub(in crate::state) fn view() -> MemoryView {
    old_view(format_level::NEXT)
}

/// Like [`view`], with a node of an earlier level. Only for tests of old log entries.
pub(in crate::state) fn old_view(level: u32) -> MemoryView {
    let mut view = MemoryView::default();
    let add = AddNode {
        node: node(),
        public_key: PeerKey::new([1; 32]),
        region: "r".parse().unwrap(),
        info: node_info(level),
        incarnation: 1,
        admission: Admission::FirstNode,
    };
    let added = at(&mut view, 0, Command::Node(Box::new(NodeCommand::Add(add))));
    assert_eq!(added, Response::NodeAdded { node: node() });
    create(&mut view, "a");
    create(&mut view, "a/b");
    view
}

pub(in crate::state) fn create(view: &mut MemoryView, name: &str) {
    let (settings, documents) = (RepositorySettings::default(), BTreeMap::new());
    let create = CreateRepository { repository: id(name), settings, documents };
    let response = at(view, 0, Command::Repository(Box::new(RepositoryCommand::Create(create))));
    assert!(matches!(response, Response::RepositoryChanged { .. }), "{response:?}");
}

/// Restarts the node with a release that supports levels up to `newest`.
pub(in crate::state) fn restart(view: &mut MemoryView, newest: u32, incarnation: u64) {
    let update = UpdateNode { node: node(), info: node_info(newest), incarnation, disk: DiskState::Kept };
    let updated = at(view, 0, Command::Node(Box::new(NodeCommand::Update(update))));
    assert_eq!(updated, Response::NodeUpdated);
}

/// Applies a command. A refused one must change nothing except the log time.
pub(in crate::state) fn at(view: &mut MemoryView, time_ms: u64, command: Command) -> Response {
    let mut unchanged = view.clone();
    apply_batch(&mut unchanged, 7, Batch { time_ms, commands: Vec::new() }).unwrap();
    let shown = format!("{command:?}");
    let response = apply_batch(view, 7, Batch { time_ms, commands: vec![command] }).unwrap().remove(0);
    if let Response::ImageRefused(refusal) = &response {
        assert_eq!(*view, unchanged, "{shown} was refused with {refusal:?} but changed the state");
    }
    response
}

pub(in crate::state) fn manifest(name: &str, content: &str, children: &[&str], tags: &[&str]) -> PutManifest {
    PutManifest {
        repository: id(name),
        digest: digest(content),
        media_type: "m".to_owned(),
        content: content.as_bytes().to_vec(),
        blobs: Vec::new(),
        children: children.iter().map(|child| digest(child)).collect(),
        subject: None,
        artifact_type: None,
        annotations: BTreeMap::new(),
        tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(),
        condition: None,
        foreign_layers: Vec::new(),
        origin: None,
    }
}

/// Uploads a blob to the repository `a`.
pub(in crate::state) fn commit(view: &mut MemoryView, content: &str) {
    let commit = CommitBlob {
        repository: id("a"),
        digest: digest(content),
        size: content.len() as u64,
        generation: UploadId::new(node(), 1),
        pieces_root: [0; 32],
        staging_deadline_ms: 9,
        known_rewind: 0,
        copies: vec![Receipt { node: node(), incarnation: 1 }],
        required_copies: 1,
        required_zones: 1,
    };
    let committed = at(view, 1, Command::from(ImageCommand::CommitBlob(commit)));
    assert!(matches!(committed, Response::BlobLinked { .. }), "{committed:?}");
}

pub(in crate::state) fn push(view: &mut MemoryView, time_ms: u64, manifest: PutManifest) -> Response {
    at(view, time_ms, Command::push(manifest))
}

/// Returns the command of a client or, with [`PushRules::Upstream`], of a cache.
pub(super) fn put_by(rules: PushRules, manifest: PutManifest) -> Command {
    let source =
        if rules == PushRules::Upstream { Source::Cache(Some("hub/a".to_owned())) } else { Source::Push };
    ImageCommand::Put(PutImage { manifest, rules, provenance: Some(source.into()) }).into()
}

/// Like [`put_by`], for an entry before [`format_level::KEEPING`].
pub(super) fn old_put(rules: PushRules, manifest: PutManifest) -> Command {
    ImageCommand::Put(PutImage { manifest, rules, provenance: None }).into()
}

/// Returns the command with which a user removes an image of the repository `a`.
pub(super) fn remove(content: &str, removal: Removal) -> Command {
    RemoveImage::of_user(id("a"), Some(digest(content)), removal).into()
}

pub(super) fn untag(name: &str) -> Command {
    RemoveImage::of_user(id("a"), None, Removal::Tags(vec![tag(name)])).into()
}

pub(super) fn activate(content: &str) -> Command {
    ImageCommand::Activate { repository: id("a"), digest: digest(content) }.into()
}

/// Returns the response to the removal of an image with these tags.
pub(super) fn removed(content: &str, tags: &[&str]) -> Response {
    Response::ImagesDeleted(delete::names(digest(content), tags.iter().copied().map(tag).collect()))
}

fn put(view: &mut MemoryView, manifest: PutManifest) -> Response {
    at(view, 0, put_by(PushRules::Ecr, manifest))
}

fn delete(view: &mut MemoryView, content: &str) -> Response {
    at(view, 0, remove(content, Removal::Delete))
}

fn delete_by_tag(view: &mut MemoryView, name: &str) -> Response {
    at(view, 0, RemoveImage::of_user(id("a"), None, Removal::TagOrImage(tag(name))).into())
}

fn archive(view: &mut MemoryView, time_ms: u64, content: &str) -> Response {
    at(view, time_ms, remove(content, Removal::Archive))
}

fn pull(view: &mut MemoryView, contents: &[&str], at_ms: u64) {
    let pull = |content: &&str| Pull { repository: id("a"), digest: digest(content), at_ms };
    let recorded = at(view, 0, ImageCommand::RecordPulls(contents.iter().map(pull).collect()).into());
    assert_eq!(recorded, Response::ImageChanged);
}

pub(super) fn tag(text: &str) -> Tag {
    text.parse().unwrap()
}

fn state_of(view: &MemoryView, content: &str) -> ImageState {
    image(view, &id("a"), &digest(content)).unwrap().unwrap().state
}

fn is_stored(view: &MemoryView, content: &str) -> bool {
    image(view, &id("a"), &digest(content)).unwrap().is_some()
}

fn refused(refusal: ImageRefusal) -> Response {
    Response::ImageRefused(refusal)
}

const STORED: Response = Response::ManifestStored { created: true, index: 7 };
const MOVED: Response = Response::ManifestStored { created: false, index: 7 };

#[test]
fn neither_put_image_nor_a_push_makes_a_repository() {
    let mut view = view();
    assert_eq!(put(&mut view, manifest("b", "m", &[], &[])), refused(ImageRefusal::NoRepository));
    let missing = Response::RepositoryRefused(RepositoryRefusal::NotFound);
    assert_eq!(push(&mut view, 0, manifest("b", "m", &[], &[])), missing);
}

#[test]
fn put_image_refuses_what_would_change_nothing_and_a_push_does_not() {
    let mut view = view();
    let of = |tags: &[&str]| manifest("a", "m", &[], tags);
    push(&mut view, 0, of(&["v1"]));
    let already = || refused(ImageRefusal::AlreadyExists);
    assert_eq!(put(&mut view, of(&["v1"])), already());
    assert_eq!(put(&mut view, of(&[])), already());
    assert_eq!(put(&mut view, of(&["v1", "v2"])), MOVED, "one of the tags is new");
    assert_eq!(put(&mut view, of(&["v1", "v2"])), already());
    assert_eq!(put(&mut view, manifest("a", "n", &[], &["v1"])), STORED);
    assert_eq!(put(&mut view, of(&["v1", "v2"])), MOVED, "one of the tags points to another image");
    assert_eq!(push(&mut view, 0, of(&["v1", "v2"])), MOVED);
    assert_eq!(push(&mut view, 0, of(&[])), MOVED);
}

#[test]
fn put_image_wants_the_children_of_an_index_and_a_push_does_not() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m1", &[], &[]));
    push(&mut view, 0, manifest("b", "m2", &[], &[]));
    let index = || manifest("a", "index", &["m1", "m2", "m2"], &["v1"]);
    let missing = ImageRefusal::MissingChildren(vec![digest("m2")]);
    assert_eq!(put(&mut view, index()), refused(missing));
    assert_eq!(push(&mut view, 0, index()), STORED);
}

#[test]
fn put_image_wants_its_blobs_as_every_push_does() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m", &[], &[]));
    let blobs = vec![(digest("x"), 1)];
    let missing = put(&mut view, PutManifest { blobs, ..manifest("a", "n", &[], &[]) });
    assert_eq!(missing, Response::MissingBlobs(vec![digest("x")]));
}

#[test]
fn a_tag_is_removed_and_with_the_last_one_the_image() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m", &[], &["v1", "v2"]));
    assert_eq!(delete_by_tag(&mut view, "v1"), removed("m", &["v1"]));
    assert!(is_stored(&view, "m"));
    assert_eq!(delete_by_tag(&mut view, "v2"), removed("m", &["v2"]));
    assert!(!is_stored(&view, "m"));
    assert_eq!(delete_by_tag(&mut view, "v2"), refused(ImageRefusal::NotFound));
}

#[test]
fn by_its_digest_an_image_goes_with_all_its_tags() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m", &[], &["v1", "v2"]));
    push(&mut view, 0, manifest("a", "untagged", &[], &[]));
    assert_eq!(delete(&mut view, "m"), removed("m", &["v1", "v2"]));
    assert_eq!(delete(&mut view, "untagged"), removed("untagged", &[]));
    for content in ["m", "untagged"] {
        assert!(!is_stored(&view, content));
        assert_eq!(delete(&mut view, content), refused(ImageRefusal::NotFound));
    }
}

#[test]
fn a_tag_and_a_digest_that_do_not_agree_remove_nothing() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m", &[], &["v1", "v2"]));
    push(&mut view, 0, manifest("a", "n", &[], &["w"]));
    let mut both = |content, name| at(&mut view, 0, remove(content, Removal::TagOrImage(tag(name))));
    assert_eq!(both("n", "v1"), refused(ImageRefusal::TagDoesNotMatchDigest));
    assert_eq!(both("n", "no"), refused(ImageRefusal::NotFound));
    assert_eq!(both("m", "v1"), removed("m", &["v1"]));
    assert!(is_stored(&view, "m"), "the image has another tag");
}

#[test]
fn a_child_stays_until_its_last_index_is_gone() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m", &[], &["v1", "v2"]));
    push(&mut view, 0, manifest("a", "index1", &["m"], &["i"]));
    push(&mut view, 0, manifest("a", "index2", &["m"], &[]));
    let referenced = |by| refused(ImageRefusal::ReferencedByIndex(digest(by)));
    let first = if digest("index1") < digest("index2") { "index1" } else { "index2" };
    assert_eq!(delete(&mut view, "m"), referenced(first));
    assert_eq!(delete_by_tag(&mut view, "v1"), removed("m", &["v1"]));
    assert_eq!(delete_by_tag(&mut view, "v2"), referenced(first));
    delete_by_tag(&mut view, "i");
    assert_eq!(delete(&mut view, "m"), referenced("index2"));
    // The index is not in the other repository.
    create(&mut view, "b");
    push(&mut view, 0, manifest("b", "m", &[], &[]));
    let elsewhere = RemoveImage::of_user(id("b"), Some(digest("m")), Removal::Delete);
    assert_eq!(at(&mut view, 0, elsewhere.into()), removed("m", &[]));
    assert_eq!(delete(&mut view, "index2"), removed("index2", &[]));
    assert_eq!(delete(&mut view, "m"), removed("m", &["v2"]));
}

#[test]
fn referrers_that_a_deletion_does_not_name_stay() {
    let mut view = view();
    push(&mut view, 0, manifest("a", "m", &[], &[]));
    let subject = Some(digest("m"));
    push(&mut view, 0, PutManifest { subject, ..manifest("a", "signature", &[], &[]) });
    assert_eq!(delete(&mut view, "m"), removed("m", &[]));
    let remaining = referrer::referrers(&view, &id("a"), &digest("m"), None, None, 9).unwrap();
    assert_eq!(remaining.items.len(), 1);
}

#[test]
fn an_archived_image_says_when_and_comes_back_by_command_or_push() {
    let mut view = view();
    push(&mut view, 1, manifest("a", "m", &[], &["v1"]));
    assert_eq!(state_of(&view, "m"), ImageState::default());
    assert_eq!(archive(&mut view, 2, "m"), removed("m", &["v1"]));
    let archived = ImageState { class: StorageClass::Archived, archived_ms: Some(2), ..Default::default() };
    assert_eq!(state_of(&view, "m"), archived);
    assert_eq!(archive(&mut view, 3, "m"), Response::ImagesDeleted(Vec::new()));
    assert_eq!(state_of(&view, "m"), archived, "the image was archived before");
    at(&mut view, 4, activate("m"));
    let active = ImageState { class: StorageClass::Active, activated_ms: Some(4), ..archived };
    assert_eq!(state_of(&view, "m"), active);
    for (time_ms, dialect) in [(5, PushRules::Ecr), (7, PushRules::Oci)] {
        archive(&mut view, time_ms, "m");
        assert_eq!(at(&mut view, time_ms + 1, put_by(dialect, manifest("a", "m", &[], &["v1"]))), MOVED);
        let state = state_of(&view, "m");
        assert_eq!((state.class, state.activated_ms), (StorageClass::Active, Some(time_ms + 1)));
        assert_eq!(state.archived_ms, Some(time_ms));
    }
    let unknown = archive(&mut view, 9, "no");
    assert_eq!(unknown, refused(ImageRefusal::NotFound));
}

#[test]
fn an_index_is_archived_before_its_children() {
    let mut view = view();
    push(&mut view, 1, manifest("a", "m", &[], &[]));
    push(&mut view, 1, manifest("a", "index1", &["m"], &[]));
    push(&mut view, 1, manifest("a", "index2", &["m"], &[]));
    archive(&mut view, 2, "index1");
    let too_early = archive(&mut view, 3, "m");
    assert_eq!(too_early, refused(ImageRefusal::IndexNotArchived(digest("index2"))));
    archive(&mut view, 4, "index2");
    assert_eq!(archive(&mut view, 5, "m"), removed("m", &[]));
    assert_eq!(state_of(&view, "m").archived_ms, Some(5));
    let child = delete(&mut view, "m");
    assert!(matches!(child, Response::ImageRefused(ImageRefusal::ReferencedByIndex(_))), "{child:?}");
}

#[test]
fn pulls_move_forward_up_to_now_and_those_of_unknown_images_are_left_out() {
    let mut view = view();
    push(&mut view, 100, manifest("a", "m", &[], &[]));
    for (at_ms, expected) in [(10, 10), (5, 10), (20, 20), (u64::MAX, 100)] {
        pull(&mut view, &["no", "m"], at_ms);
        assert_eq!(state_of(&view, "m").last_pull_ms, Some(expected));
    }
    let before = view.clone();
    pull(&mut view, &["no"], 100);
    assert_eq!(view, before);
}

#[test]
fn no_more_pulls_are_looked_at_than_one_command_may_have() {
    let mut view = view();
    push(&mut view, 100, manifest("a", "m", &[], &[]));
    let mut contents = vec!["no"; MAX_USAGE_ENTRIES];
    contents.push("m");
    pull(&mut view, &contents, 10);
    assert_eq!(state_of(&view, "m").last_pull_ms, None);
    pull(&mut view, &contents[1..], 10);
    assert_eq!(state_of(&view, "m").last_pull_ms, Some(10));
}

#[test]
fn the_state_of_an_image_goes_with_it() {
    let mut view = view();
    push(&mut view, 1, manifest("a", "m", &[], &["v"]));
    let fresh = view.clone();
    pull(&mut view, &["m"], 1);
    archive(&mut view, 1, "m");
    delete(&mut view, "m");
    push(&mut view, 1, manifest("a", "m", &[], &["v"]));
    assert_eq!(view, fresh);
}

#[test]
fn the_size_of_an_image_is_that_of_its_blobs_and_of_an_index_that_of_its_largest_child() {
    let mut view = view();
    for content in ["x", "yy", "zzz"] {
        commit(&mut view, content);
    }
    let with = |content: &str, blobs: &[&str]| PutManifest {
        blobs: blobs.iter().map(|blob| (digest(blob), blob.len() as u64)).collect(),
        ..manifest("a", content, &[], &[])
    };
    push(&mut view, 1, with("m1", &["x", "yy", "yy"]));
    push(&mut view, 1, with("m2", &["yy", "zzz"]));
    push(&mut view, 1, manifest("a", "index", &["m1", "m2", "no"], &[]));
    push(&mut view, 1, manifest("a", "outer", &["m1", "index"], &[]));
    for (content, expected) in [("m1", 3), ("m2", 5), ("index", 5), ("outer", 5)] {
        let image = image(&view, &id("a"), &digest(content)).unwrap().unwrap();
        assert_eq!(size(&view, &id("a"), &image.manifest).unwrap(), expected, "{content}");
    }
}

/// `quota` is the name of a quota, with or without that of a repository.
pub(in crate::state) fn set_quota(view: &mut MemoryView, quota: &str, limit: u64) {
    let put = PutRegistryDocument {
        registry: id("a").registry,
        kind: RegistryDocument::Quota,
        id: quota.parse().unwrap(),
        text: limit.to_string(),
        condition: DocumentCondition::Any,
        jobs: Vec::new(),
    };
    at(view, 0, Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put))));
}

#[test]
fn quotas_hold_for_new_images_and_tags_and_not_for_what_is_there() {
    let mut view = view();
    create(&mut view, "b");
    set_quota(&mut view, Quota::Images.as_str(), 2);
    set_quota(&mut view, Quota::Tags.as_str(), 2);
    let refused = |quota| Response::ImageRefused(ImageRefusal::OverQuota(quota));
    let is_stored = |response| matches!(response, Response::ManifestStored { .. });
    assert!(is_stored(push(&mut view, 1, manifest("a", "x", &[], &["1"]))));
    assert!(is_stored(push(&mut view, 1, manifest("a", "y", &[], &[]))));
    assert_eq!(push(&mut view, 2, manifest("a", "z", &[], &[])), refused(Quota::Images));
    assert_eq!(put(&mut view, manifest("a", "z", &[], &[])), refused(Quota::Images));
    assert!(is_stored(push(&mut view, 2, manifest("b", "z", &[], &[]))), "another repository");
    assert!(is_stored(push(&mut view, 2, manifest("a", "x", &[], &["1", "2"]))));
    assert_eq!(push(&mut view, 2, manifest("a", "x", &[], &["3"])), refused(Quota::Tags));
    assert_eq!(push(&mut view, 2, manifest("a", "y", &[], &["1", "2", "3"])), refused(Quota::Tags));
    assert!(is_stored(push(&mut view, 2, manifest("a", "y", &[], &["1", "2"]))), "the tags only move");
    // Archived images are not counted until they are pushed again.
    archive(&mut view, 3, "x");
    assert!(is_stored(push(&mut view, 3, manifest("a", "z", &[], &[]))));
    assert_eq!(push(&mut view, 3, manifest("a", "x", &[], &[])), refused(Quota::Images));
    delete(&mut view, "z");
    assert!(is_stored(push(&mut view, 3, manifest("a", "x", &[], &[]))));
}

#[test]
fn old_entries_keep_the_lower_limit_of_tags() {
    let names: Vec<String> = (0..1001).map(|number| number.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let tagged = |count| old_put(PushRules::Oci, manifest("a", "x", &[], &names[..count]));
    let mut old = old_view(format_level::MORE_TAGS - 1);
    assert_eq!(at(&mut old, 1, tagged(1000)), STORED);
    assert_eq!(at(&mut old, 1, tagged(1001)), refused(ImageRefusal::OverQuota(Quota::Tags)));
    assert_eq!(at(&mut old_view(format_level::MORE_TAGS), 1, tagged(1001)), STORED);
}

#[test]
fn what_somebody_pushed_stays_whatever_comes_from_upstream() {
    let mut view = view();
    let from_upstream = |view: &mut MemoryView, content: &str, tags: &[&str]| {
        let response = at(view, 0, put_by(PushRules::Upstream, manifest("a", content, &[], tags)));
        assert!(matches!(response, Response::ManifestStored { .. }), "{response:?}");
    };
    let stands_for = |view: &MemoryView, name: &str| {
        crate::state::tag::tag(view, &id("a"), &tag(name)).unwrap().unwrap().digest
    };
    from_upstream(&mut view, "old", &["latest", "theirs"]);
    push(&mut view, 1, manifest("a", "own", &[], &["latest"]));
    from_upstream(&mut view, "new", &["latest", "theirs"]);
    assert_eq!(stands_for(&view, "latest"), digest("own"));
    assert_eq!(stands_for(&view, "theirs"), digest("new"));
    // A client that pushes an image from upstream keeps it from eviction. Its tags still follow upstream.
    push(&mut view, 2, manifest("a", "new", &[], &[]));
    from_upstream(&mut view, "newest", &["theirs"]);
    assert_eq!(stands_for(&view, "theirs"), digest("newest"));
    assert_eq!(["new", "newest"].map(|content| state_of(&view, content).is_evictable()), [false, true]);
}

#[test]
fn the_newest_images_come_first_page_by_page() {
    let mut view = view();
    for (time_ms, content) in [(1, "m1"), (300, "m2"), (70_000, "m3"), (70_001, "m4")] {
        push(&mut view, time_ms, manifest("a", content, &[], &[]));
    }
    let (mut found, mut next) = (Vec::new(), None);
    loop {
        let page = newest_images(&view, &id("a"), next.as_ref(), 3).unwrap();
        found.extend(page.items.into_iter().map(|image| image.digest));
        next = page.next;
        if next.is_none() {
            break;
        }
    }
    assert_eq!(found, ["m4", "m3", "m2", "m1"].map(digest));
}

#[test]
fn lists_read_no_more_if_there_are_ten_times_as_many_images_and_tags() {
    let rows_read = |count: u64| {
        let mut view = view();
        let tags: Vec<String> = (0..count).map(|number| format!("many-{number:03}")).collect();
        push(&mut view, 1, manifest("a", "many", &[], &tags.iter().map(String::as_str).collect::<Vec<_>>()));
        for number in 0..count {
            push(&mut view, 2 + number, manifest("a", &number.to_string(), &[], &[&format!("v{number}")]));
        }
        let (view, id) = (CountingView::new(view), id("a"));
        let first = first_tag_of_manifest(&view, &id, &digest("many"), "many-").unwrap();
        assert_eq!((first, view.take_rows()), (Some(tag("many-000")), 2));
        let newest = newest_cursors(&view, &id, None, 5).unwrap();
        assert_eq!((newest.items[0].pushed_ms, view.take_rows()), (1 + count, 6));
        let tags = tag_records_with_prefix(&view, &id, "v", None, 5).unwrap();
        assert_eq!((tags.items[0].1.digest, view.take_rows()), (digest("0"), 6));
        // Continues between the tags of one image.
        let next = names(&view, &id, None, 5).unwrap().next;
        assert_eq!(names(&view, &id, next.as_ref(), 5).unwrap().items[0].tag, Some(tag("many-005")));
        view.take_rows()
    };
    assert_eq!(rows_read(20), rows_read(200));
}

#[test]
fn who_first_pushed_an_image_is_recorded() {
    let mut view = view();
    let origin = ManifestOrigin { pushed_by: "alice".to_owned(), platform: "linux/arm64".parse().ok() };
    let with_origin =
        |content| PutManifest { origin: Some(origin.clone()), ..manifest("a", content, &[], &[]) };
    let recorded = |view: &MemoryView, content| {
        image(view, &id("a"), &digest(content)).unwrap().unwrap().manifest.origin
    };
    push(&mut view, 1, with_origin("new"));
    assert_eq!(recorded(&view, "new"), Some(origin.clone()));
    // Pushing the same image again does not change who pushed it first.
    let again = ManifestOrigin { pushed_by: "bob".to_owned(), platform: None };
    push(&mut view, 2, PutManifest { origin: Some(again), ..with_origin("new") });
    assert_eq!(recorded(&view, "new"), Some(origin));
}

#[test]
fn a_node_has_a_part_of_an_index_if_it_has_blobs_of_its_images() {
    let mut view = view();
    commit(&mut view, "x");
    push(&mut view, 1, PutManifest { blobs: vec![(digest("x"), 1)], ..manifest("a", "arm", &[], &[]) });
    push(&mut view, 1, manifest("a", "index", &["arm"], &["v1"]));
    push(&mut view, 1, manifest("a", "empty", &[], &["v2"]));
    let has = |image, node| has_blob_on(&view, &id("a"), &digest(image), node).unwrap();
    assert_eq!(
        ["arm", "index", "empty", "absent"].map(|image| has(image, node())),
        [true, true, false, false]
    );
    assert!(!has("index", NodeId::new(2).unwrap()));
}
