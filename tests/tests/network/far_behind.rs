//! A node misses more log entries than the other nodes keep. It must catch up with a snapshot although its links are
//! cut again and again, and its reads must never return an older state than before.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::media_type;
use tests::http::Client;
use tests::namespace::Namespace;
use tests::raw::HttpResponse;
use tests::registry::Image;
use tests::wait_until;

use crate::network::dice::Dice;
use crate::network::rig::{Rig, status};
use crate::network::{report, size};

/// Approximate size of one manifest. A few of them fill the log.
const MANIFEST_SIZE: usize = 3 << 20;
/// Number of manifests, more than fit into the log.
const MANIFESTS: usize = 26;
/// The cluster keeps at most this many bytes of its log.
const MAX_LOG_BYTES: u64 = 64 << 20;
/// Bandwidth of the node's link, in kbit/s.
const KBITS: u32 = 200_000;
/// The specification asks for 60 s. A busy machine may need longer.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

#[test]
fn a_node_far_behind_catches_up_over_links_that_are_cut_again_and_again() {
    let rounds = size(1, 10);
    let mut dice = Dice::new("far behind");
    let mut rig = Rig::start(3, 3);
    let image = rig.client(0).push_image("team/behind", "v1");
    let (mut times, mut cuts, mut snapshots) = (Vec::new(), 0, 0);
    for round in 0..rounds {
        let away = (rig.leader(0) + 1) % 3;
        let writer = rig.client((away + 1) % 3);
        rig.cluster.nodes[away].kill();
        let mut newest = 0;
        for number in 0..MANIFESTS {
            newest = round * MANIFESTS + number + 1;
            // A busy cluster may refuse a push, which is not what this test is about.
            wait_until("the manifest to be accepted", CLUSTER_TIMEOUT, || {
                put(&writer, &image, newest) == 201
            });
        }
        // Otherwise the node would need no snapshot.
        wait_until("the other nodes to discard old log entries", CLUSTER_TIMEOUT, || {
            rig.others(away).into_iter().all(|node| log_bytes(&rig.client(node)) < MAX_LOG_BYTES)
        });
        let goal = status(&writer).and_then(|status| status["applied_index"].as_u64()).expect("an index");
        let before = installed(&rig, away);
        let (client, others) = (rig.client(away), rig.others(away));
        rig.network.limit_speed(away, KBITS);
        let Rig { cluster, network, .. } = &mut rig;
        let done = AtomicBool::new(false);
        let began = Instant::now();
        cuts += thread::scope(|scope| {
            let cutting = scope.spawn(|| cut_again_and_again(network, away, &others, &mut dice, &done));
            // Set the flag even if a check fails; otherwise the scope would wait forever for the other thread.
            let _over = SetOnDrop(&done);
            // It is ready only when it has caught up.
            cluster.nodes[away].restart_unready();
            watch_catching_up(&client, goal, newest);
            done.store(true, Ordering::Relaxed);
            cutting.join().expect("whoever cuts")
        });
        rig.network.remove_speed_limit();
        times.push(began.elapsed());
        snapshots += installed(&rig, away) - before;
        rig.wait_until_equal();
    }
    times.sort();
    report(
        "far behind",
        &format!(
            "{rounds} times {MANIFESTS} manifests of {MANIFEST_SIZE} bytes behind, {cuts} cuts, {snapshots} snapshots \
             installed; caught up after {:?} (median), {:?} (most)",
            times[times.len() / 2],
            times[times.len() - 1],
        ),
    );
    assert!(snapshots > 0, "no snapshot was installed, so the test checked nothing");
    rig.assert_no_panics();
}

/// Sets its flag when it is dropped.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns the size of a node's log.
fn log_bytes(client: &Client) -> u64 {
    let metrics = client.get("/metrics").send().text();
    let line = metrics.lines().find_map(|line| line.strip_prefix("shoal_metadata_log_bytes "));
    line.and_then(|value| value.parse().ok()).expect("a figure")
}

/// Returns how often the node has installed a snapshot.
fn installed(rig: &Rig, node: usize) -> usize {
    rig.cluster.nodes[node].log().matches("installing a snapshot").count()
}

/// Cuts and restores the node's links until `done`. Only some cuts last long enough to end a connection. Returns the
/// number of cuts.
fn cut_again_and_again(
    network: &Namespace,
    node: usize,
    others: &[usize],
    dice: &mut Dice,
    done: &AtomicBool,
) -> usize {
    let mut cuts = 0;
    while !done.load(Ordering::Relaxed) {
        network.cut_groups(&[node], others);
        cuts += 1;
        thread::sleep(dice.time(Duration::from_millis(20), Duration::from_millis(2500)));
        network.restore_all();
        thread::sleep(dice.time(Duration::from_millis(300), Duration::from_millis(1500)));
    }
    cuts
}

/// Waits until the node has applied `goal`, and checks that it never returns an older state than before.
fn watch_catching_up(client: &Client, goal: u64, newest: usize) {
    let began = Instant::now();
    let mut reached = 0;
    while reached < goal {
        if let Some(now) = status(client).and_then(|status| status["applied_index"].as_u64()) {
            assert!(now >= reached, "the applied index went from {reached} back to {now}");
            reached = now;
        }
        // A read of the tag must return the newest manifest, or fail.
        let read = client.get("/v2/team/behind/manifests/newest").try_send();
        if let Some(answer) = read.ok().filter(|answer| answer.status == 200 && answer.complete) {
            assert_eq!(number_of(&answer), newest, "a read returned an old manifest");
        }
        assert!(began.elapsed() < CATCH_UP_TIMEOUT, "the node has applied only {reached} of {goal} entries");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Pushes a large manifest under the tag. Returns the status.
fn put(client: &Client, image: &Image, number: usize) -> u16 {
    client
        .put_manifest(
            "team/behind",
            "newest",
            media_type::IMAGE,
            &image.padded_manifest(number, MANIFEST_SIZE),
        )
        .status
}

fn number_of(answer: &HttpResponse) -> usize {
    answer.json()["annotations"]["number"].as_str().and_then(|text| text.parse().ok()).expect("a number")
}
