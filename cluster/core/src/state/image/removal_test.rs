//! Tests what apply guarantees for removals and arrivals. `node/src/app/pairs_test.rs` has the table of reasons.

use super::super::tests::{at, digest, id, manifest, old_put, old_view, push, put_by, restart, view};
use super::super::{gaps, role, tag_sources, trashed};
use super::*;
use crate::command::image::ImageIdentifier;
use crate::command::image::{AssignToCache, ImageCommand, Provenance, PushRules, PutImage};
use crate::command::node::{DiskState, NodeCommand, NodeInfo, UpdateNode};
use crate::command::retired::RetiredCommand;
use crate::command::{Author, Command, PutManifest};
use crate::format_level::{KEEPING, KEPT_RELEASES, NEXT, RECALLS, SEPARATE_ATTACHMENTS, SupportedLevels};
use crate::key;
use crate::record::ClusterRecord;
use crate::record::{Expiry, Source};
use crate::state::image::{Arriving, CACHE_AUTHOR};
use crate::state::node;
use crate::state::records::write;
use crate::view::MemoryView;
use proto::copied::Copied;
use proto::immutable_tags::ImmutableTags;
use proto::role::Role;

fn signature(content: &str, subject: &str) -> PutManifest {
    PutManifest { subject: Some(digest(subject)), ..manifest("a", content, &[], &[]) }
}

fn trash_with(view: &mut MemoryView, image: Option<&str>, parts: &[&str]) -> Vec<Digest> {
    let parts = parts.iter().map(|part| digest(part).into()).collect();
    let command = RemoveImage { parts, ..RemoveImage::of_user(id("a"), image.map(digest), Removal::Trash) };
    match at(view, 10, ImageCommand::Remove(command).into()) {
        Response::ImagesDeleted(names) => names.into_iter().map(|(digest, _)| digest).collect(),
        other => panic!("{other:?}"),
    }
}

fn sources(view: &MemoryView, content: &str) -> Vec<String> {
    let tags = tag_sources(view, &id("a"), &digest(content)).unwrap().into_iter().map(|(_, source)| source);
    let of_image = image(view, &id("a"), &digest(content)).unwrap().unwrap().source();
    [of_image].into_iter().chain(tags).map(|source| source.to_string()).collect()
}

#[test]
fn an_old_deletion_that_a_rise_of_the_level_interrupts_leaves_leftovers() {
    let mut view = old_view(RECALLS);
    at(&mut view, 1, old_put(PushRules::Oci, manifest("a", "amd64", &[], &[])));
    at(&mut view, 2, old_put(PushRules::Oci, manifest("a", "index", &["amd64"], &["v1"])));
    let older = |content| {
        ImageCommand::Retired(RetiredCommand::Delete {
            repository: id("a"),
            image: ImageIdentifier::Digest(digest(content)),
        })
    };
    assert!(matches!(at(&mut view, 3, older("index").into()), Response::ImagesDeleted(_)));
    restart(&mut view, KEEPING, 3);
    assert_eq!(at(&mut view, 4, older("amd64").into()), Response::ImageRefused(ImageRefusal::Changed));
    assert_eq!(role(&view, &id("a"), &digest("amd64")).unwrap(), Some(Role::Leftover));
}

#[test]
fn an_old_entry_cannot_take_a_node_below_the_reasons_to_keep() {
    let mut view = old_view(KEEPING);
    let (id, record) = node::nodes(&view).unwrap().remove(0);
    let info = NodeInfo {
        addresses: Vec::new(),
        zone: record.zone,
        capacity_bytes: 1,
        release: record.release,
        levels: SupportedLevels { oldest: 6, newest: RECALLS },
    };
    let update = NodeCommand::Update(UpdateNode { node: id, info, incarnation: 3, disk: DiskState::Kept });
    assert_eq!(
        at(&mut view, 1, Command::Node(Box::new(update))),
        Response::IncompatibleRelease { level: KEEPING }
    );
}

