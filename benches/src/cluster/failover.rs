//! Measures how long writes are impossible when the leader is killed, and when it is stopped gracefully. Compares both
//! with etcd.
//!
//! After a kill, a new push starts every 50 ms at each surviving node, and the first acknowledged one counts. So the
//! result does not depend on the timeout of a client.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Bench;
use super::etcd::EtcdCluster;
use super::process::is_installed;
use super::shoal::{Cluster, REPOSITORY};
use super::table::{Row, Target, percentile};
use super::writes::{Manifests, Writer};
use crate::LoadError;
use crate::client::{self, Connection};
use crate::content::{BlobSource, MANIFEST_TYPE};
use crate::workload::fresh_base;
use crate::workload::image_push::{push_image, put_manifest};

/// Time between two pushes to the same survivor.
const PUSH_INTERVAL: Duration = Duration::from_millis(50);
/// Time after which a cluster counts as never recovered from a kill.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of writers at each survivor while the leader stops.
const WRITERS: usize = 2;
/// Time of writes before the leader is stopped, and after it has ended.
const WRITE_MARGIN: Duration = Duration::from_millis(500);
/// Timeout of one small write.
const PUT_TIMEOUT: Duration = Duration::from_secs(10);

/// Node that still runs, as clients reach it.
#[derive(Clone)]
enum Survivor {
    Shoal(Arc<client::Target>, Option<Manifests>),
    Etcd(String),
}

impl Survivor {
    /// Pushes an image with two new blobs, or writes a key.
    async fn push(self, unique: u128) -> Result<(), LoadError> {
        match self {
            Self::Shoal(target, _) => {
                let mut connection = Connection::open(target).await?;
                let manifest =
                    push_image(&mut connection, REPOSITORY, &BlobSource::new(1024), unique, 0).await?;
                let path = format!("/v2/{REPOSITORY}/manifests/k{unique}");
                put_manifest(&mut connection, &path, MANIFEST_TYPE, manifest).await.map(|_| ())
            }
            Self::Etcd(authority) => Writer::key(&authority, 0, 512).await?.write(0).await,
        }
    }

    async fn writer(&self, number: usize) -> Result<Writer, LoadError> {
        match self {
            Self::Shoal(target, Some(manifests)) => Writer::tag(target, number, manifests).await,
            Self::Shoal(_, None) => Err(LoadError::BadReply("manifests")),
            Self::Etcd(authority) => Writer::key(authority, number, 512).await,
        }
    }
}

/// Returns the seconds until the first push is acknowledged.
async fn seconds_until_pushed(survivors: Vec<Survivor>) -> f64 {
    let begin = Instant::now();
    let mut attempts = JoinSet::new();
    let mut unique = fresh_base();
    let mut next = begin;
    while begin.elapsed() < RECOVERY_TIMEOUT {
        tokio::select! {
            () = tokio::time::sleep_until(next) => {
                for survivor in &survivors {
                    unique += 1;
                    attempts.spawn(survivor.clone().push(unique));
                }
                next += PUSH_INTERVAL;
            }
            Some(done) = attempts.join_next() => {
                if matches!(done, Ok(Ok(()))) {
                    break;
                }
            }
        }
    }
    begin.elapsed().as_secs_f64()
}

/// Writes until `stop` is set. Returns the times of all acknowledgements.
async fn write_until_stopped(survivor: Survivor, number: usize, stop: watch::Receiver<bool>) -> Vec<Instant> {
    let mut times = Vec::new();
    let mut writer = None;
    for turn in 0.. {
        if *stop.borrow() {
            break;
        }
        let Some(open) = &mut writer else {
            writer = survivor.writer(number).await.ok();
            continue;
        };
        match timeout(PUT_TIMEOUT, open.write(turn)).await {
            Ok(Ok(())) => times.push(Instant::now()),
            _ => {
                writer = None;
                sleep(Duration::from_millis(2)).await;
            }
        }
    }
    times
}

