//! Tests the plans of a single node, and that the plans of all nodes together end with a copy on every home.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proto::digest::Algorithm;
use proto::identity::Region;

use super::super::placement::Candidate;
use super::*;
use crate::record::{BucketRecord, BucketState, Copies};

const NO_LIMITS: Limits = Limits { fetches: usize::MAX, bytes: u64::MAX, commands: usize::MAX };

fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn digest(number: u32) -> Digest {
    Digest::of(Algorithm::Sha256, &number.to_be_bytes())
}

fn placement(nodes: &[u64]) -> PlacementNodes {
    let zone = |id: u64| ["a", "b", "c", "d"][id as usize % 4].parse().unwrap();
    let region = || "home".parse().unwrap();
    let candidate = |id: &u64| Candidate { node: node(*id), region: region(), zone: zone(*id), weight: 1 };
    PlacementNodes { primary_region: nodes.iter().map(candidate).collect(), ..PlacementNodes::default() }
}

fn generation() -> UploadId {
    UploadId::new(node(1), 7)
}

fn record(copies: &[u64]) -> BlobRecord {
    BlobRecord {
        size: 10,
        generation: generation(),
        pieces_root: [3; 32],
        links: 1,
        lease_until_ms: 0,
        created_ms: 0,
        copies: Copies::on(copies.iter().map(|id| node(*id))),
        regions: BTreeMap::new(),
        region_loss_links: 0,
    }
}

struct Case {
    node: u64,
    homes: &'static [u64],
    copies: &'static [u64],
    file: bool,
}

fn plan(case: &Case) -> Plan {
    let (placement, blobs) = (placement(case.homes), [(digest(1), record(case.copies))]);
    let reachable = [1, 2, 3].map(node).into();
    let files = if case.file { BTreeSet::from([(digest(1), generation())]) } else { BTreeSet::new() };
    let input = RepairInput {
        node: node(case.node),
        placement: &placement,
        reachable: &reachable,
        now_ms: 1,
        blobs: &blobs,
        files: &files,
    };
    plan_repair(&input, NO_LIMITS)
}

/// Node, homes, recorded copies, whether the node has the file, and the expected step.
type Row = (u64, &'static [u64], &'static [u64], bool, Option<(Action, Reason)>);

#[test]
fn each_situation_has_its_step() {
    let fetch = |from: &[u64]| Action::Fetch {
        size: 10,
        pieces_root: [3; 32],
        from: from.iter().map(|id| node(*id)).collect(),
    };
    let homes = placement(&[1, 2, 3]).primary_homes(&digest(1));
    let release = Action::Release { to: homes };
    let cases: [Row; 13] = [
        (1, &[1, 2, 3], &[1, 2, 3], true, None),
        (1, &[1, 2, 3], &[2, 3], false, Some((fetch(&[2, 3]), Reason::HomeWithoutCopy))),
        (1, &[1, 2, 3], &[2, 3, 9], false, Some((fetch(&[2, 3]), Reason::HomeWithoutCopy))),
        (1, &[1, 2, 3], &[2, 3], true, Some((Action::Confirm, Reason::HomeUnconfirmed))),
        (1, &[1, 2, 3], &[1, 2], false, Some((Action::ReportLost, Reason::FileMissing))),
        (4, &[1, 2, 3], &[1, 2, 4], false, Some((Action::ReportLost, Reason::FileMissing))),
        // The node is drained, or no longer a home: its copy stays until every home has one.
        (4, &[1, 2, 3], &[1, 2, 4], true, None),
        (4, &[1, 2, 3], &[1, 2, 3, 4], true, Some((release.clone(), Reason::NotAHome))),
        // A cached copy is confirmed when the blob has too few copies. Node 2 is the one of the four that is no home.
        (2, &[1, 2, 3, 4], &[1, 4], true, Some((Action::Confirm, Reason::TooFewCopies))),
        // A drained node does so only if no other node has a copy.
        (4, &[1, 2, 3], &[1, 2], true, None),
        (4, &[1, 2, 3], &[9], true, Some((Action::Confirm, Reason::TooFewCopies))),
        (4, &[1, 2, 3], &[1, 2, 3], true, None),
        (4, &[], &[4], true, None),
    ];
    for (id, homes, copies, file, expected) in cases {
        let plan = plan(&Case { node: id, homes, copies, file });
        let step_taken = plan.steps.first().map(|step| (step.action.clone(), step.reason));
        assert_eq!(step_taken, expected, "node {id}, homes {homes:?}, copies {copies:?}, file {file}");
    }
}

