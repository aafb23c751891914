//! Tests clusters with failures of the network, processes and clocks. Acknowledged writes must stay, reads must never
//! be stale, and work must continue where it can.
//!
//! Each test has its own network and cluster, and covers rows of the failure table. `SHOAL_TEST_FULL=1` runs them at
//! full size.

mod agreement;
mod blocked;
mod chaos;
mod churn;
mod clocks;
mod day;
mod dice;
mod far_behind;
mod flapping;
mod hole_punching;
pub(crate) mod lan;
mod nearby;
mod partitions;
mod pauses;
mod recipes;
mod regions;
mod rig;
mod rolling;
mod slow_edge;
mod zones;

use std::io::Write;

/// Returns the first value in a normal run, and the second one with `SHOAL_TEST_FULL=1`.
fn size<T>(ordinary: T, full: T) -> T {
    if tests::registry::is_full_run() { full } else { ordinary }
}

/// Prints results, even if the test passes.
fn report(row: &str, figures: &str) {
    // `eprintln!` would not do, because the test runner captures it.
    let _ = writeln!(std::io::stderr(), "    {row}: {figures}");
}
