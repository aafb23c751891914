//! One node, or all nodes at the same time, lose power while clients push. Pushes acknowledged before must survive.
//!
//! A control test runs the same with all syncs disabled, and must lose data. Otherwise the simulated power failures
//! prove nothing.

use std::fs;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use tests::Server;
use tests::blob_files::{check_files, check_files_since};
use tests::journal::random_time;
use tests::load::LoadResult;
use tests::volume::{FileSystem, PowerSwitch, Volume};
use tests::wait_until;

use crate::crashes::rig::{NODES, TestCluster, VOLUME_MIB, random_node};
use crate::crashes::{report, size, time_summary};

/// At least one power failure must follow an acknowledgement within this time.
const MAX_DELAY_AFTER_ACK: Duration = Duration::from_millis(50);
/// Number of additional rounds if no power failure was that soon, which can happen on a busy machine.
const MORE_ROUNDS: usize = 10;
/// Number of rounds in which the control test must lose data.
const CONTROL_ROUNDS: usize = 3;
/// Library that turns fsync and similar calls into no-ops.
const NO_SYNC: &str = "libeatmydata.so";
/// Acknowledgements during a power failure, and within this time after the node was killed, are ignored. They may rely
/// on a response that the failing node sent during the failure, when the kernel may report lost data as synced.
const IGNORED_AFTER_CUT: Duration = Duration::from_millis(500);
/// Longest time between writing a file and giving it its final name.
const MAX_RENAME_DELAY: Duration = Duration::from_secs(60);

#[test]
fn nothing_acknowledged_is_lost_when_all_nodes_lose_power_on_ext4() {
    lose_power(FileSystem::Ext4, size(2, 100));
}

#[test]
fn nothing_acknowledged_is_lost_when_all_nodes_lose_power_on_xfs() {
    lose_power(FileSystem::Xfs, size(2, 100));
}

#[test]
fn the_control_without_syncs_loses_something_when_all_nodes_lose_power() {
    lose_without_syncs(FileSystem::Ext4);
    if tests::registry::is_full_run() {
        lose_without_syncs(FileSystem::Xfs);
    }
}

#[test]
fn nothing_acknowledged_is_lost_when_one_node_loses_power() {
    let cuts = size(2, 200);
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, [VOLUME_MIB; NODES]);
    let load = rig.load(4, 4);
    let (mut late, mut rejoined, mut files) = (0, Vec::new(), 0);
    // After each failure, check only the files written since the last check. All files are checked at the end.
    let mut looked_at = [SystemTime::UNIX_EPOCH; NODES];
    for _ in 0..cuts {
        let victim = random_node();
        let switch = rig.volumes[victim].power_switch();
        thread::sleep(random_time(Duration::from_millis(300), Duration::from_millis(1200)));
        let off = switch.cut_power();
        rig.cluster.nodes[victim].kill();
        let killed = Instant::now();
        remount(&rig.volumes[victim]);
        files += check_files_since(&rig.cluster.nodes[victim].data_dir(), looked_at[victim]);
        looked_at[victim] = SystemTime::now() - MAX_RENAME_DELAY;
        let began = Instant::now();
        rig.cluster.nodes[victim].restart();
        rejoined.push(began.elapsed());
        wait_until("responses that relied on the failing node to end", IGNORED_AFTER_CUT, || {
            killed.elapsed() >= IGNORED_AFTER_CUT
        });
        late += rig.journal.forget_within(off, killed + IGNORED_AFTER_CUT);
    }
    let tally = load.stop_after(20, 50);
    // The load may have read pushes that were removed from the journal since, so ignore its result. The final check
    // counts.
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    files += rig.cluster.nodes.iter().map(|node| check_files(&node.data_dir())).sum::<usize>();
    report(
        "power",
        &format!(
            "{cuts} power failures of one of three nodes, {} images, {late} responses ignored because they were too close to a failure, {files} files intact; rejoined {}; {verdict}; {} unexpected responses under load",
            tally.pushed,
            time_summary(&rejoined),
            tally.broken.len(),
        ),
    );
}

/// Result of one power failure of all nodes.
struct PowerFailure {
    /// Images acknowledged before the failure.
    pushed: u64,
    /// Acknowledgements that were ignored because they came after the failure began.
    late: usize,
    /// Whether the last acknowledgement that counts came within [`MAX_DELAY_AFTER_ACK`] before the failure.
    was_soon: bool,
}

