//! A cluster in its own network, with helpers to find its leader and to compare its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::ServerOptions;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::http::Client;
use tests::namespace::Namespace;
use tests::wait::{wait_for, wait_until};

/// Nodes at 127.0.0.11, 127.0.0.12 and so on.
pub(crate) struct Rig {
    // This field is first, so that the nodes stop before their network is removed.
    pub(crate) cluster: Cluster,
    pub(crate) network: Namespace,
    ids: Vec<String>,
}

impl Rig {
    /// Starts `count` nodes and waits until `voters` of them vote.
    pub(crate) fn start(count: usize, voters: u64) -> Self {
        Self::start_with(count, voters, |_, _| {})
    }

    /// Like [`Self::start`], but `adapt` may change the options of each node.
    pub(crate) fn start_with(count: usize, voters: u64, adapt: impl Fn(usize, &mut ServerOptions)) -> Self {
        let network = Namespace::enter();
        let mut cluster = Cluster::start_with_own_addresses(count, adapt);
        cluster.wait_for_voters(voters);
        let ids = cluster.nodes.iter().map(|node| node_id(&node.root())).collect();
        Self { cluster, network, ids }
    }

    pub(crate) fn count(&self) -> usize {
        self.cluster.nodes.len()
    }

    pub(crate) fn client(&self, node: usize) -> Client {
        self.cluster.nodes[node].root()
    }

    pub(crate) fn clients(&self) -> Vec<Client> {
        (0..self.count()).map(|node| self.client(node)).collect()
    }

    /// Returns the id of each node.
    pub(crate) fn ids(&self) -> &[String] {
        &self.ids
    }

    /// Adds an edge, which follows the log and caches blobs, but does not vote and is not a home.
    pub(crate) fn join_edge(&mut self) {
        self.join_with(&["--edge"]);
    }

    /// Adds a full node and returns its number.
    pub(crate) fn join(&mut self) -> usize {
        self.join_with(&[])
    }

    fn join_with(&mut self, arguments: &[&str]) -> usize {
        let token = self.cluster.token(arguments);
        self.cluster.join_with_own_address(&token);
        let place = self.cluster.nodes.len() - 1;
        self.ids.push(node_id(&self.client(place)));
        place
    }

    /// Lets an empty machine with the same address take the place of a node, whose copies and vote it gets.
    pub(crate) fn replace_machine(&mut self, node: usize) {
        self.cluster.restart_without_data(node);
        let new = node_id(&self.client(node));
        let asked = &self.cluster.nodes[(node + 1) % self.count()];
        let replace = ["node", "replace", &self.ids[node], &new, "--timeout", "5m"];
        wait_for("the old node to be replaced", 5 * CLUSTER_TIMEOUT, || {
            let answer = run_shoal(asked, &replace);
            let said = String::from_utf8_lossy(&answer.stderr).into_owned();
            if answer.status.success() { Ok(()) } else { Err(said) }
        });
        self.ids[node] = new;
    }

    pub(crate) fn others(&self, node: usize) -> Vec<usize> {
        (0..self.count()).filter(|other| *other != node).collect()
    }

    /// Waits until the node `asked` has a quorum, and returns the leader that it reports.
    pub(crate) fn leader(&self, asked: usize) -> usize {
        wait_for("a leader with a quorum", CLUSTER_TIMEOUT, || {
            let status = status(&self.client(asked)).ok_or("no answer")?;
            let leader = status["leader"].as_str().filter(|_| status["quorum"] == true);
            self.place(leader).ok_or("none")
        })
    }

    fn place(&self, leader: Option<&str>) -> Option<usize> {
        self.ids.iter().position(|id| Some(id.as_str()) == leader)
    }

    pub(crate) fn term(&self, asked: usize) -> u64 {
        wait_for("a term", CLUSTER_TIMEOUT, || {
            status(&self.client(asked)).and_then(|status| status["term"].as_u64()).ok_or("no answer")
        })
    }

    /// Waits until all nodes have a quorum, the same leader and the same applied index. Returns how long that took.
    pub(crate) fn wait_until_equal(&self) -> Duration {
        let began = Instant::now();
        wait_until("all nodes to agree", CLUSTER_TIMEOUT, || {
            let told: Vec<Option<Value>> = self.clients().iter().map(status).collect();
            let of = |field: &str| -> BTreeSet<String> {
                let said =
                    told.iter().map(|status| status.as_ref().map_or(&Value::Null, |told| &told[field]));
                said.map(Value::to_string).collect()
            };
            of("quorum") == BTreeSet::from(["true".to_owned()])
                && of("leader").len() == 1
                && of("applied_index").len() == 1
        });
        began.elapsed()
    }

    /// Checks that no node's log contains a panic.
    pub(crate) fn assert_no_panics(&self) {
        for node in &self.cluster.nodes {
            let log = node.log();
            let panic = log.lines().find(|line| line.contains("panicked"));
            assert!(panic.is_none(), "{panic:?}");
        }
    }

    /// Starts to record the leader of each term as all nodes report it.
    pub(crate) fn watch_terms(&self) -> TermWatch {
        let stop = Arc::new(AtomicBool::new(false));
        let watch = |client: Client| {
            let stop = Arc::clone(&stop);
            thread::spawn(move || {
                let mut leaders = BTreeSet::new();
                while !stop.load(Ordering::Relaxed) {
                    if let Some(status) = status(&client) {
                        let leader = status["leader"].as_str().map(str::to_owned);
                        leaders.extend(status["term"].as_u64().zip(leader));
                    }
                    thread::sleep(Duration::from_millis(50));
                }
                leaders
            })
        };
        TermWatch { threads: self.clients().into_iter().map(watch).collect(), stop }
    }
}

fn node_id(client: &Client) -> String {
    wait_for("the id of a node", CLUSTER_TIMEOUT, || {
        status(client).and_then(|status| status["node"].as_str().map(str::to_owned)).ok_or("no answer")
    })
}

/// Returns the cluster's status as this node reports it.
pub(crate) fn status(client: &Client) -> Option<Value> {
    client.try_status().ok()
}

/// Created by [`Rig::watch_terms`].
pub(crate) struct TermWatch {
    threads: Vec<JoinHandle<BTreeSet<(u64, String)>>>,
    stop: Arc<AtomicBool>,
}

impl TermWatch {
    /// Returns the leader of each term.
    ///
    /// # Panics
    /// If one term had two leaders.
    pub(crate) fn stop(self) -> BTreeMap<u64, String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut leaders = BTreeMap::new();
        for thread in self.threads {
            for (term, leader) in thread.join().expect("a watcher") {
                let before = leaders.insert(term, leader.clone());
                assert!(
                    before.as_ref().is_none_or(|before| *before == leader),
                    "term {term} had two leaders: {before:?} and {leader}"
                );
            }
        }
        leaders
    }
}
