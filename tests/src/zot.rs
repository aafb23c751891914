//! Another registry, with the referrers API: zot, which `tests/install` builds without its extensions.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::free_port;
use crate::distribution::USERS;
use crate::http::Client;
use crate::process::Daemon;
use crate::sandbox::program_path;
use crate::wait::wait_for;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Running registry. Dropping it stops the process.
#[derive(Debug)]
pub struct Zot {
    host: String,
    daemon: Daemon,
    directory: TempDir,
}

impl Zot {
    /// Starts a registry that is open to everyone.
    pub fn start() -> Self {
        Self::start_with(None)
    }

    /// With `access_control`, the registry has the login `user` with the password `secret`.
    pub fn start_with(access_control: Option<Value>) -> Self {
        let (directory, port) = (TempDir::with_prefix("zot-").expect("a folder"), free_port());
        let mut configuration = json!({
            "storage": {"rootDirectory": directory.path().join("data"), "gc": false},
            "http": {"address": "127.0.0.1", "port": port.to_string(), "compat": ["docker2s2"]},
            "log": {"level": "info"},
        });
        if let Some(access_control) = access_control {
            let users = directory.path().join("users");
            fs::write(&users, USERS).expect("a file");
            configuration["http"]["auth"] = json!({"htpasswd": {"path": users}});
            configuration["http"]["accessControl"] = access_control;
        }
        let (file, log) = (directory.path().join("config.json"), directory.path().join("log"));
        fs::write(&file, configuration.to_string()).expect("a file");
        let mut command = Command::new(program_path("zot"));
        let daemon = Daemon::spawn(command.arg("serve").arg(file), &log, &log).expect("zot starts");
        let zot = Self { host: format!("127.0.0.1:{port}"), daemon, directory };
        wait_for("zot to answer", START_TIMEOUT, || {
            let answer = zot.client().get("/v2/").try_send().map_err(|error| error.to_string())?;
            if answer.status == 200 { Ok(()) } else { Err(zot.daemon.tail()) }
        });
        zot
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn client(&self) -> Client {
        Client::anonymous(&self.host)
    }

    /// Returns the number of requests in the log that have downloaded a blob.
    pub fn blob_downloads(&self) -> usize {
        let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
        log.lines().filter(|line| line.contains(r#""method":"GET""#) && line.contains("/blobs/")).count()
    }

    pub fn kill(&mut self) {
        self.daemon.kill();
    }
}
