//! Measures how the cost of each operation grows with the number of repositories and images on one node.
//!
//! Each step has ten times as many as the step before. Requests for one thing or one page should cost the same, and
//! whatever reads everything should not take more than ten times as long.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use hyper::Method;

use super::Bench;
use super::shoal::{Cluster, Node, REPOSITORY};
use super::table::{Row, Target};
use crate::auth::{Credentials, Purpose, login};
use crate::client::{self, Connection};
use crate::content::BlobSource;
use crate::drive::{Limits, drive};
use crate::process::ResourceMonitor;
use crate::size::MIB;
use crate::workload::read::Reference;
use crate::workload::{FillImages, FillRepositories, ImagePush, Operation, Read, fresh_base};

const FILL_TIMEOUT: Duration = Duration::from_secs(1200);
/// Highest ratio of the cost at two steps, for requests that do not read everything. Leaves room for deeper trees.
const MAX_RATIO_OF_REQUESTS: f64 = 1.5;
const MAX_RATIO_OF_SCANS: f64 = 10.0;
/// Number of pushes, which must stay few, since they add images.
const PUSHES: u64 = 200;
/// Number of repositories that other workloads may create. They count too: `shoal usage` refuses more than 100,000.
const OTHER_REPOSITORIES: u64 = 5;

/// Cost of one operation at one step.
struct Cost {
    what: &'static str,
    unit: &'static str,
    value: f64,
    max_ratio: f64,
}

impl Cost {
    fn request(what: &'static str, microseconds: f64) -> Self {
        Self { what, unit: "CPU µs each", value: microseconds, max_ratio: MAX_RATIO_OF_REQUESTS }
    }

    fn scan(what: &'static str, time: Duration) -> Self {
        Self { what, unit: "s", value: time.as_secs_f64(), max_ratio: MAX_RATIO_OF_SCANS }
    }
}

/// Measures the section `growth`.
///
/// # Errors
/// The node does not start or refuses a request.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let dir = bench.disk.join("growth");
    let mut cluster = Cluster::on_loopback(bench, &dir, 1).await?;
    let credentials = Credentials::parse(&Cluster::user_and_password()).map_err(anyhow::Error::msg)?;
    let server = client::Target::new(&cluster.nodes[0].url())?;
    let server = Arc::new(login(server, Some(&credentials), &Purpose::ManyRepositories).await?);
    for quota in ["repositories", "images-per-repository"] {
        cluster.run_operator_command(&["quota", "set", quota, "1000000"])?;
    }
    let (mut rows, mut stored, mut before) = (Vec::new(), OTHER_REPOSITORIES, Vec::<Cost>::new());
    for factor in [1, 10, 100] {
        let count = bench.scale.usual_count * factor;
        fill(&server, stored, count).await?;
        let mut costs = measure_requests(bench, &cluster.nodes[0], &server).await?;
        costs.extend(measure_scans(&mut cluster, &dir.join(format!("saved{count}"))).await?);
        for (cost, fewer) in costs.iter().zip(&before) {
            let what = format!("{}, with {count} repositories and {count} images in one more", cost.what);
            let row = Row::new(what, cost.unit, cost.value).compared_with("a tenth of them", fewer.value);
            rows.push(row.target(Target::MaxRatio(cost.max_ratio)));
        }
        (stored, before) = (count, costs);
    }
    let note =
        "Growth: one node; the ratio is that of the costs with ten times as many repositories and images.";
    Ok((rows, vec![note.into()]))
}

/// Creates repositories and images, numbered from `first` to `end`.
pub(super) async fn fill(server: &Arc<client::Target>, first: u64, end: u64) -> anyhow::Result<()> {
    let mut connection = Connection::open(Arc::clone(server)).await?;
    let operations = [
        Operation::FillRepositories(FillRepositories::prepare(&mut connection, REPOSITORY).await?),
        Operation::FillImages(FillImages::prepare(&mut connection, REPOSITORY).await?),
    ];
    for operation in operations {
        let limits = Limits { concurrency: 64, count: end - first, duration: FILL_TIMEOUT };
        let filled = drive(server, operation.into(), first, limits).await?;
        ensure!(
            filled.items == limits.count,
            "{} of {} made: {:?}",
            filled.items,
            limits.count,
            filled.errors
        );
    }
    Ok(())
}

async fn measure_requests(
    bench: &Bench,
    node: &Node,
    server: &Arc<client::Target>,
) -> anyhow::Result<Vec<Cost>> {
    let mut connection = Connection::open(Arc::clone(server)).await?;
    let by_tag = Read::prepare_manifest(&mut connection, REPOSITORY, Reference::Tag).await?;
    let by_digest = Read::prepare_manifest(&mut connection, REPOSITORY, Reference::Digest).await?;
    let read = |path| (u64::MAX, Operation::Read(Read { method: Method::GET, path }));
    let layers = BlobSource::new(10 << 10);
    let push = ImagePush { repository: "bench/pushed".into(), layers, base: fresh_base() };
    let operations = [
        ("manifest GET by tag", read(by_tag)),
        ("manifest GET by digest", read(by_digest)),
        ("list of 1000 tags", read(format!("/v2/{REPOSITORY}/tags/list?n=1000"))),
        ("list of 1000 repositories", read("/v2/_catalog?n=1000".into())),
        ("image push", (PUSHES, Operation::ImagePush(push))),
    ];
    let pid = node.process.pid().context("the node ended")?;
    let mut costs = Vec::new();
    for (what, (count, operation)) in operations {
        let limits = Limits { concurrency: 4, count, duration: Duration::from_secs(bench.scale.seconds) };
        let watch = ResourceMonitor::begin(pid);
        let done = drive(server, operation.into(), 0, limits).await?;
        let spent = watch.finish().cpu_seconds;
        ensure!(done.errors.is_empty() && done.items > 0, "{what}: {:?}", done.errors);
        costs.push(Cost::request(what, spent * 1e6 / done.items as f64));
    }
    Ok(costs)
}

/// Measures operations that read all metadata. `backup`: file for a backup, which must not exist.
async fn measure_scans(cluster: &mut Cluster, backup: &Path) -> anyhow::Result<Vec<Cost>> {
    let backup = backup.display().to_string();
    let commands: [(&str, &[&str]); 6] = [
        ("shoal status", &["status"]),
        ("shoal repo list", &["repo", "list"]),
        ("shoal image list", &["image", "list", REPOSITORY]),
        ("shoal usage", &["usage"]),
        ("garbage collection", &["job", "run", "collection", "--wait"]),
        ("backup of the metadata", &["backup", "save", &backup, "--no-blobs"]),
    ];
    let mut costs = Vec::new();
    for (what, arguments) in commands {
        let begin = Instant::now();
        cluster.run_operator_command(arguments)?;
        costs.push(Cost::scan(what, begin.elapsed()));
    }
    let node = &mut cluster.nodes[0];
    node.process.stop().await?;
    let begin = Instant::now();
    node.process.launch()?;
    cluster.wait_until_ready(0).await?;
    costs.push(Cost::scan("restart", begin.elapsed()));
    let pid = cluster.nodes[0].process.pid().context("the node ended")?;
    let memory = ResourceMonitor::begin(pid).finish().anonymous_peak as f64 / MIB as f64;
    costs.push(Cost {
        what: "memory after a restart",
        unit: "MiB",
        value: memory,
        max_ratio: MAX_RATIO_OF_SCANS,
    });
    Ok(costs)
}
