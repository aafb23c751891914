//! Tests that stored sizes equal a new count after any commands, and that old days are deleted.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proto::identity::RegistryId;
use proto::settings::Quota;

use super::daily::{DAY_MS, traffic_between_nodes, usage_of_day};
use super::*;
use crate::command::image::ImageCommand;
use crate::command::removal::{Removal, RemoveImage};
use crate::command::{Command, ImageRefusal, MountBlob, PutManifest, Response};
use crate::key;
use crate::record::{RegistryBytesRecord, RepositoryBytesRecord, Traffic, UsageRecord};
use crate::state::counting_view::CountingView;
use crate::state::image::tests::{at, commit, digest, id, manifest, push, set_quota, view};
use crate::state::manifest::manifest as stored_manifest;
use crate::state::records::write;
use crate::view::{MemoryView, ViewMut};

const LAYERS: [&str; 3] = ["x", "yy", "zzz"];
const IMAGES: [&str; 4] = ["1", "2", "3", "4"];
const REPOSITORIES: [&str; 2] = ["a", "a/b"];

fn image(name: &str, content: &str, layers: &[&str]) -> PutManifest {
    let blobs = layers.iter().map(|layer| (digest(layer), layer.len() as u64)).collect();
    // The content determines the layers of an image.
    PutManifest { blobs, ..manifest(name, &format!("{content}{layers:?}"), &[], &[]) }
}

fn with_layers() -> MemoryView {
    let mut view = view();
    for layer in LAYERS {
        commit(&mut view, layer);
        let mount = MountBlob { repository: id("a/b"), digest: digest(layer), from: vec![id("a").name] };
        at(&mut view, 1, Command::from(ImageCommand::MountBlob(mount)));
    }
    view
}

/// Returns the size of each repository, and of all distinct layers.
fn recount(view: &MemoryView, images: &BTreeSet<(usize, String, Vec<&str>)>) -> (Vec<u64>, u64) {
    let mut needed: BTreeMap<usize, BTreeSet<&str>> = BTreeMap::new();
    for (repository_index, content, layers) in images {
        let digest = digest(&format!("{content}{layers:?}"));
        if stored_manifest(view, &id(REPOSITORIES[*repository_index]), &digest).unwrap().is_some() {
            needed.entry(*repository_index).or_default().extend(layers);
        }
    }
    let sum = |layers: &BTreeSet<&str>| layers.iter().map(|layer| layer.len() as u64).sum();
    let unique = needed.values().flatten().copied().collect();
    ((0..2).map(|repository_index| needed.get(&repository_index).map_or(0, sum)).collect(), sum(&unique))
}

proptest! {
    #[test]
    fn bytes_equal_a_recount(
        steps in prop::collection::vec(
            (any::<bool>(), 0..2usize, prop::sample::select(&IMAGES[..]), prop::sample::subsequence(&LAYERS[..], 0..=3)),
            1..40,
        )
    ) {
        let mut view = with_layers();
        let (mut images, mut by_day) = (BTreeSet::new(), BTreeMap::new());
        for (number, (pushes, repository_index, content, layers)) in steps.into_iter().enumerate() {
            let put = image(REPOSITORIES[repository_index], content, &layers);
            let time_ms = number as u64 * DAY_MS / 3;
            images.insert((repository_index, content.to_owned(), layers));
            if pushes {
                push(&mut view, time_ms, put);
            } else {
                at(&mut view, time_ms, RemoveImage::of_user(put.repository, Some(put.digest), Removal::Delete).into());
            }
            let (each, unique) = recount(&view, &images);
            let counted = REPOSITORIES.map(|name| repository_bytes(&view, &id(name)).unwrap());
            prop_assert_eq!(&each, &counted);
            let stored = registry_bytes(&view, &id("a").registry).unwrap();
            prop_assert_eq!(stored, RegistryBytesRecord { bytes: each.iter().sum(), unique_bytes: unique });
            let days = (0..=day(time_ms)).flat_map(|day| usage_of_day(&view, day, None).unwrap());
            let (added, removed) = days.fold((0, 0), |(added, removed), (_, usage)| {
                (added + usage.added_bytes, removed + usage.removed_bytes)
            });
            prop_assert_eq!(added - removed, stored.bytes);
            by_day.insert(day(time_ms), each);
        }
        // The last sizes of a day are those at its end.
        let today = *by_day.keys().max().unwrap();
        for days in [0..=today, today / 2..=today, 0..=today / 2] {
            let found = report(&view, days.clone(), today, None, |_| true).unwrap();
            for (repository_index, name) in REPOSITORIES.into_iter().enumerate() {
                let expected: u64 = days.clone().map(|day| by_day[&day][repository_index]).sum();
                prop_assert_eq!(found.repositories.get(&id(name)).map_or(0, |sum| sum.byte_days), expected);
            }
            for day in days {
                let found = found.days.get(&day).map_or(0, |sum| sum.byte_days);
                prop_assert_eq!(found, by_day[&day].iter().sum::<u64>());
            }
        }
    }
}

