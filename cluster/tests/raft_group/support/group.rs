//! Runs several nodes in one process. The network between them can be cut, delayed and made to lose messages.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::{Member, Metadata, MetadataConfig, Role, Service, Start, Transport, TransportError};
use cluster_core::format_level::SupportedLevels;
use proto::identity::NodeId;
use tempfile::TempDir;

use super::{node, wait_until};

/// State of the network, which all nodes share.
#[derive(Default)]
struct NetworkState {
    nodes: BTreeMap<u64, Metadata>,
    /// Cut connections: from, to.
    cut: BTreeSet<(u64, u64)>,
    delay: Duration,
    /// Time that each byte of a request adds to its delay.
    time_per_byte: Duration,
    /// Total bytes of the requests to each node, including those that were cancelled.
    request_bytes: BTreeMap<u64, usize>,
    /// `Some(n)`: every n-th request of the service Raft is lost.
    loss_interval: Option<u64>,
    sent: u64,
    /// Minimum size in bytes and `n`: every n-th request of at least this size is lost.
    large: Option<(usize, u64)>,
    large_seen: u64,
    large_lost: u64,
    /// Total bytes of the replies to each node.
    reply_bytes: BTreeMap<u64, usize>,
    /// The next proposal that contains this text does not arrive.
    text_to_hold: Option<&'static str>,
    held_request: Option<Vec<u8>>,
}

#[derive(Clone, Default)]
pub(crate) struct TestNetwork(Arc<Mutex<NetworkState>>);

impl TestNetwork {
    pub(crate) fn cut(&self, from: u64, to: u64) {
        self.0.lock().unwrap().cut.insert((from, to));
    }

    pub(crate) fn isolate(&self, node: u64, others: &[u64]) {
        for other in others.iter().filter(|other| **other != node) {
            self.cut(node, *other);
            self.cut(*other, node);
        }
    }

    pub(crate) fn heal(&self) {
        self.0.lock().unwrap().cut.clear();
    }

    pub(crate) fn delay(&self, delay: Duration) {
        self.0.lock().unwrap().delay = delay;
    }

    pub(crate) fn limit_rate(&self, bytes_per_second: u32) {
        self.0.lock().unwrap().time_per_byte = Duration::from_secs(1) / bytes_per_second;
    }

    pub(crate) fn request_bytes(&self, to: u64) -> usize {
        self.0.lock().unwrap().request_bytes.get(&to).copied().unwrap_or_default()
    }

    pub(crate) fn set_loss(&self, one_in: Option<u64>) {
        self.0.lock().unwrap().loss_interval = one_in;
    }

    /// From now on, every second request of at least `size` bytes is lost.
    pub(crate) fn lose_large(&self, size: usize) {
        self.0.lock().unwrap().large = Some((size, 2));
    }

    pub(crate) fn large_lost(&self) -> u64 {
        self.0.lock().unwrap().large_lost
    }

    pub(crate) fn hold_next_request(&self, text: &'static str) {
        self.0.lock().unwrap().text_to_hold = Some(text);
    }

    pub(crate) fn take_held_request(&self) -> Option<Vec<u8>> {
        self.0.lock().unwrap().held_request.take()
    }

    /// Total bytes of the replies to this node.
    pub(crate) fn reply_bytes(&self, to: u64) -> usize {
        self.0.lock().unwrap().reply_bytes.get(&to).copied().unwrap_or_default()
    }

    fn passes(&self, from: u64, to: u64) -> bool {
        !self.0.lock().unwrap().cut.contains(&(from, to))
    }
}

#[derive(Clone)]
pub(crate) struct TestTransport {
    net: TestNetwork,
    from: NodeId,
}

