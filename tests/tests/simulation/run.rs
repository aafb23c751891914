//! Runs one seed: creates a cluster, lets clients work during faults, ends the faults, and checks that the cluster
//! recovers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Role, Start};
use cluster_core::command::node::{AddNode, Admission, CreateJoinToken, Removal};
use cluster_core::command::{Command, InitCluster, NodeCommand, Response};
use cluster_core::record::NodeKind;
use cluster_core::state;
use proto::identity::{PeerKey, RegistryId};
use tokio::task::JoinSet;

use super::Mutant;
use super::client::{Client, SharedHistory, repository};
use super::homes::place_of;
use super::invariants::{
    Invariants, acked_writes_stay, bytes_are_reclaimed, copies_are_there, liveness, time_follows_majority,
};
use super::world::{SimulatedCluster, node_id};

/// Time between two checks of the nodes.
const STEP: Duration = Duration::from_millis(40);
const CLIENTS: u64 = 3;
/// How long faults are injected, in milliseconds.
const FAULTS_MS: u64 = 12_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Scenario {
    /// Random faults that Raft tolerates.
    Faults,
    /// A node goes back to an old copy of its disk.
    Rollback,
    /// Like `Faults`, but a majority of the clocks is always right.
    WrongClocks,
    /// Like `Faults`, with a bucket as the home of blobs.
    Bucket,
}

/// Result of a run.
#[derive(Debug)]
pub(crate) struct RunResult {
    pub(crate) trace: u64,
    pub(crate) violations: Vec<String>,
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

/// Runs one seed to its end, or until the first violation.
pub(crate) fn run(seed: u64, scenario: Scenario, mutant: Option<Mutant>) -> RunResult {
    let memory = std::path::Path::new("/dev/shm");
    let root = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    let root = root.expect("a directory can be made");
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // Without a seed, tokio chooses randomly which waiting task it wakes first, and runs are not repeatable.
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime can be made");
    let ended = runtime.block_on(async {
        let world = SimulatedCluster::new(seed, mutant, root.path());
        let driver = Driver {
            known: SharedHistory::default(),
            invariants: Invariants::default(),
            clients: JoinSet::new(),
            waiting: BTreeMap::new(),
            next_node: 0,
            is_joining: false,
            removing: None,
            wrong_clocks: Vec::new(),
            world: Arc::clone(&world),
        };
        driver.drive(scenario).await;
        RunResult { trace: world.trace(), violations: world.violations(), counts: world.counters().counts }
    });
    drop(runtime);
    cluster::simulation::install(None);
    ended
}

pub(crate) struct Driver {
    pub(crate) world: Arc<SimulatedCluster>,
    pub(crate) known: SharedHistory,
    pub(crate) invariants: Invariants,
    pub(crate) clients: JoinSet<()>,
    /// Stopped nodes, with the time of their next start in microseconds of the run.
    waiting: BTreeMap<u64, u64>,
    pub(crate) next_node: u64,
    /// Whether a node's request to join got no response. The node may be a member already.
    is_joining: bool,
    /// The node that is being drained.
    pub(crate) removing: Option<u64>,
    /// The nodes whose clocks may be wrong, while all others are right.
    pub(crate) wrong_clocks: Vec<u64>,
}

impl Driver {
    pub(crate) fn has_no_violation(&self) -> bool {
        self.world.violations().is_empty()
    }

