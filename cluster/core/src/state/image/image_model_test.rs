//! Tests the rows and listings of images after any sequence of pushes and deletions.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proto::digest::Digest;
use proto::name::Tag;

use super::tests::{at, digest, id, manifest, put_by, view};
use super::*;
use crate::command::Command;
use crate::command::image::{ImageCommand, PushRules};
use crate::command::removal::{Removal, RemoveImage};
use crate::key;
use crate::record::{ManifestRecord, Record, StorageClass};
use crate::state::tag;
use crate::view::MemoryView;

const IMAGES: [&str; 4] = ["m1", "m2", "m3", "m4"];
/// The content of an index determines its children.
const INDEXES: [(&str, &[&str]); 3] =
    [("i1", &["m1", "m2"]), ("i2", &["m2", "m2", "m3"]), ("i3", &["i1", "m4"])];

fn children(content: &str) -> &'static [&'static str] {
    INDEXES.iter().find(|(index, _)| *index == content).map_or(&[], |(_, children)| *children)
}

fn any_command() -> impl Strategy<Value = Command> {
    let name = || prop::sample::select(vec!["a", "a/b"]);
    let content = || {
        let all = IMAGES.into_iter().chain(INDEXES.map(|(index, _)| index));
        prop::sample::select(all.collect::<Vec<_>>())
    };
    let tag = || prop::sample::select(vec!["v1", "v2", "v3"]);
    let rules =
        prop::sample::select(vec![PushRules::Oci, PushRules::Ecr, PushRules::Upstream, PushRules::Trash]);
    let removal = prop::sample::select(vec![Removal::Delete, Removal::Trash, Removal::Archive]);
    prop_oneof![
        6 => (name(), content(), prop::collection::vec(tag(), 0..3), rules)
            .prop_map(|(name, content, tags, rules)| put_by(rules, manifest(name, content, children(content), &tags))),
        4 => (name(), content(), removal, any::<bool>()).prop_map(|(name, content, removal, has_parts)| {
            let parts = children(content).iter().filter(|_| has_parts).map(|part| digest(part).into()).collect();
            RemoveImage { parts, ..RemoveImage::of_user(id(name), Some(digest(content)), removal) }.into()
        }),
        2 => (name(), tag(), any::<bool>()).prop_map(|(name, tag, keeps_image)| {
            let tag = tag.parse().unwrap();
            let removal = if keeps_image { Removal::Tags(vec![tag]) } else { Removal::TagOrImage(tag) };
            RemoveImage::of_user(id(name), None, removal).into()
        }),
        1 => (name(), content()).prop_map(|(name, content)| {
            ImageCommand::Activate { repository: id(name), digest: digest(content) }.into()
        }),
    ]
}

fn run(view: &mut MemoryView, commands: Vec<Command>) {
    for (number, command) in (1..).zip(commands) {
        at(view, number / 3, command);
    }
}

fn keys(view: &MemoryView, kind: u8) -> BTreeSet<Vec<u8>> {
    view.iter().map(|(key, _)| key.to_vec()).filter(|key| key[0] == kind).collect()
}

/// Returns the keys of the push rows and of the child rows that the manifests need.
fn rows_of_manifests(view: &MemoryView) -> (BTreeSet<Vec<u8>>, BTreeSet<Vec<u8>>) {
    let (mut pushes, mut indexes) = (BTreeSet::new(), BTreeSet::new());
    for (key, value) in view.iter().filter(|(key, _)| key[0] == b'm') {
        let (id, digest) = key::parse_manifest(key).unwrap();
        let record = ManifestRecord::decode(value).unwrap();
        pushes.insert(key::push(&id, record.pushed_ms, &digest));
        indexes.extend(record.children.iter().map(|child| key::index_of_child(&id, child, &digest)));
    }
    (pushes, indexes)
}

/// Returns the push times and digests of a repository's images, in this order.
fn in_order(view: &MemoryView, name: &str) -> Vec<(u64, Digest)> {
    let manifests = view.iter().filter(|(key, _)| key[0] == b'm').filter_map(|(key, value)| {
        let (of, digest) = key::parse_manifest(key).unwrap();
        (of == id(name)).then(|| (ManifestRecord::decode(value).unwrap().pushed_ms, digest))
    });
    manifests.collect::<BTreeSet<_>>().into_iter().collect()
}

