//! Runs the commands of the README and of `docs/how-to.md` as a new user does: pastes each block into a terminal, in
//! the order of the page.
//!
//! These things are replaced: the release build by the tested program, rustup's installer by a script that finds it,
//! Debian's package lists by the installed packages, and Docker Hub and osv.dev by servers on this machine, to which
//! nodes may connect. A block passes if each of its lines ends with exit code 0.

#![expect(clippy::print_stdout, reason = "cargo shows the time of each block if the test fails")]

mod docker;
mod markdown;
mod terminal;
mod user;

use std::fs;
use std::time::Duration;

use tests::machine::run_on_machine_copy;
use tests::server::workspace;

use docker::Docker;
use user::User;

/// Longest time for one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(600);

#[test]
fn the_readme_works_from_top_to_bottom() {
    run_on_machine_copy(PAGE_TIMEOUT, || {
        let _docker = Docker::start();
        // The next section contains the command that runs this test.
        User::new().follow("README.md", Some("Run the tests"));
    });
}

#[test]
fn the_frequent_tasks_work_after_the_start_of_the_readme() {
    run_on_machine_copy(PAGE_TIMEOUT, || {
        let docker = Docker::start();
        let _internet = docker.serve_as_internet();
        let mut user = User::new();
        user.follow("README.md", Some("Three nodes"));
        user.follow("docs/how-to.md", None);
    });
}

/// Returns the nginx configuration of a page, without comments and empty lines.
fn nginx_configuration(page: &str) -> Vec<String> {
    let text = fs::read_to_string(workspace().join(page)).expect("a page");
    let lines = text.lines().skip_while(|line| *line != "server {").take_while(|line| *line != "}");
    let lines = lines.filter_map(|line| line.split('#').next()).map(|line| line.trim_end().to_owned());
    lines.filter(|line| !line.is_empty()).collect()
}

#[test]
fn the_short_nginx_configuration_is_the_one_that_is_tested_with_large_layers() {
    let short = nginx_configuration("docs/how-to.md");
    assert!(short.len() > 10, "{short:?}");
    assert_eq!(short, nginx_configuration("docs/proxy.md"));
}
