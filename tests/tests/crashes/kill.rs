//! Nodes are killed at random times and restarted, one by one under load, and all together.

use std::thread;
use std::time::{Duration, Instant};

use tests::cluster::CLUSTER_TIMEOUT;
use tests::journal::random_time;
use tests::wait_until;

use crate::crashes::rig::{TestCluster, random_node};
use crate::crashes::{report, size, time_summary};

#[test]
fn nothing_acknowledged_is_lost_when_nodes_are_killed_one_by_one_under_load() {
    let kills = size(5, 500);
    let mut rig = TestCluster::new();
    let load = rig.load(4, 4);
    let mut starts = Vec::new();
    for _ in 0..kills {
        // Wait for a push, so that nodes are not killed while idle.
        let before = rig.journal.len();
        wait_until("a push to be acknowledged", CLUSTER_TIMEOUT, || rig.journal.len() > before);
        thread::sleep(random_time(Duration::from_millis(100), Duration::from_millis(900)));
        let node = &mut rig.cluster.nodes[random_node()];
        node.kill();
        let began = Instant::now();
        node.restart();
        starts.push(began.elapsed());
    }
    let tally = load.stop_after(20, 50);
    let verdict = rig.assert_nothing_lost(&tally);
    report(
        "kill",
        &format!(
            "{kills} kills of one of three, {} images pushed, {} pushes cut, {} pulls, {} without a response from any node; then {verdict}; ready again {}",
            tally.pushed,
            tally.push_failures,
            tally.pulled,
            tally.pull_failures,
            time_summary(&starts),
        ),
    );
}

#[test]
fn nodes_that_are_killed_together_take_writes_soon_after_the_last_start() {
    let kills = size(2, 100);
    let mut rig = TestCluster::new();
    let mut writable = Vec::new();
    for round in 0..kills {
        let (checked, load) = (rig.journal.len(), rig.load(4, 2));
        thread::sleep(random_time(Duration::from_millis(200), Duration::from_millis(900)));
        rig.cluster.nodes.iter_mut().for_each(tests::Server::kill);
        assert_eq!(load.stop().broken, Vec::<String>::new());
        let began = Instant::now();
        if let Err(error) = rig.restart_all() {
            panic!("round {round}: {error:#}");
        }
        rig.wait_until_writable(random_node());
        writable.push(began.elapsed());
        let verdict = rig.check_pushes(checked);
        assert!(verdict.is_intact(), "round {round}: {verdict}\n{}", rig.recent_warnings());
    }
    let verdict = rig.assert_nothing_lost(&tests::load::LoadResult::default());
    report(
        "kill",
        &format!(
            "{kills} kills of all three; writable after the start {}; {verdict}",
            time_summary(&writable)
        ),
    );
}
