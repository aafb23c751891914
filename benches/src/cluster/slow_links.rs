//! Measures pulls of three layers at once at edges behind slow links, each beside plain downloads over an equal link.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::{try_join, try_join_all};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Bench;
use super::clients::{Client, pull};
use super::far::metric;
use super::network::{Network, run_in_namespace};
use super::shoal::{Cluster, NodePlacement, REPOSITORY};
use super::simulated_links::{FarLink, LinkQuality};
use super::table::{Row, Target};

/// Each layer takes this long alone, but has more than one leaf.
const LAYER_SECONDS: f64 = 20.0;
const MIN_LAYER_BYTES: u64 = 320 << 10;

/// An edge behind one link, and a client behind its twin.
struct Site {
    quality: LinkQuality,
    edge: Client,
    link: FarLink,
    plain: (String, FarLink),
    /// Sizes and paths.
    layers: Vec<(u64, String)>,
}

/// Starts three full nodes in one namespace. Returns them with their switch.
pub(super) async fn centre(bench: &Bench, network: &mut Network) -> anyhow::Result<(Cluster, String)> {
    let switch = network.switch("switch")?;
    let (namespace, address, _) = network.node(&switch, None)?;
    let place =
        |zone| NodePlacement { namespace: Some(namespace.clone()), address, ..NodePlacement::local(zone) };
    let mut cluster = Cluster::start(bench, &bench.memory.join("centre"), place(0)).await?;
    cluster.join(vec![place(1), place(2)], false).await?;
    cluster.wait_until_settled().await?;
    Ok((cluster, switch))
}

/// Returns the bytes of both directions.
pub(super) fn carried(link: &FarLink) -> u64 {
    link.sent_bytes(0, 1) + link.sent_bytes(1, 0)
}

/// Compares the growth of a budget with the bytes of its link.
pub(super) fn budget_row(what: &str, counted: u64, carried: u64) -> Row {
    Row::new(what, "% error of the budget", counted.abs_diff(carried) as f64 * 100.0 / carried as f64)
        .target(Target::Max(10.0))
}

fn qualities() -> Vec<LinkQuality> {
    let link = |mbit, queue_ms| LinkQuality {
        mbit,
        delay: Duration::from_millis(20),
        lost: 0,
        queue: Duration::from_millis(queue_ms),
    };
    let satellite = LinkQuality { delay: Duration::from_millis(300), lost: 20, ..link(1.0, 500) };
    [0.064, 0.256, 1.0, 10.0]
        .into_iter()
        .flat_map(|mbit| [link(mbit, 100), link(mbit, 2000)])
        .chain([satellite])
        .collect()
}

/// Measures the section `links`.
///
/// # Errors
/// This process may not create namespaces, a node does not start, or a pull fails.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut network = Network::new("links");
    let (mut cluster, switch) = centre(bench, &mut network).await?;
    let (first, mut all_layers, mut sites) = (Client::beside(&cluster.nodes[0]), Vec::new(), Vec::new());
    for (number, quality) in (0..).zip(qualities()) {
        // Other sizes give other blobs, so that no edge helps another.
        let size = MIN_LAYER_BYTES.max((quality.mbit * 125_000.0 * LAYER_SECONDS) as u64) + 3 * number;
        let mut layers = Vec::new();
        for size in size..size + 3 {
            layers.push((size, first.push(Some(Cluster::user_and_password()), size).await?));
        }
        all_layers.push((quality, layers));
    }
    cluster.wait_until_settled().await?;
    for (number, (quality, layers)) in all_layers.into_iter().enumerate() {
        let (namespace, address, link) = network.far_node(&switch, quality)?;
        let (namespace, region) = (Some(namespace), format!("site-{number}"));
        cluster
            .join(
                vec![NodePlacement {
                    namespace,
                    address,
                    region,
                    is_metered: true,
                    ..NodePlacement::local(0)
                }],
                true,
            )
            .await?;
        let (namespace, _, twin) = network.far_node(&switch, quality)?;
        sites.push(Site {
            quality,
            edge: Client::beside(&cluster.nodes[3 + number]),
            link,
            plain: (namespace, twin),
            layers,
        });
    }
    let (server, _serving) = plain_server(&first.place)?;
    // The joins of the later edges are still on their way to the earlier ones.
    sleep(Duration::from_secs(10)).await;
    let rows =
        try_join_all(sites.iter().zip(3..).map(|(site, node)| site.measure(&cluster, node, server))).await?;
    let note = "Links: three full nodes; bytes of both directions with all headers; the plain downloads use TCP with BBR.";
    Ok((rows.concat(), vec![note.into()]))
}

