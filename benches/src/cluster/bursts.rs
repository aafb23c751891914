//! Measures more pushes than three nodes can take at once: too many for their processors, or for their links.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use tokio::time::{Instant, sleep};

use super::Bench;
use super::clients::Client;
use super::network::Network;
use super::shoal::{Cluster, NodePlacement, REPOSITORY};
use super::small_images::{CLIENTS, Cost, push_to_cluster};
use super::table::{Row, Target, percentile};
use crate::client::Connection;
use crate::size::MIB;
use crate::workload::read::Reference;
use crate::workload::{Operation, Read};

const BURST_CLIENTS: usize = 255;
/// Time between two reads at one node. Without it, the reads would be a load of their own.
const READ_PAUSE: Duration = Duration::from_millis(50);
const LINK_MBIT: u32 = 20;
const LINK_CLIENTS: [u64; 2] = [32, 96];

/// Measures the section `burst`.
///
/// # Errors
/// A node does not start.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let cluster = Cluster::on_loopback(bench, &bench.disk.join("burst"), 3).await?;
    let duration = Duration::from_secs(10 * bench.scale.seconds);
    let term = || cluster.nodes[0].metric("shoal_raft_term");
    let (_, usual) = push_to_cluster(&cluster, CLIENTS, duration / 2).await?;
    let first_term = term()?;
    let reads = futures::future::try_join_all((0..3).map(|node| read_tag(&cluster, node, duration)));
    let ((outcome, burst), reads) =
        tokio::try_join!(push_to_cluster(&cluster, BURST_CLIENTS, duration), reads)?;
    let elections = term()? - first_term;
    let (_, afterwards) = push_to_cluster(&cluster, CLIENTS, duration / 2).await?;
    let usual = Cost {
        per_second: usual.per_second.midpoint(afterwards.per_second),
        cpu_us: usual.cpu_us.midpoint(afterwards.cpu_us),
    };
    let what = format!("small images pushed to three nodes, {BURST_CLIENTS} at a time");
    let [rate, cpu] = Cost::rows(&what, &[burst], "16 at a time", &[usual]);
    let reads = reads.concat();
    let answered = Vec::from_iter(reads.iter().flatten().copied());
    let none = |what: &str, figure, count: f64| Row::new(what, figure, count).target(Target::Max(0.0));
    let rows = vec![
        rate.target(Target::MinRatio(0.9)),
        cpu,
        none(&what, "failed", outcome.errors.values().sum::<u64>() as f64),
        none(&what, "elections", elections),
        none("reads of a tag meanwhile", "failed", (reads.len() - answered.len()) as f64),
        Row::new("reads of a tag meanwhile", "p99 ms", percentile(&answered, 99.0))
            .target(Target::Max(1000.0)),
    ];
    let note = format!(
        "Burst: {duration:?}, compared with half as long before and after it. Errors: {:?}.",
        outcome.errors
    );
    Ok((rows, vec![note]))
}

/// Returns the milliseconds of each read, or `None` for one that failed.
async fn read_tag(cluster: &Cluster, node: usize, duration: Duration) -> anyhow::Result<Vec<Option<f64>>> {
    let end = Instant::now() + duration;
    let mut connection = Connection::open(Arc::clone(&cluster.nodes[node].login().await?)).await?;
    let path = Read::prepare_manifest(&mut connection, REPOSITORY, Reference::Tag).await?;
    let (read, mut times) = (Operation::Read(Read { method: Method::GET, path }), Vec::new());
    while Instant::now() < end {
        let begin = Instant::now();
        let answer = read.step(&mut connection, 0, end).await;
        times.push(answer.ok().map(|_| begin.elapsed().as_secs_f64() * 1e3));
        sleep(READ_PAUSE).await;
    }
    Ok(times)
}

/// Measures the section `full-link`.
///
/// # Errors
/// The network cannot be created, or a node does not start.
pub async fn measure_link(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut network = Network::new("full");
    let (switch, mut places) = (network.switch("switch")?, Vec::new());
    for index in 0..3 {
        let (namespace, address, _) = network.node(&switch, Some(LINK_MBIT))?;
        places.push(NodePlacement { namespace: Some(namespace), address, ..NodePlacement::local(index) });
    }
    let mut cluster = Cluster::start(bench, &bench.disk.join("full"), places.remove(0)).await?;
    cluster.join(places, false).await?;
    let mut rows = Vec::new();
    for clients in LINK_CLIENTS {
        cluster.wait_until_settled().await?;
        let count = clients.to_string();
        let arguments = ["--concurrency", &count, "--count", &count, "blob-push", "--size", "1MiB"];
        let report =
            Client::beside(&cluster.nodes[0]).load(Some(Cluster::user_and_password()), &arguments).await?;
        let figure = |name: &str| report[name].as_f64().unwrap_or(f64::NAN);
        let what = format!("{clients} pushes of 1 MiB at once, links of {LINK_MBIT} Mbit/s");
        let needed = (clients * MIB * 8) as f64 / (f64::from(LINK_MBIT) * 1e6);
        rows.push(Row::new(&what, "failed", clients as f64 - figure("items")).target(Target::Max(0.0)));
        let took = Row::new(what, "s", figure("seconds")).compared_with("size/rate", needed);
        rows.push(took.target(Target::MaxRatio(1.3)));
    }
    Ok((rows, vec!["Full link: all clients push to one node. Raft shares the links.".into()]))
}
