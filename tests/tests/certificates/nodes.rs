//! Nodes that serve HTTPS with certificates that the test does not know beforehand. Commands reach them by the cluster
//! key.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::namespace::address;
use tests::process::{CommandResult, Daemon, run_command};
use tests::server::{ROOT_PASSWORD, shoal_binary};
use tests::wait::wait_for;

/// The first `planned` nodes form a cluster. Node `place` listens on port 5000 of [`address`].
pub(crate) struct Nodes {
    running: Vec<Option<Daemon>>,
    planned: usize,
    /// Arguments of `shoal serve` from the next start on.
    pub(crate) arguments: Vec<String>,
    /// File with the authorities that the nodes trust.
    authority: Option<PathBuf>,
    directory: TempDir,
}

pub(crate) fn host(place: usize) -> String {
    format!("{}:5000", address(place))
}

impl Nodes {
    pub(crate) fn start(planned: usize, arguments: &[&str], authority: Option<&Path>) -> Self {
        let mut nodes = Self {
            running: Vec::new(),
            planned,
            arguments: arguments.iter().map(|text| (*text).to_owned()).collect(),
            authority: authority.map(Path::to_owned),
            directory: TempDir::with_prefix("shoal-tls-").expect("a directory"),
        };
        fs::write(nodes.file("key"), nodes.run(&["cluster", "key", "images"]).assert_success().stdout)
            .expect("a key");
        fs::write(nodes.file("password"), ROOT_PASSWORD).expect("a file");
        (0..planned).for_each(|place| nodes.spawn(place, &[]));
        (0..planned).for_each(|place| nodes.wait_until_ready(place));
        nodes
    }

    pub(crate) fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Starts a node, or restarts it, without waiting for it.
    pub(crate) fn spawn(&mut self, place: usize, more: &[&str]) {
        self.running.resize_with(self.running.len().max(place + 1), || None);
        self.kill(place);
        let peers: Vec<String> = (0..self.planned).map(|place| format!("{}:5001", address(place))).collect();
        let mut command = Command::new(shoal_binary());
        command.args(["serve", "--listen", &host(place), "--data-dir", &self.file(&format!("data-{place}"))]);
        command.args([
            "--name",
            &format!("node-{place}"),
            "--zone",
            &format!("z{place}"),
            "--peers",
            &peers.join(","),
        ]);
        if place < self.planned {
            command.args([
                "--cluster-key-file",
                &self.file("key"),
                "--root-password-file",
                &self.file("password"),
            ]);
        }
        command
            .args(&self.arguments)
            .args(more)
            .envs(self.authority.iter().map(|file| ("SSL_CERT_FILE", file)));
        let log = PathBuf::from(self.file(&format!("log-{place}")));
        self.running[place] = Some(Daemon::spawn(&mut command, &log, &log).expect("shoal starts"));
    }

    pub(crate) fn kill(&mut self, place: usize) {
        self.running[place].take().iter_mut().for_each(Daemon::kill);
    }

    /// Rotates the encryption keys of a cluster of one node, and restarts it with only the new key and no certificate.
    pub(crate) fn restart_with_only_a_new_key(&mut self) {
        self.shoal(0, &["encryption-key", "rotate"]).assert_success();
        self.kill(0);
        let keys = fs::read_to_string(self.file("data-0/secrets.keys")).expect("the keys");
        fs::write(self.file("data-0/secrets.keys"), keys.lines().last().expect("a key")).expect("written");
        fs::remove_file(self.file("data-0/tls.pem")).expect("removed");
        self.spawn(0, &[]);
        self.wait_until_ready(0);
    }

    pub(crate) fn wait_until_ready(&self, place: usize) {
        wait_for("the node to be ready", CLUSTER_TIMEOUT, || {
            let status = self.shoal(place, &["status", "--check"]);
            if status.status.success() { Ok(()) } else { Err(status.all_output()) }
        });
    }

    /// Returns what the node has printed and logged in all its starts.
    pub(crate) fn log(&self, place: usize) -> String {
        fs::read_to_string(self.file(&format!("log-{place}"))).unwrap_or_default()
    }

    pub(crate) fn wait_for_log(&self, place: usize, text: &str) {
        tests::wait_until(text, CLUSTER_TIMEOUT, || self.log(place).contains(text));
    }

    /// Runs `shoal` with a home of its own.
    pub(crate) fn run(&self, arguments: &[&str]) -> CommandResult {
        let mut command = Command::new(shoal_binary());
        command.args(arguments).env("XDG_CONFIG_HOME", self.file("config"));
        run_command(&mut command, b"", CLUSTER_TIMEOUT).expect("shoal runs")
    }

    /// Runs a command at a full node.
    pub(crate) fn shoal(&self, place: usize, arguments: &[&str]) -> CommandResult {
        let url = format!("https://{}", host(place));
        self.run(&[arguments, &["--url", &url, "--cluster-key-file", &self.file("key")]].concat())
    }

    /// Waits until `accepts` the JSON that a command prints.
    pub(crate) fn wait_for(
        &self,
        place: usize,
        arguments: &[&str],
        accepts: impl Fn(&Value) -> bool,
    ) -> Value {
        wait_for(&format!("another result of {arguments:?}"), 2 * CLUSTER_TIMEOUT, || {
            let result = self.shoal(place, &[arguments, &["-o", "json"]].concat());
            serde_json::from_slice(&result.stdout).ok().filter(&accepts).ok_or_else(|| result.all_output())
        })
    }

    /// Waits until the node has a certificate other than `old`, and no failure. Returns that certificate.
    pub(crate) fn new_certificate(&self, place: usize, old: &Value) -> Value {
        let is_new = |shown: &Value| {
            ![&Value::Null, old].contains(&&shown["certificate"]) && shown["failure"].is_null()
        };
        self.wait_for(place, &["certificate", "show"], is_new)["certificate"].take()
    }

    /// Waits until the node reports a failure with this text. Returns its whole report.
    pub(crate) fn failure(&self, place: usize, text: &str) -> Value {
        self.wait_for(place, &["certificate", "show"], |shown| {
            shown["failure"].as_str().is_some_and(|why| why.contains(text))
        })
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for (place, daemon) in self.running.iter().enumerate().filter(|_| std::thread::panicking()) {
            eprintln!("--- node {place}\n{}", daemon.as_ref().map(Daemon::tail).unwrap_or_default());
        }
    }
}