fn list(view: &MemoryView, name: &str, limit: usize) -> Vec<ListedImage> {
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let page = images(view, &id(name), after.as_ref(), limit).unwrap();
        assert!(page.items.len() <= limit);
        listed.extend(page.items);
        match page.next {
            None => return listed,
            next => after = next,
        }
    }
}

fn list_names(view: &MemoryView, name: &str, limit: usize) -> Vec<(Digest, Option<Tag>)> {
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let page = names(view, &id(name), after.as_ref(), limit).unwrap();
        let is_full = page.items.len() == limit;
        listed.extend(page.items.into_iter().map(|entry| (entry.digest, entry.tag)));
        match page.next {
            None => return listed,
            next => after = next,
        }
        assert!(is_full, "only the last page may have fewer names");
    }
}

fn expected_names(view: &MemoryView, name: &str, digests: &[Digest]) -> Vec<(Digest, Option<Tag>)> {
    let mut expected = Vec::new();
    for digest in digests {
        let tags = tag::tags_of_manifest(view, &id(name), digest).unwrap();
        if tags.is_empty() {
            expected.push((*digest, None));
        }
        expected.extend(tags.into_iter().map(|tag| (*digest, Some(tag))));
    }
    expected
}

/// Checks that every image is listed once with all its names, for any page size.
fn check_listings(view: &MemoryView, limit: usize) {
    for name in ["a", "a/b"] {
        let listed = list(view, name, limit);
        let digests: Vec<Digest> = listed.iter().map(|listed| listed.digest).collect();
        let expected: Vec<Digest> = in_order(view, name).iter().map(|(_, digest)| *digest).collect();
        assert_eq!(digests, expected);
        assert_eq!(list_names(view, name, limit), expected_names(view, name, &digests));
    }
}

proptest! {
    #[test]
    fn rows_are_those_of_the_manifests_after_any_commands(
        steps in prop::collection::vec(any_command(), 1..60), limit in 1usize..4
    ) {
        let mut view = view();
        run(&mut view, steps);
        let (pushes, indexes) = rows_of_manifests(&view);
        prop_assert_eq!(keys(&view, b'q'), pushes);
        prop_assert_eq!(keys(&view, b'I'), indexes);
        // Deleted images leave no state behind.
        for key in keys(&view, b'i') {
            prop_assert!(keys(&view, b'm').contains(&[b"m", &key[1..]].concat()));
        }
        for name in ["a", "a/b"] {
            let listed = list(&view, name, limit);
            let active = listed.iter().filter(|listed| listed.image.state.class == StorageClass::Active);
            prop_assert_eq!(count::active_images(&view, &id(name)).unwrap(), active.count() as u64);
        }
        check_listings(&view, limit);
    }

    #[test]
    fn a_page_begins_where_the_last_one_ended_whatever_comes_and_goes_between(
        before in prop::collection::vec(any_command(), 1..30),
        between in prop::collection::vec(any_command(), 1..10),
        limit in 1usize..4,
    ) {
        let mut view = view();
        run(&mut view, before);
        let first = images(&view, &id("a"), None, limit).unwrap();
        let stayed: BTreeSet<Digest> = list(&view, "a", 1).iter().map(|listed| listed.digest).collect();
        let pushed: BTreeMap<Digest, u64> = in_order(&view, "a").into_iter().map(|(at, of)| (of, at)).collect();
        let time = 1000;
        for command in between {
            at(&mut view, time, command);
        }
        let mut listed_digests: BTreeSet<Digest> = first.items.iter().map(|listed| listed.digest).collect();
        let mut after = first.next;
        while let Some(cursor) = after {
            let page = images(&view, &id("a"), Some(&cursor), limit).unwrap();
            for listed in page.items {
                let is_new = listed_digests.insert(listed.digest);
                // An image that was deleted and pushed again may be listed twice.
                prop_assert!(is_new || listed.image.manifest.pushed_ms != pushed[&listed.digest]);
            }
            after = page.next;
        }
        let remaining = in_order(&view, "a").into_iter().filter(|(at, of)| pushed.get(of) == Some(at));
        for (_, digest) in remaining {
            prop_assert!(!stayed.contains(&digest) || listed_digests.contains(&digest), "{digest}");
        }
    }
}
