//! Tests one node under failures: killed, without power, with a broken, full or damaged disk, and with hostile clients.
//!
//! Each test covers one row of the failure table and prints its results. By default the tests are short;
//! `SHOAL_TEST_FULL=1` uses the sizes of the table. They need root for loop devices and strace. Everything is mounted
//! below temporary directories.

mod boot;
mod damage;
mod drain;
mod file_damage;
mod fsync;
mod full_disk;
mod idle_clients;
mod kill;
mod memory;
mod node;
mod power;
mod readiness;
mod slow_clients;
mod torn;
mod torn_uploads;

use std::io::Write;

/// Returns the size of a test: `ordinary` by default, `full` with `SHOAL_TEST_FULL=1`.
fn size(ordinary: usize, full: usize) -> usize {
    if std::env::var_os("SHOAL_TEST_FULL").is_some_and(|value| value == "1") { full } else { ordinary }
}

/// Prints a result, also when the test passes.
fn report(row: &str, figure: &str) {
    // Not `eprintln!`, because the test runner captures its output.
    let _ = writeln!(std::io::stderr(), "    {row}: {figure}");
}
