//! Measures one edge behind a slow, lossy link with interruptions: the time for a large blob, the bytes that it gets
//! twice, and the cost of catching up after a day offline.

use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::clients::{Client, pull};
use super::network::Network;
use super::shoal::{Cluster, NodePlacement, curl};
use super::simulated_links::{FarLink, LinkQuality, USUAL_QUEUE};
use super::table::{Row, Target};
use super::{Bench, wait_for};
use crate::size::MIB;

const QUALITY: LinkQuality =
    LinkQuality { mbit: 5.0, delay: Duration::from_millis(150), lost: 20, queue: USUAL_QUEUE };
/// Time between two interruptions, and length of each.
const INTERRUPTIONS: (Duration, Duration) = (Duration::from_secs(18), Duration::from_secs(2));
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// Measures the section `far`.
///
/// # Errors
/// This process may not create namespaces, or a node does not start.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut network = Network::new("far");
    let switch = network.switch("switch")?;
    let (namespace, address, _) = network.node(&switch, None)?;
    let first = NodePlacement { namespace: Some(namespace), address, ..NodePlacement::local(0) };
    let (namespace, address, link) = network.far_node(&switch, QUALITY)?;
    let site = NodePlacement {
        namespace: Some(namespace),
        address,
        region: "site".into(),
        ..NodePlacement::local(1)
    };
    let mut cluster = Cluster::start(bench, &bench.memory.join("far"), first).await?;
    cluster.join(vec![site], true).await?;
    let mut rows = pull_large_blob(bench, &cluster, &link).await?;
    rows.extend(catch_up(bench, &cluster, &link).await?);
    let note = "Far edge: 5 Mbit/s, 300 ms there and back, 2 % of packets lost, cut for 2 s every 20 s; bytes of the link \
                are counted before they are lost, with all headers."
        .into();
    Ok((rows, vec![note]))
}

/// Pulls a large blob through the link.
async fn pull_large_blob(bench: &Bench, cluster: &Cluster, link: &FarLink) -> anyhow::Result<Vec<Row>> {
    let size = bench.scale.far_blob;
    let clients: Vec<_> = cluster.nodes.iter().map(Client::beside).collect();
    let path = clients[0].push(Some(Cluster::user_and_password()), size).await?;
    let (carried, received) = (link.sent_bytes(0, 1), received_bytes(cluster)?);
    let cuts = async {
        loop {
            sleep(INTERRUPTIONS.0).await;
            link.cut(true);
            sleep(INTERRUPTIONS.1).await;
            link.cut(false);
        }
    };
    let times = tokio::select! {
        times = pull(&clients[1..], &path) => times?,
        never = cuts => never,
    };
    link.cut(false);
    let of_size = |bytes: u64| bytes as f64 / size as f64;
    let what = format!("an edge behind a bad link pulls {} MiB", size / MIB);
    let least = size as f64 * 8.0 / (QUALITY.mbit * 1e6);
    Ok(vec![
        Row::new(&what, "s", times[0]).compared_with("size/rate", least),
        Row::new(&what, "pieces received / size", of_size(self::received_bytes(cluster)? - received))
            .target(Target::Max(1.05)),
        Row::new(&what, "bytes of the link / size", of_size(link.sent_bytes(0, 1) - carried)),
    ])
}

/// Pushes images while the link is down, then lets the edge catch up.
async fn catch_up(bench: &Bench, cluster: &Cluster, link: &FarLink) -> anyhow::Result<Vec<Row>> {
    link.cut(true);
    let before = metric(cluster, 0, "metadata_log_bytes")?;
    let images = bench.scale.far_images;
    let arguments = ["--concurrency", "8", "--seconds", "600", "--count", &images.to_string(), "image-push"];
    Client::beside(&cluster.nodes[0]).load(Some(Cluster::user_and_password()), &arguments).await?;
    let changed = metric(cluster, 0, "metadata_log_bytes")?.saturating_sub(before);
    let last = metric(cluster, 0, "raft_applied_index")?;
    let carried = link.sent_bytes(0, 1);
    link.cut(false);
    let begin = Instant::now();
    wait_for("the edge to catch up", CATCH_UP_TIMEOUT, async || {
        sleep(Duration::from_millis(100)).await;
        (metric(cluster, 1, "raft_applied_index").ok()? >= last).then_some(())
    })
    .await?;
    let what = format!("the edge catches up with {images} images pushed meanwhile");
    Ok(vec![
        Row::new(&what, "s", begin.elapsed().as_secs_f64()),
        Row::new(&what, "MiB over the link", (link.sent_bytes(0, 1) - carried) as f64 / MIB as f64)
            .compared_with("changes", changed as f64 / MIB as f64),
    ])
}

/// Bytes of blob pieces that the edge has received so far.
fn received_bytes(cluster: &Cluster) -> anyhow::Result<u64> {
    metric(cluster, 1, "exchange_wide_area_received_bytes")
}

/// Returns one metric of a node.
pub(super) fn metric(cluster: &Cluster, node: usize, name: &str) -> anyhow::Result<u64> {
    let node = &cluster.nodes[node];
    let url = format!("{}/metrics", node.url());
    let output =
        curl(&node.place, &["-sf", "-m", "5", "--user", &Cluster::user_and_password(), &url]).output()?;
    let text = String::from_utf8(output.stdout)?;
    let line = text.lines().find(|line| !line.starts_with('#') && line.contains(name));
    let value = line.and_then(|line| line.rsplit(' ').next()).with_context(|| format!("no {name}"))?;
    Ok(value.parse::<f64>()? as u64)
}
