//! Simulates the jobs that nodes run for blobs and members, with a model of the disk. The decisions are those of the
//! real planners, and the real state machine checks the commands.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::{Member, Metadata, Role};
use cluster_core::command::image::ImageCommand;
use cluster_core::command::node::{DiskState as DiskFound, NodeInfo, UpdateNode};
use cluster_core::command::{Command, ConfirmCopies, NodeCommand, Receipt, Response};
use cluster_core::format_level::SupportedLevels;
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::plan::repair::{self, Action, Limits, RepairInput, Step};
use cluster_core::plan::voters::{self, NodeStatus, Plan, VoterStatus};
use cluster_core::record::{BlobRecord, REPLICAS};
use cluster_core::state;
use cluster_core::state::collection::{self, UnusedLink};
use proto::digest::Digest;
use proto::identity::{NodeId, Zone};
use proto::upload::UploadId;
use tokio::task::JoinSet;

use super::Mutant;
use super::world::{SimulatedCluster, node_id};

/// As in `node`: time from the start of staging until a copy can no longer be committed, in milliseconds.
pub(crate) const STAGING_MS: u64 = 60 * 60 * 1000;
const PAGE_SIZE: usize = 256;
const LIMITS: Limits = Limits { fetches: 8, bytes: u64::MAX, commands: 32 };

/// Blobs that one repair pass checks.
#[derive(Clone, Copy)]
enum RepairScope {
    UnderCopied,
    Own,
    All,
}

/// The jobs of one node, from a start until the next crash.
#[derive(Clone)]
pub(crate) struct Jobs {
    pub(crate) world: Arc<SimulatedCluster>,
    pub(crate) id: u64,
    life: u64,
    pub(crate) metadata: Metadata,
}

/// Starts the jobs of a node. They end when `jobs` is dropped.
pub(crate) fn spawn_jobs(
    world: &Arc<SimulatedCluster>,
    id: u64,
    life: u64,
    metadata: &Metadata,
    jobs: &mut JoinSet<()>,
) {
    let own = Jobs { world: Arc::clone(world), id, life, metadata: metadata.clone() };
    jobs.spawn(own.clone().register());
    jobs.spawn(own.clone().repair());
    jobs.spawn(own.clone().janitor());
    jobs.spawn(own.clone().collect());
    if world.bucket.lock().exists {
        own.spawn_for_bucket(jobs);
    }
    jobs.spawn(own.lead());
}

pub(crate) fn zone_of(id: u64) -> Zone {
    format!("z{}", id % 3).parse().expect("a label")
}

pub(crate) fn place_of(id: u64) -> NodeInfo {
    let addresses = vec![format!("node-{id}:1").parse().expect("a host and a port")];
    NodeInfo {
        addresses,
        zone: zone_of(id),
        capacity_bytes: 1 << 40,
        release: "simulated".to_owned(),
        levels: SupportedLevels::THIS_RELEASE,
    }
}

impl SimulatedCluster {
    /// Copies a blob from one node to another over the network, and syncs it. Returns whether the copy succeeded.
    pub(crate) async fn fetch(self: &Arc<Self>, from: u64, to: (u64, u64), copy: (Digest, UploadId)) -> bool {
        let Some((life, _)) = self.life_of(from) else { return false };
        let asked = self.carry(to, (from, life)).await;
        if !asked || !self.has(from, copy) || !self.carry((from, life), to).await {
            return false;
        }
        self.store(to, copy).await
    }

    pub(crate) fn has(&self, node: u64, copy: (Digest, UploadId)) -> bool {
        self.nodes().get(&node).is_some_and(|node| node.blobs.files.contains_key(&copy))
    }

    /// Returns the blob files on a node's disk.
    pub(crate) fn files(&self, node: u64) -> BTreeSet<(Digest, UploadId)> {
        self.nodes().get(&node).map(|node| node.blobs.files.keys().copied().collect()).unwrap_or_default()
    }

