//! Tests of sessions in simulated networks of honest and faulty nodes.

use proto::digest::Algorithm;

use super::sim_test::{Behaviour, Sim, SimNode, id};
use super::*;
use crate::exchange::codec::HolderStatus;
use crate::exchange::random::Random;

const MIB: u64 = 1024 * 1024;

/// Rate of a 1 Gbit/s link, in bytes a second.
const GIGABIT: u64 = 125_000_000;

/// Returns a random faulty behaviour.
fn random_fault(random: &mut Random) -> Behaviour {
    match random.below(7) {
        0 => Behaviour::WrongEvery(1 + random.below(20)),
        1 => Behaviour::StallsAfter(random.below(50)),
        2 => Behaviour::Silent,
        3 => Behaviour::UnreachableFrom(random.below(300_000)),
        4 => Behaviour::NeverSends,
        5 => Behaviour::Trickle,
        _ => Behaviour::Busy,
    }
}

fn random_locality(random: &mut Random) -> PeerLocality {
    [PeerLocality::Zone, PeerLocality::Region, PeerLocality::OtherRegion][random.below(3) as usize]
}

#[test]
fn with_one_honest_holder_among_any_others_a_fetch_ends_done() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut sim = Sim::new(random.below(40 * MIB));
        for _ in 0..random.below(6) {
            let (behaviour, locality) = (random_fault(&mut random), random_locality(&mut random));
            sim.add_holder(behaviour, locality, GIGABIT);
        }
        sim.add_holder(Behaviour::Honest, random_locality(&mut random), GIGABIT / (1 + random.below(50)));
        let fetcher = sim.add_fetcher(GIGABIT, seed);
        if random.below(2) == 0 {
            sim.add_reader(fetcher, 0..sim.layout.leaves());
        }
        sim.run();
        assert!(
            matches!(sim.nodes[fetcher].result, Some((_, Ok(())))),
            "seed {seed}: {:?}",
            sim.nodes[fetcher].result
        );
    }
}

#[test]
fn without_an_honest_holder_a_fetch_ends_with_a_reason() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut sim = Sim::new(2 * MIB + random.below(40 * MIB));
        for _ in 0..random.below(5) {
            // None of these may send enough to complete the blob.
            let behaviour = match random_fault(&mut random) {
                Behaviour::WrongEvery(_) => Behaviour::WrongEvery(1 + random.below(3)),
                Behaviour::StallsAfter(_) => Behaviour::StallsAfter(random.below(2)),
                Behaviour::UnreachableFrom(_) => Behaviour::UnreachableFrom(random.below(5000)),
                other => other,
            };
            sim.add_holder(behaviour, random_locality(&mut random), GIGABIT);
        }
        let fetcher = sim.add_fetcher(GIGABIT, seed);
        sim.run();
        let (at, ended) = sim.nodes[fetcher].result.expect("the end is reached");
        let failure = ended.expect_err("no holder could send it");
        match failure {
            FetchFailure::NoHolder { .. } => {}
            FetchFailure::Starved => assert!(at >= 30_000_000, "seed {seed}"),
        }
        assert!(at < 300_000_000, "seed {seed}: {failure} after {at} µs");
    }
}

#[test]
fn slow_and_silent_holders_cost_two_seconds_and_liars_nothing() {
    for behaviour in
        [Behaviour::StallsAfter(20), Behaviour::Silent, Behaviour::Trickle, Behaviour::WrongEvery(5)]
    {
        let mut sim = Sim::new(64 * MIB);
        let bad = sim.add_holder(behaviour, PeerLocality::Zone, GIGABIT);
        sim.add_holder(Behaviour::Honest, PeerLocality::Region, GIGABIT);
        let fetcher = sim.add_fetcher(GIGABIT, 1);
        sim.run();
        let (at, ended) = sim.nodes[fetcher].result.expect("the end is reached");
        ended.expect("the honest holder has it");
        let alone = 64 * MIB * 1_000_000 / GIGABIT;
        assert!(at < alone * 5 / 4 + 2_100_000, "{behaviour:?}: {at} µs");
        let reason = if matches!(behaviour, Behaviour::WrongEvery(_)) {
            DropReason::Wrong
        } else {
            DropReason::Silent
        };
        // At the end, another holder may send the missing leaves before a silent one is dropped.
        assert!(sim.nodes[fetcher].dropped.get(&id(bad)).is_none_or(|left| *left == reason), "{behaviour:?}");
        assert!(
            sim.nodes[fetcher].duplicates <= 8,
            "{behaviour:?}: {} leaves twice",
            sim.nodes[fetcher].duplicates
        );
    }
}

