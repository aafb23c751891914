//! The leader is killed while clients push and pull through the other nodes.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{media_type, unique_number};
use tests::http::Client;
use tests::journal::{AckedPush, PushCheck, check_push, random_time};
use tests::load::LoadResult;
use tests::registry::Image;

use crate::crashes::rig::{NODES, TestCluster};
use crate::crashes::{report, size, time_summary};

const WRITERS: usize = 4;
const REPOSITORY: &str = "leader/images";

/// State that the clients of one round share.
#[derive(Default)]
struct Round {
    is_over: AtomicBool,
    /// Time at which the leader was killed.
    killed: Mutex<Option<Instant>>,
    gaps: Mutex<Vec<Duration>>,
    pulls: AtomicUsize,
    failures: Mutex<Vec<String>>,
}

#[test]
fn writes_go_on_soon_after_the_leader_is_killed_and_pulls_never_stop() {
    let kills = size(4, 100);
    let mut rig = TestCluster::new();
    let image = rig.cluster.nodes[0].root().push_image(REPOSITORY, "base");
    rig.wait_for_copies();
    let (mut writers, mut firsts, mut pulls) = (Vec::new(), Vec::new(), 0);
    for kill in 0..kills {
        let leader = rig.cluster.leader();
        let round = Round::default();
        kill_and_watch(&mut rig, leader, &image, &round);
        let mut gaps = std::mem::take(&mut *round.gaps.lock());
        assert_eq!(gaps.len(), WRITERS, "kill {kill}");
        gaps.sort();
        firsts.extend(gaps.first());
        writers.extend(gaps);
        pulls += round.pulls.load(Ordering::Relaxed);
        let failures = std::mem::take(&mut *round.failures.lock());
        assert!(failures.is_empty(), "kill {kill}: {failures:?}\n{}", rig.recent_warnings());
        rig.cluster.nodes[leader].restart();
    }
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    report(
        "leader",
        &format!(
            "{kills} leaders killed; write gap {} (each of {WRITERS} writers); first writer {}; {pulls} pulls by digest at survivors, 0 failed; {verdict}",
            time_summary(&writers),
            time_summary(&firsts),
        ),
    );
}

/// Kills the leader while clients write to and pull from the other nodes. Returns after each writer has completed a
/// write that it began after the kill.
fn kill_and_watch(rig: &mut TestCluster, leader: usize, image: &Image, round: &Round) {
    let survivors = || (0..NODES).filter(|place| *place != leader);
    let clients: Vec<Client> = survivors().map(|place| rig.cluster.nodes[place].root()).collect();
    // Log in before the test, because the first check of a password takes long.
    for client in &clients {
        client.get(format!("/v2/{REPOSITORY}/manifests/base")).send_until_available().assert_status(200);
    }
    let journal = std::sync::Arc::clone(&rig.journal);
    let promises = [("manifests", &image.digest), ("blobs", &tests::content::sha256(&image.layer))].map(
        |(kind, digest)| AckedPush {
            repository: REPOSITORY.to_owned(),
            kind,
            reference: digest.clone(),
            digest: digest.clone(),
            acked: Instant::now(),
        },
    );
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (client, journal) = (&clients[writer % clients.len()], &journal);
            scope.spawn(move || write_until_resumed(client, image, journal, round));
        }
        for client in &clients {
            scope.spawn(|| pull_until_over(client, &promises, round));
        }
        thread::sleep(random_time(Duration::from_millis(200), Duration::from_millis(700)));
        rig.cluster.nodes[leader].kill();
        *round.killed.lock() = Some(Instant::now());
        let all_wrote =
            tests::wait::try_wait_for("every writer to complete a write", CLUSTER_TIMEOUT, || {
                match round.gaps.lock().len() {
                    WRITERS => Ok(()),
                    some => Err(format!("{some} did")),
                }
            });
        round.is_over.store(true, Ordering::Relaxed);
        all_wrote.expect("every writer goes on");
    });
}

/// Puts a manifest under new tags until a put that began after the kill is acknowledged.
fn write_until_resumed(client: &Client, image: &Image, journal: &tests::journal::Journal, round: &Round) {
    while !round.is_over.load(Ordering::Relaxed) {
        let (began, tag) = (Instant::now(), format!("t{}", unique_number()));
        let put = client.put(format!("/v2/{REPOSITORY}/manifests/{tag}"));
        let put = put.header("Content-Type", media_type::IMAGE).body(image.manifest.clone()).try_send();
        if !put.is_ok_and(|answer| answer.status == 201) {
            thread::sleep(Duration::from_millis(5));
            continue;
        }
        journal.record(REPOSITORY, "manifests", &tag, &image.digest);
        let killed = *round.killed.lock();
        if let Some(killed) = killed.filter(|killed| began >= *killed) {
            round.gaps.lock().push(killed.elapsed());
            return;
        }
    }
}

fn pull_until_over(client: &Client, promises: &[AckedPush], round: &Round) {
    while !round.is_over.load(Ordering::Relaxed) {
        for promise in promises {
            round.pulls.fetch_add(1, Ordering::Relaxed);
            match check_push(client, promise) {
                PushCheck::Intact => {}
                kept => round.failures.lock().push(format!("{kept:?}: {promise:?}")),
            }
        }
    }
}
