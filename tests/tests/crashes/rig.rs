//! Three nodes with their volumes, the load on them, and the final check of every acknowledged push through every node.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::http::Client;
use tests::journal::{Journal, PushReport, random};
use tests::load::{Load, LoadOptions, LoadResult, Pace, REPOSITORY, push_image};
use tests::volume::{FileSystem, Volume};
use tests::wait::try_wait_for;
use tests::{Server, wait_until};

/// Size of a volume. Its image is sparse, so only written data takes space. xfs needs at least 300 MiB.
pub(crate) const VOLUME_MIB: u64 = 16 << 10;
/// Number of nodes in each cluster.
pub(crate) const NODES: usize = 3;

#[derive(Debug)]
pub(crate) struct TestCluster {
    pub(crate) cluster: Cluster,
    // Must come after the cluster, so that the nodes end before their volumes are unmounted.
    pub(crate) volumes: Vec<Volume>,
    pub(crate) journal: Arc<Journal>,
}

impl TestCluster {
    /// Starts nodes with data in the temporary directory.
    pub(crate) fn new() -> Self {
        Self { cluster: Cluster::start(NODES), volumes: Vec::new(), journal: Arc::default() }
    }

    /// Starts nodes on separate volumes of these sizes in MiB.
    pub(crate) fn on_new_volumes(kind: FileSystem, mib: [u64; NODES]) -> Self {
        let volumes: Vec<Volume> = mib.iter().map(|mib| Volume::new(kind, *mib)).collect();
        Self::on_volumes(volumes)
    }

    /// Starts nodes on existing volumes.
    pub(crate) fn on_volumes(volumes: Vec<Volume>) -> Self {
        let cluster = Cluster::start_with(NODES, |place, options| {
            options.data = Some(volumes[place].path().join("data"));
        });
        Self { cluster, volumes, journal: Arc::default() }
    }

    pub(crate) fn clients(&self) -> Vec<Client> {
        self.cluster.nodes.iter().map(Server::root).collect()
    }

    /// Starts clients that push and pull through all nodes.
    pub(crate) fn load(&self, pushers: usize, pullers: usize) -> Load {
        let options = LoadOptions { pushers, pullers, large_manifests: true };
        Load::start_paced(&self.clients(), options, &self.journal, Pace::without_pause_in_pushes())
    }

    /// Restarts all nodes in parallel, because none becomes ready alone. Returns how long each one took.
    pub(crate) fn restart_all(&mut self) -> anyhow::Result<Vec<Duration>> {
        thread::scope(|scope| {
            let start = |node| {
                scope.spawn(move || {
                    let began = Instant::now();
                    Server::try_restart(node).map(|()| began.elapsed())
                })
            };
            let starts: Vec<_> = self.cluster.nodes.iter_mut().map(start).collect();
            starts.into_iter().map(|start| start.join().expect("a start")).collect()
        })
    }

    /// Reads all acknowledged pushes, without the `first` oldest ones, through every node. Retries content that is
    /// unavailable, because a node may still be catching up. Returns lost or changed content without retrying.
    pub(crate) fn check_pushes(&self, first: usize) -> PushReport {
        let mut sum = PushReport::default();
        for client in self.clients() {
            let mut verdict = PushReport::default();
            let _ = try_wait_for("every acknowledged push to be readable", CLUSTER_TIMEOUT, || {
                verdict = self.journal.verify_from(first, &client, 2);
                let is_final = !verdict.lost.is_empty() || !verdict.wrong.is_empty() || verdict.is_intact();
                if is_final { Ok(()) } else { Err(verdict.to_string()) }
            });
            sum.checked += verdict.checked;
            sum.lost.extend(verdict.lost);
            sum.wrong.extend(verdict.wrong);
            sum.unavailable.extend(verdict.unavailable);
        }
        sum
    }

    /// Checks every acknowledged push through every node, that each blob has all its copies, and that no node panicked.
    pub(crate) fn assert_nothing_lost(&mut self, tally: &LoadResult) -> PushReport {
        assert_eq!(tally.broken, Vec::<String>::new(), "wrong or missing content under load");
        let verdict = self.check_pushes(0);
        verdict.assert_intact(|| self.recent_warnings());
        self.wait_for_copies();
        self.assert_no_panic();
        verdict
    }

    /// Waits until no blob has too few copies.
    pub(crate) fn wait_for_copies(&mut self) {
        self.cluster.wait_for_status("all copies to be made", |status| {
            if status["blobs_under_copied"] == 0 { Ok(()) } else { Err(status.to_string()) }
        });
    }

    pub(crate) fn assert_no_panic(&self) {
        for node in &self.cluster.nodes {
            assert!(!node.log().contains("panicked"), "{}", self.recent_warnings());
        }
    }

    /// Waits until a push through the node at index `place` is acknowledged. Returns how long that took.
    pub(crate) fn wait_until_writable(&self, place: usize) -> Duration {
        let (began, client) = (Instant::now(), self.cluster.nodes[place].root());
        wait_until("a push to be acknowledged", CLUSTER_TIMEOUT, || {
            push_image(&client, REPOSITORY, &self.journal, false).is_ok()
        });
        began.elapsed()
    }

    /// Returns the last warnings and errors of each node.
    pub(crate) fn recent_warnings(&self) -> String {
        let tail = |(place, node): (usize, &Server)| {
            let log = node.log();
            let lines = log.lines().filter(|line| !line.contains(" INFO ") && !line.contains("\"INFO\""));
            let lines: Vec<String> = lines.map(|line| line.chars().take(300).collect()).collect();
            format!("node {place}:\n{}\n", lines[lines.len().saturating_sub(10)..].join("\n"))
        };
        self.cluster.nodes.iter().enumerate().map(tail).collect()
    }
}

/// Returns the index of a random node.
pub(crate) fn random_node() -> usize {
    random() as usize % NODES
}
