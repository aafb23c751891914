//! The kernel kills nodes that run out of memory, whatever they are doing. They are restarted immediately.

use tests::cgroup::{ControlGroup, Controller};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::wait::{wait_for, wait_until};

use crate::crashes::rig::{TestCluster, random_node};
use crate::crashes::{report, size};

/// Number of bytes by which the limit is set below the current use.
const LIMIT_REDUCTION: u64 = 256 << 10;

#[test]
fn nothing_acknowledged_is_lost_when_nodes_run_out_of_memory() {
    if !Controller::Memory.is_available() {
        return report("memory", "left out: no cgroup v1 memory controller here");
    }
    let kills = size(3, 50);
    let mut rig = TestCluster::new();
    let load = rig.load(4, 4);
    for _ in 0..kills {
        let before = rig.journal.len();
        wait_until("more pushes to be acknowledged", CLUSTER_TIMEOUT, || rig.journal.len() > before + 8);
        let node = &mut rig.cluster.nodes[random_node()];
        let group = MemoryLimit::of(node.pid());
        wait_for("the node to be killed by the memory limit", CLUSTER_TIMEOUT, || {
            if !node.is_running() {
                return Ok(());
            }
            group.shrink();
            Err(format!("{} bytes used", group.used()))
        });
        assert!(group.failures() > 0, "the node ended, but not because of the memory limit");
        drop(group);
        node.restart();
    }
    let tally = load.stop();
    let verdict = rig.assert_nothing_lost(&tally);
    report(
        "memory",
        &format!(
            "{kills} nodes killed by the memory limit, {} images pushed, {} pushes cut; {verdict}",
            tally.pushed, tally.push_failures
        ),
    );
}

/// Memory control group with one process.
struct MemoryLimit(ControlGroup);

impl MemoryLimit {
    fn of(pid: u32) -> Self {
        let group = ControlGroup::new(Controller::Memory);
        // Also count memory that the process already uses.
        let _ = group.set("memory.move_charge_at_immigrate", "3");
        group.add_process(pid);
        Self(group)
    }

    fn used(&self) -> u64 {
        self.number("memory.usage_in_bytes")
    }

    fn failures(&self) -> u64 {
        self.number("memory.failcnt")
    }

    fn number(&self, name: &str) -> u64 {
        self.0.get(name).trim().parse().unwrap_or_default()
    }

    /// Sets the limit below the current use. The kernel frees what it can. If that is not enough, it refuses, and the
    /// limit is set to exactly the current use, so that the next page exceeds it.
    fn shrink(&self) {
        let limit = |bytes: u64| self.0.set("memory.limit_in_bytes", &bytes.to_string());
        if limit(self.used().saturating_sub(LIMIT_REDUCTION)).is_err() {
            let _ = limit(self.used());
        }
    }
}
