//! All links fail and recover every few seconds. Afterwards, the nodes must not have more sockets or threads than
//! before, nor more memory than the same number of requests needs without failures.

use std::fs;
use std::thread;
use std::time::Duration;

use tests::cluster::CLUSTER_TIMEOUT;
use tests::register_load::{RegisterLoad, RegisterOptions};
use tests::wait_until;

use crate::network::rig::Rig;
use crate::network::{report, size};

/// Largest number of additional threads. The number of blocking threads depends on the load. A leak would add at least
/// one thread for each failure or request.
const MORE_THREADS: usize = 16;

/// Resources that a node uses.
#[derive(Clone, Copy, Debug)]
struct ResourceUsage {
    sockets: usize,
    threads: usize,
    memory: u64,
}

fn resource_usage(rig: &Rig, node: usize) -> ResourceUsage {
    let server = &rig.cluster.nodes[node];
    let threads = fs::read_dir(format!("/proc/{}/task", server.pid())).map_or(0, |entries| entries.count());
    ResourceUsage { sockets: server.sockets(), threads, memory: server.usage().memory }
}

#[test]
fn links_that_flap_leave_nothing_behind() {
    let flaps = size(3, 30);
    let half = Duration::from_millis(size(1000, 5000));
    let rig = Rig::start(3, 3);
    let all: Vec<usize> = (0..3).collect();
    let load = || {
        let options = RegisterOptions { clients_per_node: 1, ..RegisterOptions::default() };
        RegisterLoad::start(&rig.clients(), options)
    };
    // Measure after some load, when pools and caches are filled.
    let warm = load();
    thread::sleep(half * 2);
    warm.stop_after(100).assert_linearizable();
    rig.wait_until_equal();
    let before: Vec<ResourceUsage> = all.iter().map(|node| resource_usage(&rig, *node)).collect();
    let running = load();
    for _ in 0..flaps {
        rig.network.cut_groups(&all, &all);
        thread::sleep(half);
        rig.network.restore_all();
        thread::sleep(half);
    }
    let history = running.stop_after(100);
    rig.wait_until_equal();
    // Nodes close interrupted connections after a while.
    let mut after = before.clone();
    wait_until("the sockets to be closed and idle threads to end", CLUSTER_TIMEOUT, || {
        after = all.iter().map(|node| resource_usage(&rig, *node)).collect();
        after.iter().zip(&before).all(|(after, before)| {
            after.sockets <= before.sockets + 2 && after.threads <= before.threads + MORE_THREADS
        })
    });
    let calls = history.operations.len();
    let control = load();
    wait_until("the same number of requests without failures", CLUSTER_TIMEOUT * 5, || {
        control.len() >= calls
    });
    control.stop().assert_linearizable();
    rig.wait_until_equal();
    report(
        "flapping",
        &format!("{flaps} flaps of all links, {calls} calls; before {before:?}, after {after:?}"),
    );
    for node in all {
        assert_no_leak(before[node], after[node], resource_usage(&rig, node));
    }
    history.assert_linearizable();
    rig.assert_no_panics();
}

/// Compares the resources before and after the failures, and after the same number of requests without failures
/// (`whole`).
fn assert_no_leak(before: ResourceUsage, after: ResourceUsage, whole: ResourceUsage) {
    let flapping = after.memory.saturating_sub(before.memory);
    let without = whole.memory.saturating_sub(after.memory);
    report(
        "flapping",
        &format!("memory: {} KiB more by flaps, {} KiB without", flapping >> 10, without >> 10),
    );
    assert!(
        flapping < 2 * without + (32 << 20),
        "too much memory: {before:?} before, {after:?} after, {whole:?} after requests without failures"
    );
}
