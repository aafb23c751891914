//! Simulates many nodes that fetch one blob at the same time, and measures their time and their messages.
//! `table_of_large_swarms` and `table_of_many_regions` run large simulations on demand.

use super::sim_test::{Behaviour, MessageStats, Micros, Sim, SimNode, id};
use super::*;

/// Network of a simulation.
#[derive(Clone, Copy)]
struct SwarmNetwork {
    /// Rate of each node's link, in bytes a second.
    rate: u64,
    /// Number of nodes that have the blob at the start.
    homes: usize,
}

/// Rate of Kraken's published benchmark, with as many holders as a blob has copies.
const LARGE: SwarmNetwork = SwarmNetwork { rate: 300 * MB, homes: 3 };

const MB: u64 = 1_000_000;

/// Result of a simulation.
struct SwarmResult {
    /// Durations of the fetches as multiples of size/rate, sorted.
    times: Vec<f64>,
    /// Messages of each fetch.
    messages: Vec<MessageStats>,
    /// Bytes that each holder sent, as a multiple of the blob's size.
    from_home: f64,
}

/// Lets `nodes` nodes fetch a blob, each starting at a random time up to `within`. A client reads from each of them.
fn swarm(
    SwarmNetwork { rate, homes }: SwarmNetwork,
    nodes: u64,
    size: u64,
    within: Micros,
    seed: u64,
) -> SwarmResult {
    let mut sim = Sim::new(size);
    for _ in 0..homes {
        sim.add_holder(Behaviour::Honest, PeerLocality::Region, rate);
    }
    let mut random = Random::new(seed);
    for node in 0..nodes {
        let starts_at = random.below(within.max(1));
        let fetcher = sim.add_fetcher_in(0, starts_at, rate, seed * 1_000_000 + node);
        sim.add_reader(fetcher, 0..sim.layout.leaves());
    }
    sim.run();
    let least = size as f64 / rate as f64;
    let time = |node: &SimNode| match node.result {
        Some((at, Ok(()))) => (at - node.starts_at) as f64 / 1e6 / least,
        other => panic!("a fetch failed: {other:?}"),
    };
    let fetchers = &sim.nodes[homes..];
    let mut times: Vec<f64> = fetchers.iter().map(time).collect();
    times.sort_by(f64::total_cmp);
    let sent: u64 = (0..homes).map(|home| sim.sent_bytes(home)).sum();
    SwarmResult {
        times,
        messages: fetchers.iter().map(|node| node.messages).collect(),
        from_home: sent as f64 / size as f64 / homes as f64,
    }
}

impl SwarmResult {
    /// Returns the time within which this fraction of the fetches ended.
    fn time(&self, part: f64) -> f64 {
        self.times[((self.times.len() - 1) as f64 * part).ceil() as usize]
    }

    /// Returns the mean of a value over all fetches.
    fn mean(&self, of: impl Fn(&MessageStats) -> u64) -> f64 {
        self.messages.iter().map(of).sum::<u64>() as f64 / self.messages.len() as f64
    }
}

#[test]
fn a_swarm_takes_little_longer_than_one_and_those_that_begin_first_do_not_pay_for_it() {
    let swarm = swarm(LARGE, 60, 200 * MB, 250_000, 1);
    let (last, asks, bytes) =
        (swarm.time(1.0), swarm.mean(|messages| messages.requests), swarm.mean(|messages| messages.bytes));
    println!("last {last:.3} of size/rate; {asks:.0} asks, {bytes:.0} bytes of control a node");
    assert!(last <= 1.25, "{last:.3}");
    assert!(asks <= 1.5 * 763.0, "{asks:.0} asks for 763 leaves");
    assert!(bytes <= 0.01 * 200e6, "{bytes:.0} bytes");
}

