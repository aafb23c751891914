//! Tests three nodes under failures of processes and disks: kills, power failures, failed fsyncs, full disks and
//! changed bytes. Afterwards, every acknowledged push must be readable through every node.
//!
//! Each test covers one row of the failure table and prints its results. By default the tests are short;
//! `SHOAL_TEST_FULL=1` uses the sizes of the table. They need root for loop devices, strace and memory limits.

mod damage;
mod fsync;
mod full_disk;
mod kill;
mod leader;
mod memory;
mod power;
mod rig;
mod slow_disk;
mod soak;
mod wiped;

use std::io::Write;
use std::time::Duration;

/// Returns the size of a test: `ordinary` by default, `full` with `SHOAL_TEST_FULL=1`.
fn size(ordinary: usize, full: usize) -> usize {
    if tests::registry::is_full_run() { full } else { ordinary }
}

/// Prints a result, also when the test passes.
fn report(row: &str, figure: &str) {
    // Not `eprintln!`, because the test runner captures its output.
    let _ = writeln!(std::io::stderr(), "    {row}: {figure}");
}

/// Formats the median, the 99th percentile and the maximum of some times.
fn time_summary(times: &[Duration]) -> String {
    let mut times = times.to_vec();
    times.sort();
    let at = |part: usize| times.get((times.len() * part / 100).min(times.len() - 1));
    match (at(50), at(99), times.last()) {
        (Some(median), Some(late), Some(most)) => {
            format!("p50 {median:.2?}, p99 {late:.2?}, max {most:.2?} of {}", times.len())
        }
        _ => "none".to_owned(),
    }
}
