//! Runs the commands of the README, the tour and the guide to production as a new user does: pastes each block into a
//! terminal, in the order of the page.
//!
//! These things are replaced: the release build by the tested program, rustup's installer by a script that finds it,
//! Debian's package lists by the installed packages, and Docker Hub and osv.dev by servers on this machine.
//! A block passes if each of its lines ends with exit code 0.

mod docker;
mod internet;
mod markdown;
mod production;
mod terminal;
mod user;

use std::time::Duration;

use tests::machine::run_on_machine_copy;

use docker::Docker;
use internet::{Internet, run_script};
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
fn the_tour_works_after_the_start_of_the_readme() {
    run_on_machine_copy(PAGE_TIMEOUT, || {
        let docker = Docker::start();
        let internet = Internet::start("lo", &docker.hub, &[]);
        run_script(&internet.connect_script());
        let mut user = User::new();
        user.follow("README.md", Some("Three nodes"));
        user.follow("docs/guides/tour.md", None);
    });
}