    /// Writes and syncs a copy, then gives it its final name. Returns false if the node crashed before that.
    pub(crate) async fn store(self: &Arc<Self>, on: (u64, u64), copy: (Digest, UploadId)) -> bool {
        let early = self.mutant == Some(Mutant::ReceiptBeforeSync);
        let slowness = *self.slowness.lock();
        if !early {
            tokio::time::sleep(self.random.millis(4 * slowness)).await;
        }
        if !self.lives(on) {
            return false;
        }
        if let Some(node) = self.nodes().get_mut(&on.0) {
            node.blobs.files.entry(copy).or_insert(!early);
        }
        if early {
            let world = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(2)).await;
                if world.lives(on)
                    && let Some(node) = world.nodes().get_mut(&on.0)
                    && let Some(is_synced) = node.blobs.files.get_mut(&copy)
                {
                    *is_synced = true;
                }
            });
        }
        true
    }

    /// Deletes a file. No record may name this copy (I16).
    fn unlink(&self, id: u64, copy: (Digest, UploadId)) {
        if let Some(node) = self.nodes().get_mut(&id) {
            node.blobs.files.remove(&copy);
        }
        self.print_trace(format_args!("node {id} unlinks {copy:?}"));
        self.count("files unlinked", 1);
        self.record_applied();
        super::invariants::no_early_unlink::check(self, id, copy);
    }
}

impl Jobs {
    fn here(&self) -> (u64, u64) {
        (self.id, self.life)
    }

    fn own(&self) -> Receipt {
        self.world.receipt(self.id)
    }

    pub(crate) async fn pause(&self, millis: u64) {
        tokio::time::sleep(Duration::from_millis(millis) + self.world.random.millis(millis / 4)).await;
    }

    /// Registers the node after its start, with its address and the state of its disk.
    async fn register(self) {
        loop {
            let (incarnation, is_emptied) = {
                let nodes = self.world.nodes();
                let node = &nodes[&self.id];
                (node.incarnation, node.is_emptied)
            };
            let disk = if is_emptied { DiskFound::Empty } else { DiskFound::Kept };
            let update = UpdateNode { node: node_id(self.id), info: place_of(self.id), incarnation, disk };
            let told = self.metadata.propose(Command::Node(Box::new(NodeCommand::Update(update)))).await;
            self.world
                .print_trace(format_args!("node {} has registered as {incarnation}: {told:?}", self.id));
            if matches!(told, Ok(Response::NodeUpdated)) {
                if let Some(node) = self.world.nodes().get_mut(&self.id) {
                    node.is_emptied = false;
                }
                return;
            }
            self.pause(400).await;
        }
    }

    async fn repair(self) {
        for round in 0..=u32::MAX {
            self.pause(500).await;
            // The same order as in `node`, but more often.
            let set = match round % 6 {
                1 | 4 => RepairScope::Own,
                5 => RepairScope::All,
                _ => RepairScope::UnderCopied,
            };
            let _ = self.run_repair(set).await;
        }
    }

    /// Repairs one page of blobs. Returns `None` if the state cannot be read.
    async fn run_repair(&self, set: RepairScope) -> Option<()> {
        let blobs = self.page(set)?;
        let (places, now_ms) = {
            let reader = self.metadata.read_local().ok()?;
            (PlacementNodes::read(&reader).ok()?, state::log_time(&reader).ok()?)
        };
        let files = self.world.files(self.id);
        let reachable: BTreeSet<NodeId> = self.world.up().into_iter().map(node_id).collect();
        let node = node_id(self.id);
        let facts = RepairInput {
            node,
            placement: &places,
            reachable: &reachable,
            now_ms,
            blobs: &blobs,
            files: &files,
        };
        let plan = repair::plan_repair(&facts, LIMITS);
        if !plan.without_source.is_empty() {
            self.world
                .print_trace(format_args!("node {} finds no source of {:?}", self.id, plan.without_source));
        }
        for step in plan.steps {
            self.world.print_trace(format_args!("node {} is to {step:?}", self.id));
            self.execute_step(step).await;
        }
        Some(())
    }

    fn page(&self, set: RepairScope) -> Option<Vec<(Digest, BlobRecord)>> {
        let reader = self.metadata.read_local().ok()?;
        let page = match set {
            RepairScope::All => return Some(state::blob::blobs(&reader, None, PAGE_SIZE).ok()?.items),
            RepairScope::Own => {
                state::copies::copies_on_node(&reader, node_id(self.id), None, PAGE_SIZE).ok()?
            }
            RepairScope::UnderCopied => state::copies::too_few_copies(&reader, None, PAGE_SIZE).ok()?,
        };
        let mut blobs = Vec::new();
        for digest in page.items {
            blobs.extend(state::blob::blob(&reader, &digest).ok()?.map(|record| (digest, record)));
        }
        Some(blobs)
    }

