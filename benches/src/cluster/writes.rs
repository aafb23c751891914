//! Measures metadata writes on three nodes: tags that are moved over HTTP, compared with keys that are put into etcd.
//! Both sync every write to disk.
//!
//! A tag moves between two existing manifests, so every put is a change. The value in etcd has the size of such a
//! manifest.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::digest::{Algorithm, Digest};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::Bench;
use super::etcd::EtcdCluster;
use super::grpc::Etcd;
use super::process::{Process, is_installed};
use super::shoal::{Cluster, REPOSITORY};
use super::table::{Row, Target, percentile};
use crate::LoadError;
use crate::client::{self, Connection};
use crate::content::{BlobSource, MANIFEST_TYPE};
use crate::workload::fresh_base;
use crate::workload::image_push::{push_image, put_manifest};

const CLIENTS: [usize; 4] = [1, 16, 64, 256];
const WARM_UP: Duration = Duration::from_secs(1);

/// Two stored manifests, between which tags are moved.
#[derive(Clone, Debug)]
pub struct Manifests([Bytes; 2]);

impl Manifests {
    /// Pushes both manifests.
    ///
    /// # Errors
    /// Errors of the push.
    pub async fn push(connection: &mut Connection) -> Result<Self, LoadError> {
        let (layers, base) = (BlobSource::new(1024), fresh_base());
        let mut both = [Bytes::new(), Bytes::new()];
        for (manifest, unique) in both.iter_mut().zip(base..) {
            *manifest = push_image(connection, REPOSITORY, &layers, unique, 0).await?;
            let path = format!("/v2/{REPOSITORY}/manifests/{}", Digest::of(Algorithm::Sha256, manifest));
            put_manifest(connection, &path, MANIFEST_TYPE, manifest.clone()).await?;
        }
        Ok(Self(both))
    }

    /// Size of one manifest, in bytes.
    pub fn size(&self) -> usize {
        self.0[0].len()
    }
}

/// Client that repeats one write.
pub enum Writer {
    /// Moves its own tag.
    Tag { connection: Connection, path: String, manifests: Manifests },
    /// Puts its own key.
    Key { connection: Etcd, key: String, value: Vec<u8> },
}

impl Writer {
    /// Creates the writer that moves tag `number`.
    ///
    /// # Errors
    /// Errors of [`Connection::open`].
    pub async fn tag(
        target: &Arc<client::Target>,
        number: usize,
        manifests: &Manifests,
    ) -> Result<Self, LoadError> {
        let connection = Connection::open(Arc::clone(target)).await?;
        let path = format!("/v2/{REPOSITORY}/manifests/w{number}");
        Ok(Self::Tag { connection, path, manifests: manifests.clone() })
    }

    /// Creates the writer that puts key `number`, with values of `size` bytes.
    ///
    /// # Errors
    /// Errors of [`Etcd::connect`].
    pub async fn key(authority: &str, number: usize, size: usize) -> Result<Self, LoadError> {
        let connection = Etcd::connect(authority).await?;
        Ok(Self::Key { connection, key: format!("{REPOSITORY}/w{number}"), value: vec![b'v'; size] })
    }

    /// Writes once and waits for the acknowledgement.
    ///
    /// # Errors
    /// The server refuses the write, or the connection fails.
    pub async fn write(&mut self, turn: usize) -> Result<(), LoadError> {
        match self {
            Self::Tag { connection, path, manifests } => {
                let manifest = manifests.0[turn % 2].clone();
                put_manifest(connection, path, MANIFEST_TYPE, manifest).await.map(|_| ())
            }
            Self::Key { connection, key, value } => connection.put(key.as_bytes(), value).await,
        }
    }
}

/// Result of one timed run.
#[derive(Clone, Copy, Debug)]
struct RunResult {
    per_second: f64,
    p99_ms: f64,
    /// Processor time of the servers for one write, in microseconds.
    cpu_us: f64,
}

