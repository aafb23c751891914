//! Measures pushes of small images to three nodes, compared with one distribution and one zot. All sync their writes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tests::cluster::free_port;
use tokio::task::JoinSet;

use super::Bench;
use super::clients::Client;
use super::competitors::{REGISTRY, start_registry, wait_for_reply};
use super::process::{Process, is_installed};
use super::shoal::{Cluster, NodePlacement, REPOSITORY};
use super::table::{Row, Target};
use crate::client;
use crate::content::BlobSource;
use crate::drive::{Limits, drive};
use crate::workload::image_push::ImagePush;
use crate::workload::{Operation, fresh_base};

const CLIENTS: usize = 16;
const LAYER_BYTES: u64 = 10 << 10;

/// Measures the section `images`.
///
/// # Errors
/// A server does not start or refuses a push.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let cluster = Cluster::on_loopback(bench, &bench.disk.join("images"), 3).await?;
    let mut nodes = Vec::new();
    for node in &cluster.nodes {
        nodes.push(node.login().await?);
    }
    let mut rows = Vec::new();
    for (name, program, wanted) in [("distribution", REGISTRY, 3.0), ("zot", "zot", 1.0)] {
        let (dir, place) = (bench.disk.join(name), NodePlacement::local(0));
        let server = match program {
            _ if !is_installed(program) => None,
            REGISTRY => Some(start_registry(&dir, &place).await?),
            _ => Some(start_zot(&dir, place).await?),
        };
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..bench.scale.rounds {
            ours.push(pushes_per_second(bench, &nodes).await?);
            if let Some((_, client)) = &server {
                theirs.push(pushes_per_second(bench, &[Arc::new(client::Target::new(&client.url)?)]).await?);
            }
        }
        let what = format!("small images pushed to three nodes, {CLIENTS} at a time");
        rows.push(Row::of_rounds(&what, "per s", &ours, name, &theirs).target(Target::MinRatio(wanted)));
    }
    Ok((
        rows,
        vec![
            "Images: a configuration and a layer of 10 KiB; the other registries are one process each."
                .into(),
        ],
    ))
}

async fn pushes_per_second(bench: &Bench, servers: &[Arc<client::Target>]) -> anyhow::Result<f64> {
    const IMAGES_PER_CLIENT: u64 = 1 << 20;
    let push =
        ImagePush { repository: REPOSITORY.into(), layers: BlobSource::new(LAYER_BYTES), base: fresh_base() };
    let (push, duration) = (Arc::new(Operation::ImagePush(push)), Duration::from_secs(bench.scale.seconds));
    let limits = Limits { concurrency: 1, count: IMAGES_PER_CLIENT, duration };
    let mut clients = JoinSet::new();
    for (number, server) in (0..).zip(servers.iter().cycle().take(CLIENTS)) {
        let (server, push) = (Arc::clone(server), Arc::clone(&push));
        clients.spawn(async move { drive(&server, push, number * IMAGES_PER_CLIENT, limits).await });
    }
    let mut rate = 0.0;
    for outcome in clients.join_all().await {
        let outcome = outcome?;
        ensure!(outcome.errors.is_empty(), "pushes failed: {:?}", outcome.errors);
        rate += outcome.items as f64 / outcome.elapsed.as_secs_f64();
    }
    Ok(rate)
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
    let server = Process::start(Path::new("zot"), arguments, dir.join("log"))?;
    let client = Client { place, url: format!("http://127.0.0.1:{port}") };
    wait_for_reply(&client, "/v2/").await?;
    Ok((server, client))
}