    async fn execute_step(&self, step: Step) {
        let Step { digest, generation, action, .. } = step;
        let (added, lost) = match action {
            Action::Fetch { from, .. } => {
                let mut is_here = false;
                for source in from {
                    let copy = (digest, generation);
                    is_here = is_here || self.world.fetch(source.get(), self.here(), copy).await;
                }
                if !is_here
                    && self.has_mark(&digest)
                    && self.check_object((digest, generation)).await.is_some()
                {
                    is_here = self.world.store(self.here(), (digest, generation)).await;
                }
                if !is_here {
                    return;
                }
                (vec![self.own()], Vec::new())
            }
            Action::Confirm => (vec![self.own()], Vec::new()),
            Action::ReportLost => (Vec::new(), vec![node_id(self.id)]),
            Action::Release { to } => return self.release((digest, generation), &to).await,
        };
        let confirm = ConfirmCopies { digest, generation, added, lost, released: Vec::new() };
        let confirmed = self.metadata.propose(Command::ConfirmCopies(confirm)).await;
        self.world.print_trace(format_args!("node {} has told of {digest}: {confirmed:?}", self.id));
        if confirmed.is_ok() {
            self.world.count("copies repaired", 1);
        }
    }

    fn has_mark(&self, digest: &Digest) -> bool {
        let record =
            self.metadata.read_local().ok().and_then(|reader| state::blob::blob(&reader, digest).ok()?);
        record.is_some_and(|record| record.copies.is_in_bucket())
    }

    /// Whether another node replies that it has the copy.
    pub(crate) async fn ask_for_copy(&self, node: NodeId, copy: (Digest, UploadId)) -> Option<()> {
        let there = (node.get(), self.world.life_of(node.get())?.0);
        let asked = self.world.carry(self.here(), there).await;
        (asked && self.world.has(there.0, copy) && self.world.carry(there, self.here()).await).then_some(())
    }

    async fn release(&self, copy: (Digest, UploadId), homes: &[NodeId]) {
        let (digest, generation) = copy;
        if self.world.mutant == Some(Mutant::ReleaseBeforeEntry) {
            self.world.unlink(self.id, copy);
        }
        if self.has_mark(&digest)
            && homes.len() < REPLICAS as usize
            && self.check_object(copy).await.is_none()
        {
            return;
        }
        for home in homes {
            if self.ask_for_copy(*home, copy).await.is_none() {
                return;
            }
        }
        let released = vec![node_id(self.id)];
        let confirm = ConfirmCopies { digest, generation, added: Vec::new(), lost: Vec::new(), released };
        if self.metadata.propose(Command::ConfirmCopies(confirm)).await.is_err() {
            return;
        }
        let is_applied = self.metadata.read().await.is_ok();
        let Ok(reader) = self.metadata.read_local() else { return };
        let Ok(record) = state::blob::blob(&reader, &digest) else { return };
        let own = node_id(self.id);
        let is_named =
            record.is_some_and(|record| record.generation == generation && record.copies.is_on(own));
        if is_applied && !is_named && self.world.lives(self.here()) {
            self.world.count("copies released", 1);
            self.world.unlink(self.id, copy);
        }
    }

    /// Deletes files that no record names, like the janitor in `node`.
    async fn janitor(self) {
        let mut unnamed: BTreeMap<(Digest, UploadId), u64> = BTreeMap::new();
        loop {
            self.pause(700).await;
            let _ = self.metadata.tick().await;
            let files = self.world.files(self.id);
            let now = match self.world.mutant {
                Some(Mutant::JanitorByLocalClock) => self.world.clock_ms(self.id),
                _ => match self.metadata.applied_log_time() {
                    Ok(now) => now,
                    Err(_) => continue,
                },
            };
            let mut seen = BTreeMap::new();
            for (digest, generation) in files {
                let Ok(reader) = self.metadata.read_local() else { continue };
                let Ok(record) = state::blob::blob(&reader, &digest) else { continue };
                if record.is_some_and(|record| record.generation == generation) {
                    continue;
                }
                let first = unnamed.get(&(digest, generation)).map_or(now, |seen| now.min(*seen));
                let receipt = self.world.deadlines.lock().get(&(self.id, self.life, generation)).copied();
                if now <= first.saturating_add(STAGING_MS).max(receipt.unwrap_or(0)) {
                    seen.insert((digest, generation), first);
                } else {
                    self.world.unlink(self.id, (digest, generation));
                }
            }
            unnamed = seen;
        }
    }