impl Site {
    async fn measure(&self, cluster: &Cluster, node: usize, server: SocketAddr) -> anyhow::Result<Vec<Row>> {
        let LinkQuality { mbit, delay, lost, queue } = self.quality;
        let what =
            format!("3 layers at {mbit} Mbit/s, queue {queue:?}, {:?}, {} % lost", 2 * delay, lost / 10);
        let counts = || anyhow::Ok((metric(cluster, node, "wide_area_used_bytes")?, carried(&self.link)));
        let before = counts()?;
        let shoal = async {
            let pulls = try_join_all(
                self.layers.iter().map(|(_, path)| pull(std::slice::from_ref(&self.edge), path)),
            );
            let mut slowest = 0.0;
            let times = tokio::select! {
                times = pulls => times?,
                failed = self.list_tags(&mut slowest) => return Err(failed),
            };
            // The budget is updated each second.
            sleep(Duration::from_secs(2)).await;
            Ok((times.concat(), slowest, counts()?))
        };
        let plain = try_join_all(self.layers.iter().map(|(size, _)| download(&self.plain.0, server, *size)));
        let ((times, slowest, after), plain_times) = try_join(shoal, plain)
            .await
            .with_context(|| format!("{what}: {}", cluster.nodes[node].process.log_tail()))?;
        let (longest, bytes) = (|times: Vec<f64>| times.into_iter().fold(0.0, f64::max), after.1 - before.1);
        Ok(vec![
            Row::new(&what, "s", longest(times))
                .compared_with("plain", longest(plain_times))
                .target(Target::MaxRatio(1.2)),
            Row::new(&what, "kB", bytes as f64 / 1e3)
                .compared_with("plain", carried(&self.plain.1) as f64 / 1e3)
                .target(Target::MaxRatio(1.15)),
            Row::new(&what, "s for the slowest list of tags", slowest),
            budget_row(&what, after.0 - before.0, bytes),
        ])
    }

    /// Sends requests that need the leader, until one fails.
    async fn list_tags(&self, slowest: &mut f64) -> anyhow::Error {
        loop {
            sleep(Duration::from_secs(5)).await;
            let begin = Instant::now();
            let request = async {
                anyhow::Ok(self.edge.start_pull(&format!("/v2/{REPOSITORY}/tags/list"))?.wait().await?)
            };
            if !request.await.is_ok_and(|status| status.success()) {
                return anyhow::anyhow!("a list of tags failed after {:?}", begin.elapsed());
            }
            *slowest = slowest.max(begin.elapsed().as_secs_f64());
        }
    }
}

/// Sends each client as many bytes as it asks for, until the returned task is dropped.
fn plain_server(place: &NodePlacement) -> anyhow::Result<(SocketAddr, JoinSet<()>)> {
    let namespace = place.namespace.as_deref().context("no namespace")?;
    let listener = run_in_namespace(namespace, || Ok(std::net::TcpListener::bind((place.address, 0))?))?;
    rustix::net::sockopt::set_tcp_congestion(&listener, "bbr")?;
    listener.set_nonblocking(true)?;
    let (address, listener, mut task) =
        (listener.local_addr()?, TcpListener::from_std(listener)?, JoinSet::new());
    task.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let size = stream.read_u64().await?;
                tokio::io::copy(&mut tokio::io::repeat(0).take(size), &mut stream).await
            });
        }
    });
    Ok((address, task))
}

/// Returns the seconds that `size` bytes take.
async fn download(namespace: &str, server: SocketAddr, size: u64) -> anyhow::Result<f64> {
    let begin = Instant::now();
    let mut stream = run_in_namespace(namespace, || Ok(TcpSocket::new_v4()?))?.connect(server).await?;
    stream.write_u64(size).await?;
    ensure!(
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await? == size,
        "a plain download ended early"
    );
    Ok(begin.elapsed().as_secs_f64())
}