    async fn drive(mut self, scenario: Scenario) {
        let nodes = self.world.random.pick(&[3, 3, 3, 4, 5]);
        self.world.bucket.lock().exists = matches!(scenario, Scenario::Bucket);
        if self.bootstrap(nodes).await {
            match scenario {
                Scenario::Faults | Scenario::Bucket => {
                    self.world.bucket.lock().has_faults = true;
                    self.faults(FAULTS_MS).await;
                    self.world.bucket.lock().has_faults = false;
                    if self.has_no_violation() {
                        self.heal().await;
                    }
                }
                Scenario::WrongClocks => {
                    self.faults_with_wrong_clocks(FAULTS_MS).await;
                    if self.has_no_violation() {
                        self.heal().await;
                    }
                }
                Scenario::Rollback => self.roll_back_a_disk().await,
            }
        }
        self.clients.shutdown().await;
        for node in self.world.all() {
            if let Some((syncs, torn)) = self.world.nodes().get(&node).map(|node| node.disk.counters()) {
                self.world.count("syncs", syncs);
                self.world.count("writes torn", torn);
            }
            self.world.crash(node);
        }
        let (carried, lost) = {
            let weather = self.world.network.conditions();
            (weather.carried, weather.lost)
        };
        self.world.count("messages", carried);
        self.world.count("messages lost", lost);
        self.world.count("entries", self.invariants.applied());
        self.world.count("simulated ms", self.world.elapsed_us() / 1000);
        // Lets the remaining tasks of the nodes end.
        tokio::time::sleep(Duration::from_secs(5)).await;
    }

    /// Creates the cluster and adds the other nodes, with a working network.
    async fn bootstrap(&mut self, nodes: u64) -> bool {
        let world = Arc::clone(&self.world);
        world.network.clear();
        world.start(1, Start::Bootstrap).await;
        self.next_node = 1;
        let registry: RegistryId = repository(0).registry;
        let init = InitCluster {
            cluster_id: [7; 16],
            registry,
            root_password_hash: String::new(),
            is_incomplete: false,
        };
        let Some(first) = world.metadata(1) else { return false };
        let named = first.propose(Command::InitCluster(init)).await;
        let added = first.propose(add(1, Admission::FirstNode)).await;
        if !matches!((&named, &added), (Ok(_), Ok(Response::NodeAdded { .. }))) {
            world.violated("I25", format!("no cluster was founded: {named:?}, {added:?}"));
            return false;
        }
        for _ in 1..nodes {
            if !self.join().await {
                world.violated("I25", "a node could not join before any fault");
                return false;
            }
        }
        let voters = if nodes < 5 { 3 } else { 5 };
        let joined = liveness::until(&world, "all wanted nodes vote", Duration::from_secs(20), async || {
            let leader = liveness::leader(&world);
            leader.is_some_and(|leader| leader.status().voters.len() == voters)
        });
        if !joined.await {
            return false;
        }
        for number in 0..CLIENTS {
            let client = Client {
                world: Arc::clone(&world),
                known: Arc::clone(&self.known),
                number,
                serial: 0,
                tag: 0,
                pushed: Vec::new(),
            };
            self.clients.spawn(client.run());
        }
        true
    }

    /// Adds a node with a join token. Returns false if this failed; the next call then repeats the request for the same
    /// node.
    pub(crate) async fn join(&mut self) -> bool {
        let id = self.next_node + 1;
        let token = [id as u8; 16];
        let create = CreateJoinToken {
            token,
            secret_hash: [9; 32],
            expires_ms: u64::MAX,
            kind: NodeKind::Full,
            repositories: Vec::new(),
            withholds_admin_passwords: false,
            tls_names: Default::default(),
        };
        let create = Command::Node(Box::new(NodeCommand::CreateToken(create)));
        let Some(leader) = liveness::leader(&self.world) else { return false };
        if leader.propose(create).await.is_err() {
            return false;
        }
        self.is_joining = true;
        let added = leader.propose(add(id, Admission::Token { token, secret_hash: [9; 32] })).await;
        if !matches!(added, Ok(Response::NodeAdded { .. })) {
            return false;
        }
        (self.next_node, self.is_joining) = (id, false);
        self.world.count("joins", 1);
        self.world.start(id, Start::Join).await;
        true
    }