    /// Proposes to delete unused links and blobs. Its view may be outdated when the command is applied (R1).
    async fn collect(self) {
        loop {
            self.pause(800).await;
            let Ok(reader) = self.metadata.read_local() else { continue };
            let Ok(now) = state::log_time(&reader) else { continue };
            let Ok(links) = collection::unused_links(&reader, None, PAGE_SIZE, now) else { continue };
            let Ok(blobs) = collection::unused_blobs(&reader, None, PAGE_SIZE, now) else { continue };
            drop(reader);
            if !links.unused.is_empty() || !blobs.unused.is_empty() {
                self.pause(1500).await;
            }
            for UnusedLink { repository, digest, lease_until_ms } in links.unused {
                let unlink = ImageCommand::ReleaseLink { repository, digest, lease_until_ms };
                let unlinked = self.metadata.propose(Command::Image(Box::new(unlink))).await;
                self.world.count("links collected", u64::from(matches!(unlinked, Ok(Response::Unlinked))));
            }
            for (digest, generation, _) in blobs.unused {
                let dropped = self.metadata.propose(Command::DropBlob { digest, generation }).await;
                if matches!(dropped, Ok(Response::Dropped)) {
                    self.world.count("blobs dropped", 1);
                    super::invariants::drop_once::dropped(&self.world, (digest, generation));
                }
            }
        }
    }

    /// On the leader, adds and removes members and chooses voters, like the job in `node`.
    async fn lead(self) {
        loop {
            self.pause(500).await;
            if self.metadata.status().role == Role::Leader {
                let _ = self.manage_members().await;
            }
        }
    }

    async fn manage_members(&self) -> Option<()> {
        let (nodes, is_recounting) = {
            let reader = self.metadata.read_local().ok()?;
            (state::node::nodes(&reader).ok()?, state::copies::is_recounting(&reader).ok()?)
        };
        if nodes.is_empty() {
            return None;
        }
        if is_recounting {
            self.metadata.propose(Command::RecountCopies { limit: 2 }).await.ok()?;
        }
        let members = self.metadata.members().borrow().members.clone();
        for (node, _) in &nodes {
            if !members.contains_key(node) {
                let member = Member { node: *node, address: format!("node-{}", node.get()) };
                self.metadata.add_learner(member).await.ok()?;
            }
        }
        for node in members.keys().filter(|node| nodes.iter().all(|(known, _)| known != *node)) {
            self.metadata.remove_member(*node).await.ok()?;
        }
        let status = self.metadata.status();
        let up = self.world.up();
        let standing = |(node, record): &(NodeId, _)| {
            let follower = status.followers.iter().find(|follower| follower.node == node.get());
            let is_behind =
                follower.is_none_or(|follower| follower.matching_index.is_none() || follower.lag > 100);
            let vote = match (status.voters.contains(&node.get()), is_behind) {
                (true, _) => VoterStatus::Voter,
                (false, true) => VoterStatus::Behind,
                (false, false) => VoterStatus::CaughtUp,
            };
            let away_ms = if up.contains(&node.get()) { 0 } else { 10_000 };
            NodeStatus::new(*node, record, vote, away_ms)
        };
        let standings: Vec<NodeStatus> = nodes.iter().map(standing).collect();
        let mut voters: BTreeSet<NodeId> = standings
            .iter()
            .filter(|one| one.voter_status == VoterStatus::Voter)
            .map(|one| one.node)
            .collect();
        match voters::next_change(&standings, 60_000) {
            Plan::Keep => return Some(()),
            Plan::Promote { node, .. } => drop(voters.insert(node)),
            Plan::Demote { node, .. } => drop(voters.remove(&node)),
            Plan::Replace { demote, promote, .. } => {
                voters.remove(&demote);
                voters.insert(promote);
            }
        }
        self.world.count("changes of voters", 1);
        self.metadata.apply_voters(voters).await.ok()
    }
}
