//! Runs the official suite for the development version of the specification, with and without a required login.
//! `tests/install` builds it as the program `conformance`.
//!
//! Tests with images whose layers were never pushed stay disabled, which is the default. Shoal refuses such images,
//! because a manifest that it accepts can always be pulled completely.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::process::{CommandResult, run_command};
use tests::sandbox::Sandbox;
use tests::{Server, ServerOptions};

use crate::conformance::server;

/// Longest time for the whole suite, on a busy machine.
const SUITE_TIMEOUT: Duration = Duration::from_secs(300);

/// Minimum number of results of a complete run. A run that a wrong configuration cut short has fewer.
const MIN_RESULTS: usize = 500;

fn suite(sandbox: &Sandbox, repository: &str, results: &Path) -> Command {
    let mut command = sandbox.command("conformance");
    command.env("OCI_REGISTRY", sandbox.host()).env("OCI_TLS", "disabled");
    command.env("OCI_USERNAME", sandbox.user()).env("OCI_PASSWORD", sandbox.password());
    command.env("OCI_REPO1", format!("{repository}/one")).env("OCI_REPO2", format!("{repository}/two"));
    command.env("OCI_VERSION", "dev");
    command.env("OCI_RESULTS_DIR", results);
    command
}

/// Returns the lines `NAME: STATUS` of the program's output.
fn results(finished: &CommandResult) -> Vec<(String, String)> {
    let text = finished.text();
    let lines = text.lines().filter_map(|line| line.trim().rsplit_once(": "));
    let lines = lines.filter(|(name, _)| name.starts_with("OCI Conformance Test"));
    lines.map(|(name, status)| (name.to_owned(), status.to_owned())).collect()
}

/// Runs the whole suite on a registry that requires a login, in repositories below `repository`.
///
/// # Panics
/// If a test failed, or was skipped without being in [`may_be_skipped`].
pub(crate) fn assert_passes(sandbox: &Sandbox, repository: &str) {
    let other = not_passed(sandbox, repository);
    let wrong: Vec<_> = other.iter().filter(|result| !may_be_skipped(result)).collect();
    assert!(wrong.is_empty(), "{repository}: {wrong:#?}");
}

/// Runs the whole suite. Returns the tests that did not pass, except the disabled ones.
fn not_passed(sandbox: &Sandbox, repository: &str) -> Vec<(String, String)> {
    let folder = sandbox.path("results");
    let finished =
        run_command(&mut suite(sandbox, repository, &folder), b"", SUITE_TIMEOUT).expect("the suite ends");
    let results = results(&finished);
    assert!(results.len() >= MIN_RESULTS, "only {} results\n{}", results.len(), finished.all_output());
    assert!(finished.status.success(), "{}\n{}", finished.status, finished.stderr);
    // The program also exits with success if it could not read its configuration. Then it writes no reports.
    for file in ["results.yaml", "junit.xml", "report.html"] {
        // Read as bytes, because a report is not always valid UTF-8.
        let report = std::fs::read(folder.join(file)).expect("a report");
        assert!(!report.is_empty(), "{file} is empty");
    }
    results
        .into_iter()
        .filter(|(name, status)| status != "Pass" && !(status == "Disabled" && name.contains("/sparse")))
        .collect()
}

#[test]
fn the_official_suite_passes_whole_on_an_open_registry() {
    let server = Server::start(ServerOptions { anonymous_pull: true, ..ServerOptions::default() });
    let other = not_passed(&Sandbox::new(&server), "conformance");
    assert!(other.is_empty(), "{other:#?}");
}

/// With a required login, only a mount without a source may be skipped. The suite's token is not valid for the
/// repository that has the blob, so the registry must not reveal the blob.
fn may_be_skipped((name, status): &(String, String)) -> bool {
    status == "Skip" && name.ends_with("/mount anonymous/blob-mount-anonymous")
}

#[test]
fn the_official_suite_passes_on_a_closed_registry() {
    assert_passes(&Sandbox::new(&server()), "conformance");
}

#[test]
fn the_official_suite_fails_when_the_registry_refuses_it() {
    let server = server();
    let stranger = Sandbox::with_password(&server, "not the password");
    let mut command = suite(&stranger, "conformance", &stranger.path("results"));
    // This test proves that the suite really reaches the registry. A part of the suite is enough. With a part, the
    // suite cannot write its reports and exits with success, so check only its results.
    let finished =
        run_command(command.env("OCI_FILTER_TEST", "OCI Conformance Test/empty"), b"", SUITE_TIMEOUT);
    let finished = finished.expect("the suite ends");
    let results = results(&finished);
    assert!(results.iter().any(|(_, status)| status == "FAIL"), "{}", finished.all_output());
    assert!(results.iter().all(|(_, status)| status != "Pass"), "{}", finished.all_output());
}