fn lose_power(kind: FileSystem, rounds: usize) {
    let mut rig = TestCluster::on_new_volumes(kind, [VOLUME_MIB; NODES]);
    let (mut pushed, mut late, mut soon, mut starts) = (0, 0, 0, Vec::new());
    for round in 0..rounds + MORE_ROUNDS {
        if round >= rounds && soon > 0 {
            break;
        }
        let checked = rig.journal.len();
        let cut = cut_power_of_all(&mut rig);
        pushed += cut.pushed;
        late += cut.late;
        soon += usize::from(cut.was_soon);
        match rig.restart_all() {
            Ok(times) => starts.extend(times),
            Err(error) => panic!("round {round} on {kind:?}: {error:#}"),
        }
        // Check only the pushes of this round. All are checked at the end.
        let verdict = rig.check_pushes(checked);
        assert!(verdict.is_intact(), "round {round} on {kind:?}: {verdict}\n{}", rig.recent_warnings());
    }
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    let files: usize = rig.cluster.nodes.iter().map(|node| check_files(&node.data_dir())).sum();
    report(
        "power",
        &format!(
            "{kind:?}: {rounds} power failures of all three nodes, {soon} of them within {MAX_DELAY_AFTER_ACK:?} after a response, {pushed} images, {late} late responses ignored, {files} files intact; ready {}; {verdict}",
            time_summary(&starts),
        ),
    );
    assert!(soon > 0, "no power failure came soon after a response");
}

/// Pushes for a while, then simulates a power failure of all volumes just after an acknowledgement. Kills the nodes and
/// mounts the volumes again.
fn cut_power_of_all(rig: &mut TestCluster) -> PowerFailure {
    let load = rig.load(4, 1);
    let switches: Vec<PowerSwitch> = rig.volumes.iter().map(Volume::power_switch).collect();
    let before = rig.journal.len();
    thread::sleep(random_time(Duration::from_millis(600), Duration::from_millis(1400)));
    let base = rig.journal.len();
    let last = rig.journal.all().last().map(|promise| promise.acked);
    // Wait for an acknowledgement, so that the nodes have as little time as possible to write the data to disk.
    let limit = tests::cluster::CLUSTER_TIMEOUT;
    let deadline = Instant::now() + limit;
    while rig.journal.len() == base && Instant::now() < deadline {
        thread::yield_now();
    }
    assert!(rig.journal.len() > base, "no push was acknowledged since {last:?}\n{}", rig.recent_warnings());
    // Start all failures in parallel. The earliest one decides which acknowledgements count.
    let off = thread::scope(|scope| {
        let presses: Vec<_> = switches.into_iter().map(|switch| scope.spawn(|| switch.cut_power())).collect();
        let moments = presses.into_iter().map(|press| press.join().expect("a switch"));
        moments.min().expect("a switch")
    });
    rig.cluster.nodes.iter_mut().for_each(Server::kill);
    let tally = load.stop();
    assert_eq!(tally.broken, Vec::<String>::new(), "before the power failure");
    let late = rig.journal.forget_within(off, Instant::now());
    let newest = rig.journal.all().last().map(|promise| off.saturating_duration_since(promise.acked));
    assert!(rig.journal.len() > before, "nothing was acknowledged before the cut");
    rig.volumes.iter().for_each(remount);
    PowerFailure {
        pushed: tally.pushed,
        late,
        was_soon: newest.is_some_and(|age| age <= MAX_DELAY_AFTER_ACK),
    }
}

fn remount(volume: &Volume) {
    volume.unmount();
    volume.mount();
}

fn lose_without_syncs(kind: FileSystem) {
    // Start the cluster with syncs, so that only the pushes are at risk and not its first start.
    let mut rig = TestCluster::on_new_volumes(kind, [VOLUME_MIB; NODES]);
    for node in &mut rig.cluster.nodes {
        node.stop();
        node.options_mut().environment.push(("LD_PRELOAD".to_owned(), NO_SYNC.to_owned()));
    }
    if let Err(error) = rig.restart_all() {
        panic!("the nodes without syncs do not start: {error:#}");
    }
    for round in 1..=CONTROL_ROUNDS {
        for node in &rig.cluster.nodes {
            let maps = fs::read_to_string(format!("/proc/{}/maps", node.pid())).unwrap_or_default();
            assert!(maps.contains(NO_SYNC), "syncs are not disabled: is eatmydata installed?");
        }
        cut_power_of_all(&mut rig);
        // If a node does not even start, that is loss enough.
        let verdict = rig.restart_all().map(|_| rig.check_pushes(0));
        let failure = match verdict {
            Ok(verdict) if verdict.is_intact() => continue,
            Ok(verdict) => verdict.to_string(),
            Err(error) => format!("{error:#}"),
        };
        let failure: String = failure.chars().take(200).collect();
        return report("power control", &format!("{kind:?}: fails in round {round} as it must: {failure}"));
    }
    panic!(
        "no data was lost without syncs in {CONTROL_ROUNDS} rounds on {kind:?}: the simulated power failures prove nothing"
    );
}