/// Runs all writers in parallel, each as fast as its writes are acknowledged. The first second is not measured.
async fn run(
    writers: Vec<Writer>,
    time: Duration,
    cpu_seconds: impl Fn() -> f64,
) -> anyhow::Result<RunResult> {
    let begin = Instant::now() + WARM_UP;
    let end = begin + time;
    let mut tasks = JoinSet::new();
    for mut writer in writers {
        tasks.spawn(async move {
            let mut delays = Vec::new();
            for turn in 0.. {
                let start = Instant::now();
                if start >= end {
                    break;
                }
                writer.write(turn).await?;
                if start >= begin && Instant::now() < end {
                    delays.push(start.elapsed().as_secs_f64() * 1e3);
                }
            }
            Ok::<_, LoadError>(delays)
        });
    }
    sleep_until(begin).await;
    let cpu_before = cpu_seconds();
    sleep_until(end).await;
    let (cpu, mut delays) = (cpu_seconds() - cpu_before, Vec::new());
    while let Some(done) = tasks.join_next().await {
        delays.extend(done??);
    }
    let (writes, p99_ms) = (delays.len() as f64, percentile(&delays, 99.0));
    Ok(RunResult { per_second: writes / time.as_secs_f64(), p99_ms, cpu_us: cpu * 1e6 / writes })
}

struct ComparedClusters {
    cluster: Cluster,
    targets: Vec<Arc<client::Target>>,
    leader: usize,
    manifests: Manifests,
    etcd: Option<(EtcdCluster, usize)>,
}

/// Measures the section `writes`: clients at all nodes and at the leader alone, with Shoal and etcd in turn.
///
/// # Errors
/// A server does not start or refuses a write.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let cluster = Cluster::on_loopback(bench, &bench.disk.join("writes"), 3).await?;
    let leader = cluster.leader(0).await?;
    let mut targets = Vec::new();
    for node in &cluster.nodes {
        targets.push(node.login().await?);
    }
    let manifests = Manifests::push(&mut Connection::open(Arc::clone(&targets[leader])).await?).await?;
    let etcd = match is_installed("etcd") {
        true => {
            let etcds = EtcdCluster::start(&bench.disk.join("writes-etcd")).await?;
            let leader = etcds.leader().await?;
            Some((etcds, leader))
        }
        false => None,
    };
    let note = format!(
        "Writes: a tag moved by PUT of a manifest of {} bytes that exists, HTTP/1.1, beside etcd's put of a \
         value of that size, gRPC; a connection per client, kept; median of {} runs of {} s in turn.",
        manifests.size(),
        bench.scale.rounds,
        bench.scale.seconds
    );
    let peers = ComparedClusters { cluster, targets, leader, manifests, etcd };
    let mut rows = Vec::new();
    for at_leader in [false, true] {
        for clients in CLIENTS {
            rows.extend(peers.compare(bench, clients, at_leader).await?);
        }
    }
    Ok((rows, vec![note]))
}

impl ComparedClusters {
    async fn compare(&self, bench: &Bench, clients: usize, at_leader: bool) -> anyhow::Result<Vec<Row>> {
        let time = Duration::from_secs(bench.scale.seconds);
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..bench.scale.rounds {
            let mut writers = Vec::new();
            for number in 0..clients {
                let node = if at_leader { self.leader } else { number % self.targets.len() };
                writers.push(Writer::tag(&self.targets[node], number, &self.manifests).await?);
            }
            ours.push(run(writers, time, || self.cluster.cpu_seconds()).await?);
            let Some((etcds, leader)) = &self.etcd else { continue };
            let mut writers = Vec::new();
            for number in 0..clients {
                let member = if at_leader { *leader } else { number % etcds.authorities.len() };
                let authority = &etcds.authorities[member];
                writers.push(Writer::key(authority, number, self.manifests.size()).await?);
            }
            theirs.push(run(writers, time, || etcds.processes.iter().map(Process::cpu_seconds).sum()).await?);
        }
        let place = if at_leader { "at the leader" } else { "over three nodes" };
        let what = format!("writes, {clients} clients {place}");
        let row = |figure, of: fn(&RunResult) -> f64| {
            let [ours, theirs] = [&ours, &theirs].map(|runs| runs.iter().map(of).collect::<Vec<_>>());
            Row::of_rounds(&what, figure, &ours, "etcd", &theirs)
        };
        Ok(vec![
            row("per s", |run| run.per_second).target(Target::MinRatio(1.0)),
            row("CPU µs each", |run| run.cpu_us).target(Target::MaxRatio(1.35)),
            row("p99 ms", |run| run.p99_ms).target(Target::MaxRatio(1.0)),
        ])
    }
}