#[test]
fn few_that_fetch_from_one_share_what_it_gives() {
    // Links of 100 Mbit/s.
    let (size, rate) = (200 * MB, 12_500_000);
    let mut sim = Sim::new(size);
    let seed = sim.add_holder(Behaviour::Honest, PeerLocality::Region, rate);
    for node in 0..4 {
        let fetcher = sim.add_fetcher(rate, node);
        sim.add_reader(fetcher, 0..sim.layout.leaves());
    }
    sim.run();
    let least = size as f64 / rate as f64;
    let last = sim.nodes.iter().filter_map(|node| node.result).map(|(at, _)| at).max().expect("fetches");
    let (last, given) = (last as f64 / 1e6 / least, sim.sent_bytes(seed) as f64 / size as f64);
    println!("last {last:.3} of size/rate; {given:.3} copies given");
    assert!(last <= 1.1 && given <= 1.1, "{last:.3} {given:.3}");
}

#[test]
fn a_fetch_from_one_goes_on_where_its_link_was_cut() {
    // 5 Mbit/s.
    let mut sim = Sim::new(50 * MB);
    sim.add_holder(Behaviour::CutOff(20_000_000), PeerLocality::OtherRegion, 625_000);
    let fetcher = sim.add_fetcher(12_500_000, 1);
    sim.add_reader(fetcher, 0..sim.layout.leaves());
    sim.run();
    let (at, result) = sim.nodes[fetcher].result.expect("an end");
    println!("50 MB after {} ms, {} leaves came twice", at / 1000, sim.nodes[fetcher].duplicates);
    assert_eq!(result, Ok(()));
    assert!(at < 110_000_000, "{at}");
}

#[test]
fn a_swarm_goes_on_when_some_lie_some_vanish_and_some_crawl() {
    // Links of 100 Mbit/s.
    let (size, nodes, rate) = (200 * MB, 60, 12_500_000);
    let mut sim = Sim::new(size);
    sim.add_holder(Behaviour::Honest, PeerLocality::Region, rate);
    for node in 0..nodes {
        let fetcher = sim.add_fetcher(rate, node);
        sim.nodes[fetcher].behaviour = match node {
            0..3 => Behaviour::WrongEvery(20),
            3..6 => Behaviour::UnreachableFrom(5_000_000),
            6..9 => Behaviour::Trickle,
            _ => Behaviour::Honest,
        };
    }
    sim.run();
    let least = size as f64 / rate as f64;
    let others: Vec<&SimNode> = sim.nodes.iter().skip(1 + 9).collect();
    let last = others.iter().map(|node| match node.result {
        Some((at, Ok(()))) => at as f64 / 1e6 / least,
        other => panic!("a fetch failed: {other:?}"),
    });
    let last = last.fold(0.0, f64::max);
    let named =
        others.iter().flat_map(|node| &node.dropped).filter(|(_, reason)| **reason == DropReason::Wrong);
    let named: BTreeSet<NodeId> = named.map(|(node, _)| *node).collect();
    println!("last {last:.3} of size/rate");
    assert_eq!(named, (1..4).map(id).collect(), "exactly the holders that sent wrong leaves");
    assert!(last <= 1.4, "{last:.3}");
}

fn variable(name: &str, default: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| default.to_owned())
}

fn number(name: &str, default: &str) -> u64 {
    variable(name, default).parse().expect("a number")
}

/// Run with
/// `SHOAL_SWARM=2600x3000,10000x250 cargo test -p peer --release -- --ignored --nocapture table_of_large_swarms`. The
/// numbers are nodes x megabytes. Further variables: `SHOAL_SWARM_WITHIN` is the time within which all nodes start, in
/// milliseconds (default 1000). `SHOAL_SWARM_RATE` is the rate of each link, in KB a second (default 300000).
/// `SHOAL_SWARM_HOMES` is the number of nodes that have the blob at the start (default 3).
#[test]
#[ignore = "takes minutes to hours"]
fn table_of_large_swarms() {
    let within: Micros = number("SHOAL_SWARM_WITHIN", "1000");
    let rate = number("SHOAL_SWARM_RATE", "300000") * 1000;
    let place = SwarmNetwork { rate, homes: number("SHOAL_SWARM_HOMES", "3") as usize };
    println!(
        "| nodes | MB | p50 | p99 | p99.9 | questions | asks | turned away | control, MB | copies a home gave |"
    );
    println!("|---|---|---|---|---|---|---|---|---|---|");
    for wanted in variable("SHOAL_SWARM", "100x1000").split(',') {
        let (nodes, size) = parse_swarm(wanted);
        let swarm = swarm(place, nodes, size * MB, within * 1000, 1);
        let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|part| swarm.time(part));
        let polls = swarm.mean(|messages| messages.status_requests);
        let (asks, away) =
            (swarm.mean(|messages| messages.requests), swarm.mean(|messages| messages.refused));
        let control = swarm.mean(|messages| messages.bytes) / 1e6;
        println!(
            "| {nodes} | {size} | {p50:.3} | {p99:.3} | {p999:.3} | {polls:.0} | {asks:.0} | {away:.0} | {control:.2} | {:.2} |",
            swarm.from_home
        );
    }
}

