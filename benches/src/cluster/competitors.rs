//! Measures other ways to distribute a blob over the links of a swarm: plain TCP, a central registry, and Kraken.
//! Programs that are not installed are left out.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Context;
use http_body_util::BodyExt;
use tests::cluster::free_port;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::clients::{Client, pull};
use super::network::run_in_namespace;
use super::process::{Process, is_installed};
use super::shoal::{NodePlacement, curl};
use super::swarm::transfer_seconds;
use super::table::{Row, percentile};
use super::transfer::stream;
use super::{Bench, SwarmSize, wait_for};
use crate::content::{Blob, BlobSource};
use crate::size::MIB;

/// Divisor for the size of the blob, where the time grows with the number of nodes.
const SIZE_DIVISOR: u64 = 50;
/// Longest wait until a server replies.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// distribution, as Debian packages it.
pub(super) const REGISTRY: &str = "docker-registry";
/// Program in `benches/kraken`.
const KRAKEN: &str = "kraken-peer";
const KRAKEN_PORT: u16 = 5552;

/// Measures everything that is installed. The first of `places` has the blob, and the others pull it.
///
/// # Errors
/// An installed program fails.
pub(super) async fn measure(
    bench: &Bench,
    places: &[NodePlacement],
    crowd: SwarmSize,
) -> anyhow::Result<Vec<Row>> {
    let small_size = crowd.blob / SIZE_DIVISOR;
    let passed_on = relay_by_tcp(places, small_size).await?;
    let mut rows = vec![
        Row::new(format!("{} MiB by plain TCP, each node to the next", small_size / MIB), "s", passed_on)
            .compared_with("size/rate", transfer_seconds(small_size, crowd.mbit)),
    ];
    let (seed, others) = places.split_first().context("no node")?;
    if is_installed(REGISTRY) {
        rows.push(measure_registry(bench, seed, others, crowd).await?);
    }
    if is_installed(KRAKEN) {
        rows.push(measure_kraken(bench, seed, others, crowd).await?);
    }
    Ok(rows)
}

/// Sends the same bytes by plain TCP from each node to the next, on all links at once. This shows what links and
/// processors allow. Returns the seconds.
async fn relay_by_tcp(places: &[NodePlacement], size: u64) -> anyhow::Result<f64> {
    let mut links = Vec::new();
    for (from, to) in places.iter().zip(places.iter().skip(1)) {
        let listener = run_in_place(to, || Ok(TcpListener::bind((to.address, 0))?))?;
        let address = listener.local_addr()?;
        let sender = run_in_place(from, || Ok(TcpStream::connect(address)?))?;
        links.push((sender, listener.accept()?.0));
    }
    let mut streams = JoinSet::new();
    let begin = Instant::now();
    for (sender, receiver) in links {
        for end in [&sender, &receiver] {
            end.set_nonblocking(true)?;
        }
        streams.spawn(stream(sender.try_into()?, receiver.try_into()?, size));
    }
    while let Some(streamed) = streams.join_next().await {
        streamed??;
    }
    Ok(begin.elapsed().as_secs_f64())
}

fn run_in_place<T: Send>(
    place: &NodePlacement,
    make: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    run_in_namespace(place.namespace.as_deref().context("a place without a namespace")?, make)
}

/// Pulls a smaller blob from one registry to all nodes.
async fn measure_registry(
    bench: &Bench,
    seed: &NodePlacement,
    others: &[NodePlacement],
    crowd: SwarmSize,
) -> anyhow::Result<Row> {
    let size = crowd.blob / SIZE_DIVISOR;
    let (_server, at_seed) =
        start_registry(&bench.memory.join(format!("registry{}", others.len())), seed).await?;
    let path = at_seed.push(None, size).await?;
    let client = |place: &NodePlacement| Client { place: place.clone(), url: at_seed.url.clone() };
    let times = pull(&others.iter().map(client).collect::<Vec<_>>(), &path).await.context("distribution")?;
    let what = format!("distribution sends {} MiB from one node to all", size / MIB);
    Ok(Row::new(what, "s", percentile(&times, 100.0))
        .compared_with("size/rate", transfer_seconds(size, crowd.mbit)))
}

