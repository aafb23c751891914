//! Measures garbage collection on three nodes while images are pushed: how fast unused blobs leave the disks, and how
//! much this delays the pushes.
//!
//! Leases last a day, so `libfaketime` moves the clocks of the nodes between the steps.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::shoal::{Cluster, Node, NodePlacement, REPOSITORY};
use super::table::{Row, Target};
use super::{Bench, wait_for};
use crate::client::Target as Server;
use crate::content::BlobSource;
use crate::drive::{Limits, drive};
use crate::report::{Outcome, Report};
use crate::workload::{BlobPush, ImagePush, Operation, Upload, fresh_base};

const NODES: usize = 3;
/// Number of clients that push during the collection.
const PUSHERS: usize = 2;
const FILL_TIMEOUT: Duration = Duration::from_secs(900);
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(600);
/// Time of pushes between two checks whether the collection is done.
const PUSH_ROUND: Duration = Duration::from_secs(2);

/// Measures the section `collection`.
///
/// # Errors
/// A node does not start or refuses a request, or `libfaketime` is missing.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let dir = bench.disk.join("collection");
    std::fs::create_dir_all(&dir)?;
    let clock = dir.join("clock");
    set_clock(&clock, 0)?;
    let place = |index| NodePlacement { clock: Some(clock.clone()), ..NodePlacement::local(index) };
    let mut cluster = Cluster::start(bench, &dir, place(0)).await?;
    cluster.join((1..NODES).map(place).collect(), false).await?;
    cluster.wait_until_settled().await?;
    let server = cluster.nodes[0].login().await?;
    let before = blob_files(&dir)?;
    fill(&server, bench.scale.garbage).await?;
    cluster.wait_until_settled().await?;
    let mut garbage: Vec<PathBuf> = blob_files(&dir)?.difference(&before).cloned().collect();
    anyhow::ensure!(!garbage.is_empty(), "the files of the unused blobs were not found");
    let quiet = Duration::from_secs(bench.scale.seconds * 10);
    let mut alone = drive(&server, images(), 0, limits(quiet)).await?;

    let cluster = Arc::new(cluster);
    // The first step removes the links, whose leases are those of the uploads. The second one removes the blobs, a day
    // later.
    let (mut pushed, mut steps) = (Outcome::default(), Vec::new());
    for hours in [25, 50] {
        set_clock(&clock, hours)?;
        // The nodes see the new time within two seconds. Then open uploads expire and the hourly jobs of the cluster
        // begin.
        sleep(Duration::from_secs(5)).await;
        let begin = Instant::now();
        let job = collect(&cluster);
        pushed.merge(push_images_during(&cluster.nodes[1], &job).await?);
        // This run may find nothing, because the hourly one came first. The files show the result.
        job.await??;
        steps.push(begin.elapsed().as_secs_f64());
    }
    let begin = Instant::now();
    wait_for("the files to go", COLLECTION_TIMEOUT, async || {
        garbage.retain(|file| file.exists());
        garbage.is_empty().then_some(())
    })
    .await?;
    steps.push(begin.elapsed().as_secs_f64());
    let seconds: f64 = steps.iter().sum();
    // A second measurement without a collection, since the speed of a disk varies.
    alone.merge(drive(&cluster.nodes[1].login().await?, images(), 0, limits(quiet)).await?);

    let p99_ms = |outcome| Report::new("", "", PUSHERS, outcome, 0.0, None).p99_ms;
    let (count, errors) = (pushed.items, pushed.errors.clone());
    anyhow::ensure!(errors.is_empty(), "pushes during the collection failed: {errors:?}");
    let rate = bench.scale.garbage as f64 / seconds * 60.0;
    let rows = vec![
        Row::new("collection of unused blobs, 3 nodes", "blobs/min", rate).target(Target::Min(10_000.0)),
        Row::new("push of an image during a collection", "p99 ms", p99_ms(pushed))
            .compared_with("without", p99_ms(alone))
            .target(Target::MaxRatio(1.2)),
    ];
    let note = format!(
        "Collection: {} blobs, each on all three nodes, whose files share one disk; {count} images pushed meanwhile. \
         Links {:.0} s, blobs {:.0} s, the last files {:.0} s later.",
        bench.scale.garbage, steps[0], steps[1], steps[2]
    );
    Ok((rows, vec![note]))
}

/// Pushes small images to `node` until `job` has finished.
///
/// # Errors
/// The node refuses the login.
pub async fn push_images_during<T>(node: &Node, job: &JoinHandle<T>) -> anyhow::Result<Outcome> {
    let mut pushed = Outcome::default();
    while !job.is_finished() {
        // Tokens are valid for five minutes.
        let server = node.login().await?;
        pushed.merge(drive(&server, images(), 0, limits(PUSH_ROUND)).await?);
    }
    Ok(pushed)
}

/// Pushes blobs that no manifest refers to.
async fn fill(server: &Arc<Server>, count: u64) -> anyhow::Result<()> {
    let push = BlobPush {
        repository: REPOSITORY.into(),
        source: BlobSource::new(1024),
        base: fresh_base(),
        upload: Upload::Monolithic,
    };
    let limits = Limits { concurrency: 64, count, duration: FILL_TIMEOUT };
    let filled = drive(server, Operation::BlobPush(push).into(), 0, limits).await?;
    anyhow::ensure!(filled.items == count, "{} of {count} blobs pushed: {:?}", filled.items, filled.errors);
    Ok(())
}

fn images() -> Arc<Operation> {
    let layers = BlobSource::new(10 << 10);
    Operation::ImagePush(ImagePush { repository: REPOSITORY.into(), layers, base: fresh_base() }).into()
}

fn limits(duration: Duration) -> Limits {
    Limits { concurrency: PUSHERS, count: u64::MAX, duration }
}

fn collect(cluster: &Arc<Cluster>) -> JoinHandle<anyhow::Result<String>> {
    let cluster = Arc::clone(cluster);
    tokio::task::spawn_blocking(move || cluster.run_operator_command(&["job", "run", "collection", "--wait"]))
}

/// Moves the clock of the nodes this many hours ahead, through `libfaketime`.
fn set_clock(clock: &Path, hours: u32) -> anyhow::Result<()> {
    let next = clock.with_extension("next");
    std::fs::write(&next, format!("+{hours}h\n"))?;
    std::fs::rename(&next, clock).context("set the clock")
}

/// Blob files on the disks of all nodes.
fn blob_files(dir: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let mut folders: Vec<PathBuf> = (0..NODES).map(|node| dir.join(format!("node{node}/blobs"))).collect();
    let mut files = BTreeSet::new();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            } else {
                files.insert(entry.path());
            }
        }
    }
    Ok(files)
}
