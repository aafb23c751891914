//! While a majority of the voters has right clocks, no entry is dated more than the allowed difference ahead.

use cluster_core::majority_time::MAX_DIFFERENCE_MS;

use crate::simulation::world::{MAX_CLOCK_OFFSET_MS, SimulatedCluster};

pub(crate) const NAME: &str = "time";

/// The log time never falls, so it shows each entry that was ahead.
pub(crate) fn check(world: &SimulatedCluster) {
    for node in world.up() {
        let log_ms = world.metadata(node).and_then(|metadata| metadata.applied_log_time().ok());
        let ahead_ms = log_ms.unwrap_or(0).saturating_sub(world.true_time_ms());
        if ahead_ms > MAX_CLOCK_OFFSET_MS + MAX_DIFFERENCE_MS {
            world.violated(NAME, format!("node {node} has an entry that is {ahead_ms} ms ahead"));
        }
    }
}
