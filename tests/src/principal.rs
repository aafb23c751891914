//! Creates accounts, users and policies with `shoal` commands.

use std::process::Output;

use crate::cluster::run_shoal;
use crate::content::unique_number;
use crate::http::Client;
use crate::server::Server;

/// Account that every cluster has from the start.
pub const DEFAULT_ACCOUNT: &str = "000000000000";

/// Returns an IAM policy with one `Allow` statement.
pub fn allow(action: &str, resource: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"{action}","Resource":"{resource}"}}}}"#
    )
}

/// Runs a command as the root user of `account`, who must have the password of the node's root.
fn run_as_root(node: &Server, account: &str, arguments: &[&str]) -> Output {
    let user = format!("{account}/root");
    run_shoal(node, &[arguments, &["--user", &user]].concat())
}

/// Runs a command that must succeed, and returns its standard output.
pub fn command_output(node: &Server, account: &str, arguments: &[&str]) -> String {
    let output = run_as_root(node, account, arguments);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "shoal {arguments:?}: {said}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a command that must fail, and returns its standard error.
pub fn command_error(node: &Server, account: &str, arguments: &[&str]) -> String {
    let output = run_as_root(node, account, arguments);
    assert!(!output.status.success(), "shoal {arguments:?} was not refused");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Writes `text` to a new file in the node's directory and returns its path. Tests that share a node never share a file.
pub fn write_file(node: &Server, name: &str, text: &str) -> String {
    let path = node.file(&format!("{}-{name}", unique_number()));
    if let Err(error) = std::fs::write(&path, text) {
        panic!("{}: {error}", path.display());
    }
    path.display().to_string()
}

/// Creates an account whose root user has the password of the node's root.
pub fn create_account(node: &Server, account: &str) {
    let password = write_file(node, "account-password", node.password());
    command_output(
        node,
        DEFAULT_ACCOUNT,
        &["account", "create", account, "--name", "other", "--root-password", &password],
    );
}

/// Creates a user with a password, and returns a client that logs in as this user.
pub fn create_user(node: &Server, account: &str, name: &str) -> Client {
    let password = format!("the password of {name}");
    let path = write_file(node, "user-password", &password);
    command_output(node, account, &["user", "create", name, "--new-password", &path]);
    Client::basic(node.host(), &format!("{account}/{name}"), &password)
}

/// Attaches a policy to `user/NAME`, `group/NAME` or `role/NAME`.
pub fn put_policy(node: &Server, account: &str, of: &str, name: &str, text: &str) {
    let path = write_file(node, "policy", text);
    command_output(node, account, &["policy", "put", name, "--of", of, "--file", &path]);
}
