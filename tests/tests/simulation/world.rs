//! The nodes of one run and their machines: which nodes run, what their disks contain, and what time it is.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::simulation::{self, File, Machine};
use cluster::{Metadata, MetadataConfig, Start};
use cluster_core::command::Receipt;
use cluster_core::incarnation::{RANDOM_BITS, start_count};
use parking_lot::{Mutex, MutexGuard};
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Mutant;
use super::disk::Disk;
use super::homes;
use super::invariants::no_silent_divergence;
use super::network::{Network, SimulatedTransport};
use super::random::Random;

/// Time at the start of a run: 2026-01-01.
const EPOCH_MS: u64 = 1_767_225_600_000;
/// A right clock is ahead of the true time by less than this.
pub(crate) const MAX_CLOCK_OFFSET_MS: u64 = 3000;

/// Blob files on one node's disk, each with whether it is synced.
#[derive(Debug, Default)]
pub(crate) struct BlobFiles {
    pub(crate) files: BTreeMap<(Digest, UploadId), bool>,
}

/// One node during the whole run. "Life" means the time from a start to the next stop.
pub(crate) struct Node {
    /// Changes with every start and every stop.
    pub(crate) life: u64,
    pub(crate) metadata: Option<Metadata>,
    pub(crate) disk: Disk,
    pub(crate) blobs: BlobFiles,
    pub(crate) incarnation: u64,
    /// Whether the node has lost its blobs and not reported this yet.
    pub(crate) is_emptied: bool,
    /// Difference to the true time, in milliseconds.
    clock_ms: u64,
    /// Further difference, in runs with a minority of wrong clocks.
    pub(crate) clock_error_ms: i64,
    jobs: JoinSet<()>,
}

/// Numbers of events by their names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

/// State of one run.
pub(crate) struct SimulatedCluster {
    pub(crate) random: Arc<Random>,
    pub(crate) network: Network,
    pub(crate) mutant: Option<Mutant>,
    /// Number of entries between two snapshots, and of entries kept before a snapshot.
    pub(crate) log: (u64, u64),
    nodes: Mutex<BTreeMap<u64, Node>>,
    started: Instant,
    root: PathBuf,
    trace: Mutex<u64>,
    is_traced: bool,
    figures: Mutex<Counters>,
    violations: Mutex<Vec<String>>,
    /// Longest time that a disk access takes, in milliseconds.
    pub(crate) slowness: Mutex<u64>,
    /// Whether a disk was rolled back so that no node can know it. Raft promises nothing from then on.
    pub(crate) may_diverge: Mutex<bool>,
    /// Nodes that have lost their blobs.
    pub(crate) lost_disks: Mutex<BTreeSet<u64>>,
    pub(crate) bucket: Mutex<super::bucket::SimulatedBucket>,
    /// Nodes with a staged copy while the upload pauses, by client.
    pub(crate) staged: Mutex<BTreeMap<u64, Vec<u64>>>,
    /// Deadlines of the receipts that each node has given, by node and life.
    pub(crate) deadlines: Mutex<BTreeMap<(u64, u64, UploadId), u64>>,
    /// Highest index that any node had applied when something was last acknowledged or deleted.
    pub(crate) reached: Mutex<u64>,
    /// Generations whose deletion was acknowledged.
    pub(crate) dropped: Mutex<BTreeSet<(Digest, UploadId)>>,
}

impl std::fmt::Debug for SimulatedCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimulatedCluster")
    }
}

pub(crate) fn node_id(node: u64) -> NodeId {
    NodeId::new(node).expect("nodes count from 1")
}

struct SimulatedMachine(Arc<SimulatedCluster>);

impl Machine for SimulatedMachine {
    fn clock_ms(&self, node: NodeId) -> u64 {
        self.0.clock_ms(node.get())
    }

    fn random(&self) -> u64 {
        self.0.random.next()
    }

    fn delay(&self) -> Duration {
        let slowness = *self.0.slowness.lock();
        self.0.random.millis(slowness)
    }

    fn file(&self, path: &Path) -> Arc<dyn File> {
        let (node, name) = self.0.place_of(path);
        self.0.nodes()[&node].disk.file(&name)
    }

    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        let (node, name) = self.0.place_of(dir);
        self.0.nodes()[&node].disk.names(&name)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (node, name) = self.0.place_of(path);
        self.0.nodes()[&node].disk.remove(&name)
    }
}

