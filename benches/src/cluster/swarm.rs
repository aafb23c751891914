//! Measures how fast many nodes behind slow links pull one blob at once: on one bridge, or in regions with slower
//! links between them.
//!
//! The data is in memory, because real nodes would not share a disk. Each client runs on the node that it uses, so
//! only nodes use the links.

use std::time::Duration;

use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinSet;

use super::clients::{Client, pull};
use super::far::metric;
use super::network::{Interface, Network};
use super::shoal::{Cluster, NodePlacement};
use super::simulated_links::{LinkQuality, USUAL_QUEUE};
use super::table::{Row, Target, percentile};
use super::{Bench, SwarmSize, competitors, report_progress};
use crate::process::cpu_seconds;
use crate::size::MIB;

/// Share of the nodes that are killed while they pull a second blob: one in this many. As many get a very slow link.
const NODES_PER_HARMED: usize = 20;
/// Rate of that very slow link.
const HARMED_KBIT: u32 = 100;
const REGION_MBIT: u32 = 20;
/// One-way delay between regions: half of an 80 ms round trip.
const REGION_DELAY: Duration = Duration::from_millis(40);
const REGIONS: usize = 3;
const NODES_PER_REGION: usize = 3;

pub(super) fn transfer_seconds(bytes: u64, mbit: u32) -> f64 {
    bytes as f64 * 8.0 / (f64::from(mbit) * 1e6)
}

/// Measures the section `swarm`.
///
/// # Errors
/// This process may not create namespaces, or a node does not start.
pub async fn measure_swarm(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut rows = Vec::new();
    for crowd in bench.scale.swarms {
        rows.extend(measure_one_swarm(bench, *crowd).await?);
    }
    let note = "Swarm: the seed is the cluster's only full node, the others are edges; the rate counts \
                headers of packets, which are 9000 bytes long; data in memory; clients check the digest of what they get. \
                Distribution and Kraken are included if they are installed."
        .into();
    Ok((rows, vec![note]))
}

/// Runs one swarm. All nodes except the seed are edges, which are never homes of blobs. So nothing copies the blob
/// before the clients pull it.
async fn measure_one_swarm(bench: &Bench, crowd: SwarmSize) -> anyhow::Result<Vec<Row>> {
    let SwarmSize { nodes: count, mbit, blob: size } = crowd;
    let mut network = Network::new("swarm");
    let switch = network.switch("switch")?;
    let (mut places, mut ends) = (Vec::new(), Vec::new());
    for index in 0..count {
        let (namespace, address, end) = network.node(&switch, Some(mbit))?;
        places.push(NodePlacement { namespace: Some(namespace), address, ..NodePlacement::local(index) });
        ends.push(end);
    }
    let theirs = competitors::measure(bench, &places, crowd).await?;
    let edges = places.split_off(1);
    let seed = places.pop().context("no node")?;
    let dir = bench.memory.join(format!("swarm{count}"));
    let mut cluster = Cluster::start(bench, &dir, seed).await?;
    cluster.join(edges, true).await?;
    let clients: Vec<_> = cluster.nodes.iter().map(Client::beside).collect();
    let path = clients[0].push(Some(Cluster::user_and_password()), size).await?;
    let (before, spent) = (ends[0].bytes()?.1, total_cpu_seconds(&cluster));
    let times = pull(&clients[1..], &path).await?;
    let spent = total_cpu_seconds(&cluster) - spent;
    let sent = (ends[0].bytes()?.1 - before) as f64 / size as f64;
    report_progress(&format!(
        "{count} nodes: {:.1} s of {:.1}",
        percentile(&times, 100.0),
        transfer_seconds(size, mbit)
    ))?;
    let harmed = measure_harmed(&cluster, &ends, mbit, size / 2).await?;
    // Frees the memory for the next swarm.
    drop((clients, cluster));
    std::fs::remove_dir_all(dir)?;
    let what = format!("{count} nodes, {mbit} Mbit/s each, one seed: {} MiB everywhere", size / MIB);
    let least = transfer_seconds(size, mbit);
    let mut rows = vec![
        Row::new(&what, "s", percentile(&times, 100.0))
            .compared_with("size/rate", least)
            .target(Target::MaxRatio(1.2)),
        Row::new(&what, "p50 s", percentile(&times, 50.0)).compared_with("size/rate", least),
        Row::new(&what, "copies the seed sent", sent),
        Row::new(&what, "CPU s of all nodes", spent),
    ];
    rows.push(harmed);
    rows.extend(theirs);
    Ok(rows)
}