/// Lets `nodes` nodes in `regions` regions fetch a blob that a further region has. All begin within a second. Each
/// region has one link of `link` bytes a second in each direction.
///
/// Returns the times of the fetches as multiples of size/link, sorted, and the most bytes that entered a region as a
/// multiple of the size.
fn regional_swarm(nodes: u64, regions: u64, size: u64, link: u64) -> (Vec<f64>, f64) {
    let mut sim = Sim::new(size);
    sim.links_in = vec![(link, 0, 0); regions as usize + 1];
    sim.links_out.clone_from(&sim.links_in);
    for _ in 0..LARGE.homes {
        sim.add_holder(Behaviour::Honest, PeerLocality::Region, LARGE.rate);
    }
    let mut random = Random::new(1);
    for node in 0..nodes {
        let region = 1 + (node % regions) as usize;
        let fetcher = sim.add_fetcher_in(region, random.below(1_000_000), LARGE.rate, node);
        sim.add_reader(fetcher, 0..sim.layout.leaves());
    }
    sim.run();
    let time = |node: &SimNode| match node.result {
        Some((at, Ok(()))) => at as f64 / 1e6 / (size as f64 / link as f64),
        other => panic!("a fetch failed: {other:?}"),
    };
    let mut times: Vec<f64> = sim.nodes[LARGE.homes..].iter().map(time).collect();
    times.sort_by(f64::total_cmp);
    let entered = sim.links_in.iter().map(|(_, _, bytes)| *bytes).max().expect("regions");
    (times, entered as f64 / size as f64)
}

#[test]
fn many_regions_take_little_longer_than_one() {
    // Single runs vary from 1.2 to 1.4 with the size, which decides where each piece comes from.
    let last = |size| regional_swarm(20, 20, size * MB, 12_500_000).0[19];
    let times = [200, 201, 202, 203].map(last);
    assert!(times.iter().sum::<f64>() / 4.0 <= 1.35, "{times:.3?} of size/rate");
}

#[test]
fn nodes_of_many_other_regions_do_not_displace_the_neighbours() {
    let (_, entered) = regional_swarm(160, 20, 50 * MB, 12_500_000);
    assert!(entered <= 1.25, "{entered:.3} of the size entered a region");
}

/// Run with
/// `SHOAL_SWARM=2000x250 cargo test -p peer --release -- --ignored --nocapture table_of_many_regions`. The numbers
/// are nodes x megabytes. `SHOAL_SWARM_REGIONS` is the number of regions that fetch (default 20). `SHOAL_SWARM_LINK`
/// is the rate of each region's link, in KB a second (default 12500).
#[test]
#[ignore = "takes minutes to hours"]
fn table_of_many_regions() {
    let (regions, link) = (number("SHOAL_SWARM_REGIONS", "20"), number("SHOAL_SWARM_LINK", "12500") * 1000);
    println!("| nodes | regions | MB | p50 | last | most bytes into a region / size |");
    println!("|---|---|---|---|---|---|");
    for wanted in variable("SHOAL_SWARM", "200x250").split(',') {
        let (nodes, size) = parse_swarm(wanted);
        let (times, entered) = regional_swarm(nodes, regions, size * MB, link);
        let (p50, last) = (times[times.len() / 2], times[times.len() - 1]);
        println!("| {nodes} | {regions} | {size} | {p50:.3} | {last:.3} | {entered:.3} |");
    }
}

/// Parses `NODESxMEGABYTES`.
fn parse_swarm(text: &str) -> (u64, u64) {
    let (nodes, size) = text.split_once('x').expect("nodes x megabytes");
    (nodes.parse().expect("nodes"), size.parse().expect("megabytes"))
}