#[test]
fn each_part_is_judged_in_its_turn() {
    let mut view = view();
    for platform in ["own", "shared"] {
        push(&mut view, 1, manifest("a", platform, &[], &[]));
        push(&mut view, 1, signature(&format!("signature of {platform}"), platform));
    }
    push(&mut view, 2, manifest("a", "index", &["own", "shared"], &["v1"]));
    // It arrives after the plan.
    push(&mut view, 3, manifest("a", "other index", &["shared"], &["v2"]));
    let removed = trash_with(&mut view, Some("index"), &["own", "shared"]);
    assert_eq!(removed, ["index", "own"].map(digest));
    let removed = trash_with(&mut view, None, &["signature of own", "signature of shared"]);
    assert_eq!(removed, [digest("signature of own")]);
}

#[test]
fn a_tag_waits_for_what_went_with_its_image_but_not_for_a_withdrawn_signature() {
    let mut view = view();
    let index = || manifest("a", "index", &["amd64", "never pushed"], &["v1"]);
    push(&mut view, 1, manifest("a", "amd64", &[], &[]));
    push(&mut view, 2, index());
    for content in ["signature", "withdrawn"] {
        push(&mut view, 3, signature(content, "index"));
    }
    // In the same millisecond.
    trash_with(&mut view, Some("withdrawn"), &[]);
    trash_with(&mut view, Some("index"), &["amd64", "signature"]);
    assert_eq!(push(&mut view, 20, index()), Response::ImageRefused(ImageRefusal::NotWhole));

    let entries = index().children;
    let found = |view: &MemoryView, source| {
        gaps(view, &id("a"), Arriving { digest: digest("index"), entries: &entries, source }, 10).unwrap()
    };
    let of_push = found(&view, &Source::Push);
    assert_eq!(of_push.trashed, ["amd64", "signature"].map(digest));
    assert_eq!(of_push.missing, [digest("never pushed")]);
    assert_eq!(found(&view, &Source::Replica(None)).trashed, [digest("amd64")]);

    for part in [manifest("a", "amd64", &[], &[]), signature("signature", "index")] {
        at(&mut view, 21, put_by(PushRules::Trash, part));
    }
    assert!(matches!(push(&mut view, 22, index()), Response::ManifestStored { .. }));
    assert!(trashed(&view, &id("a"), &digest("withdrawn")).unwrap().is_some());
    assert!(view.iter().all(|(key, _)| key[0] != b'7'));
}

#[test]
fn the_trash_keeps_sources_and_the_age_and_an_age_is_never_in_the_future() {
    let mut view = view();
    let replica = Source::Replica(Some(id("a").registry));
    for (content, first_pushed_ms) in [("old", 2), ("future", 99)] {
        let provenance =
            Provenance { copied: Some(Copied::pushed_again(first_pushed_ms)), ..replica.clone().into() };
        let (manifest, provenance) = (manifest("a", content, &[], &[content]), Some(provenance));
        at(&mut view, 5, ImageCommand::Put(PutImage { manifest, rules: PushRules::Oci, provenance }).into());
    }
    push(&mut view, 6, manifest("a", "old", &[], &["prod"]));
    trash_with(&mut view, Some("old"), &[]);
    at(&mut view, 20, put_by(PushRules::Trash, manifest("a", "old", &[], &["old", "prod"])));
    let found = |content| image(&view, &id("a"), &digest(content)).unwrap().unwrap();
    assert_eq!(["old", "future"].map(|content| found(content).manifest.age_ms()), [2, 5]);
    assert_eq!(sources(&view, "old"), [replica.to_string(), replica.to_string(), "push".to_owned()]);
    assert!(found("old").has_other_source() && !found("future").has_other_source());
}

