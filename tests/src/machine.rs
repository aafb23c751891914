//! Runs a test on a copy of this machine (`tests/machine`), where it may change every file and use every port.

use std::env;
use std::process::Command;
use std::time::Duration;

use crate::process::run_command;
use crate::server::workspace;

/// Environment variable that is set for the test process on the copy.
const ON_COPY_VARIABLE: &str = "SHOAL_TEST_ON_COPY";

/// Runs `body` on a copy of this machine, in a second process of the same test.
pub fn run_on_machine_copy(limit: Duration, body: impl FnOnce()) {
    if env::var_os(ON_COPY_VARIABLE).is_some() {
        return body();
    }
    // The test runner names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test");
    let program = env::current_exe().expect("the path of this test program");
    let mut command = Command::new(workspace().join("tests/machine"));
    command
        .arg(program)
        .args(["--exact", test, "--nocapture"])
        .env(ON_COPY_VARIABLE, "1")
        .current_dir(workspace());
    let finished = run_command(&mut command, b"", limit).expect("tests/machine runs").assert_success();
    assert!(finished.text().contains("1 passed"), "there is no test {test}: {}", finished.all_output());
}
