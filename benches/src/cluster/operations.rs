//! Measures what operators wait for: a backup and its restoration, the replacement of a dead node, and new nodes that
//! form a cluster. `cp` of the same bytes shows how fast the disk is.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tests::cluster::free_port;

use super::collection::push_images_during;
use super::process::Process;
use super::shoal::{Cluster, Node, NodePlacement, REPOSITORY, curl};
use super::table::{Row, Target, percentile};
use super::{Bench, wait_for};
use crate::content::BlobSource;
use crate::drive::{Limits, drive};
use crate::size::MIB;
use crate::workload::{ImagePush, Operation, fresh_base};

/// Size of the layer of each stored image, in bytes.
const LAYER_SIZE: u64 = 16 << 20;
/// Number of images that are pushed with one login, which ends after five minutes.
const IMAGES_PER_LOGIN: u64 = 32;
const FILL_TIMEOUT: Duration = Duration::from_secs(250);
const FORMING_TIMEOUT: Duration = Duration::from_secs(120);

/// Measures the section `backup`, with one node.
///
/// # Errors
/// The node does not start, or a command fails.
pub async fn measure_backup(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let dir = bench.disk.join("backup");
    let cluster = Cluster::on_loopback(bench, &dir, 1).await?;
    fill(&cluster.nodes[0], bench.scale.stored).await?;
    let path = |name: &str| dir.join(name).display().to_string();
    let (file, blobs, restored) = (path("saved"), path("saved-blobs"), path("restored"));
    let begin = Instant::now();
    cluster.run_operator_command(&["backup", "save", &file, "--blobs", &blobs])?;
    let saving = begin.elapsed();
    let copying = copy(Path::new(&blobs))?;
    let mut restore = Command::new(&bench.shoal);
    restore.args(["backup", "restore", &file, "--blobs", &blobs, "--data-dir", &restored]);
    let restoring = run(&mut restore)?;
    let mib = bench.scale.stored / MIB;
    let row = |what: &str, time: Duration| {
        Row::new(format!("{what} of {mib} MiB"), "MiB/s", mib as f64 / time.as_secs_f64())
            .compared_with("cp", mib as f64 / copying.as_secs_f64())
            .target(Target::MinRatio(0.5))
    };
    let note =
        format!("Backup: layers of {} MiB, one disk; `cp` and `sync` of the saved blobs.", LAYER_SIZE / MIB);
    Ok((vec![row("backup", saving), row("restoration", restoring)], vec![note]))
}

/// Measures the section `replace`: one of three nodes is dead, and clients push meanwhile.
///
/// # Errors
/// A node does not start, or a command fails.
pub async fn measure_replace(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let dir = bench.disk.join("replace");
    let mut cluster = Cluster::on_loopback(bench, &dir, 3).await?;
    fill(&cluster.nodes[0], bench.scale.stored).await?;
    cluster.wait_until_settled().await?;
    // The first node runs the commands, and the loss of the leader is measured in the section `failover`.
    let dead = if cluster.leader(0).await? == 2 { 1 } else { 2 };
    let old = cluster.node_id(dead).await?;
    cluster.nodes[dead].process.kill();
    cluster.join(vec![NodePlacement::local(3)], false).await?;
    let new = cluster.node_id(3).await?;
    let cluster = Arc::new(cluster);
    let replacing = tokio::task::spawn_blocking({
        let cluster = Arc::clone(&cluster);
        move || {
            let begin = Instant::now();
            cluster.run_operator_command(&["node", "replace", &old, &new])?;
            anyhow::Ok(begin.elapsed())
        }
    });
    let pushed = push_images_during(&cluster.nodes[0], &replacing).await?;
    let replacing = replacing.await??;
    let copying = copy(&dir.join(format!("node{dead}/blobs")))?;
    let what = format!("dead node with {} MiB replaced", bench.scale.stored / MIB);
    let row = Row::new(what, "s", replacing.as_secs_f64()).compared_with("cp", copying.as_secs_f64());
    let note = format!(
        "Replacement: {} images pushed meanwhile, errors {:?}; one disk under all nodes; `cp` and `sync` of the dead \
         node's blobs.",
        pushed.items, pushed.errors
    );
    Ok((vec![row], vec![note]))
}

