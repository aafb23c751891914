//! A day of operation in 20 minutes: nodes are killed, cut off, replaced and updated, disks are full, and clocks wrong,
//! while clients push and pull through every node. No acknowledged push may be lost, and `/readyz` must agree with what
//! clients can do.
//!
//! A normal run has one fault of each kind that ends within seconds. Other tests replace and update nodes.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests::clock;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::volume::{FileSystem, Volume};
use tests::wait::wait_for;

use crate::network::agreement::{Comparison, ReadinessClients};
use crate::network::dice::Dice;
use crate::network::rig::Rig;
use crate::network::{report, size};

const VOLUME_MIB: u64 = 4 << 10;
/// Bytes that other programs leave on a full disk. Fewer than uploads leave for the metadata.
const LEFT_BYTES: u64 = 2 << 20;
/// Settings for `libfaketime`, in seconds.
const WRONG_CLOCKS: [&str; 4] = ["+90", "-90", "+3600", "-3600"];
/// Longest disagreement between `/readyz` and a client. None is wanted, but a busy machine delays requests. The test
/// prints all of them.
const MAX_DISAGREEMENT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    /// The node reaches no other node.
    Isolation,
    /// The node receives packets, but the other nodes get none of its own.
    OneWayCut,
    FullDisk,
    WrongClock,
    /// An empty machine takes the place of the node.
    LostMachine,
    /// All nodes are restarted in turn.
    RollingUpdate,
}

const FAULTS: [Fault; 7] = [
    Fault::Kill,
    Fault::Isolation,
    Fault::OneWayCut,
    Fault::FullDisk,
    Fault::WrongClock,
    Fault::LostMachine,
    Fault::RollingUpdate,
];
/// Number of the first [`FAULTS`] that a normal run has.
const SHORT_FAULTS: usize = 5;

/// Nodes with their own disks and clocks.
struct Machines {
    // This field is first, so that the nodes stop before their volumes are unmounted.
    rig: Rig,
    volumes: Vec<Volume>,
    clocks: TempDir,
    dice: Dice,
}

impl Machines {
    fn start() -> Self {
        let (count, voters) = size((3, 3), (6, 5));
        let dice = Dice::new("day");
        let clocks = TempDir::with_prefix("shoal-clock-").expect("a temporary directory");
        let volumes: Vec<Volume> = (0..count).map(|_| Volume::new(FileSystem::Ext4, VOLUME_MIB)).collect();
        let rig = Rig::start_with(count, voters, |node, options| {
            let file = clocks.path().join(node.to_string());
            clock::set(&file, "+0");
            clock::use_cached_clock_file(options, &file);
            options.data = Some(volumes[node].path().join("data"));
        });
        Self { rig, volumes, clocks, dice }
    }

    fn clock(&self, node: usize) -> PathBuf {
        self.clocks.path().join(node.to_string())
    }

    /// Lets a fault begin and end, and waits until all nodes are ready again.
    fn inject(&mut self, fault: Fault, clients: &ReadinessClients) {
        let rig = &mut self.rig;
        // Faults of the leader are the most interesting ones, so it gets at least half of them.
        let node = if self.dice.roll(2) == 0 { rig.leader(0) } else { self.dice.roll(rig.count()) };
        let held = self.dice.time(Duration::from_secs(1), Duration::from_secs(size(2, 15)));
        clients.set_fault(format!("{fault:?} of node {node}"));
        match fault {
            Fault::Kill => {
                rig.cluster.nodes[node].kill();
                thread::sleep(held);
                rig.cluster.nodes[node].restart();
            }
            Fault::Isolation => {
                rig.network.cut_groups(&[node], &rig.others(node));
                thread::sleep(held);
            }
            Fault::OneWayCut => {
                rig.others(node).iter().for_each(|other| rig.network.cut_one_way(node, *other));
                thread::sleep(held);
            }
            Fault::FullDisk => {
                let ballast = self.volumes[node].fill(LEFT_BYTES);
                thread::sleep(held);
                fs::remove_file(ballast).expect("freed");
            }
            Fault::WrongClock => {
                let clock = WRONG_CLOCKS[self.dice.roll(WRONG_CLOCKS.len())];
                clock::set(&self.clock(node), clock);
                thread::sleep(held);
                clock::set(&self.clock(node), "+0");
            }
            Fault::LostMachine => rig.replace_machine(node),
            Fault::RollingUpdate => {
                for node in 0..rig.count() {
                    rig.cluster.nodes[node].restart();
                    rig.leader(node);
                }
            }
        }
        self.rig.network.restore_all();
        self.wait_until_ready();
        clients.set_fault(format!("after {fault:?} of node {node}"));
    }

    fn wait_until_ready(&self) {
        wait_for("all nodes to be ready", CLUSTER_TIMEOUT, || {
            for (node, client) in self.rig.clients().iter().enumerate() {
                let answer =
                    client.get("/readyz").try_send().map_err(|error| format!("node {node}: {error}"))?;
                if answer.status != 200 {
                    return Err(format!("node {node}: {}", answer.text()));
                }
            }
            Ok(())
        });
    }
}

#[test]
fn a_day_of_faults_loses_no_push_and_readiness_agrees_with_clients() {
    let time = Duration::from_secs(size(0, 20 * 60));
    let faults = size(&FAULTS[..SHORT_FAULTS], &FAULTS[..]);
    let mut machines = Machines::start();
    let mut clients = ReadinessClients::start(&machines.rig.clients());
    let (began, mut injected) = (Instant::now(), BTreeMap::new());
    while injected.is_empty() || began.elapsed() < time {
        let mut round = faults.to_vec();
        machines.dice.shuffle(&mut round);
        for fault in round {
            machines.inject(fault, &clients);
            *injected.entry(fault).or_insert(0) += 1;
        }
    }
    let (found, lasted) = (clients.stop(), began.elapsed());
    let rig = &machines.rig;
    rig.wait_until_equal();
    let verdicts: Vec<_> =
        rig.clients().iter().map(|client| clients.journal().verify_until_available(client, 4)).collect();
    report(
        "day",
        &format!(
            "{} nodes for {lasted:.0?}, {injected:?}; {}; at the end: {}",
            rig.count(),
            summary(&found),
            verdicts[0]
        ),
    );
    verdicts.iter().for_each(|verdict| verdict.assert_intact(String::new));
    rig.assert_no_panics();
    assert!(found.successes > 0, "no push succeeded, so the test checked nothing");
    assert!(longest(&found) < MAX_DISAGREEMENT, "/readyz was wrong for {:?}", longest(&found));
}

fn longest(found: &Comparison) -> Duration {
    found.disagreements.iter().map(|disagreement| disagreement.duration).max().unwrap_or_default()
}

/// Describes the results, with a line for each disagreement.
fn summary(found: &Comparison) -> String {
    let Comparison { attempts, successes, changes, contradictions, disagreements } = found;
    let percent = 100.0 * *contradictions as f64 / (*attempts).max(1) as f64;
    let lines: String = disagreements.iter().map(|disagreement| format!("\n      {disagreement}")).collect();
    format!(
        "{successes} of {attempts} pushes with a pull worked; /readyz disagreed with {contradictions} of them \
         ({percent:.2} %), {} times, for {:.1?} or more, and changed during {changes}{lines}\n    ",
        disagreements.len(),
        longest(found)
    )
}