#[test]
fn older_records_get_their_source_from_their_history() {
    let mut view = old_view(RECALLS);
    let replication = Author { replicated_from: Some(id("a").registry), ..Author::from("replication") };
    let pushes = [
        ("pushed", "v1", PushRules::Oci, Author::from("root")),
        ("pushed", "v2", PushRules::Oci, replication),
        ("pushed", "v3", PushRules::Upstream, CACHE_AUTHOR.into()),
        ("cached", "w1", PushRules::Upstream, CACHE_AUTHOR.into()),
        ("cached", "w2", PushRules::Oci, Author::from("root")),
    ];
    for (content, tag, rules, author) in pushes {
        at(&mut view, 1, old_put(rules, manifest("a", content, &[], &[tag])).with_author(author));
    }
    restart(&mut view, NEXT, 3);
    assert_eq!(sources(&view, "pushed"), ["push", "push", "replica:000000000001/home", "cache"]);
    assert_eq!(sources(&view, "cached"), ["cache", "cache", "push"]);

    for (cache, adopts, expected) in
        [("hub/a", false, "hub/a"), ("quay/a", false, "hub/a"), ("quay/a", true, "quay/a")]
    {
        let (digests, cache) =
            (["pushed", "cached"].map(digest).into(), Source::Cache(Some(cache.to_owned())));
        at(
            &mut view,
            2,
            ImageCommand::AssignToCache(AssignToCache { repository: id("a"), digests, cache, adopts }).into(),
        );
        // A cache adopts only tags: its registry may lack the image.
        let expected = format!("cache:{expected}");
        assert_eq!(sources(&view, "cached"), ["cache:hub/a", &expected, "push"]);
        assert_eq!(sources(&view, "pushed")[3], expected);
    }
}

#[test]
fn a_lease_ends_with_its_time_its_holder_or_its_image() {
    let mut view = view();
    push(&mut view, 1, manifest("a", "image", &[], &[]));
    let lease = |holder, duration_ms| ImageCommand::Lease {
        repository: id("a"),
        digest: digest("image"),
        holder,
        duration_ms,
    };
    let expire = RemoveImage {
        cause: Cause::Rule(crate::record::Expiry::default()),
        ..RemoveImage::of_user(id("a"), Some(digest("image")), Removal::Delete)
    };
    for (holder, duration_ms) in [(1, 100), (2, 1000), (2, 0)] {
        at(&mut view, 2, lease(holder, duration_ms).into());
    }
    let kept = ImageRefusal::Kept(KeepReason::Leased.to_string());
    assert_eq!(at(&mut view, 101, ImageCommand::Remove(expire.clone()).into()), Response::ImageRefused(kept));
    assert!(matches!(at(&mut view, 102, ImageCommand::Remove(expire).into()), Response::ImagesDeleted(_)));
    assert_eq!(at(&mut view, 103, lease(1, 100).into()), Response::ImageRefused(ImageRefusal::NotFound));
    assert!(view.iter().all(|(key, _)| key[0] != b'6'));
}

#[test]
fn a_removal_survives_the_log() {
    let planned = Planned { digest: digest("image"), tags: Some(Vec::new()), idle_since_ms: Some(0) };
    let tag: Tag = "v1".parse().unwrap();
    let settings = crate::command::removal::KeepSettings {
        version: 7,
        cache: Some(Source::former_cache()),
        prefetch: vec!["000000000001/home/a*:v*".parse().unwrap()],
        mirrored: Some(vec![tag.clone()]),
    };
    for removal in [
        Removal::Tags(vec![tag.clone()]),
        Removal::TagOrImage(tag),
        Removal::Archive,
        Removal::Trash,
        Removal::Delete,
    ] {
        let (image, parts, settings) = (Some(planned.clone()), vec![digest("part").into()], settings.clone());
        let command =
            RemoveImage { repository: id("a"), cause: Cause::Eviction, removal, image, parts, settings };
        let batch =
            crate::command::Batch { time_ms: 1, commands: vec![ImageCommand::Remove(command).into()] };
        assert_eq!(crate::command::Batch::decode(&batch.encode()).unwrap(), batch);
    }
}