impl SimulatedCluster {
    /// Creates a run without nodes, and replaces the machine that this thread simulates.
    pub(crate) fn new(seed: u64, mutant: Option<Mutant>, root: &Path) -> Arc<Self> {
        let random = Arc::new(Random::new(seed));
        let log = random.pick(&[(1000, 4000), (40, 10), (15, 3)]);
        let world = Arc::new(Self {
            random,
            network: Network::default(),
            mutant,
            log,
            nodes: Mutex::default(),
            started: Instant::now(),
            root: root.to_owned(),
            trace: Mutex::new(seed),
            is_traced: std::env::var_os("SHOAL_SIM_TRACE").is_some(),
            figures: Mutex::default(),
            violations: Mutex::default(),
            slowness: Mutex::new(1),
            may_diverge: Mutex::default(),
            lost_disks: Mutex::default(),
            bucket: Mutex::default(),
            dropped: Mutex::default(),
            staged: Mutex::default(),
            deadlines: Mutex::default(),
            reached: Mutex::default(),
        });
        simulation::install(Some(Rc::new(SimulatedMachine(Arc::clone(&world)))));
        world
    }

    /// Returns the node that a path belongs to, and the path below its directory.
    fn place_of(&self, path: &Path) -> (u64, String) {
        let below = path.strip_prefix(&self.root).expect("below the root");
        let mut parts = below.components().map(|part| part.as_os_str().to_string_lossy().into_owned());
        let node = parts.next().and_then(|name| name.parse().ok());
        (node.expect("a directory is named by its node"), parts.collect::<Vec<_>>().join("/"))
    }

