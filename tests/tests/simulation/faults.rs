//! Chooses and injects the faults of a run.

use std::sync::Arc;

use cluster::Role;
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::record::NodeState;

use super::invariants::liveness;
use super::random::Random;
use super::run::Driver;
use super::world::node_id;

/// A fault, or a change of the cluster.
#[derive(Clone, Copy)]
enum Fault {
    Crash,
    CrashLeader,
    CrashAll,
    /// The power fails at a write or sync.
    CutAtWrite,
    FailingSync,
    Isolate,
    OneWay,
    /// Restores all links.
    Mend,
    /// The clock of one node jumps.
    Clock,
    /// All clocks jump forward by hours.
    Hours,
    /// Changes the speed of all disks.
    Slowness,
    /// Changes the delay and loss of messages.
    Weather,
    LostBlobs,
    Join,
    Drain,
    /// One clock of a fixed minority is set, to any time.
    MinorityClock,
    /// All clocks return to the true time, and an operator sets the log time back.
    Rewind,
}

/// Relative frequency of each fault in a run with all of them.
const FAULTS: [(Fault, usize); 15] = [
    (Fault::Crash, 2),
    (Fault::CrashLeader, 1),
    (Fault::CrashAll, 1),
    (Fault::CutAtWrite, 3),
    (Fault::FailingSync, 1),
    (Fault::Isolate, 1),
    (Fault::OneWay, 1),
    (Fault::Clock, 2),
    (Fault::Hours, 1),
    (Fault::Slowness, 1),
    (Fault::Weather, 1),
    (Fault::LostBlobs, 1),
    (Fault::Join, 1),
    (Fault::Drain, 1),
    (Fault::Rewind, 1),
];

/// Chooses the kinds of faults for one run. With only some kinds, these are more frequent and occur together, which is
/// rare in runs with all kinds (Groce et al., "Swarm Testing", ISSTA 2012).
fn kinds(random: &Random) -> Vec<Fault> {
    let share = random.pick(&[1000, 500, 250]);
    let some = FAULTS.into_iter().filter(|_| random.chance(share));
    let mut kinds: Vec<Fault> = some.flat_map(|(fault, often)| std::iter::repeat_n(fault, often)).collect();
    kinds.extend([Fault::Mend, Fault::Mend]);
    kinds
}

impl Driver {
    pub(crate) async fn faults(&mut self, millis: u64) {
        let world = Arc::clone(&self.world);
        let random = Arc::clone(&world.random);
        {
            let mut weather = world.network.conditions();
            weather.loss = random.pick(&[0, 0, 10, 50, 150]);
            weather.twice = random.pick(&[0, 20, 100]);
            weather.delay = random.pick(&[1, 5, 20, 80]);
        }
        *world.slowness.lock() = random.pick(&[1, 2, 10, 40]);
        let mut kinds = kinds(&random);
        if !self.wrong_clocks.is_empty() {
            // These would change which clocks are the majority.
            kinds.retain(|kind| {
                !matches!(kind, Fault::Clock | Fault::Hours | Fault::Rewind | Fault::Join | Fault::Drain)
            });
            kinds.extend(vec![Fault::MinorityClock; kinds.len() / 2]);
        }
        let between_us = random.pick(&[300_000, 1_500_000, 1_500_000, 3_000_000]);
        let until = world.elapsed_us() + millis * 1000;
        let mut next = world.elapsed_us();
        while world.elapsed_us() < until && self.has_no_violation() {
            if world.elapsed_us() >= next {
                let kind = random.pick(&kinds);
                self.fault(kind).await;
                next = world.elapsed_us() + random.below(between_us);
            }
            self.step().await;
        }
    }

    async fn fault(&mut self, kind: Fault) {
        let world = Arc::clone(&self.world);
        let random = Arc::clone(&world.random);
        let (all, up) = (world.all(), world.up());
        if up.is_empty() {
            return;
        }
        let one = random.pick(&up);
        world.add_to_trace(&[7, kind as u64, one]);
        match kind {
            Fault::Crash => self.crash_and_restart(one),
            Fault::CrashLeader => {
                let leads = |node: &&u64| {
                    world.metadata(**node).is_some_and(|metadata| metadata.status().role == Role::Leader)
                };
                if let Some(leader) = up.iter().find(leads) {
                    self.crash_and_restart(*leader);
                }
            }
            Fault::CrashAll if random.chance(300) => {
                world.count("power cuts of all", 1);
                up.iter().for_each(|node| self.crash_and_restart(*node));
            }
            Fault::CutAtWrite => world.disk(one).cut_soon(random.below(60)),
            Fault::FailingSync => {
                world.count("failing syncs", 1);
                world.disk(one).fail_next_sync();
            }
            Fault::Isolate => world.network.isolate(one, &all),
            Fault::OneWay => drop(world.network.conditions().cut.insert((one, random.pick(&all)))),
            Fault::Mend => world.network.conditions().cut.clear(),
            Fault::Clock => {
                let staged: Vec<u64> = world.staged.lock().values().flatten().copied().collect();
                let (one, seconds) = if staged.is_empty() {
                    (one, random.pick(&[1, 60, 3_600, 90_000, 400 * 86_400, -1, -3_600, -90_000]))
                } else {
                    // If a node has a staged copy, its clock jumps past the copy's deadline, where errors are most
                    // likely.
                    (random.pick(&staged), random.pick(&[7_300, 90_000]))
                };
                world.count("clock jumps", 1);
                world.jump_clock(one, seconds * 1000);
            }
            Fault::MinorityClock => self.set_wrong_clock(random.pick(&self.wrong_clocks)),
            Fault::Hours => {
                let hours = random.pick(&[2, 25, 25]);
                all.iter().for_each(|node| world.jump_clock(*node, hours * 3_600_000));
            }
            Fault::Rewind => self.rewind(one).await,
            Fault::Slowness => *world.slowness.lock() = random.pick(&[1, 5, 40, 200]),
            Fault::Weather => {
                let mut weather = world.network.conditions();
                weather.delay = random.pick(&[1, 10, 80, 300]);
                weather.loss = random.pick(&[0, 20, 200]);
            }
            Fault::LostBlobs if world.lost_disks.lock().is_empty() => {
                self.crash_and_restart(one);
                world.lose_blobs(one);
            }
            Fault::Join if self.next_node < 6 => drop(self.join().await),
            Fault::Drain => self.drain(one).await,
            Fault::CrashAll | Fault::LostBlobs | Fault::Join => {}
        }
    }

    async fn rewind(&self, id: u64) {
        let world = &self.world;
        world.all().iter().for_each(|node| world.jump_clock(*node, i64::MIN));
        let Some(metadata) = world.metadata(id) else { return };
        let response = metadata.propose(Command::RewindTime { to_ms: world.clock_ms(id) }).await;
        world.count("rewinds", u64::from(matches!(response, Ok(Response::Recounted { .. }))));
    }

    /// Drains one node. This happens at most once in a run.
    async fn drain(&mut self, id: u64) {
        if self.removing.is_some() || self.world.all().len() < 4 {
            return;
        }
        let Some(leader) = liveness::leader(&self.world) else { return };
        let state = NodeCommand::SetState { node: node_id(id), state: NodeState::Draining };
        if leader.propose(Command::Node(Box::new(state))).await.is_ok() {
            self.removing = Some(id);
        }
    }
}