#[test]
fn a_small_blob_is_one_request_and_a_second_holder_helps_a_slow_first() {
    for size in [0, 1, 200_000, 1_000_000] {
        let mut sim = Sim::new(size);
        let first = sim.add_holder(Behaviour::Honest, PeerLocality::Zone, GIGABIT);
        let second = sim.add_holder(Behaviour::Honest, PeerLocality::Region, GIGABIT);
        let fetcher = sim.add_fetcher(GIGABIT, 1);
        sim.run();
        assert!(matches!(sim.nodes[fetcher].result, Some((at, Ok(()))) if at < 30_000));
        assert_eq!(sim.nodes[first].sent, sim.layout.leaves());
        assert_eq!(sim.nodes[second].sent, 0, "the nearest holder is enough");

        let mut sim = Sim::new(size);
        sim.add_holder(Behaviour::Silent, PeerLocality::Zone, GIGABIT);
        sim.add_holder(Behaviour::Honest, PeerLocality::Region, GIGABIT);
        let fetcher = sim.add_fetcher(GIGABIT, 1);
        sim.run();
        assert!(matches!(sim.nodes[fetcher].result, Some((at, Ok(()))) if at < 400_000));
    }
}

/// Returns the requests for leaves among `actions`.
fn leaf_requests(actions: Vec<FetchAction>) -> Vec<(FetchRequestId, Range<u64>)> {
    let leaves = actions.into_iter().filter_map(|action| match action {
        FetchAction::Request { id, part: PieceRequest::Leaves(leaves), .. } => Some((id, leaves)),
        _ => None,
    });
    leaves.collect()
}

/// Starts a fetch of 1024 leaves by node 9 from node 0. Returns the first requests too.
fn start_session(readers: BTreeMap<u64, Range<u64>>) -> (Session, Vec<(FetchRequestId, Range<u64>)>) {
    let layout = PieceLayout::of(256 * MIB);
    let mut session = Session::new(
        &Digest::of(Algorithm::Sha256, b""),
        layout,
        LeafSet::none(layout.leaves()),
        true,
        id(9),
        1,
    );
    session.handle(Duration::ZERO, FetchEvent::ReadersMoved(readers));
    let found =
        HolderCandidate { node: id(0), locality: PeerLocality::Region, expected: ExpectedContent::Complete };
    let requests = leaf_requests(session.handle(Duration::ZERO, FetchEvent::HoldersFound(vec![found])));
    (session, requests)
}

#[test]
fn every_reader_gets_its_next_leaves_first() {
    let (_, requests) = start_session([(1, 300..1024), (2, 500..1024)].into());
    assert_eq!(requests.into_iter().map(|(_, leaves)| leaves).collect::<Vec<_>>(), [300..301, 500..501]);
}

#[test]
fn a_reader_gets_leaves_in_order_unless_another_node_fetches_the_blob_too() {
    let status = |requesters| HolderStatus { leaves: None, sent: LeafSet::none(1024), requesters };
    // The holder names this node too.
    for (requesters, is_in_order) in [(vec![id(9), id(0)], true), (vec![id(9), id(5)], false)] {
        let (mut session, first) = start_session([(1, 0..1024)].into());
        assert_eq!(first.iter().map(|(_, leaves)| leaves.clone()).collect::<Vec<_>>(), [0..1, 1..2]);

        let request = first[0].0;
        session.handle(Duration::ZERO, FetchEvent::HeaderReceived(request, status(requesters)));
        session.handle(Duration::ZERO, FetchEvent::LeafStored(request, 0));
        let ended = FetchEvent::RequestEnded(request, RequestOutcome::Complete);
        let next = leaf_requests(session.handle(Duration::ZERO, ended));
        assert_eq!(next[0].1.start == 2, is_in_order, "{next:?}");
        if is_in_order {
            continue;
        }

        // The other node reports that it has the whole blob by now.
        let (node, locality) = (id(5), PeerLocality::Region);
        let found = HolderCandidate { node, locality, expected: ExpectedContent::Unknown };
        let actions = session.handle(Duration::ZERO, FetchEvent::HoldersFound(vec![found]));
        let status_request = actions.iter().find_map(|action| match action {
            FetchAction::Request { id, part: PieceRequest::Status, .. } => Some(*id),
            _ => None,
        });
        let reported =
            FetchEvent::HeaderReceived(status_request.expect("a new holder is asked"), status(Vec::new()));
        let next = leaf_requests(session.handle(Duration::ZERO, reported));
        assert_eq!(next[0].1.start, 2, "{next:?}");
    }
}

