//! Tests the `shoal` command as users run it: they log in once, then use other commands, and sometimes type wrong
//! input.

mod access;
mod compatibility;
mod input;
mod login;
mod scan;
mod teams;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use tests::Server;
use tests::server::shoal_binary;

/// A user with a separate home directory and no settings in the environment.
pub(crate) struct TestUser {
    home: tempfile::TempDir,
}

impl TestUser {
    pub(crate) fn new() -> Self {
        Self { home: tempfile::tempdir().expect("a directory") }
    }

    /// Creates a user who is logged in as root.
    pub(crate) fn root_of(node: &Server) -> Self {
        let person = Self::new();
        let password = person.file("password", node.password());
        person.run_ok(&["login", &node.url(), "--password-file", &password]);
        person
    }

    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// Writes `text` to a file and returns its path.
    pub(crate) fn file(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    pub(crate) fn logins(&self) -> PathBuf {
        self.home.path().join(".config/shoal/contexts.json")
    }

    /// Returns the command, without a terminal.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(shoal_binary());
        command.args(arguments).env_clear().env("HOME", self.home.path()).stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("shoal")
    }

    /// Runs a command that must succeed. Returns its standard output.
    pub(crate) fn run_ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "shoal {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs a command that must fail with a one-line error. Returns the exit code and the error.
    pub(crate) fn refused(&self, arguments: &[&str]) -> (Option<i32>, String) {
        let output = self.run(arguments);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success(), "shoal {arguments:?} was not refused");
        assert_eq!(said.lines().count(), 1, "shoal {arguments:?}: {said}");
        (output.status.code(), said)
    }
}