    /// Waits for one step. Then stops nodes whose power has failed, restarts those whose time has come, and checks the
    /// invariants.
    pub(crate) async fn step(&mut self) {
        tokio::time::sleep(STEP).await;
        let world = Arc::clone(&self.world);
        for id in world.up() {
            let is_dead = world.nodes().get(&id).is_some_and(|node| !node.disk.is_on());
            if is_dead {
                world.count("power cuts at a write", 1);
                self.crash_and_restart(id);
            }
            let is_broken = world.nodes().get(&id).is_some_and(|node| node.disk.has_failed());
            let has_stopped =
                world.metadata(id).is_some_and(|metadata| metadata.status().role == Role::Stopped);
            if is_broken && has_stopped && world.random.chance(50) {
                // The process ends after a storage failure and is started again.
                self.crash_and_restart(id);
            }
        }
        let now = world.elapsed_us();
        let due: Vec<u64> = self.waiting.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.waiting.remove(&id);
            if !world.start(id, Start::Resume).await {
                self.waiting.insert(id, now + 500_000);
            }
        }
        if !self.wrong_clocks.is_empty() {
            time_follows_majority::check(&world);
        }
        self.invariants.check(&world, &self.known);
    }

    pub(crate) fn crash_and_restart(&mut self, id: u64) {
        self.world.crash(id);
        let most = self.world.random.pick(&[1_000_000, 4_000_000, 10_000_000]);
        let wait = self.world.random.below(most);
        self.waiting.insert(id, self.world.elapsed_us() + wait);
    }

    /// Mends the network and the disks, and starts those of `nodes` that are down. Returns whether all of them run.
    pub(crate) async fn end_faults(&mut self, nodes: &[u64]) -> bool {
        let world = Arc::clone(&self.world);
        world.network.clear();
        *world.slowness.lock() = 1;
        for node in world.nodes().values() {
            node.disk.cancel_faults();
        }
        let broken: Vec<u64> =
            world.nodes().iter().filter(|(_, node)| node.disk.has_failed()).map(|(id, _)| *id).collect();
        broken.into_iter().for_each(|id| world.crash(id));
        self.waiting.clear();
        let mut all_run = true;
        for &id in nodes {
            if world.metadata(id).is_none() {
                world.crash(id);
                all_run &= world.start(id, Start::Resume).await;
            }
        }
        all_run
    }

    async fn heal(&mut self) {
        let world = Arc::clone(&self.world);
        if !self.end_faults(&world.all()).await || !liveness::writes(&world).await {
            return;
        }
        if self.is_joining {
            let joined =
                liveness::until(&world, "the joining node is added", liveness::LEADER_TIMEOUT, async || {
                    self.join().await
                });
            if !joined.await {
                return;
            }
        }
        // The clients continue for a moment, because all requests can succeed again.
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.clients.shutdown().await;
        if !self.removed().await || !self.converged().await {
            return;
        }
        self.reclaimed().await;
    }

    /// Waits until the drained node has no copies and can be removed.
    async fn removed(&mut self) -> bool {
        let Some(id) = self.removing else { return true };
        let world = Arc::clone(&self.world);
        let remove =
            || Command::Node(Box::new(NodeCommand::Remove { node: node_id(id), removal: Removal::Drained }));
        let mut last = None;
        let gone = liveness::until(
            &world,
            "the drained node is removed",
            liveness::CONVERGENCE_TIMEOUT,
            async || {
                let Some(leader) = liveness::leader(&world) else { return false };
                // As in `node`: a running node gives up its copies itself, after it has checked those of the others.
                let copies = leader
                    .read_local()
                    .ok()
                    .and_then(|reader| state::copies::copies_on_node(&reader, node_id(id), None, 1).ok());
                if copies.is_none_or(|copies| !copies.items.is_empty()) {
                    return false;
                }
                let answer = leader.propose(remove()).await;
                let is_gone = matches!(answer, Ok(Response::NodeRemoved | Response::NotFound));
                last = Some(answer);
                is_gone
            },
        );
        if !gone.await {
            world.violated("I25", format!("node {id} stays: {last:?}"));
            return false;
        }
        let away = liveness::until(
            &world,
            "the removed node is no longer a member",
            liveness::CONVERGENCE_TIMEOUT,
            async || {
                let leader = liveness::leader(&world);
                leader.is_some_and(|leader| !leader.members().borrow().members.contains_key(&node_id(id)))
            },
        );
        let is_away = away.await;
        world.retire(id).await;
        world.count("nodes removed", 1);
        is_away
    }