/// Runs `stop`, and returns the longest time without an acknowledgement, in milliseconds.
async fn longest_gap_ms(
    survivors: &[Survivor],
    stop: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<f64> {
    let (ended, receiver) = watch::channel(false);
    let mut writers = JoinSet::new();
    for (index, survivor) in survivors.iter().enumerate() {
        for writer in 0..WRITERS {
            writers.spawn(write_until_stopped(survivor.clone(), index * WRITERS + writer, receiver.clone()));
        }
    }
    sleep(WRITE_MARGIN).await;
    let begin = Instant::now();
    stop.await?;
    sleep(WRITE_MARGIN).await;
    let end = Instant::now();
    ended.send_replace(true);
    let mut times = writers.join_all().await.concat();
    times.retain(|time| (begin..end).contains(time));
    times.extend([begin, end]);
    times.sort_unstable();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    Ok(gaps.max().unwrap_or_default().as_secs_f64() * 1e3)
}

/// Results for one kind of server.
#[derive(Default)]
struct Outages {
    kills: Vec<f64>,
    stops: Vec<f64>,
}

async fn shoal(bench: &Bench) -> anyhow::Result<Outages> {
    let mut cluster = Cluster::on_loopback(bench, &bench.disk.join("failover"), 3).await?;
    let mut connection = Connection::open(cluster.nodes[0].login().await?).await?;
    let manifests = Manifests::push(&mut connection).await?;
    let mut seen = Outages::default();
    for turn in 0..bench.scale.kills + bench.scale.stops {
        // Each round starts at another moment between two heartbeats.
        sleep(Duration::from_millis(turn * 37 % 200)).await;
        let leader = cluster.leader(0).await?;
        let mut survivors = Vec::new();
        for (index, node) in cluster.nodes.iter().enumerate() {
            if index != leader {
                survivors.push(Survivor::Shoal(node.login().await?, Some(manifests.clone())));
            }
        }
        let process = &mut cluster.nodes[leader].process;
        if turn < bench.scale.kills {
            process.kill();
            seen.kills.push(seconds_until_pushed(survivors).await);
        } else {
            seen.stops.push(longest_gap_ms(&survivors, process.stop()).await?);
        }
        process.launch()?;
        cluster.wait_until_ready(leader).await?;
        cluster.wait_until_settled().await?;
    }
    Ok(seen)
}

async fn etcd(bench: &Bench) -> anyhow::Result<Outages> {
    let mut etcds = EtcdCluster::start(&bench.disk.join("failover-etcd")).await?;
    let mut seen = Outages::default();
    for turn in 0..bench.scale.kills + bench.scale.stops {
        sleep(Duration::from_millis(turn * 37 % 200)).await;
        let leader = etcds.leader().await?;
        let mut survivors = etcds.authorities.clone();
        survivors.remove(leader);
        let survivors: Vec<_> = survivors.into_iter().map(Survivor::Etcd).collect();
        let process = &mut etcds.processes[leader];
        if turn < bench.scale.kills {
            process.kill();
            seen.kills.push(seconds_until_pushed(survivors).await);
        } else {
            seen.stops.push(longest_gap_ms(&survivors, process.stop()).await?);
        }
        process.launch()?;
    }
    Ok(seen)
}

/// Measures the section `failover`.
///
/// # Errors
/// A server does not start or restart.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let ours = shoal(bench).await?;
    let theirs = if is_installed("etcd") { etcd(bench).await? } else { Outages::default() };
    let mut rows = Vec::new();
    let mut add = |what: String, figure, ours: &[f64], theirs: &[f64], percent, target: Option<Target>| {
        let mut row = Row::new(what, figure, percentile(ours, percent));
        if !theirs.is_empty() {
            row = row.compared_with("etcd", percentile(theirs, percent));
        }
        rows.push(match target {
            Some(target) => row.target(target),
            None => row,
        });
    };
    let what = format!("leader killed, {} times: until a push succeeds", ours.kills.len());
    add(what.clone(), "p50 s", &ours.kills, &theirs.kills, 50.0, None);
    add(what.clone(), "p99 s", &ours.kills, &theirs.kills, 99.0, Some(Target::MaxRatio(0.6)));
    add(what, "max s", &ours.kills, &theirs.kills, 100.0, None);
    let what = format!("leader stopped, {} times: gap in writes", ours.stops.len());
    add(what.clone(), "p50 ms", &ours.stops, &theirs.stops, 50.0, None);
    add(what, "max ms", &ours.stops, &theirs.stops, 100.0, Some(Target::Max(200.0)));
    let note = format!(
        "Failover: a push is two blobs and a manifest, etcd's a put; etcd is killed and stopped as often, \
         with its default timeouts. Gap: the longest time in which none of {} writers at the survivors was \
         answered.",
        2 * WRITERS
    );
    Ok((rows, vec![note]))
}