#[test]
fn a_blob_has_homes_in_each_region_whose_registries_link_it() {
    let mut placement = placement(&[1, 2, 3]);
    let (region, zone) = ("us".parse().unwrap(), "x".parse().unwrap());
    let far = Candidate { node: node(9), region, zone, weight: 1 };
    placement.other_regions.insert("us".parse().unwrap(), vec![far]);
    let reachable = [1, 2, 3, 9].map(node).into();
    let step = |id: u64, copies: &[u64], linked: bool, file: bool| {
        let mut record = record(copies);
        record.regions = linked.then(|| ("us".parse().unwrap(), 1)).into_iter().collect();
        let files = if file { BTreeSet::from([(digest(1), generation())]) } else { BTreeSet::new() };
        let (placement, reachable, blobs) = (&placement, &reachable, &[(digest(1), record)]);
        let input = RepairInput { node: node(id), placement, reachable, now_ms: 1, blobs, files: &files };
        plan_repair(&input, NO_LIMITS).steps.first().map(|step| step.reason)
    };
    assert_eq!(step(9, &[1, 2, 3], false, false), None);
    assert_eq!(step(9, &[1, 2, 3], true, false), Some(Reason::HomeWithoutCopy));
    assert_eq!(step(9, &[1, 2, 3, 9], true, true), None);
    assert_eq!(
        step(9, &[1, 2, 3, 9], false, true),
        Some(Reason::NotAHome),
        "no registry of the region links the blob any more"
    );
    assert_eq!(step(1, &[1, 2, 9], true, true), None, "a copy counts only for the region of its node");
}

#[test]
fn a_blob_that_nobody_reachable_has_is_named() {
    let plan = plan(&Case { node: 1, homes: &[1, 2], copies: &[9], file: false });
    assert_eq!((plan.steps, plan.without_source), (Vec::new(), vec![digest(1)]));
}

#[test]
fn what_will_be_dropped_and_other_generations_are_let_alone() {
    let placement = placement(&[1]);
    let unused = BlobRecord { links: 0, ..record(&[2]) };
    let leased = BlobRecord { links: 0, lease_until_ms: 1, ..record(&[2]) };
    let blobs = [(digest(1), unused), (digest(2), leased)];
    let files = BTreeSet::from([(digest(2), UploadId::new(node(1), 8))]);
    let reachable = BTreeSet::from([node(2)]);
    let input = RepairInput {
        node: node(1),
        placement: &placement,
        reachable: &reachable,
        now_ms: 1,
        blobs: &blobs,
        files: &files,
    };
    let plan = plan_repair(&input, NO_LIMITS);
    assert_eq!(plan.steps.len(), 1);
    assert_eq!(plan.steps[0].digest, digest(2));
    assert!(matches!(plan.steps[0].action, Action::Fetch { .. }));
}

#[test]
fn an_unused_blob_is_fetched_only_from_a_bucket_that_is_being_removed() {
    let unused = BlobRecord { links: 0, copies: Copies::default().with_bucket(true), ..record(&[]) };
    let steps = |state| {
        let bucket = Some(BucketRecord { version: 1, disk_copies: 1, state });
        let input = RepairInput {
            node: node(1),
            placement: &PlacementNodes { bucket, ..placement(&[1]) },
            reachable: &BTreeSet::new(),
            now_ms: 1,
            blobs: &[(digest(1), unused.clone())],
            files: &BTreeSet::new(),
        };
        plan_repair(&input, NO_LIMITS).steps.len()
    };
    assert_eq!([BucketState::Active, BucketState::Draining].map(steps), [0, 1]);
}