    async fn converged(&mut self) -> bool {
        let world = Arc::clone(&self.world);
        let equal = liveness::until(
            &world,
            "all nodes have applied all entries",
            liveness::CONVERGENCE_TIMEOUT,
            async || {
                let Some(leader) = liveness::leader(&world) else { return false };
                let last = leader.status().last_log_index;
                let all = world.all().into_iter().map(|node| world.metadata(node));
                all.into_iter().all(|node| node.is_some_and(|node| node.status().applied_index >= last))
            },
        );
        if !equal.await {
            return false;
        }
        let mut last = None;
        let copied = liveness::until(
            &world,
            "all blobs have enough copies",
            liveness::CONVERGENCE_TIMEOUT,
            async || {
                let Some(leader) = liveness::leader(&world) else { return false };
                last = leader.read_local().ok().and_then(|reader| {
                    copies_are_there::too_few_copies(&world, &reader)
                        .or_else(|| copies_are_there::unreported_loss(&world, &reader))
                });
                last.is_none()
            },
        );
        if !copied.await {
            world.violated("I9", last.unwrap_or_default());
            return false;
        }
        // The copies on the lost disks are replaced, so these disks are checked again.
        world.lost_disks.lock().clear();
        self.invariants.check(&world, &self.known);
        if let Some(reader) = liveness::leader(&world).and_then(|leader| leader.read_local().ok()) {
            acked_writes_stay::check(&world, &self.known, &reader);
        }
        self.has_no_violation()
    }

    /// Moves all clocks to this number of hours after the log time, which may be ahead of them.
    pub(crate) fn advance_clocks(&self, hours: u64) {
        let reader = liveness::leader(&self.world).and_then(|leader| leader.read_local().ok());
        let now_ms = reader.and_then(|reader| state::log_time(&reader).ok()).unwrap_or(0);
        for id in self.world.all() {
            self.world.advance_clock(id, now_ms + hours * 3_600_000);
        }
    }

    /// Waits until staging times and leases have ended. Then no unused blob or file may be left.
    async fn reclaimed(&mut self) {
        let world = Arc::clone(&self.world);
        // The deadline of a receipt stays as it is when the log time is set back.
        let last_deadline_ms = world.deadlines.lock().values().copied().max().unwrap_or(0);
        for id in world.all() {
            world.advance_clock(id, last_deadline_ms);
        }
        for _ in 0..2 {
            self.advance_clocks(30);
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        let mut last = None;
        let gone = liveness::until(
            &world,
            "all unused blobs and files are deleted",
            liveness::CONVERGENCE_TIMEOUT,
            async || {
                self.advance_clocks(1);
                let Some(reader) = liveness::leader(&world).and_then(|leader| leader.read_local().ok())
                else {
                    return false;
                };
                last = bytes_are_reclaimed::unreclaimed(&world, &reader);
                last.is_none()
            },
        );
        if !gone.await {
            world.violated("I17", last.unwrap_or_default());
        }
        self.invariants.check(&world, &self.known);
    }
}

fn add(id: u64, admission: Admission) -> Command {
    let add = AddNode {
        node: node_id(id),
        public_key: PeerKey::new([id as u8; 32]),
        region: "home".parse().expect("a label"),
        info: place_of(id),
        incarnation: 0,
        admission,
    };
    Command::Node(Box::new(NodeCommand::Add(add)))
}