    pub(crate) fn nodes(&self) -> MutexGuard<'_, BTreeMap<u64, Node>> {
        self.nodes.lock()
    }

    /// Adds an event to the hash with which runs are compared.
    pub(crate) fn add_to_trace(&self, what: &[u64]) {
        let mut trace = self.trace.lock();
        for word in what.iter().chain([&self.elapsed_us()]) {
            *trace = (trace.rotate_left(5) ^ word).wrapping_mul(0x0517_cc1b_7272_20a9);
        }
        if self.is_traced {
            eprintln!("{} {what:?}", self.elapsed_us());
        }
    }

    /// Prints a line if the run is traced.
    pub(crate) fn print_trace(&self, what: std::fmt::Arguments<'_>) {
        if self.is_traced {
            eprintln!("{} {what}", self.elapsed_us());
        }
    }

    pub(crate) fn trace(&self) -> u64 {
        *self.trace.lock()
    }

    pub(crate) fn elapsed_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    pub(crate) fn count(&self, what: &'static str, by: u64) {
        *self.figures.lock().counts.entry(what).or_default() += by;
    }

    pub(crate) fn counters(&self) -> Counters {
        self.figures.lock().clone()
    }

    pub(crate) fn violated(&self, invariant: &str, what: impl std::fmt::Display) {
        if *self.may_diverge.lock() && invariant != no_silent_divergence::NAME {
            return;
        }
        let at = self.elapsed_us() / 1000;
        self.violations.lock().push(format!("{invariant} at {at} ms: {what}"));
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        self.violations.lock().clone()
    }

    pub(crate) fn true_time_ms(&self) -> u64 {
        EPOCH_MS + self.elapsed_us() / 1000
    }

    pub(crate) fn clock_ms(&self, node: u64) -> u64 {
        let (offset, error) =
            self.nodes().get(&node).map_or((0, 0), |node| (node.clock_ms, node.clock_error_ms));
        (self.true_time_ms() + offset).saturating_add_signed(error)
    }

    /// Moves a clock. If `by` is more than the clock was ahead, it returns to the true time.
    pub(crate) fn jump_clock(&self, node: u64, by: i64) {
        if let Some(node) = self.nodes().get_mut(&node) {
            node.clock_ms = node.clock_ms.saturating_add_signed(by);
        }
    }

    /// Moves a clock forward to `time_ms`, never back.
    pub(crate) fn advance_clock(&self, node: u64, time_ms: u64) {
        let now_ms = self.clock_ms(node);
        if let Some(node) = self.nodes().get_mut(&node) {
            node.clock_ms += time_ms.saturating_sub(now_ms);
        }
    }

    /// Returns whether the node has run without a stop since `life` began.
    pub(crate) fn lives(&self, (node, life): (u64, u64)) -> bool {
        self.nodes().get(&node).is_some_and(|node| node.life == life && node.disk.is_on())
    }

    /// Returns the node's current life and metadata if it runs.
    pub(crate) fn life_of(&self, node: u64) -> Option<(u64, Metadata)> {
        let nodes = self.nodes();
        let node = nodes.get(&node).filter(|node| node.disk.is_on())?;
        Some((node.life, node.metadata.clone()?))
    }

    /// Returns the disk of a node, which must have been started once.
    pub(crate) fn disk(&self, node: u64) -> Disk {
        self.nodes()[&node].disk.clone()
    }

    pub(crate) fn metadata(&self, node: u64) -> Option<Metadata> {
        self.life_of(node).map(|(_, metadata)| metadata)
    }

    /// Records the highest index that any node has applied. Responses may already depend on it, even if the responding
    /// node has not applied it yet.
    pub(crate) fn record_applied(&self) {
        let applied = |node| self.metadata(node).map(|metadata| metadata.status().applied_index);
        let most = self.up().into_iter().filter_map(applied).max().unwrap_or_default();
        let mut reached = self.reached.lock();
        *reached = (*reached).max(most);
    }

    /// Returns all nodes that were not removed, also stopped ones.
    pub(crate) fn all(&self) -> Vec<u64> {
        self.nodes().keys().copied().collect()
    }

    pub(crate) fn up(&self) -> Vec<u64> {
        self.nodes().iter().filter(|(_, node)| node.metadata.is_some()).map(|(id, _)| *id).collect()
    }

    pub(crate) fn receipt(&self, node: u64) -> Receipt {
        let incarnation = self.nodes().get(&node).map_or(0, |node| node.incarnation);
        Receipt { node: node_id(node), incarnation }
    }

    /// Starts a node. Returns false if it cannot read its disk.
    pub(crate) async fn start(self: &Arc<Self>, id: u64, start: Start) -> bool {
        let life = {
            let lies = self.mutant == Some(Mutant::AckBeforeSync);
            let mut nodes = self.nodes();
            let node = nodes.entry(id).or_insert_with(|| Node {
                life: 0,
                metadata: None,
                disk: Disk::new(Arc::clone(&self.random), lies),
                blobs: BlobFiles::default(),
                incarnation: 0,
                is_emptied: false,
                clock_ms: self.random.below(MAX_CLOCK_OFFSET_MS),
                clock_error_ms: 0,
                jobs: JoinSet::new(),
            });
            node.life += 1;
            // Of two starts with the same count, the later one gets the lower number and cannot register. A real
            // process stops before it tries.
            node.incarnation = ((start_count(node.incarnation) + 2) << RANDOM_BITS) - node.life;
            node.disk.power_on();
            node.life
        };
        self.add_to_trace(&[3, id, life]);
        let config = MetadataConfig {
            reserve_bytes: Some(0),
            address: format!("node-{id}"),
            incarnation: self.receipt(id).incarnation,
            cache_bytes: 1 << 20,
            entries_per_snapshot: self.log.0,
            entries_kept: self.log.1,
            ..MetadataConfig::new(self.root.join(id.to_string()), node_id(id))
        };
        let wire = SimulatedTransport { world: Arc::clone(self), from: id, life };
        let metadata = match Metadata::open(config, wire, start).await {
            Ok(metadata) => metadata,
            Err(error) => {
                if self.lives((id, life)) {
                    self.violated("E5", format!("node {id} does not open: {error:?}"));
                }
                return false;
            }
        };
        let mut nodes = self.nodes();
        let node = nodes.get_mut(&id).expect("it was entered above");
        node.metadata = Some(metadata.clone());
        homes::spawn_jobs(self, id, life, &metadata, &mut node.jobs);
        true
    }

    /// Stops a node like a power failure.
    pub(crate) fn crash(self: &Arc<Self>, id: u64) {
        let mut nodes = self.nodes();
        let Some(node) = nodes.get_mut(&id) else { return };
        let Some(metadata) = node.metadata.take() else { return };
        node.life += 1;
        node.disk.power_off();
        node.blobs.files.retain(|_, is_synced| *is_synced);
        node.jobs = JoinSet::new();
        drop(nodes);
        self.add_to_trace(&[4, id]);
        self.count("crashes", 1);
        // The remaining tasks have neither disk nor network. This ends them.
        tokio::spawn(async move { metadata.shutdown(Duration::from_secs(1)).await });
    }

    /// Shuts a node down and removes it from the run.
    pub(crate) async fn retire(self: &Arc<Self>, id: u64) {
        let metadata = {
            let mut nodes = self.nodes();
            let Some(node) = nodes.get_mut(&id) else { return };
            node.jobs = JoinSet::new();
            node.metadata.take()
        };
        if let Some(metadata) = metadata {
            metadata.shutdown(Duration::from_secs(2)).await;
        }
        self.nodes().remove(&id);
        self.add_to_trace(&[5, id]);
    }

    /// Deletes the blobs of a stopped node.
    pub(crate) fn lose_blobs(&self, id: u64) {
        if let Some(node) = self.nodes().get_mut(&id) {
            node.blobs = BlobFiles::default();
            node.is_emptied = true;
        }
        self.lost_disks.lock().insert(id);
        self.count("disks lost", 1);
    }
}