impl Transport for TestTransport {
    async fn call(
        &self,
        to: &Member,
        service: Service,
        request: Vec<u8>,
        _timeout: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let (from, to) = (self.from.get(), to.node.get());
        let (target, delay, transfer_time, is_lost) = {
            let mut state = self.net.0.lock().unwrap();
            state.sent += 1;
            *state.request_bytes.entry(to).or_default() += request.len();
            let mut is_lost = service == Service::Raft
                && state.loss_interval.is_some_and(|one_in| state.sent.is_multiple_of(one_in));
            if let Some((size, every)) = state.large
                && request.len() >= size
            {
                state.large_seen += 1;
                if state.large_seen.is_multiple_of(every) {
                    state.large_lost += 1;
                    is_lost = true;
                }
            }
            let is_held = |text: &mut &str| {
                service == Service::Metadata && String::from_utf8_lossy(&request).contains(*text)
            };
            if state.text_to_hold.take_if(is_held).is_some() {
                state.held_request = Some(request.clone());
                is_lost = true;
            }
            let transfer_time = state.time_per_byte * u32::try_from(request.len()).unwrap();
            (state.nodes.get(&to).cloned(), state.delay, transfer_time, is_lost)
        };
        let Some(target) = target else { return Err(TransportError::Unreachable) };
        if is_lost {
            return Err(TransportError::NoReply);
        }
        tokio::time::sleep(delay + transfer_time).await;
        if !self.net.passes(from, to) {
            return std::future::pending().await;
        }
        let reply = target.handle_request(service, self.from, &request).await;
        *self.net.0.lock().unwrap().reply_bytes.entry(from).or_default() += reply.len();
        drop(target);
        tokio::time::sleep(delay).await;
        if !self.net.passes(to, from) {
            return std::future::pending().await;
        }
        Ok(reply)
    }
}

pub(crate) struct Cluster {
    pub(crate) net: TestNetwork,
    pub(crate) nodes: BTreeMap<u64, Metadata>,
    dirs: BTreeMap<u64, TempDir>,
    /// Keeps few log entries, so that nodes need snapshots.
    pub(crate) short_log: bool,
    /// Nodes whose disks count as nearly full from their next start on.
    pub(crate) low_disks: BTreeSet<u64>,
    /// Levels that a node supports from its next start on. Without an entry here, those of this release.
    pub(crate) levels: BTreeMap<u64, SupportedLevels>,
}

impl Cluster {
    /// Starts a group with this number of voters. Their ids start at 1.
    pub(crate) async fn with_voters(voters: u64) -> Self {
        Self::build(voters, false).await
    }

    pub(crate) async fn build(voters: u64, short_log: bool) -> Self {
        Self::with_versions(voters, short_log, BTreeMap::new()).await
    }

    /// Like [`Cluster::of`], but some nodes support only some levels.
    pub(crate) async fn with_versions(
        voters: u64,
        short_log: bool,
        levels: BTreeMap<u64, SupportedLevels>,
    ) -> Self {
        let (net, nodes, dirs) = (TestNetwork::default(), BTreeMap::new(), BTreeMap::new());
        let mut cluster = Self { net, nodes, dirs, short_log, low_disks: BTreeSet::new(), levels };
        cluster.start(1, Start::Bootstrap).await;
        for id in 2..=voters {
            cluster.join(id).await;
        }
        cluster.wait_until_caught_up().await;
        let all = (1..=voters).map(node).collect();
        cluster.set_voters(all).await;
        cluster.wait_until_caught_up().await;
        cluster
    }

    /// Makes exactly these nodes vote. Retries until the leader sees that they have caught up.
    pub(crate) async fn set_voters(&self, voters: BTreeSet<NodeId>) {
        super::wait_until_async("the voters to be changed", || async {
            self.leader().apply_voters(voters.clone()).await.is_ok()
        })
        .await;
    }

