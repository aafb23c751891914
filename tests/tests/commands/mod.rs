//! Tests the `shoal` command as users run it: they log in once, then use other commands, and sometimes type wrong
//! input.

mod access;
mod advice;
mod compatibility;
mod input;
mod login;
mod restore;
mod scan;
mod settings;
mod spellings;
mod teams;

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use tests::server::shoal_binary;
use tests::{Server, ServerOptions};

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

    /// Runs a command that must succeed, and has no spaces in its arguments. Returns both outputs, the error's last.
    pub(crate) fn say(&self, line: &str) -> String {
        let output = self.run(&line.split_whitespace().collect::<Vec<_>>());
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "shoal {line}: {said}");
        said
    }

    /// Runs a command on a terminal, and types `answer`. Returns what the terminal shows.
    pub(crate) fn screen(&self, answer: &str, command: &str) -> String {
        let command = format!("{} {command}", shoal_binary().display());
        let mut terminal = Command::new("/usr/bin/script");
        terminal.args(["--quiet", "--flush", "--command", &command, "/dev/null"]);
        terminal.env_clear().env("HOME", self.home()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut terminal = terminal.spawn().expect("script opens a terminal");
        // The terminal is closed when its input ends.
        let mut input = terminal.stdin.take().expect("its input");
        input.write_all(answer.as_bytes()).expect("typed");
        let mut screen = String::new();
        terminal.stdout.take().expect("its output").read_to_string(&mut screen).expect("text");
        terminal.wait().expect("the end");
        screen
    }
}

/// Returns the options of a node that may connect to servers on this machine.
fn with_loopback() -> ServerOptions {
    let mut options = ServerOptions::default();
    tests::issuer::allow_loopback(&mut options);
    options
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}
