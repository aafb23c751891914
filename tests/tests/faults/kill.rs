//! The process is killed at random times and restarted immediately, under load and idle.

use std::process::Stdio;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tests::content::unique_bytes;
use tests::journal::{Journal, random_time};
use tests::load::{Load, LoadOptions, Pace, REPOSITORY, push_blob};

use crate::faults::node::{NODE_TIMEOUT, Node, NodeSetup};
use crate::faults::{report, size};

#[test]
fn nothing_acknowledged_is_lost_when_the_process_is_killed_under_load() {
    let kills = size(20, 300);
    let clients = size(4, 8);
    let place = NodeSetup::new();
    let journal = Arc::new(Journal::default());
    let mut node = place.start();
    let options = LoadOptions { pushers: clients, pullers: clients, large_manifests: true };
    let load = Load::start_paced(&[place.root()], options, &journal, Pace::without_pause_in_pushes());
    let mut starts = Vec::new();
    let images = || journal.all().iter().filter(|push| push.kind == "manifests").count();
    for _ in 0..kills {
        let before = images();
        thread::sleep(random_time(Duration::from_millis(100), Duration::from_millis(900)));
        // Do not kill an idle node. On a busy machine, the first push may take longer.
        tests::wait_until("a push to be acknowledged", NODE_TIMEOUT, || images() > before);
        node.kill();
        let began = Instant::now();
        node = place.start();
        starts.push(began.elapsed());
    }
    let tally = load.stop_after(50, 100);
    let verdict = journal.verify_all(&place.root(), 2);
    starts.sort();
    report(
        "kill",
        &format!(
            "{kills} kills, {} images pushed, {} pushes failed, {} pulls, {} pulls failed; then {verdict}; ready after {:?} (median), {:?} (most)",
            tally.pushed,
            tally.push_failures,
            tally.pulled,
            tally.pull_failures,
            starts[starts.len() / 2],
            starts[starts.len() - 1],
        ),
    );
    assert_eq!(tally.broken, Vec::<String>::new(), "wrong or missing content under load");
    assert!(tally.pushed as usize >= kills, "too few pushes for the number of kills");
    verdict.assert_intact(|| log_tail(&node));
    assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
}

#[test]
fn a_node_that_is_killed_again_and_again_takes_writes_soon_after_its_last_start() {
    let kills = size(5, 100);
    let place = NodeSetup::new();
    let journal = Arc::new(Journal::default());
    let mut node = place.start();
    let mut slowest = Duration::ZERO;
    for round in 0..kills {
        if round.is_multiple_of(2) {
            let options = LoadOptions { pushers: 2, pullers: 1, large_manifests: false };
            let load = Load::start_paced(&[place.root()], options, &journal, Pace::without_pause_in_pushes());
            thread::sleep(random_time(Duration::from_millis(50), Duration::from_millis(300)));
            node.kill();
            assert_eq!(load.stop().broken, Vec::<String>::new());
        } else {
            node.kill();
            kill_while_it_starts(&place, random_time(Duration::ZERO, Duration::from_millis(200)));
        }
        let began = Instant::now();
        node = place.start();
        let bytes = unique_bytes(5000);
        let pushed = push_blob(&place.root(), REPOSITORY, &journal, &bytes);
        assert!(pushed.is_ok(), "not writable: {pushed:?}\n{}", log_tail(&node));
        slowest = slowest.max(began.elapsed());
    }
    let verdict = journal.verify_all(&place.root(), 2);
    report("kill", &format!("{kills} kills; writable at most {slowest:?} after the start; {verdict}"));
    verdict.assert_intact(|| log_tail(&node));
}

#[test]
fn a_first_start_that_is_killed_leaves_nothing_that_stops_the_next_one() {
    let kills = size(16, 300);
    let began = Instant::now();
    NodeSetup::new().start().kill();
    let (whole_start, mut slowest) = (began.elapsed(), Duration::ZERO);
    for kill in 0..kills {
        let place = NodeSetup::new();
        kill_while_it_starts(&place, whole_start * kill as u32 / kills as u32);
        let began = Instant::now();
        let node = place.start();
        slowest = slowest.max(began.elapsed());
        place.root().push_blob("first/start", b"hello");
        assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
    }
    report("kill", &format!("{kills} first starts killed; the second ready after {slowest:?} at most"));
}

fn kill_while_it_starts(place: &NodeSetup, after: Duration) {
    let mut command = place.command();
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("shoal starts");
    thread::sleep(after);
    let _ = child.kill();
    let _ = child.wait();
}

/// Returns the end of the node's log, without INFO lines, for error messages.
pub(crate) fn log_tail(node: &Node) -> String {
    let log = node.log();
    let lines: Vec<String> = log
        .lines()
        .filter(|line| !line.contains(" INFO "))
        .map(|line| line.chars().take(300).collect())
        .collect();
    lines[lines.len().saturating_sub(12)..].join("\n")
}