    fn config(&self, id: u64, dir: &Path) -> MetadataConfig {
        let config = MetadataConfig::new(dir, node(id));
        let (entries_per_snapshot, entries_kept) = if self.short_log { (50, 10) } else { (1000, 4000) };
        MetadataConfig {
            reserve_bytes: Some(if self.low_disks.contains(&id) { u64::MAX } else { 0 }),
            address: format!("node-{id}"),
            entries_per_snapshot,
            entries_kept,
            levels: self.levels.get(&id).copied().unwrap_or(SupportedLevels::THIS_RELEASE),
            ..config
        }
    }

    pub(crate) async fn start(&mut self, id: u64, start: Start) {
        let dir = self.dirs.entry(id).or_insert_with(|| TempDir::new().unwrap()).path().to_owned();
        let wire = TestTransport { net: self.net.clone(), from: node(id) };
        let config = self.config(id, &dir);
        let started = std::time::Instant::now();
        let metadata = loop {
            match Metadata::open(config.clone(), wire.clone(), start).await {
                Ok(metadata) => break metadata,
                // The files of the previous process are closed when the last request to it ends.
                Err(error) if started.elapsed() > Duration::from_secs(60) => panic!("{error:?}"),
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        };
        self.net.0.lock().unwrap().nodes.insert(id, metadata.clone());
        self.nodes.insert(id, metadata);
    }

    /// Starts an empty node and makes it a learner.
    pub(crate) async fn join(&mut self, id: u64) {
        self.start(id, Start::Join).await;
        let member = Member { node: node(id), address: format!("node-{id}") };
        self.leader().add_learner(member).await.unwrap();
    }

    /// Stops a node after cutting its connections, so that it cannot transfer its leadership.
    pub(crate) async fn kill(&mut self, id: u64) {
        let others: Vec<_> = self.nodes.keys().copied().collect();
        self.net.isolate(id, &others);
        self.net.0.lock().unwrap().nodes.remove(&id);
        let metadata = self.nodes.remove(&id).unwrap();
        metadata.shutdown(Duration::from_secs(10)).await;
        let mut state = self.net.0.lock().unwrap();
        state.cut.retain(|(from, to)| *from != id && *to != id);
    }

    pub(crate) async fn stop(&mut self, id: u64) {
        let metadata = self.nodes.remove(&id).unwrap();
        assert!(metadata.shutdown(Duration::from_secs(10)).await);
        self.net.0.lock().unwrap().nodes.remove(&id);
    }

    pub(crate) fn dir(&self, id: u64) -> &Path {
        self.dirs[&id].path()
    }

    pub(crate) fn leader_id(&self) -> Option<u64> {
        let leads = |(id, metadata): (&u64, &Metadata)| {
            let status = metadata.status();
            (status.role == Role::Leader && status.ready).then_some((status.term, *id))
        };
        self.nodes.iter().filter_map(leads).max().map(|(_, id)| id)
    }

    pub(crate) fn leader(&self) -> Metadata {
        self.nodes[&self.leader_id().unwrap()].clone()
    }

    pub(crate) fn followers(&self) -> Vec<u64> {
        let leader = self.leader_id().unwrap();
        self.nodes.keys().copied().filter(|id| *id != leader).collect()
    }

    pub(crate) async fn wait_for_leader(&self) {
        wait_until("a leader that all know", || {
            let Some(leader) = self.leader_id() else { return false };
            self.nodes.values().all(|metadata| metadata.status().leader == Some(leader))
        })
        .await;
    }

    /// Waits until all nodes have applied the leader's last entry.
    pub(crate) async fn wait_until_caught_up(&self) {
        self.wait_until_caught_up_except(0).await;
    }

    /// Waits until all nodes except `edge` have applied the leader's last entry.
    pub(crate) async fn wait_until_caught_up_except(&self, edge: u64) {
        wait_until("all are equal", || {
            let Some(leader) = self.leader_id() else { return false };
            let last = self.nodes[&leader].status().last_log_index;
            let others = self.nodes.iter().filter(|(id, _)| **id != edge);
            others.into_iter().all(|(_, metadata)| metadata.status().applied_index == last)
        })
        .await;
    }
}
