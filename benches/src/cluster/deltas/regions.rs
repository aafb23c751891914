//! Lets the edges of several regions pull one update at once. Counts the computations, and the bytes into each region.

use anyhow::Context;

use super::pair::Pair;
use super::slow_link::SLOW_LINK;
use crate::cluster::Bench;
use crate::cluster::clients::{Client, pull};
use crate::cluster::far::metric;
use crate::cluster::network::Network;
use crate::cluster::shoal::{Cluster, NodePlacement};
use crate::cluster::table::{Row, Target, percentile};

const FULL_NODES: usize = 3;
const REGIONS: usize = 5;
const EDGES_PER_REGION: usize = 4;
/// Its delta is large beside the other messages on the links, and its layer is small.
const PAIR: &str = "go";

pub(super) async fn measure(bench: &Bench, pairs: &[Pair]) -> anyhow::Result<Vec<Row>> {
    let pair = pairs
        .iter()
        .find(|pair| pair.name == PAIR)
        .with_context(|| format!("run benches/pairs for {PAIR}"))?;
    let mut network = Network::new("edges");
    let (mut places, mut switches) = (Vec::new(), Vec::new());
    for region in 0..=REGIONS {
        let switch = network.switch(&format!("switch{region}"))?;
        for site in 0..if region == 0 { FULL_NODES } else { EDGES_PER_REGION } {
            let (namespace, address, _) = network.node(&switch, None)?;
            let (namespace, region) = (Some(namespace), format!("region-{region}"));
            places.push(NodePlacement { namespace, address, region, ..NodePlacement::local(site) });
        }
        switches.push(switch);
    }
    let links = network.join(&switches, SLOW_LINK)?;
    let dir = tempfile::tempdir_in(&bench.memory)?;
    let mut cluster = Cluster::start(bench, dir.path(), places[0].clone()).await?;
    cluster.join(places[1..FULL_NODES].to_vec(), false).await?;
    for edges in places[FULL_NODES..].chunks(EDGES_PER_REGION) {
        cluster.join(edges.to_vec(), true).await?;
    }
    let clients: Vec<Client> = cluster.nodes.iter().map(Client::beside).collect();
    pair.push(&clients[0])?;
    pull(&clients[FULL_NODES..], &pair.old.path).await?;

    let into = |region| (0..=REGIONS).map(|from| links.sent_bytes(from, region)).sum::<u64>();
    let figures = |name| {
        (0..clients.len()).map(|node| metric(&cluster, node, name)).collect::<anyhow::Result<Vec<_>>>()
    };
    let blob_bytes = || {
        let regions = figures("exchange_wide_area_received_bytes")?.split_off(FULL_NODES);
        anyhow::Ok(regions.chunks(EDGES_PER_REGION).map(|edges| edges.iter().sum()).collect::<Vec<u64>>())
    };
    let link_bytes = || (1..=REGIONS).map(into).collect::<Vec<u64>>();
    let most_kb = |before: &[u64], after: Vec<u64>| {
        after.iter().zip(before).map(|(after, before)| after - before).max().unwrap_or_default() as f64 / 1e3
    };
    let (blobs_before, links_before) = (blob_bytes()?, link_bytes());
    let times = pull(&clients[FULL_NODES..], &pair.new.path).await?;
    let (on_links, of_blobs) = (most_kb(&links_before, link_bytes()), most_kb(&blobs_before, blob_bytes()?));
    let delta = figures("delta_cache_bytes")?.into_iter().max().unwrap_or_default() as f64 / 1e3;
    let computations = figures("delta_computations")?.iter().sum::<u64>() as f64;
    let what =
        format!("{} edges in {REGIONS} regions pull the update {PAIR} at once", REGIONS * EDGES_PER_REGION);
    Ok(vec![
        Row::new(&what, "computations on all nodes", computations).target(Target::Max(1.0)),
        Row::new(&what, "most kB of blobs and deltas into a region", of_blobs)
            .compared_with("delta", delta)
            .target(Target::MaxRatio(1.05)),
        Row::new(&what, "most kB on the links into a region", on_links).compared_with("delta", delta),
        Row::new(&what, "s", percentile(&times, 100.0)),
    ])
}