#[test]
fn only_copies_of_what_the_bucket_has_stop_when_the_room_is_used() {
    let in_bucket = BlobRecord { copies: Copies::default().with_bucket(true), ..record(&[]) };
    let bucket = Some(BucketRecord { version: 1, disk_copies: 1, state: BucketState::Active });
    let input = RepairInput {
        node: node(1),
        placement: &PlacementNodes { bucket, ..placement(&[1]) },
        reachable: &BTreeSet::from([node(2)]),
        now_ms: 1,
        blobs: &[(digest(1), in_bucket.clone()), (digest(2), in_bucket), (digest(3), record(&[2]))],
        files: &BTreeSet::new(),
    };
    let steps = |room_bytes| {
        let mut plan = plan_repair(&input, NO_LIMITS);
        plan.limit_copies_of_bucket(&input, room_bytes);
        plan.steps.len()
    };
    assert_eq!([0, 19, 20].map(steps), [1, 2, 3]);
}

#[test]
fn a_large_bucket_leaves_a_fifth_of_the_volume_free_and_a_small_one_fits_beside_other_data() {
    assert_eq!([1000, 200, 100].map(|available| room_for_bucket(1000, available, 5000)), [800, 0, 0]);
    assert_eq!(room_for_bucket(1000, 100, 50), 70);
}

#[test]
fn limits_hold_and_blobs_with_the_fewest_copies_come_first() {
    let placement = placement(&[1, 2, 3]);
    let blobs: Vec<_> =
        (0..9).map(|number| (digest(number), record(if number == 5 { &[2] } else { &[2, 3] }))).collect();
    let reachable = BTreeSet::from([node(2), node(3)]);
    let input = RepairInput {
        node: node(1),
        placement: &placement,
        reachable: &reachable,
        now_ms: 1,
        blobs: &blobs,
        files: &BTreeSet::new(),
    };
    for (fetches, bytes, expected) in [(4, u64::MAX, 4), (9, 35, 3), (9, 5, 1), (0, 5, 0), (9, 90, 9)] {
        let plan = plan_repair(&input, Limits { fetches, bytes, commands: 9 });
        assert_eq!((plan.steps.len(), plan.is_truncated), (expected, expected < 9));
        assert!(plan.steps.first().is_none_or(|step| step.digest == digest(5)));
    }
    let files = blobs.iter().map(|(digest, record)| (*digest, record.generation)).collect();
    let plan = plan_repair(&RepairInput { files: &files, ..input }, Limits { commands: 2, ..NO_LIMITS });
    assert_eq!((plan.steps.len(), plan.is_truncated), (2, true));
}

proptest! {
    /// Every node carries out its plan. A copy is released only if all homes have the blob's file.
    #[test]
    fn all_together_come_to_rest_with_each_copy_in_its_place(
        homes in prop::collection::btree_set(1u64..7, 1..6),
        on in prop::collection::btree_set(1u64..9, 1..6),
        named in prop::collection::btree_set(1u64..9, 1..6),
    ) {
        let placement = placement(&homes.iter().copied().collect::<Vec<_>>());
        let everyone: BTreeSet<NodeId> = (1..9).map(node).collect();
        // At least one copy exists and is recorded.
        let witness = *on.first().unwrap();
        let named: Vec<u64> = named.into_iter().chain([witness]).collect::<BTreeSet<_>>().into_iter().collect();
        let mut blob = record(&named);
        let mut files: BTreeMap<NodeId, bool> = everyone.iter().map(|id| (*id, on.contains(&id.get()))).collect();
        for _round in 0..4 {
            for id in &everyone {
                let blobs = [(digest(1), blob.clone())];
                let own = if files[id] { BTreeSet::from([(digest(1), generation())]) } else { BTreeSet::new() };
                let input = RepairInput {
                    node: *id, placement: &placement, reachable: &everyone, now_ms: 1, blobs: &blobs, files: &own,
                };
                let mut copies: BTreeSet<NodeId> = blob.copies.nodes().collect();
                for step in plan_repair(&input, NO_LIMITS).steps {
                    match step.action {
                        Action::Fetch { from, .. } if from.iter().any(|from| files[from]) => {
                            files.insert(*id, true);
                            copies.insert(*id);
                        }
                        Action::Fetch { .. } => {}
                        Action::Confirm => drop(copies.insert(*id)),
                        Action::ReportLost => drop(copies.remove(id)),
                        Action::Release { to } if !to.iter().all(|home| files[home]) => {}
                        Action::Release { .. } => {
                            copies.remove(id);
                            files.insert(*id, false);
                        }
                    }
                    prop_assert!(files.values().any(|file| *file), "the last copy was deleted");
                }
                blob.copies = Copies::on(copies);
            }
        }
        let mut expected = placement.primary_homes(&digest(1));
        expected.sort();
        prop_assert_eq!(blob.copies, Copies::on(expected));
    }
}