/// Starts distribution with its data in `dir`. Returns a client in the same place.
pub(super) async fn start_registry(dir: &Path, place: &NodePlacement) -> anyhow::Result<(Process, Client)> {
    start_distribution(dir, place, "").await
}

/// Like [`start_registry`], as a pull-through cache of the registry at `upstream`.
pub(super) async fn start_cache(
    dir: &Path,
    place: &NodePlacement,
    upstream: &str,
) -> anyhow::Result<(Process, Client)> {
    start_distribution(dir, place, &format!("proxy: {{remoteurl: \"{upstream}\"}}\n")).await
}

async fn start_distribution(
    dir: &Path,
    place: &NodePlacement,
    settings: &str,
) -> anyhow::Result<(Process, Client)> {
    std::fs::create_dir_all(dir)?;
    let (config, port) = (dir.join("config.yml"), free_port());
    let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", dir.display());
    let http = format!("http: {{addr: \"{}:{port}\"}}", place.address);
    std::fs::write(&config, format!("version: 0.1\nlog: {{level: error}}\n{storage}\n{http}\n{settings}"))?;
    let (program, mut arguments) = place.command_prefix(REGISTRY);
    arguments.extend(["serve".to_owned(), config.display().to_string()]);
    let server = Process::start(&program, arguments, dir.join("log"))?;
    let client = Client { place: place.clone(), url: format!("http://{}:{port}", place.address) };
    wait_for_reply(&client, "/").await?;
    Ok((server, client))
}

/// Pulls the whole blob through Kraken's swarm.
async fn measure_kraken(
    bench: &Bench,
    seed: &NodePlacement,
    others: &[NodePlacement],
    crowd: SwarmSize,
) -> anyhow::Result<Row> {
    let dir = bench.memory.join(format!("kraken{}", others.len()));
    std::fs::create_dir_all(&dir)?;
    let blob = BlobSource::new(crowd.blob).blob(0);
    let file = dir.join("blob");
    write(&blob, &file).await?;
    let start = |place: &NodePlacement, role: &str, of: String| {
        let dir = dir.join(place.address.to_string());
        std::fs::create_dir_all(&dir)?;
        let (program, mut arguments) = place.command_prefix(KRAKEN);
        arguments.extend([role.to_owned(), place.address.to_string(), dir.display().to_string(), of]);
        Process::start(&program, arguments, dir.join("log"))
    };
    let client = |place: &NodePlacement| Client {
        place: place.clone(),
        url: format!("http://127.0.0.1:{KRAKEN_PORT}"),
    };
    let mut processes = vec![start(seed, "seed", file.display().to_string())?];
    wait_for_reply(&client(seed), "/health").await?;
    for place in others {
        processes.push(start(place, "node", seed.address.to_string())?);
    }
    let clients: Vec<_> = others.iter().map(client).collect();
    for client in &clients {
        wait_for_reply(client, "/health").await?;
    }
    let times = pull(&clients, &format!("/namespace/bench/blobs/{}", blob.digest)).await.context("Kraken")?;
    drop(processes);
    std::fs::remove_dir_all(&dir)?;
    let what = format!("Kraken sends {} MiB to all", crowd.blob / MIB);
    Ok(Row::new(what, "s", percentile(&times, 100.0))
        .compared_with("size/rate", transfer_seconds(crowd.blob, crowd.mbit)))
}

async fn write(blob: &Blob, path: &Path) -> anyhow::Result<()> {
    let (mut file, mut payload) = (tokio::fs::File::create(path).await?, blob.payload());
    while let Some(frame) = payload.frame().await {
        if let Ok(data) = frame?.into_data() {
            file.write_all(&data).await?;
        }
    }
    Ok(file.flush().await?)
}

/// Waits until the server replies to `path`.
pub(super) async fn wait_for_reply(client: &Client, path: &str) -> anyhow::Result<()> {
    let url = format!("{}{path}", client.url);
    wait_for(&url, START_TIMEOUT, async || {
        let mut curl = curl(&client.place, &["-sf", "-m", "2", "-o", "/dev/null", &url]);
        curl.status().ok().filter(ExitStatus::success)
    })
    .await
    .map(drop)
}