#[test]
fn the_pieces_of_a_busy_holder_are_left_to_it_while_others_fetch_too() {
    let (layout, now) = (PieceLayout::of(256 * MIB), Duration::from_secs(1));
    let (digest, none) = (Digest::of(Algorithm::Sha256, b""), || LeafSet::none(layout.leaves()));
    let (holders, locality) = ([id(0), id(1)], PeerLocality::OtherRegion);
    let found = holders.map(|node| HolderCandidate { node, locality, expected: ExpectedContent::Complete });
    for (requesters, are_left) in [(vec![], false), (vec![id(5)], true)] {
        let mut session = Session::new(&digest, layout, none(), true, id(9), 1);
        let first = leaf_requests(session.handle(now, FetchEvent::HoldersFound(found.into())));
        let (refused, mut running) = (first[0].0, vec![first[1].clone()]);
        let free_holder = session.requests[&running[0].0].holder;
        let status = HolderStatus { leaves: None, sent: none(), requesters };
        session.handle(now, FetchEvent::HeaderReceived(running[0].0, status));
        let busy = FetchEvent::RequestEnded(refused, RequestOutcome::Busy(now));
        running.extend(leaf_requests(session.handle(now, busy)));
        let mut pieces = Vec::new();
        for _ in 0..12 {
            let (request, leaves) = running.remove(0);
            pieces.push(layout.piece_of(leaves.start));
            leaves.for_each(|leaf| _ = session.handle(now, FetchEvent::LeafStored(request, leaf)));
            let ended = FetchEvent::RequestEnded(request, RequestOutcome::Complete);
            running.extend(leaf_requests(session.handle(now, ended)));
        }
        let is_own = |piece: &u64| region::is_first_choice(&holders, free_holder, layout.size(), *piece);
        assert_eq!(pieces.iter().all(is_own), are_left, "{pieces:?}");
    }
}

/// Lets `nodes` nodes fetch from one holder at once. Returns the last and the median time as multiples of
/// size/bandwidth, and the bytes that the first holder sent as a multiple of the size.
fn swarm(nodes: u64, size: u64, rate: u64, readers: bool, seed: u64) -> (f64, f64, f64) {
    let mut sim = Sim::new(size);
    let first = sim.add_holder(Behaviour::Honest, PeerLocality::Region, rate);
    for node in 0..nodes {
        let fetcher = sim.add_fetcher(rate, seed * 1_000_000 + node);
        if readers {
            sim.add_reader(fetcher, 0..sim.layout.leaves());
        }
    }
    sim.run();
    let mut times: Vec<f64> = sim.nodes[first + 1..]
        .iter()
        .map(|node| match node.result {
            Some((at, Ok(()))) => at as f64 / 1e6 / (size as f64 / rate as f64),
            other => panic!("a fetch failed: {other:?}"),
        })
        .collect();
    times.sort_by(f64::total_cmp);
    let per_leaf = |count: u64| count as f64 / (nodes * sim.layout.leaves()) as f64;
    println!(
        "each leaf took {:.2} status and {:.2} other requests, of which {:.2} were refused",
        per_leaf(sim.nodes.iter().map(|node| node.messages.status_requests).sum()),
        per_leaf(sim.nodes.iter().map(|node| node.messages.requests).sum()),
        per_leaf(sim.nodes.iter().map(|node| node.messages.refused).sum())
    );
    (times[times.len() - 1], times[times.len() / 2], sim.sent_bytes(first) as f64 / size as f64)
}

/// Rate of a 100 Mbit/s link, in bytes a second.
const FAST_ETHERNET: u64 = 12_500_000;

