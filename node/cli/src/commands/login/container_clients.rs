//! Passes a sign-in token to docker and podman, which store it like any password. helm, oras and crane read docker's
//! logins.

use std::io::{self, Write as _};
use std::process::{Command, Output, Stdio};

use crate::context::Password;
use crate::output::warn;
use crate::server_url::ServerUrl;

/// Returns the programs that are logged in now. One that is missing is left out, and one that fails gets a warning.
pub(super) fn log_in(url: &ServerUrl, user: &str, token: &Password) -> Vec<&'static str> {
    let is_logged_in = |program: &&str| {
        let reason = match run(program, url, user, token) {
            Ok(output) if output.status.success() => return true,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return false,
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        warn(&format!("warning: `{program} login` failed: {reason}"));
        false
    };
    ["docker", "podman"].into_iter().filter(is_logged_in).collect()
}

fn run(program: &str, url: &ServerUrl, user: &str, token: &Password) -> io::Result<Output> {
    let mut command = Command::new(program);
    command.args(["login", "--password-stdin", &format!("--username={user}")]);
    command.args((program == "podman" && !url.is_https()).then_some("--tls-verify=false")).arg(url.host());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    // A program that ends early says why in its output.
    let _ = child.stdin.take().map(|mut input| input.write_all(token.0.as_bytes()));
    child.wait_with_output()
}
