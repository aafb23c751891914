//! Measurements of whole clusters: the parts of the `cluster` tool, one file for each section of its table.
//!
//! Every process, directory and network namespace is removed when its value is dropped. Nodes are used only as clients
//! and operators do. A missed target is shown in the table, but is not an error.

pub mod at_rest;
pub mod bursts;
pub mod clients;
pub mod collection;
mod competitors;
pub mod deltas;
pub mod edges;
pub mod etcd;
pub mod failover;
pub mod far;
pub mod fleet;
pub mod growth;
pub mod grpc;
pub mod idle_edge;
pub mod lists;
pub mod machines;
pub mod network;
pub mod operations;
pub mod process;
pub mod shoal;
pub mod simulated_links;
pub mod slow_links;
pub mod small_images;
pub mod swarm;
pub mod swarms;
pub mod table;
pub mod transfer;
pub mod writes;

use std::io::Write;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep};

use crate::size::MIB;

/// Sizes and counts of a run: full ones, or small ones for a quick test.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Length of one timed run of writes, in seconds.
    pub seconds: u64,
    /// Number of rounds of a repeated measurement, to see how much the results vary.
    pub rounds: u64,
    /// Number of times that a leader is killed.
    pub kills: u64,
    /// Number of times that a leader is stopped gracefully, and that etcd's is killed and stopped.
    pub stops: u64,
    /// Number of unused blobs.
    pub garbage: u64,
    /// Number of edges that follow one cluster.
    pub edges: usize,
    /// Usual number of repositories, and of images in one repository. The section `growth` also measures 10 and 100
    /// times as many, and `lists` 100 times as many.
    pub usual_count: u64,
    /// Size of an image of ten layers, in bytes.
    pub image: u64,
    /// Size of a large blob, in bytes.
    pub blob: u64,
    /// Size of the images that a dead node had, and that are saved and restored, in bytes.
    pub stored: u64,
    /// Swarms on equal links. The processors of one machine must carry all links: two manage about 900 Mbit/s in
    /// total.
    pub swarms: &'static [SwarmSize],
    /// Size of each of many blobs that are pulled at once, in bytes.
    pub swarms_blob: u64,
    /// Size of the blob that regions pull, in bytes.
    pub region_blob: u64,
    /// Size of the blob that is pulled over a slow, lossy link, in bytes.
    pub far_blob: u64,
    /// Number of images that are pushed while that link is down.
    pub far_images: u64,
    /// Time for which the bytes of an idle edge are counted, in seconds.
    pub idle_seconds: u64,
    /// Pairs of images with a larger layer are left out, in bytes.
    pub largest_pair: u64,
    /// Sizes of the layers whose deltas are measured for memory, in bytes.
    pub delta_layers: [u64; 2],
}

/// Size of one swarm.
#[derive(Clone, Copy, Debug)]
pub struct SwarmSize {
    /// Number of nodes, with the seed.
    pub nodes: usize,
    /// Rate of each node's link, in Mbit/s.
    pub mbit: u32,
    /// Size of the blob that all nodes pull, in bytes.
    pub blob: u64,
}

impl FromStr for SwarmSize {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts: Option<Vec<u32>> = text.split('x').map(|part| part.parse().ok()).collect();
        match parts.as_deref() {
            Some(&[nodes @ 2..=200, mbit @ (1..), mib @ (1..)]) => {
                Ok(Self { nodes: nodes as usize, mbit, blob: u64::from(mib) * MIB })
            }
            _ => Err("expected NODESxMBITxMIB, such as 30x100x500, with 2 to 200 nodes"),
        }
    }
}

impl Scale {
    /// Sizes for which the targets are defined.
    pub const FULL: Self = Self {
        seconds: 3,
        rounds: 3,
        kills: 50,
        stops: 20,
        garbage: 12_000,
        edges: 200,
        usual_count: 1000,
        image: 400 << 20,
        blob: 1 << 30,
        stored: 5 << 30,
        swarms: &[
            SwarmSize { nodes: 5, mbit: 100, blob: 500 << 20 },
            SwarmSize { nodes: 10, mbit: 100, blob: 500 << 20 },
            SwarmSize { nodes: 30, mbit: 25, blob: 250 << 20 },
        ],
        swarms_blob: 4 << 20,
        region_blob: 500 << 20,
        far_blob: 200 << 20,
        far_images: 5000,
        idle_seconds: 600,
        largest_pair: u64::MAX,
        delta_layers: [200 << 20, 2 << 30],
    };
    /// Sizes for a quick test, too small for reliable figures.
    pub const QUICK: Self = Self {
        seconds: 1,
        rounds: 1,
        kills: 3,
        stops: 2,
        garbage: 500,
        edges: 5,
        usual_count: 10,
        image: 20 << 20,
        blob: 64 << 20,
        stored: 64 << 20,
        swarms: &[SwarmSize { nodes: 5, mbit: 100, blob: 20 << 20 }],
        swarms_blob: 64 << 10,
        region_blob: 4 << 20,
        far_blob: 5 << 20,
        far_images: 100,
        idle_seconds: 60,
        largest_pair: 4 << 20,
        delta_layers: [2 << 20, 20 << 20],
    };
}

/// Settings of all sections.
#[derive(Clone, Debug)]
pub struct Bench {
    /// Shoal binary to measure.
    pub shoal: PathBuf,
    /// Directory on a real file system, for nodes whose disk is measured.
    pub disk: PathBuf,
    /// Directory in memory, for nodes that share one machine but would have separate disks.
    pub memory: PathBuf,
    /// Directory with the pairs of images that `benches/pairs` builds.
    pub pairs: PathBuf,
    pub scale: Scale,
}

/// Prints a line about the progress to standard error.
///
/// # Errors
/// Standard error cannot be written.
pub fn report_progress(line: &str) -> anyhow::Result<()> {
    Ok(writeln!(std::io::stderr(), "{line}")?)
}

/// Calls `probe` every 20 ms until it returns a value.
///
/// # Errors
/// `probe` returns none within `limit`. The message contains `what`.
pub async fn wait_for<T>(
    what: &str,
    limit: Duration,
    mut probe: impl AsyncFnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let begin = Instant::now();
    loop {
        if let Some(found) = probe().await {
            return Ok(found);
        }
        if begin.elapsed() > limit {
            bail!("{what}: timed out after {limit:?}");
        }
        sleep(Duration::from_millis(20)).await;
    }
}
