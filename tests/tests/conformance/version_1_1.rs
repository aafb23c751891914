//! Runs the suite for specification 1.1.1: all four categories, with a login, and with mounts that name no source.
//! `tests/install` builds it as the program `conformance-1.1`.
//!
//! Some tests exclude each other, so every run skips those in [`SKIPPED_TESTS`]. No other test may be skipped.

use std::fs;
use std::process::Command;
use std::time::Duration;

use tests::process::{CommandResult, run_command};
use tests::sandbox::Sandbox;

use crate::conformance::server;

/// Longest time for the whole suite, on a busy machine.
const SUITE_TIMEOUT: Duration = Duration::from_secs(300);

/// Number of tests in the suite.
const TEST_COUNT: usize = 79;

/// Endings of the names of the tests that this run skips.
const SKIPPED_TESTS: [&str; 4] = [
    // Alternatives to pushing the test data. They only read a variable and check nothing.
    "Pull Setup Get tag name from environment",
    "Content Discovery Setup Populate registry with test tags (no push)",
    // For registries that do not mount an existing blob. `oci/mounts.rs` tests mounts of missing blobs.
    "Cross-mounting of nonexistent blob should yield session id",
    // For registries that do not mount without a source. This run checks that such a mount returns 201.
    "Cross-mounting without from, and automatic content discovery disabled should return a 202",
];

fn suite(sandbox: &Sandbox, repository: &str) -> Command {
    let mut command = sandbox.command("conformance-1.1");
    command.env("OCI_ROOT_URL", format!("http://{}", sandbox.host()));
    command.env("OCI_USERNAME", sandbox.user()).env("OCI_PASSWORD", sandbox.password());
    command.env("OCI_NAMESPACE", format!("{repository}/one"));
    command.env("OCI_CROSSMOUNT_NAMESPACE", format!("{repository}/two"));
    for category in ["PULL", "PUSH", "CONTENT_DISCOVERY", "CONTENT_MANAGEMENT"] {
        command.env(format!("OCI_TEST_{category}"), "1");
    }
    command.env("OCI_AUTOMATIC_CROSSMOUNT", "1").env("OCI_REPORT_DIR", sandbox.path("work"));
    command
}

fn run(sandbox: &Sandbox, repository: &str) -> CommandResult {
    run_command(&mut suite(sandbox, repository), b"", SUITE_TIMEOUT).expect("the suite ends")
}

/// Reads the name and status of each test from the report.
fn results(sandbox: &Sandbox) -> Vec<(String, String)> {
    let report = fs::read_to_string(sandbox.path("work/junit.xml")).expect("a report");
    let checks = report.split("<testcase name=\"[It] ").skip(1).map(|rest| {
        let attribute = |after: &str| Some(rest.split_once(after)?.1.split_once('"')?.0.to_owned());
        let name = rest.split_once('"').map(|(name, _)| name.to_owned());
        name.zip(attribute("status=\"")).expect("a name and a status")
    });
    checks.collect()
}

/// Runs the suite in repositories below `repository`.
///
/// # Panics
/// If a test failed, or was skipped without being in [`SKIPPED_TESTS`].
pub(crate) fn assert_passes(sandbox: &Sandbox, repository: &str) {
    let finished = run(sandbox, repository);
    assert!(finished.status.success(), "{}\n{}", finished.status, finished.all_output());
    let results = results(sandbox);
    assert_eq!(results.len(), TEST_COUNT, "{results:#?}");
    let other: Vec<_> = results.iter().filter(|(_, status)| status != "passed").collect();
    let allowed = |name: &str| SKIPPED_TESTS.iter().any(|excluded| name.ends_with(excluded));
    let wrong: Vec<_> = other.iter().filter(|(name, status)| status != "skipped" || !allowed(name)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}\n{}", finished.all_output());
    assert_eq!(other.len(), SKIPPED_TESTS.len(), "{other:#?}");
    assert!(sandbox.path("work/report.html").is_file(), "no report.html");
}

#[test]
fn the_older_suite_passes_all_that_does_not_exclude_each_other() {
    assert_passes(&Sandbox::new(&server()), "conformance");
}

#[test]
fn the_older_suite_fails_when_the_registry_refuses_it() {
    let server = server();
    let stranger = Sandbox::with_password(&server, "not the password");
    // This test proves that the suite really reaches the registry.
    assert!(!run(&stranger, "conformance").status.success());
    assert!(results(&stranger).iter().any(|(_, status)| status == "failed"));
}
