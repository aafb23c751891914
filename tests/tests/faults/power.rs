//! A node loses power while clients push. Pushes acknowledged before must survive.
//!
//! A control test runs the same with all syncs disabled, and must lose data. Otherwise the simulated power failures
//! prove nothing.

use std::fs;
use std::process::Stdio;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tests::blob_files::check_files;
use tests::journal::{Journal, random_time};
use tests::load::{Load, LoadOptions, Pace};

use crate::faults::kill::log_tail;
use crate::faults::node::{FailedStart, NODE_TIMEOUT, Node, NodeSetup};
use crate::faults::{report, size};
use tests::volume::{FileSystem, Volume};

/// Size of the volume. Its image is sparse, so only written data takes space. xfs needs at least 300 MiB.
const VOLUME_MIB: u64 = 16 << 10;
/// Number of rounds in which the control test must lose data.
const CONTROL_ROUNDS: usize = 3;
/// Library that turns fsync and similar calls into no-ops.
const NO_SYNC: &str = "libeatmydata.so";

#[test]
fn nothing_acknowledged_is_lost_in_a_power_cut_on_ext4() {
    lose_power(FileSystem::Ext4, size(3, 100));
}

#[test]
fn nothing_acknowledged_is_lost_in_a_power_cut_on_xfs() {
    lose_power(FileSystem::Xfs, size(3, 100));
}

#[test]
fn the_control_without_syncs_loses_something_on_ext4() {
    lose_without_syncs(FileSystem::Ext4);
}

#[test]
fn the_control_without_syncs_loses_something_on_xfs() {
    lose_without_syncs(FileSystem::Xfs);
}

fn lose_power(kind: FileSystem, rounds: usize) {
    let volume = Volume::new(kind, VOLUME_MIB);
    let place = NodeSetup::at(&volume.path().join("data"));
    let journal = Arc::new(Journal::default());
    let mut node = place.start();
    let (mut pushed, mut late, mut slowest) = (0, 0, Duration::ZERO);
    for round in 0..rounds {
        let checked = journal.len();
        let (acked, unsure) = push_and_cut_power(&volume, &place, node, &journal);
        pushed += acked;
        late += unsure;
        let began = Instant::now();
        node = place.start();
        slowest = slowest.max(began.elapsed());
        // Check only the pushes of this round. All are checked at the end.
        let verdict = journal.verify_from(checked, &place.root(), 2);
        assert!(verdict.is_intact(), "round {round} on {kind:?}: {verdict}\n{}", log_tail(&node));
    }
    journal.verify_all(&place.root(), 2).assert_intact(|| log_tail(&node));
    let files = check_files(&place.data);
    report(
        "power",
        &format!(
            "{kind:?}: {rounds} power failures, {pushed} images, {} pushes intact, {late} late responses ignored, {files} files intact, ready after {slowest:?} at most",
            journal.len(),
        ),
    );
    assert!(!journal.is_empty(), "no push was acknowledged before a power failure");
    assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
}

#[test]
fn a_first_start_that_loses_power_leaves_nothing_that_stops_the_next_one() {
    let rounds = size(4, 100);
    let volume = Volume::new(FileSystem::Ext4, VOLUME_MIB);
    for round in 0..rounds {
        let place = NodeSetup::at(&volume.path().join(format!("data{round}")));
        let switch = volume.power_switch();
        let mut starting = place.command();
        let mut starting =
            starting.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("shoal starts");
        thread::sleep(random_time(Duration::ZERO, Duration::from_millis(300)));
        switch.cut_power();
        let _ = starting.kill();
        let _ = starting.wait();
        volume.unmount();
        volume.mount();
        let node = place.start();
        place.root().push_blob("first/start", b"hello");
        assert!(!node.log().contains("panicked"), "{}", log_tail(&node));
    }
    report("power", &format!("{rounds} first starts without power: the second start works"));
}

/// Pushes for a while, simulates a power failure, kills the node and mounts the volume again. Returns the number of
/// images pushed, and of acknowledgements that are ignored because they came after the failure.
fn push_and_cut_power(
    volume: &Volume,
    place: &NodeSetup,
    node: Node,
    journal: &Arc<Journal>,
) -> (u64, usize) {
    let options = LoadOptions { pushers: 4, pullers: 1, large_manifests: true };
    let load = Load::start_paced(&[place.root()], options, journal, Pace::without_pause_in_pushes());
    let switch = volume.power_switch();
    let before = journal.len();
    thread::sleep(random_time(Duration::from_millis(600), Duration::from_millis(1400)));
    let deadline = Instant::now() + NODE_TIMEOUT;
    let base = journal.len();
    // Wait for an acknowledgement, so that the node has as little time as possible to write the data to disk.
    while journal.len() == base && Instant::now() < deadline {
        thread::yield_now();
    }
    let off = switch.cut_power();
    node.kill();
    let tally = load.stop();
    assert_eq!(tally.broken, Vec::<String>::new(), "before the power failure");
    let late = journal.forget_since(off);
    assert!(journal.len() > before, "nothing was acknowledged before the power failure");
    volume.unmount();
    volume.mount();
    (tally.pushed, late)
}

fn lose_without_syncs(kind: FileSystem) {
    let volume = Volume::new(kind, VOLUME_MIB);
    let mut place = NodeSetup::at(&volume.path().join("data"));
    // Make the first start with syncs, so that only the pushes are at risk.
    place.start().stop();
    place.environment.push(("LD_PRELOAD", NO_SYNC.to_owned()));
    let journal = Arc::new(Journal::default());
    for round in 1..=CONTROL_ROUNDS {
        let node = match place.try_start() {
            Ok(node) => node,
            Err(FailedStart { text, .. }) => return report_control(kind, round, &text),
        };
        assert!(is_preloaded(&node), "syncs are not disabled: is eatmydata installed?");
        push_and_cut_power(&volume, &place, node, &journal);
        match place.try_start() {
            Ok(node) => {
                let verdict = journal.verify_all(&place.root(), 2);
                if !verdict.is_intact() {
                    return report_control(kind, round, &verdict.to_string());
                }
                node.kill();
            }
            Err(FailedStart { text, .. }) => return report_control(kind, round, &text),
        }
    }
    panic!(
        "no data was lost without syncs in {CONTROL_ROUNDS} rounds on {kind:?}: the simulated power failures prove nothing"
    );
}

fn report_control(kind: FileSystem, round: usize, what: &str) {
    let what: String = what.chars().take(160).collect();
    report("power control", &format!("{kind:?}: fails in round {round} as it must: {}", what.trim()));
}

fn is_preloaded(node: &Node) -> bool {
    fs::read_to_string(format!("/proc/{}/maps", node.pid())).is_ok_and(|maps| maps.contains(NO_SYNC))
}