#[test]
fn a_rule_takes_the_immutable_tag_of_a_pattern_only_in_entries_of_earlier_levels() {
    for (level, is_kept) in [(KEPT_RELEASES - 1, false), (KEPT_RELEASES, true), (NEXT, true)] {
        let mut view = old_view(level);
        let rule = ImmutableTags { tags: vec!["v*".parse().unwrap()], all_regions: false };
        at(&mut view, 1, crate::document::put(&id("a").registry, &"*".parse().unwrap(), &rule));
        push(&mut view, 2, manifest("a", "release", &[], &["v1"]));
        let mut command = RemoveImage::of_user(id("a"), Some(digest("release")), Removal::Trash);
        command.cause = Cause::Rule(Expiry::default());
        command.settings.version = settings_version(&view).unwrap();
        assert_ne!(keep_reasons(&view, command.threat(), &digest("release")).unwrap(), []);
        at(&mut view, 3, ImageCommand::Remove(command).into());
        assert_eq!(image(&view, &id("a"), &digest("release")).unwrap().is_some(), is_kept);
    }
}

#[test]
fn the_signature_of_a_protected_image_goes_only_to_the_trash() {
    let by_tag = Removal::TagOrImage("sig".parse().unwrap());
    for (level, removal, is_kept) in [
        (KEPT_RELEASES, Removal::Delete, true),
        (NEXT, Removal::Delete, true),
        (NEXT, by_tag, true),
        (NEXT, Removal::Trash, false),
        (KEPT_RELEASES - 1, Removal::Delete, false),
    ] {
        let (mut view, release) = (old_view(level), Some(digest("release")));
        push(&mut view, 1, manifest("a", "release", &[], &["v1"]));
        push(&mut view, 2, PutManifest { subject: release, ..manifest("a", "sig", &[], &["sig"]) });
        let protect =
            ImageCommand::Protect { repository: id("a"), digest: release, until_ms: Some(100), tag: None };
        at(&mut view, 3, protect.into());
        let command = RemoveImage::of_user(id("a"), Some(digest("sig")), removal.clone());
        at(&mut view, 4, ImageCommand::Remove(command).into());
        let stays = image(&view, &id("a"), &digest("sig")).unwrap().is_some();
        assert_eq!(stays, is_kept, "{level} {removal:?}");
    }
}

#[test]
fn a_repository_of_signatures_loses_them_only_to_a_rule_that_goes_by_pulls() {
    let expires = |level, has_image: bool, unpulled_since_ms| {
        let mut view = old_view(level);
        push(&mut view, 1, signature("signature", "elsewhere"));
        if has_image {
            push(&mut view, 1, manifest("a", "image", &[], &["v1"]));
        }
        let expire = RemoveImage {
            cause: Cause::Rule(Expiry { unpulled_since_ms, in_use_since_ms: None }),
            ..RemoveImage::of_user(id("a"), Some(digest("signature")), Removal::Trash)
        };
        matches!(at(&mut view, 9, ImageCommand::Remove(expire).into()), Response::ImagesDeleted(_))
    };
    assert!(!expires(SEPARATE_ATTACHMENTS, false, None) && !expires(NEXT, false, None));
    assert!(expires(NEXT, true, None) && expires(NEXT, false, Some(5)));
    assert!(expires(KEPT_RELEASES, false, None));
}

#[test]
fn the_restore_of_a_cluster_counts_as_a_pull() {
    for (restored_ms, stays) in [(4, false), (6, true)] {
        let mut view = view();
        push(&mut view, 1, manifest("a", "m", &[], &["v1"]));
        let (cluster_id, registry) = ([1; 16], id("a").registry);
        let record = ClusterRecord { cluster_id, registry, is_incomplete: false, floor: 0, restored_ms };
        write(&mut view, key::CLUSTER.to_vec(), &record);
        let cause = Cause::Rule(Expiry { unpulled_since_ms: None, in_use_since_ms: Some(5) });
        let removal =
            RemoveImage { cause, ..RemoveImage::of_user(id("a"), Some(digest("m")), Removal::Trash) };
        at(&mut view, 9, removal.into());
        assert_eq!(image(&view, &id("a"), &digest("m")).unwrap().is_some(), stays);
    }
}
