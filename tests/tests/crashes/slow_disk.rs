//! The disk of one node becomes slow while clients push through the others, first a follower's disk, then the leader's.
//! A leader whose disk hangs must give up leadership.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tests::Server;
use tests::cgroup::{ControlGroup, Controller};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::load::{LoadResult, REPOSITORY, push_image};
use tests::volume::FileSystem;
use tests::wait::try_wait_for;

use crate::crashes::rig::{NODES, TestCluster, VOLUME_MIB};
use crate::crashes::{report, size, time_summary};

const PUSHERS: usize = 4;
/// Speed of a slow disk, in bytes a second.
const SLOW_RATE: u64 = 2 << 20;
/// Speed of a disk that almost hangs, in bytes a second.
const HANGING_RATE: u64 = 4 << 10;

#[test]
fn a_slow_disk_at_one_node_stops_no_push_and_a_leader_whose_disk_hangs_gives_up() {
    if !Controller::BlockIo.is_available() {
        return report("slow disk", "left out: no cgroup v1 controller of block devices here");
    }
    let time = Duration::from_secs(size(4, 60) as u64);
    let mut rig = TestCluster::on_new_volumes(FileSystem::Ext4, [VOLUME_MIB; NODES]);
    let leader = rig.cluster.leader();
    let (slow, third) = ((leader + 1) % NODES, (leader + 2) % NODES);
    let base = push_for(&rig, [leader, third], time);
    let throttle = DiskLimit::of(&rig.cluster.nodes[slow], SLOW_RATE);
    let slowed = push_for(&rig, [leader, third], time);
    drop(throttle);
    assert!(!base.is_empty(), "no push succeeded without a slow disk");
    let factor = percentile(&slowed, 99).as_secs_f64() / percentile(&base, 99).as_secs_f64();
    report(
        "slow disk",
        &format!(
            "pushes: {}; with a follower's disk at 2 MiB/s: {}; p99 is {factor:.1} times as long",
            time_summary(&base),
            time_summary(&slowed)
        ),
    );
    assert!(!slowed.is_empty(), "no push succeeded with a slow follower");
    slow_leader(&mut rig, time);
    hang_leader(&mut rig);
    let verdict = rig.assert_nothing_lost(&LoadResult::default());
    report("slow disk", &verdict.to_string());
}

/// Slows down the leader's disk. Pushes must continue. Reports whether another node became leader.
fn slow_leader(rig: &mut TestCluster, time: Duration) {
    let (leader, others) = leader_and_others(rig);
    let throttle = DiskLimit::of(&rig.cluster.nodes[leader], SLOW_RATE);
    let pushed = push_for(rig, others, time);
    drop(throttle);
    let gave_up = rig.cluster.leader() != leader;
    report(
        "slow disk",
        &format!("leader's disk at 2 MiB/s: it gave up: {gave_up}; pushes {}", time_summary(&pushed)),
    );
    assert!(!pushed.is_empty(), "no push succeeded with a slow leader");
}

/// Makes the leader's disk almost hang. Another node must become leader and accept writes.
fn hang_leader(rig: &mut TestCluster) {
    let (leader, others) = leader_and_others(rig);
    let id = |place: usize| status(&rig.cluster.nodes[place])["node"].clone();
    let (was, began) = (id(leader), Instant::now());
    let throttle = DiskLimit::of(&rig.cluster.nodes[leader], HANGING_RATE);
    let is_over = AtomicBool::new(false);
    let gave_up = thread::scope(|scope| {
        // Keep writing, so that the leader has to wait for its disk.
        for place in others {
            let (client, journal, is_over) = (rig.cluster.nodes[place].root(), &rig.journal, &is_over);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let _ = push_image(&client, REPOSITORY, journal, false);
                }
            });
        }
        let found = try_wait_for("another leader", CLUSTER_TIMEOUT, || {
            let status = status(&rig.cluster.nodes[others[0]]);
            let is_other =
                status["quorum"] == true && status["leader"].is_string() && status["leader"] != was;
            if is_other { Ok(began.elapsed()) } else { Err(status["leader"].to_string()) }
        });
        is_over.store(true, Ordering::Relaxed);
        found
    });
    let gave_up = gave_up.expect("a leader whose disk hangs gives up");
    let written = rig.wait_until_writable(others[0]);
    drop(throttle);
    report(
        "slow disk",
        &format!(
            "leader's disk at 4 KiB/s: another node leads after {gave_up:.2?}, and accepts a push in {written:.2?}"
        ),
    );
}

/// Waits until all nodes accept pushes. Returns the index of the leader and of the other two nodes.
fn leader_and_others(rig: &mut TestCluster) -> (usize, [usize; 2]) {
    for place in 0..NODES {
        rig.wait_until_writable(place);
    }
    let leader = rig.cluster.leader();
    (leader, [(leader + 1) % NODES, (leader + 2) % NODES])
}

fn status(node: &Server) -> serde_json::Value {
    node.try_status().unwrap_or_default()
}

/// Pushes through two nodes for this time. Returns how long each acknowledged push took.
fn push_for(rig: &TestCluster, places: [usize; 2], time: Duration) -> Vec<Duration> {
    let (end, times) = (Instant::now() + time, Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for pusher in 0..PUSHERS {
            let (client, times) = (rig.cluster.nodes[places[pusher % 2]].root(), &times);
            scope.spawn(move || {
                while Instant::now() < end {
                    let began = Instant::now();
                    if push_image(&client, REPOSITORY, &rig.journal, false).is_ok() {
                        times.lock().push(began.elapsed());
                    }
                }
            });
        }
    });
    times.into_inner()
}

fn percentile(times: &[Duration], part: usize) -> Duration {
    let mut times = times.to_vec();
    times.sort();
    times.get((times.len() * part / 100).min(times.len().saturating_sub(1))).copied().unwrap_or_default()
}

/// Limit on the write speed of a node's volume. Dropping it removes the limit.
struct DiskLimit(ControlGroup);

impl DiskLimit {
    fn of(node: &Server, bytes_per_second: u64) -> Self {
        let device = fs::metadata(node.data_dir()).expect("a data directory").dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let group = ControlGroup::new(Controller::BlockIo);
        group
            .set("blkio.throttle.write_bps_device", &format!("{major}:{minor} {bytes_per_second}"))
            .expect("a bound on a device");
        group.add_process(node.pid());
        Self(group)
    }
}

impl Drop for DiskLimit {
    fn drop(&mut self) {
        // Remove the limit, so that waiting writes continue immediately.
        let limits = self.0.get("blkio.throttle.write_bps_device");
        if let Some((device, _)) = limits.trim().split_once(' ') {
            let _ = self.0.set("blkio.throttle.write_bps_device", &format!("{device} 0"));
        }
    }
}
