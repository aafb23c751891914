//! All nodes are restarted one after the other under load. A client may have to repeat a push up to three times, also
//! at other nodes. No acknowledged push may be lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use tests::content::sha256;
use tests::http::Client;
use tests::journal::Journal;
use tests::load::Pace;
use tests::load::{REPOSITORY, push_image};
use tests::principal::{DEFAULT_ACCOUNT, command_output};
use tests::registry::Image;
use tests::upstream::MockUpstream;

use crate::network::rig::Rig;
use crate::network::{report, size};

/// Retries after a failed push.
const RETRIES: usize = 3;
/// Number of clients.
const PUSHERS: usize = 4;
/// Delay before the first retry, as `Retry-After` asks for. Each further retry waits this much longer.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Clients that push images. After a failure, a client tries the next node.
pub(crate) struct Pushers {
    pub(crate) journal: Arc<Journal>,
    counts: Arc<Counts>,
    threads: Vec<thread::JoinHandle<()>>,
}

#[derive(Default)]
pub(crate) struct Counts {
    stop: AtomicBool,
    pub(crate) pushed: AtomicUsize,
    pub(crate) retried: AtomicUsize,
    pub(crate) failed: AtomicUsize,
}

impl Pushers {
    pub(crate) fn start(clients: &[Client], count: usize) -> Self {
        let (journal, counts) = (Arc::new(Journal::default()), Arc::new(Counts::default()));
        let push = |first: usize| {
            let (clients, journal, counts) = (clients.to_vec(), Arc::clone(&journal), Arc::clone(&counts));
            thread::spawn(move || {
                let mut node = first;
                while !counts.stop.load(Ordering::Relaxed) {
                    if !push_somewhere(&clients, &mut node, &journal, &counts) {
                        counts.failed.fetch_add(1, Ordering::Relaxed);
                    }
                    thread::sleep(Pace::default().after_push);
                }
            })
        };
        let threads = (0..count).map(push).collect();
        Self { journal, counts, threads }
    }

    fn wait_for_progress(&self) {
        let before = self.counts.pushed.load(Ordering::Relaxed);
        tests::wait_until("pushes to continue", tests::cluster::CLUSTER_TIMEOUT, || {
            self.counts.pushed.load(Ordering::Relaxed) >= before + PUSHERS
        });
    }

    /// Stops the clients.
    pub(crate) fn stop(self) -> (Arc<Journal>, Arc<Counts>) {
        self.counts.stop.store(true, Ordering::Relaxed);
        self.threads.into_iter().for_each(|thread| thread.join().expect("a client"));
        (self.journal, self.counts)
    }
}

fn push_somewhere(clients: &[Client], node: &mut usize, journal: &Journal, counts: &Counts) -> bool {
    for attempt in 0..=RETRIES {
        if push_image(&clients[*node % clients.len()], REPOSITORY, journal, false).is_ok() {
            counts.pushed.fetch_add(1, Ordering::Relaxed);
            return true;
        }
        // Go backwards, because the restarts go forwards and would hit the same clients each time.
        *node += clients.len() - 1;
        if attempt < RETRIES {
            counts.retried.fetch_add(1, Ordering::Relaxed);
            thread::sleep(RETRY_DELAY * (attempt as u32 + 1));
        }
    }
    false
}

#[test]
fn restarting_all_nodes_in_turn_loses_nothing_and_stops_no_push_for_long() {
    let rounds = size(2, 10);
    let mut rig = Rig::start(3, 3);
    let pushers = Pushers::start(&rig.clients(), PUSHERS);
    for _ in 0..rounds {
        for node in 0..rig.count() {
            rig.cluster.nodes[node].restart();
            // An operator would also wait for each node before restarting the next one.
            rig.leader(node);
            pushers.wait_for_progress();
        }
    }
    let (journal, counts) = pushers.stop();
    let verdicts: Vec<_> =
        (0..rig.count()).map(|node| journal.verify_until_available(&rig.client(node), 2)).collect();
    let of = |count: &AtomicUsize| count.load(Ordering::Relaxed);
    report(
        "rolling",
        &format!(
            "{} restarts: {} images pushed, {} tries repeated, {} pushes failed after {RETRIES} retries; {}",
            rounds * rig.count(),
            of(&counts.pushed),
            of(&counts.retried),
            of(&counts.failed),
            verdicts[0]
        ),
    );
    assert_eq!(of(&counts.failed), 0, "pushes failed after {RETRIES} retries");
    verdicts.iter().for_each(|verdict| verdict.assert_intact(String::new));
    rig.assert_no_panics();
}

/// Moves a tag upstream, and pulls it at each node until the cache has stored it.
fn pull_through_cache(rig: &Rig, upstream: &MockUpstream) {
    let image = Image::new("hub/app");
    upstream.publish("latest", &image);
    for client in rig.clients() {
        let get = |path: &str| client.get(path).send_until_available();
        tests::wait_until("the cached tag", tests::cluster::CLUSTER_TIMEOUT, || {
            get("/v2/hub/app/manifests/latest").body == image.manifest
                && [&image.config, &image.layer]
                    .iter()
                    .all(|blob| get(&format!("/v2/hub/app/blobs/{}", sha256(blob))).body == **blob)
                && get("/api/v1/images/show?image=hub/app:latest").json()["digest"] == image.digest
        });
    }
}

/// `tests/upgrade` sets `SHOAL_OLD_BIN` to an earlier release. Without it, the nodes are updated to the same release.
#[test]
fn an_update_during_which_leaders_are_killed_loses_nothing_and_ends_with_equal_states() {
    let old = std::env::var_os("SHOAL_OLD_BIN").map(std::path::PathBuf::from);
    let mut rig = Rig::start_with(3, 3, |_, options| {
        options.binary.clone_from(&old);
        options.arguments.push("--outgoing-networks=127.0.0.1".to_owned());
    });
    let upstream = MockUpstream::start();
    for command in [
        &format!("cache add {} --prefix hub --tag-ttl 0s", upstream.url()),
        "quota set images-per-repository 2 --repository hub/app",
    ] {
        command_output(&rig.cluster.nodes[0], DEFAULT_ACCOUNT, &Vec::from_iter(command.split(' ')));
    }
    let pushers = Pushers::start(&rig.clients(), PUSHERS);
    // Two nodes go back before the last one is updated. Without another release, that would show nothing new.
    let trial = [(0, None), (1, None), (0, old.clone()), (1, old.clone())];
    let steps = trial.into_iter().filter(|_| old.is_some()).chain([0, 1, 2].map(|node| (node, None)));
    let (mut kills, mut index) = (0, 0);
    for (node, binary) in steps {
        rig.cluster.nodes[node].options_mut().binary = binary;
        rig.cluster.nodes[node].restart();
        pull_through_cache(&rig, &upstream);
        for leader in if old.is_some() { 0..rig.count() } else { node..node + 1 } {
            rig.cluster.make_leader(leader);
            pushers.wait_for_progress();
            kills += 1;
            index = rig.cluster.nodes[leader].metric("shoal_raft_applied_index");
            rig.cluster.nodes[leader].kill();
            pushers.wait_for_progress();
            rig.cluster.nodes[leader].restart();
        }
    }
    let (journal, counts) = pushers.stop();
    for node in &rig.cluster.nodes {
        journal.verify_until_available(&node.root(), 2).assert_intact(String::new);
        node.wait_until_verified_after(index);
    }
    let pushed = counts.pushed.load(Ordering::Relaxed);
    report("update", &format!("{kills} leaders killed, {pushed} images pushed, none lost"));
    rig.assert_no_panics();
}
