use proto::digest::Algorithm;
use proto::upload::UploadId;

use super::*;
use crate::plan::cache::{EvictionInput, LocalCopy, Reason, default_limit, plan_eviction};
use crate::plan::placement::Candidate;
use crate::record::{BucketRecord, BucketState, Copies};

const HOUR: u64 = 60 * 60 * 1000;

fn node(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn digest() -> Digest {
    Digest::of(Algorithm::Sha256, b"blob")
}

fn placement(disk_copies: u32, state: BucketState) -> PlacementNodes {
    let (region, zone) = ("home", "a");
    let candidate = |number| Candidate {
        node: node(number),
        region: region.parse().unwrap(),
        zone: zone.parse().unwrap(),
        weight: 1,
    };
    let bucket = Some(BucketRecord { version: 1, disk_copies, state });
    PlacementNodes { primary_region: (1..=3).map(candidate).collect(), bucket, ..PlacementNodes::default() }
}

fn record(nodes: &[u64], is_in_bucket: bool) -> BlobRecord {
    BlobRecord {
        size: 10,
        generation: UploadId::new(node(2), 1),
        pieces_root: [0; 32],
        links: 1,
        lease_until_ms: 0,
        created_ms: 0,
        copies: Copies::on(nodes.iter().map(|number| node(*number))).with_bucket(is_in_bucket),
        regions: BTreeMap::new(),
        region_loss_links: 0,
    }
}

/// Returns why nodes evict the blob, if all three have it in a cache with a limit of 0.
fn evictions(
    placement: &PlacementNodes,
    record: BlobRecord,
    is_bucket_in_doubt: bool,
    needed_bytes: u64,
) -> Vec<Reason> {
    let (generation, record) = (record.generation, Some(record));
    let copies = &[LocalCopy {
        digest: digest(),
        generation,
        bytes: 10,
        last_use_ms: 0,
        record,
        is_pinned: false,
        is_bucket_in_doubt,
    }];
    let plan = |number| {
        plan_eviction(&EvictionInput { node: node(number), placement, copies, limit_bytes: 0, needed_bytes })
    };
    (1..=3).flat_map(|number| plan(number).evictions).map(|(_, reason)| reason).collect()
}

#[test]
fn disks_keep_only_the_copies_that_the_bucket_does_not_replace() {
    let count =
        |disk_copies, state, record| evictions(&placement(disk_copies, state), record, false, 10).len();
    assert_eq!(count(0, BucketState::Active, record(&[1, 2, 3], false)), 0);
    assert_eq!(count(0, BucketState::Active, record(&[1, 2, 3], true)), 3);
    assert_eq!(count(0, BucketState::Active, record(&[], true)), 3);
    assert_eq!(count(1, BucketState::Active, record(&[1, 2, 3], true)), 2);
    assert_eq!(count(1, BucketState::Active, record(&[], true)), 0);
    assert_eq!(count(0, BucketState::Draining, record(&[1], true)), 0);
    assert_eq!(
        count(0, BucketState::Active, BlobRecord { region_loss_links: 1, ..record(&[1, 2, 3], true) }),
        2
    );
}

#[test]
fn during_an_outage_only_a_full_disk_evicts_and_never_the_last_copy() {
    let placement = placement(0, BucketState::Active);
    assert_eq!(evictions(&placement, record(&[1, 2, 3], true), true, 0), []);
    assert_eq!(evictions(&placement, record(&[1, 2, 3], true), true, 10), [Reason::DiskFull; 2]);
    assert_eq!(evictions(&placement, record(&[3], true), true, 10), [Reason::DiskFull; 2]);
    assert_eq!(evictions(&placement, record(&[], true), true, 10), []);
}

#[test]
fn the_cache_of_a_bucket_leaves_a_fifth_of_the_volume_free() {
    assert_eq!(default_limit(1000, 900, 100, false), 100);
    assert_eq!(default_limit(1000, 900, 100, true), 800);
    assert_eq!(default_limit(1000, 300, 100, true), 200);
    assert_eq!(default_limit(1000, 0, 0, true), 100);
}

#[test]
fn another_holder_uploads_if_the_first_cannot() {
    let placement = placement(0, BucketState::Active);
    let of = |nodes, hindered: &[(u64, Hindrance)]| {
        let hindered = hindered.iter().map(|(number, hindrance)| (node(*number), *hindrance)).collect();
        uploader(&digest(), &record(nodes, false), &placement, &hindered).unwrap().get()
    };
    assert_eq!(of(&[1, 2, 3], &[]), 2);
    assert_eq!(of(&[1, 2], &[(2, Hindrance::BucketFails)]), 1);
    assert_eq!(of(&[1, 2], &[(1, Hindrance::BucketFails), (2, Hindrance::Away)]), 1);
    assert_eq!(of(&[], &[(1, Hindrance::Away), (2, Hindrance::Away)]), 3);
}

#[test]
fn an_object_goes_after_a_day_in_which_no_sweep_found_it_in_use() {
    let timeline: [(u64, &[&str], &[&str]); 7] = [
        (100, &["a", "b"], &[]),
        // A backup that needs b has appeared.
        (123, &["a", "c"], &[]),
        (124, &["a", "b", "c"], &["a"]),
        (147, &["b", "c"], &["c"]),
        // The time was set back.
        (50, &["b"], &[]),
        (73, &["b"], &[]),
        (74, &["b"], &["b"]),
    ];
    let mut earlier = UnusedSince::new();
    for (hour, unused, deleted) in timeline {
        let plan = plan_sweep(unused.iter().map(|name| (*name).to_owned()), &earlier, hour * HOUR);
        assert_eq!(plan.delete, deleted, "at hour {hour}");
        earlier = plan.remember;
    }
}

#[test]
fn the_newest_backups_stay_and_one_for_each_day_of_a_week() {
    let mut kept = vec!["99T00".to_owned()];
    for name in (10..30).flat_map(|day| (0..24).map(move |hour| format!("{day}T{hour:02}"))) {
        kept.push(name.clone());
        let all = kept.clone();
        let expired = expired_backups(all.iter().map(String::as_str).collect(), &name);
        kept.retain(|name| !expired.contains(&name.as_str()));
    }
    let expected = (22..29).map(|day| format!("{day}T23")).chain((12..24).map(|hour| format!("29T{hour}")));
    assert_eq!(kept, expected.collect::<Vec<_>>());
}

#[test]
fn each_of_three_nodes_takes_back_what_it_does_not_keep_already() {
    let bytes =
        |disk_copies| bytes_to_take_back(&placement(disk_copies, BucketState::Active), 1 << 20).into_values();
    assert_eq!(bytes(0).collect::<Vec<_>>(), [1 << 20; 3]);
    assert_eq!(bytes(2).sum::<u64>(), 1 << 20);
}