/// Measures the section `forming`: three nodes with one configuration file start at once.
///
/// # Errors
/// A node does not start or is not ready in time.
pub async fn measure_forming(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let mut seconds = Vec::new();
    for round in 0..bench.scale.rounds {
        seconds.push(form(bench, &bench.disk.join(format!("forming{round}"))).await?.as_secs_f64());
    }
    let row = Row::new(
        "3 nodes with one configuration file: until all are ready",
        "max s",
        percentile(&seconds, 100.0),
    );
    Ok((vec![row.target(Target::Max(10.0))], Vec::new()))
}

/// Returns the time from the start of three nodes until all of them are ready for clients.
async fn form(bench: &Bench, dir: &Path) -> anyhow::Result<Duration> {
    std::fs::create_dir_all(dir)?;
    let path = |name: &str| dir.join(name).display().to_string();
    let key = Command::new(&bench.shoal).args(["cluster", "key", "bench"]).output()?;
    ensure!(key.status.success(), "cluster key: {}", String::from_utf8_lossy(&key.stderr));
    std::fs::write(path("cluster.key"), key.stdout)?;
    let mut hosts = Vec::new();
    for _ in 0..3 {
        hosts.push((free_port(), format!("127.0.0.1:{}", free_port())));
    }
    let peers: Vec<&str> = hosts.iter().map(|(_, peer)| peer.as_str()).collect();
    let settings = format!("peers = {:?}\ncluster_key_file = {:?}\n", peers.join(","), path("cluster.key"));
    std::fs::write(path("shoal.toml"), settings)?;
    let (begin, mut nodes) = (Instant::now(), Vec::new());
    for (index, (http, peer)) in hosts.iter().enumerate() {
        // Nodes on one machine need different names, zones and addresses.
        let arguments = [
            ("--name", format!("node-{index}")),
            ("--zone", format!("z{index}")),
            ("--listen", format!("127.0.0.1:{http}")),
            ("--peer-listen", peer.clone()),
            ("--data-dir", path(&format!("node{index}"))),
            ("--config", path("shoal.toml")),
        ];
        let arguments = arguments.into_iter().flat_map(|(name, value)| [name.to_owned(), value]);
        let arguments = std::iter::once("serve".to_owned()).chain(arguments).collect();
        nodes.push(Process::start(&bench.shoal, arguments, dir.join(format!("node{index}.log")))?);
    }
    for (http, _) in &hosts {
        let url = format!("http://127.0.0.1:{http}/readyz");
        wait_for("a new node to be ready", FORMING_TIMEOUT, async || {
            let mut probe = curl(&NodePlacement::local(0), &["-sf", "-m", "3", "-o", "/dev/null", &url]);
            probe.status().ok().filter(std::process::ExitStatus::success)
        })
        .await?;
    }
    Ok(begin.elapsed())
}

/// Pushes images with `bytes` in all.
async fn fill(node: &Node, bytes: u64) -> anyhow::Result<()> {
    let layers = BlobSource::new(LAYER_SIZE);
    let push = ImagePush { repository: REPOSITORY.into(), layers, base: fresh_base() };
    let (push, images) = (Arc::new(Operation::ImagePush(push)), bytes.div_ceil(LAYER_SIZE));
    for first in (0..images).step_by(IMAGES_PER_LOGIN as usize) {
        let count = IMAGES_PER_LOGIN.min(images - first);
        let limits = Limits { concurrency: 4, count, duration: FILL_TIMEOUT };
        let filled = drive(&node.login().await?, Arc::clone(&push), first, limits).await?;
        ensure!(filled.items == count, "{} of {count} images pushed: {:?}", filled.items, filled.errors);
    }
    Ok(())
}

/// Copies a directory with `cp`, syncs the copy and deletes it. Returns the time until it was synced.
fn copy(from: &Path) -> anyhow::Result<Duration> {
    let to = from.with_extension("copy");
    let copying = run(Command::new("cp").args(["-r", "--reflink=never"]).arg(from).arg(&to))?;
    let syncing = run(Command::new("sync").arg("-f").arg(&to))?;
    std::fs::remove_dir_all(&to)?;
    Ok(copying + syncing)
}

/// Runs a command that must succeed. Returns how long it took.
fn run(command: &mut Command) -> anyhow::Result<Duration> {
    let begin = Instant::now();
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(begin.elapsed())
}