/// The first release restored clusters without the sizes of registries, and marked those of repositories as outdated.
#[test]
fn a_restored_repository_of_many_layers_is_counted_in_parts() {
    let mut view = with_layers();
    let layers: Vec<String> = (0..1200).map(|number| format!("{number:04}")).collect();
    layers.iter().for_each(|layer| commit(&mut view, layer));
    let all: Vec<&str> = layers.iter().map(String::as_str).collect();
    push(&mut view, 1, image("a", "1", &all));
    let outdated = RepositoryBytesRecord { bytes: 4800, is_outdated: true, counted_until: None };
    write(&mut view, key::repository_bytes(&id("a")), &outdated);
    view.delete(key::registry_bytes(&id("a").registry));
    let mut parts = 0;
    while at(&mut view, 1, ImageCommand::CountSizes { limit: 100 }.into())
        != (Response::Recounted { is_done: true })
    {
        assert!(!are_all_counted(&view).unwrap());
        parts += 1;
        // Images that are pushed in the meantime are counted once.
        push(&mut view, 1, image("a", &format!("{parts}"), &["x", "zzz", all[parts]]));
        assert!(parts < 10);
    }
    assert!(parts > 1 && are_all_counted(&view).unwrap());
    assert_eq!(repository_bytes(&view, &id("a")).unwrap(), 4 * 1200 + 4);
    assert_eq!(registry_bytes(&view, &id("a").registry).unwrap().bytes, 4 * 1200 + 4);
}

#[test]
fn quotas_of_bytes_hold_for_what_is_new() {
    let mut view = with_layers();
    let refused = |quota| Response::ImageRefused(ImageRefusal::OverQuota(quota));
    let is_stored = |response| matches!(response, Response::ManifestStored { .. });
    set_quota(&mut view, "bytes-per-repository", 3);
    assert!(is_stored(push(&mut view, 1, image("a", "1", &["x", "yy"]))));
    assert_eq!(push(&mut view, 1, image("a", "2", &["x", "zzz"])), refused(Quota::RepositoryBytes));
    // One repository may have a higher limit.
    set_quota(&mut view, "bytes-per-repository/a", 6);
    assert!(is_stored(push(&mut view, 1, image("a", "2", &["x", "zzz"]))));
    // The limit is below the current size. Existing images stay, and pushes that need no more bytes are accepted.
    set_quota(&mut view, "bytes", 2);
    assert!(is_stored(push(&mut view, 1, image("a", "3", &["yy", "zzz"]))));
    assert!(is_stored(push(&mut view, 1, image("a/b", "1", &["x"]))), "a shared layer counts once");
    for gone in [image("a", "2", &["x", "zzz"]), image("a", "3", &["yy", "zzz"])] {
        at(&mut view, 1, RemoveImage::of_user(id("a"), Some(gone.digest), Removal::Delete).into());
    }
    set_quota(&mut view, "bytes-per-repository", 9);
    assert_eq!(push(&mut view, 1, image("a/b", "2", &["zzz"])), refused(Quota::Bytes));
}

#[test]
fn traffic_adds_up_and_old_days_go() {
    let mut view = view();
    let add = |view: &mut MemoryView, day: u32, id: Option<RepositoryId>| {
        let traffic = Traffic { requests: 2, pulls: 1, near_bytes: 10, far_bytes: 5 };
        let record = ImageCommand::RecordTraffic(vec![(id, traffic)]);
        at(view, u64::from(day) * DAY_MS, Command::Image(Box::new(record)));
    };
    add(&mut view, 3, Some(id("a")));
    add(&mut view, 3, Some(id("a")));
    add(&mut view, 3, None);
    let found = usage_of_day(&view, 3, None).unwrap();
    assert_eq!(found.iter().map(|(id, _)| id.clone()).collect::<Vec<_>>(), [id("a")]);
    assert_eq!((found[0].1.traffic.requests, found[0].1.traffic.near_bytes), (4, 20));
    let requests_between_nodes = |view: &MemoryView| traffic_between_nodes(view, 3).unwrap().requests;
    assert_eq!(requests_between_nodes(&view), 2);
    add(&mut view, 3 + RETENTION_DAYS, None);
    assert_eq!((usage_of_day(&view, 3, None).unwrap().len(), requests_between_nodes(&view)), (1, 2));
    add(&mut view, 4 + RETENTION_DAYS, None);
    assert_eq!((usage_of_day(&view, 3, None).unwrap().len(), requests_between_nodes(&view)), (0, 0));
}

#[test]
fn the_report_of_a_registry_reads_no_other_registries() {
    let of = |region: &str, name: String| {
        let registry = RegistryId { region: region.parse().unwrap(), ..id("a").registry };
        RepositoryId { registry, name: name.parse().unwrap() }
    };
    let add = |view: &mut MemoryView, repository: &RepositoryId| {
        let size = RepositoryBytesRecord { bytes: 5, is_outdated: false, counted_until: None };
        write(view, key::repository_bytes(repository), &size);
        let traffic = Traffic { requests: 1, ..Traffic::default() };
        let usage = UsageRecord { added_bytes: 5, traffic, ..UsageRecord::default() };
        write(view, key::usage(3, Some(repository)), &usage);
    };
    let mut view = CountingView::default();
    (0..10).for_each(|number| add(&mut view.view, &of("home", format!("a{number}"))));
    let registry = id("a").registry;
    let before = report(&view, 2..=3, 3, Some(&registry), |_| true).unwrap();
    let rows = view.take_rows();
    assert_eq!(
        (before.repositories.len(), before.days[&3].byte_days, before.days[&2].byte_days),
        (10, 50, 0)
    );
    for region in ["hom", "home-2", "zone"] {
        (0..100).for_each(|number| add(&mut view.view, &of(region, format!("a{number}"))));
    }
    let after = report(&view, 2..=3, 3, Some(&registry), |_| true).unwrap();
    assert_eq!((after.repositories, after.days), (before.repositories, before.days));
    assert_eq!((after.registries, view.take_rows()), (BTreeSet::from([registry]), rows));
    let all = report(&view, 2..=3, 3, None, |_| true).unwrap();
    assert_eq!((all.repositories.len(), all.registries.len(), all.days[&3].traffic.requests), (310, 4, 310));
}
