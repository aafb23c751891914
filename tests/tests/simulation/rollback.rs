//! Rolls the disk of a node back, mostly when that does the most harm: the other nodes with its last entries are down.

use std::sync::Arc;

use super::invariants::{acked_writes_stay, liveness, no_silent_divergence};
use super::run::Driver;
use super::world::node_id;

/// How long random faults follow the rollback, in milliseconds.
const FAULTS_MS: u64 = 3_000;

impl Driver {
    pub(crate) async fn roll_back_a_disk(&mut self) {
        let world = Arc::clone(&self.world);
        let (random, all) = (&world.random, world.all());
        let victim = random.pick(&all);
        self.run_for(300 + random.below(700)).await;
        let (copy, incarnation) = (world.disk(victim).copy(), world.receipt(victim).incarnation);
        let is_known = random.chance(250) && self.restart_and_register(victim).await;
        // With the victim, these nodes are a majority.
        let mut others: Vec<u64> = all.iter().copied().filter(|node| *node != victim).collect();
        others.rotate_left(random.below(all.len() as u64 - 1) as usize);
        let (behind, ahead) = others.split_at((all.len() - 1) / 2);
        behind.iter().for_each(|node| world.network.isolate(*node, &all));
        if random.chance(400)
            && let Some(leader) = liveness::leader(&world)
        {
            // The victim will forget this term, and may be elected in it again.
            leader.transfer_leadership(Some(node_id(victim))).await;
        }
        self.run_for(random.below(3000)).await;
        for node in ahead {
            match random.below(5) {
                0 => {}
                1 | 2 => world.network.isolate(*node, &all),
                _ => world.crash(*node),
            }
        }
        world.crash(victim);
        world.disk(victim).restore(copy);
        world.nodes().entry(victim).and_modify(|node| node.incarnation = incarnation);
        *world.may_diverge.lock() = !is_known;
        self.invariants.falls.forget(victim);
        world.count(if is_known { "copies known to be old" } else { "copies of running nodes" }, 1);
        world.network.conditions().cut.retain(|(from, to)| ahead.contains(from) || ahead.contains(to));
        world.start(victim, cluster::Start::Resume).await;
        self.run_for(random.below(4000)).await;
        if is_known {
            // By now its process has learnt of the later start from a voter, and has ended for good.
            world.crash(victim);
            self.end_faults(&others).await;
        } else {
            self.faults(random.pick(&[0, FAULTS_MS])).await;
            self.end_faults(&world.all()).await;
        }
        self.compare_states().await;
    }

    /// Restarts a node. Returns whether all nodes have recorded this start on their disks.
    async fn restart_and_register(&mut self, node: u64) -> bool {
        let world = Arc::clone(&self.world);
        world.crash(node);
        world.start(node, cluster::Start::Resume).await;
        let start = world.receipt(node);
        let registered_at = |other| {
            let reader = world.metadata(other)?.read_local().ok()?;
            Some(cluster_core::state::node::node(&reader, start.node).ok()??.incarnation)
        };
        let is_registered =
            async || world.all().into_iter().all(|other| registered_at(other) == Some(start.incarnation));
        let is_known =
            liveness::until(&world, "the start is registered", liveness::LEADER_TIMEOUT, is_registered).await;
        // The commit index reaches the disks within a second.
        self.run_for(1100).await;
        is_known
    }

    async fn compare_states(&mut self) {
        let world = Arc::clone(&self.world);
        self.run_for(1000).await;
        self.clients.shutdown().await;
        if liveness::writes(&world).await {
            // Skips to the next regular checkpoint.
            self.advance_clocks(1);
            liveness::writes(&world).await;
        }
        self.run_for(3000).await;
        no_silent_divergence::check_ready_nodes(&world).await;
        if let Some(reader) = liveness::leader(&world).and_then(|leader| leader.read_local().ok()) {
            acked_writes_stay::check(&world, &self.known, &reader);
        }
        for node in world.up().into_iter().filter_map(|node| world.metadata(node)) {
            let evidence = node.diverged().map(|diverged| diverged.to_string()).unwrap_or_default();
            world.count("nodes stopped by the leader's log", u64::from(evidence.contains("its log differs")));
            world.count("nodes stopped by a hash", u64::from(evidence.contains("another hash")));
            world.count("nodes stopped by a forgotten term", u64::from(evidence.contains("own election")));
            world.count("nodes that differ from the leader", u64::from(node.differs_from_leader()));
            world.count("nodes whose Raft crashed", u64::from(node.has_crashed()));
        }
    }

    async fn run_for(&mut self, millis: u64) {
        let end = self.world.elapsed_us() + millis * 1000;
        while self.world.elapsed_us() < end && self.has_no_violation() {
            self.step().await;
        }
    }
}
