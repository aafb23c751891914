//! Measures the cost for one node that sends many blobs at once, each to its own swarm. Compares it with the same
//! number of bytes from one blob.

use std::io::Write;
use std::process::Stdio;

use anyhow::{Context, ensure};
use tokio::task::JoinSet;

use super::Bench;
use super::shoal::{Cluster, NodePlacement, REPOSITORY, curl};
use super::table::{Row, Target};
use crate::content::BlobSource;
use crate::drive::{Limits, drive};
use crate::process::{ResourceMonitor, Usage};
use crate::size::MIB;
use crate::workload::{BlobPush, Operation, Upload, fresh_base};

/// Number of blobs that are sent at once.
const SWARMS: u64 = 200;
/// Number of edges that pull each blob.
const EDGES: usize = 4;

/// Measures the section `swarms`.
///
/// # Errors
/// A node does not start or refuses a request.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let size = bench.scale.swarms_blob;
    let mut cluster = Cluster::start(bench, &bench.memory.join("swarms"), NodePlacement::local(0)).await?;
    cluster.join((1..=EDGES).map(NodePlacement::local).collect(), true).await?;
    let one = measure_pulls(&cluster, SWARMS * size, 1).await?;
    let many = measure_pulls(&cluster, size, SWARMS).await?;
    let given = (SWARMS * size * EDGES as u64) as f64 / (1u64 << 30) as f64;
    let mib = |bytes: u64| bytes as f64 / MIB as f64;
    let what = format!("one node sends {SWARMS} blobs of {} MiB to {EDGES} others at once", size / MIB);
    let rows = vec![
        Row::new(&what, "peak MiB", mib(many.anonymous_peak))
            .compared_with("one blob", mib(one.anonymous_peak))
            .target(Target::MaxRatio(1.5)),
        Row::new(&what, "CPU s a GiB of pulls", many.cpu_seconds / given)
            .compared_with("one blob", one.cpu_seconds / given),
    ];
    let note = "Many swarms: CPU and memory of the node that has the blobs; the others exchange parts, too.";
    Ok((rows, vec![note.into()]))
}

/// Lets all other nodes pull `count` new blobs of `size` bytes at once. Returns what this costs the first node.
async fn measure_pulls(cluster: &Cluster, size: u64, count: u64) -> anyhow::Result<Usage> {
    let (source, base) = (BlobSource::new(size), fresh_base());
    let server = cluster.nodes[0].login().await?;
    let limits = Limits { concurrency: 4, count, duration: std::time::Duration::from_secs(600) };
    let upload = Upload::Monolithic;
    let push = BlobPush { repository: REPOSITORY.into(), source: source.clone(), base, upload };
    let pushed = drive(&server, Operation::BlobPush(push).into(), 0, limits).await?;
    ensure!(pushed.errors.is_empty() && pushed.items == count, "pushes failed: {:?}", pushed.errors);
    let pid = cluster.nodes[0].process.pid().context("the node ended")?;
    let watch = ResourceMonitor::begin(pid);
    let mut pulls = JoinSet::new();
    for node in &cluster.nodes[1..] {
        let url = |number| {
            let digest = source.blob(base + u128::from(number)).digest;
            format!("url={}/v2/{REPOSITORY}/blobs/{digest}\noutput=/dev/null\n", node.url())
        };
        let urls: String = (0..count).map(url).collect();
        let mut curl = curl(&node.place, &["-sSf", "--parallel", "--parallel-immediate", "-K", "-"]);
        curl.args(["--no-progress-meter", "--parallel-max", &count.to_string()]).stdin(Stdio::piped());
        pulls.spawn_blocking(move || {
            let mut curl = curl.spawn()?;
            curl.stdin.take().context("no input")?.write_all(urls.as_bytes())?;
            ensure!(curl.wait()?.success(), "a pull failed");
            Ok(())
        });
    }
    pulls.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
    Ok(watch.finish())
}