/// Pulls another blob while some nodes are killed and some send almost nothing. Measures how long the others take.
async fn measure_harmed(cluster: &Cluster, ends: &[Interface], mbit: u32, size: u64) -> anyhow::Result<Row> {
    let clients: Vec<_> = cluster.nodes.iter().map(Client::beside).collect();
    let path = clients[0].push(Some(Cluster::user_and_password()), size).await?;
    let each = clients.len().div_ceil(NODES_PER_HARMED);
    for end in &ends[1..=each] {
        end.limit_rate(HARMED_KBIT)?;
    }
    let (harmed, others) = clients[1..].split_at(2 * each);
    // These pulls may fail.
    let mut with_them = JoinSet::new();
    for client in harmed.iter().cloned() {
        let path = path.clone();
        with_them.spawn(async move { pull(&[client], &path).await });
    }
    let killed = cluster.nodes[1 + each..=2 * each].iter().filter_map(|node| node.process.pid());
    let killed: Vec<_> = killed.filter_map(|pid| Pid::from_raw(i32::try_from(pid).ok()?)).collect();
    let kill = async {
        tokio::time::sleep(Duration::from_secs_f64(transfer_seconds(size, mbit) / 3.0)).await;
        killed.into_iter().try_for_each(|pid| kill_process(pid, Signal::KILL))
    };
    let (times, killed) = tokio::join!(pull(others, &path), kill);
    killed?;
    drop(with_them);
    let what =
        format!("another {} MiB; {each} of the nodes killed meanwhile, {each} send 0.1 Mbit/s", size / MIB);
    let row = Row::new(what, "s of the others", percentile(&times?, 100.0));
    Ok(row.compared_with("size/rate", transfer_seconds(size, mbit)).target(Target::MaxRatio(1.4)))
}

/// Measures the section `regions`. The homes of the blob are in the first region, and all nodes of the other two pull
/// it at once.
///
/// # Errors
/// This process may not create namespaces, or a node does not start.
pub async fn measure_regions(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let size = bench.scale.region_blob;
    let mut network = Network::new("region");
    let (mut places, mut switches) = (Vec::new(), Vec::new());
    for region in 0..REGIONS {
        let switch = network.switch(&format!("switch{region}"))?;
        for index in 0..NODES_PER_REGION {
            let (namespace, address, _) = network.node(&switch, None)?;
            let (region, zone) = (format!("region-{region}"), format!("z{index}"));
            places.push(NodePlacement {
                namespace: Some(namespace),
                address,
                region,
                zone,
                ..NodePlacement::local(index)
            });
        }
        switches.push(switch);
    }
    let quality =
        LinkQuality { mbit: f64::from(REGION_MBIT), delay: REGION_DELAY, lost: 0, queue: USUAL_QUEUE };
    let links = network.join(&switches, quality)?;
    let others = places.split_off(1);
    let first = places.pop().context("no node")?;
    let mut cluster = Cluster::start(bench, &bench.memory.join("regions"), first).await?;
    cluster.join(others, false).await?;
    let clients: Vec<_> = cluster.nodes.iter().map(Client::beside).collect();
    let path = clients[0].push(Some(Cluster::user_and_password()), size).await?;
    cluster.wait_until_settled().await?;
    let into = |region| (0..REGIONS).map(|from| links.sent_bytes(from, region)).sum::<u64>();
    let out = || (0..REGIONS).map(|to| links.sent_bytes(0, to)).sum::<u64>();
    let (received, sent): (Vec<_>, _) = ((0..REGIONS).map(into).collect(), out());
    let times = pull(&clients[NODES_PER_REGION..], &path).await?;
    let far = |region: usize| {
        let nodes = region * NODES_PER_REGION..(region + 1) * NODES_PER_REGION;
        nodes
            .map(|node| metric(&cluster, node, "exchange_wide_area_received_bytes"))
            .sum::<anyhow::Result<u64>>()
    };
    let blob_bytes = far(1)?.max(far(2)?) as f64 / size as f64;
    let share = |from: u64, to: u64| (to - from) as f64 / size as f64;
    let received: Vec<_> = (1..REGIONS).map(|region| share(received[region], into(region))).collect();
    let what = format!(
        "{REGIONS} regions of {NODES_PER_REGION} nodes, {REGION_MBIT} Mbit/s and 80 ms between them: {} MiB everywhere",
        size / MIB
    );
    let least = transfer_seconds(size, REGION_MBIT) / (REGIONS - 1) as f64;
    let (received, slowest) = (percentile(&received, 100.0), percentile(&times, 100.0));
    let rows = vec![
        Row::new(&what, "bytes of the blob over the wide area into a region / size", blob_bytes)
            .target(Target::Max(1.05)),
        Row::new(&what, "bytes of the links into a region / size", received),
        Row::new(&what, "copies that left the first region", share(sent, out())),
        Row::new(&what, "s", slowest).compared_with("size/rate of all links into a region", least),
        Row::new(&what, "s", slowest)
            .compared_with("the same for the bytes of the links", least * received)
            .target(Target::MaxRatio(1.15)),
    ];
    let note =
        "Regions: the blob's homes are the nodes of the first region; each pair of regions has a link; bytes of links \
                are those with headers, acknowledgements of what goes the other way and Raft's messages among them."
            .into();
    Ok((rows, vec![note]))
}

/// Processor seconds of all nodes so far. Shows whether the processors limit the result instead of the links.
fn total_cpu_seconds(cluster: &Cluster) -> f64 {
    cluster.nodes.iter().filter_map(|node| node.process.pid()).map(cpu_seconds).sum()
}