proptest! {
    #[test]
    fn a_blob_that_must_survive_has_a_home_left_after_the_loss_of_any_region(
        nodes in prop::collection::btree_map(1u64.., (0usize..3, 0usize..3), 1..10),
        number: u32,
        is_linked_in_eu: bool
    ) {
        let regions: [Region; 3] = ["home", "eu", "us"].map(|region| region.parse().unwrap());
        let candidate = |(id, (region, zone)): (&u64, &(usize, usize))| {
            let zone = ["a", "b", "c"][*zone].parse().unwrap();
            Candidate { node: node(*id), region: regions[*region].clone(), zone, weight: 1 }
        };
        let all: Vec<Candidate> = nodes.iter().map(candidate).collect();
        // As in `PlacementNodes::read`: if the own region has no nodes, those of all regions replace them.
        let has_own = all.iter().any(|candidate| candidate.region == regions[0]);
        let is_own = |candidate: &Candidate| !has_own || candidate.region == regions[0];
        let (primary_region, others): (Vec<_>, Vec<_>) = all.iter().cloned().partition(is_own);
        let mut placement = PlacementNodes { primary_region, ..PlacementNodes::default() };
        for other in others {
            placement.other_regions.entry(other.region.clone()).or_default().push(other);
        }
        let linked = is_linked_in_eu.then(|| (regions[1].clone(), 1)).into_iter().collect();
        let record = BlobRecord { regions: linked, region_loss_links: 1, ..record(&[]) };
        let digest = digest(number);
        let homes = [placement.primary_homes(&digest), placement.homes_in_other_regions(&digest, &record)].concat();
        for lost in &regions {
            let remaining: Vec<_> = all.iter().filter(|candidate| candidate.region != *lost).collect();
            let has_home = remaining.iter().any(|candidate| homes.contains(&candidate.node));
            prop_assert_eq!(has_home, !remaining.is_empty(), "without {}: {:?}", lost, homes);
        }
    }
}

#[test]
fn one_node_in_a_second_region_fetches_a_blob_that_must_survive() {
    let mut placement = placement(&[1, 2, 3]);
    for (id, region) in [(8, "eu"), (9, "us")] {
        let region: Region = region.parse().unwrap();
        let far = Candidate { node: node(id), region: region.clone(), zone: "x".parse().unwrap(), weight: 1 };
        placement.other_regions.insert(region, vec![far]);
    }
    let reachable = [1, 2, 3, 8, 9].map(node).into();
    let reasons = |region_loss_links: u64, copies: &[u64]| -> Vec<Reason> {
        let blobs = &[(digest(1), BlobRecord { region_loss_links, ..record(copies) })];
        let (placement, reachable, files) = (&placement, &reachable, &BTreeSet::new());
        let plan = |id| {
            let input = RepairInput { node: node(id), placement, reachable, now_ms: 1, blobs, files };
            plan_repair(&input, NO_LIMITS).steps.first().map(|step| step.reason)
        };
        [8, 9].into_iter().filter_map(plan).collect()
    };
    assert!(reasons(0, &[1, 2, 3]).is_empty());
    assert_eq!(reasons(1, &[1, 2, 3]), [Reason::SecondRegionHome]);
}
