//! Measures pushes of small images to three nodes, compared with one distribution and one zot. All sync their writes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tests::cluster::free_port;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Bench;
use super::clients::Client;
use super::competitors::{REGISTRY, start_registry, wait_for_reply};
use super::process::{Process, is_installed};
use super::shoal::{Cluster, NodePlacement, REPOSITORY};
use super::table::{Row, Target};
use crate::client;
use crate::content::BlobSource;
use crate::drive::{Limits, drive};
use crate::report::Outcome;
use crate::workload::image_push::ImagePush;
use crate::workload::{Operation, fresh_base};

pub(super) const CLIENTS: usize = 16;
const LAYER_BYTES: u64 = 10 << 10;
/// The build of zot that `tests/install --bench` makes. The one for the tests is slower.
const ZOT: &str = "zot-inlined";

/// Result of one timed run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    pub(super) per_second: f64,
    /// Processor time of the servers for one operation, in microseconds.
    pub(super) cpu_us: f64,
}

impl Cost {
    /// Returns the rows for the rate and the processor time. `theirs` is empty if `name` is missing.
    pub(super) fn rows(what: &str, ours: &[Self], name: &'static str, theirs: &[Self]) -> [Row; 2] {
        let row = |figure, of: fn(&Self) -> f64| {
            let [ours, theirs] = [ours, theirs].map(|runs| Vec::from_iter(runs.iter().map(of)));
            Row::of_rounds(what, figure, &ours, name, &theirs)
        };
        [row("per s", |run| run.per_second), row("CPU µs each", |run| run.cpu_us)]
    }

    fn of(outcome: &Outcome, cpu_seconds: f64) -> Self {
        let items = outcome.items as f64;
        Self { per_second: items / outcome.elapsed.as_secs_f64(), cpu_us: cpu_seconds * 1e6 / items }
    }
}

/// Measures the section `images`.
///
/// # Errors
/// A server does not start or refuses a push.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let cluster = Cluster::on_loopback(bench, &bench.disk.join("images"), 3).await?;
    let (mut rows, duration) = (Vec::new(), Duration::from_secs(bench.scale.seconds));
    for (name, program, wanted) in [("distribution", REGISTRY, 2.8), ("zot", ZOT, 1.0)] {
        let (dir, place) = (bench.disk.join(name), NodePlacement::local(0));
        let server = match program {
            _ if !is_installed(program) => None,
            REGISTRY => Some(start_registry(&dir, &place).await?),
            _ => Some(start_zot(&dir, place).await?),
        };
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..bench.scale.rounds {
            let (outcome, cost) = push_to_cluster(&cluster, CLIENTS, duration).await?;
            ensure!(outcome.errors.is_empty(), "pushes failed: {:?}", outcome.errors);
            ours.push(cost);
            let Some((process, client)) = &server else { continue };
            let before = process.cpu_seconds();
            let outcome = push(&[Arc::new(client::Target::new(&client.url)?)], CLIENTS, duration).await?;
            ensure!(outcome.errors.is_empty(), "pushes to {name} failed: {:?}", outcome.errors);
            theirs.push(Cost::of(&outcome, process.cpu_seconds() - before));
        }
        let what = format!("small images pushed to three nodes, {CLIENTS} at a time");
        let [rate, cpu] = Cost::rows(&what, &ours, name, &theirs);
        rows.extend([rate.target(Target::MinRatio(wanted)), cpu]);
    }
    let note = "Images: a configuration and a layer of 10 KiB; the other registries are one process each. \
                Shoal's processor time includes the third copies.";
    Ok((rows, vec![note.into()]))
}

/// Pushes to all nodes, and then waits until each blob has all its copies.
pub(super) async fn push_to_cluster(
    cluster: &Cluster,
    clients: usize,
    duration: Duration,
) -> anyhow::Result<(Outcome, Cost)> {
    let mut nodes = Vec::new();
    for node in &cluster.nodes {
        nodes.push(node.login().await?);
    }
    let before = cluster.cpu_seconds();
    let outcome = push(&nodes, clients, duration).await?;
    let limit = Instant::now() + Duration::from_secs(300);
    while cluster.nodes[0].metric("shoal_blobs_with_too_few_copies")? > 0.0 {
        ensure!(Instant::now() < limit, "some blobs get no third copy");
        // Asking more often would add to the processor time.
        sleep(Duration::from_millis(250)).await;
    }
    let cost = Cost::of(&outcome, cluster.cpu_seconds() - before);
    Ok((outcome, cost))
}

async fn push(
    servers: &[Arc<client::Target>],
    clients: usize,
    duration: Duration,
) -> anyhow::Result<Outcome> {
    const IMAGES_PER_CLIENT: u64 = 1 << 20;
    let push =
        ImagePush { repository: REPOSITORY.into(), layers: BlobSource::new(LAYER_BYTES), base: fresh_base() };
    let push = Arc::new(Operation::ImagePush(push));
    let limits = Limits { concurrency: 1, count: IMAGES_PER_CLIENT, duration };
    let (mut running, begin) = (JoinSet::new(), Instant::now());
    for (number, server) in (0..).zip(servers.iter().cycle().take(clients)) {
        let (server, push) = (Arc::clone(server), Arc::clone(&push));
        running.spawn(async move { drive(&server, push, number * IMAGES_PER_CLIENT, limits).await });
    }
    let mut sum = Outcome::default();
    for outcome in running.join_all().await {
        sum.merge(outcome?);
    }
    sum.elapsed = begin.elapsed();
    Ok(sum)
}

async fn start_zot(dir: &Path, place: NodePlacement) -> anyhow::Result<(Process, Client)> {
    std::fs::create_dir_all(dir)?;
    let (config, port) = (dir.join("config.json"), free_port());
    let settings = serde_json::json!({
        "distSpecVersion": "1.1.1",
        "storage": {"rootDirectory": dir.join("data"), "dedupe": true, "commit": true},
        "http": {"address": "127.0.0.1", "port": port.to_string()},
        "log": {"level": "error"},
    });
    std::fs::write(&config, settings.to_string())?;
    let arguments = vec!["serve".to_owned(), config.display().to_string()];
    let server = Process::start(Path::new(ZOT), arguments, dir.join("log"))?;
    let client = Client { place, url: format!("http://127.0.0.1:{port}") };
    wait_for_reply(&client, "/v2/").await?;
    Ok((server, client))
}