/// Returns the random seed; `SHOAL_SEED` replaces it.
fn seed() -> u64 {
    std::env::var("SHOAL_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

#[test]
fn swarms_fetch_from_one_in_little_more_than_the_time_of_one() {
    // The full test takes minutes: use --config 'profile.test.package.peer.opt-level=3'. A thousand nodes took 1.64.
    let full = std::env::var_os("SHOAL_TEST_FULL").is_some();
    for nodes in if full { [20, 100] } else { [5, 20] } {
        let began = std::time::Instant::now();
        let (last, median, from_first) = swarm(nodes, 200 * MIB, FAST_ETHERNET, false, seed());
        println!(
            "seed {}: {nodes} nodes, 200 MiB, 100 Mbit/s: last {last:.3}, median {median:.3} of size/bandwidth; first holder sent {from_first:.2} of the size; {:.1} s",
            seed(),
            began.elapsed().as_secs_f64()
        );
        assert!(last <= 1.25, "{nodes} nodes: {last:.3}");
    }
}

#[test]
fn twenty_nodes_fetch_from_one_in_little_more_than_the_time_of_one() {
    let (last, median, from_first) = swarm(20, 256 * MIB, GIGABIT, true, 1);
    println!(
        "last {last:.3}, median {median:.3} of size/bandwidth; first holder sent {from_first:.2} of the size"
    );
    assert!(last <= 1.35, "{last:.3}");
}

/// Simulates three regions with links of `link` bytes a second into each, and also out of each if `is_shared`. Nodes of
/// two regions fetch from the third. Returns bytes into a region / size, and the time of the last node / (size / link).
fn regions(nodes: u64, size: u64, (link, is_shared): (u64, bool), latest: u64, seed: u64) -> (f64, f64) {
    let mut sim = Sim::new(size);
    sim.links_in = vec![(link, 0, 0); 3];
    if is_shared {
        sim.links_out.clone_from(&sim.links_in);
    }
    for _ in 0..3 {
        sim.add_holder(Behaviour::Honest, PeerLocality::Region, GIGABIT);
    }
    let mut random = Random::new(seed);
    for node in 0..2 * nodes {
        let starts_at = random.below(latest);
        let fetcher =
            sim.add_fetcher_in(1 + (node % 2) as usize, starts_at, GIGABIT, seed * 1_000_000 + node);
        sim.add_reader(fetcher, 0..sim.layout.leaves());
    }
    sim.run();
    let failed = sim.nodes[3..].iter().find(|node| !matches!(node.result, Some((_, Ok(())))));
    assert!(failed.is_none(), "a fetch failed");
    let last = sim.nodes.iter().filter_map(|node| node.result).map(|(at, _)| at).max().expect("some");
    let crossed = sim.links_in[1..].iter().map(|(_, _, bytes)| *bytes).max().expect("two");
    (crossed as f64 / size as f64, last as f64 / 1e6 / (size as f64 / link as f64))
}

/// Rate of a 20 Mbit/s link, in bytes a second.
const SLOW: u64 = 2_500_000;

#[test]
fn a_blob_crosses_the_wide_area_about_once_a_region() {
    let full = std::env::var_os("SHOAL_TEST_FULL").is_some();
    let large = full.then_some((10, 256 * MIB, GIGABIT / 5));
    let mut all_crossed = Vec::new();
    for (nodes, size, link) in [(3, 32 * MIB, SLOW), (10, 32 * MIB, SLOW)].into_iter().chain(large) {
        for (latest, is_shared) in [(20_000, false), (200_000, false), (20_000, true), (200_000, true)] {
            let (crossed, last) = regions(nodes, size, (link, is_shared), latest, seed());
            println!(
                "seed {}: {nodes} nodes a region, begun within {latest} µs, {} MiB, {link} B/s (one link out: {is_shared}): \
                 {crossed:.3} of the size crossed, last {last:.3} of size/link",
                seed(),
                size / MIB
            );
            assert!(crossed <= 1.1, "{nodes} nodes: {crossed:.3}");
            assert!(last <= 1.3, "{nodes} nodes: {last:.3}");
            all_crossed.push(crossed);
        }
    }
    let mean = all_crossed.iter().sum::<f64>() / all_crossed.len() as f64;
    assert!(mean <= 1.05, "{mean:.3}");
}

/// Lets two nodes of one region fetch 128 MiB, which takes 10 s. The holders are given with their regions.
fn two_neighbours_fetch_from(holders: &[(usize, Behaviour)]) -> Vec<SimNode> {
    let mut sim = Sim::new(128 * MIB);
    sim.links_in = vec![(128 * MIB / 10, 0, 0); 2];
    for (region, behaviour) in holders {
        let holder = sim.add_holder(*behaviour, PeerLocality::Region, GIGABIT);
        sim.nodes[holder].region = *region;
    }
    for seed in 0..2 {
        let fetcher = sim.add_fetcher_in(1, 0, GIGABIT, seed);
        sim.add_reader(fetcher, 0..sim.layout.leaves());
    }
    sim.run();
    sim.nodes.split_off(holders.len())
}

#[test]
fn neighbours_go_on_soon_after_the_other_region_is_back() {
    let (remote, dead_neighbour) = ((0, Behaviour::UnreachableUntil(12_000_000)), (1, Behaviour::Silent));
    for holders in [&[remote][..], &[remote, dead_neighbour]] {
        for fetcher in two_neighbours_fetch_from(holders) {
            let ended = fetcher.result;
            assert!(matches!(ended, Some((at, Ok(()))) if at < 26_000_000), "{holders:?}: {ended:?}");
        }
    }
}

#[test]
fn neighbours_give_up_if_the_other_region_stays_away() {
    for fetcher in two_neighbours_fetch_from(&[(0, Behaviour::UnreachableFrom(0))]) {
        assert!(matches!(fetcher.result, Some((at, Err(_))) if at < 35_000_000), "{:?}", fetcher.result);
    }
}

#[test]
fn a_reader_does_not_wait_long_for_the_pieces_of_a_busy_holder() {
    for fetcher in two_neighbours_fetch_from(&[(0, Behaviour::Honest), (0, Behaviour::Busy)]) {
        assert!(matches!(fetcher.result, Some((_, Ok(())))), "{:?}", fetcher.result);
        assert!(fetcher.longest_wait < 2_000_000, "{} µs", fetcher.longest_wait);
    }
}

#[test]
fn a_slow_node_far_away_is_not_waited_for() {
    let mut sim = Sim::new(256 * MIB);
    sim.links_in = vec![(GIGABIT, 0, 0); 2];
    for rate in [GIGABIT, GIGABIT, GIGABIT / 100] {
        sim.add_holder(Behaviour::Honest, PeerLocality::Region, rate);
    }
    let fetcher = sim.add_fetcher_in(1, 0, GIGABIT, 1);
    sim.add_reader(fetcher, 0..sim.layout.leaves());
    sim.run();
    // The fetch takes two seconds at the rate of the link. The slow holder would need more than a minute for a third of
    // the blob.
    let ended = &sim.nodes[fetcher].result;
    println!("{ended:?} {:?}", [0, 1, 2].map(|home| sim.nodes[home].sent));
    assert!(matches!(ended, Some((at, Ok(()))) if *at < 6_000_000), "{ended:?}");
}

#[test]
fn a_neighbour_that_is_slow_with_its_share_is_helped() {
    let mut sim = Sim::new(128 * MIB);
    sim.links_in = vec![(GIGABIT / 4, 0, 0); 2];
    sim.add_holder(Behaviour::Honest, PeerLocality::Region, GIGABIT);
    let fast = [0, 1].map(|seed| sim.add_fetcher_in(1, 0, GIGABIT, seed));
    // The slow node would need half a minute for its share.
    sim.add_fetcher_in(1, 0, 1_500_000, 2);
    sim.run();
    for node in fast {
        assert!(
            matches!(sim.nodes[node].result, Some((at, Ok(()))) if at < 15_000_000),
            "{:?}",
            sim.nodes[node].result
        );
    }
}

#[test]
fn elections_agree_and_differ_by_blob() {
    let region: Vec<NodeId> = (0..50).map(id).collect();
    let backwards: Vec<NodeId> = region.iter().rev().copied().collect();
    let mut chosen = BTreeSet::new();
    for blob in 0..100_u8 {
        let digest = Digest::of(Algorithm::Sha256, &[blob]);
        let nodes = meeting_points(&digest, &region, 2);
        assert_eq!(nodes, meeting_points(&digest, &backwards, 2));
        assert_eq!(nodes.len(), 2);
        chosen.extend(nodes);
    }
    assert!(chosen.len() > 40, "all nodes get a share: {}", chosen.len());
    assert!(meeting_points(&Digest::of(Algorithm::Sha256, b""), &[], 2).is_empty());
}
