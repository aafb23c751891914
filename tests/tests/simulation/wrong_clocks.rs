//! Runs in which a minority of the voters has wrong clocks, among the other faults.

use std::sync::Arc;

use cluster_core::majority_time::MAX_DIFFERENCE_MS;

use super::invariants::{liveness, time_follows_majority};
use super::run::Driver;

/// Errors of clocks in seconds: none, around the allowed difference, and up to a clock that shows 1970.
const ERRORS: [i64; 10] =
    [0, 25, 35, 3_600, 400 * 86_400, 400 * 86_400, -35, -3_600, -400 * 86_400, -60 * 365 * 86_400];

impl Driver {
    pub(crate) async fn faults_with_wrong_clocks(&mut self, millis: u64) {
        let world = Arc::clone(&self.world);
        // The first node leads at the start.
        self.wrong_clocks =
            if world.all().len() < 5 { vec![1] } else { vec![1, world.random.pick(&[2, 3, 4, 5])] };
        self.set_wrong_clock(1);
        self.faults(millis).await;
        if !self.has_no_violation() || !self.end_faults(&world.all()).await || !liveness::writes(&world).await
        {
            return;
        }
        let is_right =
            |node: u64| world.nodes()[&node].clock_error_ms.unsigned_abs() <= MAX_DIFFERENCE_MS + 5000;
        liveness::until(
            &world,
            "a node with a right clock leads, at the true time",
            liveness::CONVERGENCE_TIMEOUT,
            async || {
                let Some(leader) = liveness::leader(&world) else { return false };
                let log_ms = leader.tick().await.ok().and_then(|()| leader.applied_log_time().ok());
                leader.leader().is_some_and(|node| is_right(node.get()))
                    && log_ms.is_some_and(|log_ms| log_ms + MAX_DIFFERENCE_MS + 5000 >= world.true_time_ms())
            },
        )
        .await;
        time_follows_majority::check(&world);
        self.wrong_clocks.clear();
        world.nodes().values_mut().for_each(|node| node.clock_error_ms = 0);
    }

    pub(crate) fn set_wrong_clock(&self, node: u64) {
        let error_ms = self.world.random.pick(&ERRORS) * 1000;
        let leads = liveness::leader(&self.world)
            .and_then(|leader| leader.leader())
            .is_some_and(|leader| leader.get() == node);
        self.world.count(
            "leaders with a clock ahead",
            u64::from(leads && error_ms > MAX_DIFFERENCE_MS.cast_signed()),
        );
        if let Some(node) = self.world.nodes().get_mut(&node) {
            node.clock_error_ms = error_ms;
        }
    }
}
