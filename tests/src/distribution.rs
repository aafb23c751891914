//! Another registry for comparison and as an upstream: distribution, from Debian's package docker-registry.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::cluster::free_port;
use crate::content::{media_type, sha256};
use crate::http::Client;
use crate::process::Daemon;
use crate::registry::Image;
use crate::sandbox::program_path;
use crate::wait::wait_for;

const START_TIMEOUT: Duration = Duration::from_secs(20);
/// htpasswd line for `user` with the password `secret`.
pub(crate) const USERS: &str = "user:$2b$05$lr50gU1GJMc38uLt99BtZ.yFRslki3lUUnWcF0OTnExyxSx6QYpkm\n";

/// Running registry. Dropping it stops the process.
#[derive(Debug)]
pub struct Distribution {
    host: String,
    daemon: Daemon,
    directory: TempDir,
    needs_login: bool,
}

impl Distribution {
    /// Starts a registry that is open to everyone, or with `needs_login` only to `user` with the password `secret`.
    pub fn start(needs_login: bool) -> Self {
        let directory = TempDir::with_prefix("distribution-").expect("a folder");
        let host = format!("127.0.0.1:{}", free_port());
        let place = directory.path().display();
        let auth = format!("auth: {{htpasswd: {{realm: test, path: {place}/users}}}}\n");
        let configuration = format!(
            "version: 0.1\nlog: {{level: info, accesslog: {{disabled: false}}}}\n\
             storage: {{filesystem: {{rootdirectory: {place}/data}}, delete: {{enabled: true}}}}\n\
             http: {{addr: \"{host}\"}}\n{}",
            if needs_login { &auth } else { "" }
        );
        fs::write(directory.path().join("users"), USERS).expect("a file");
        fs::write(directory.path().join("config.yml"), configuration).expect("a file");
        let daemon = launch(&directory);
        let registry = Self { host, daemon, directory, needs_login };
        registry.wait();
        registry
    }

    fn wait(&self) {
        wait_for("docker-registry to answer", START_TIMEOUT, || {
            let answer = self.client().get("/v2/").try_send().map_err(|error| error.to_string())?;
            if answer.status == 200 { Ok(()) } else { Err(self.daemon.tail()) }
        });
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns a client that may use the registry.
    pub fn client(&self) -> Client {
        if self.needs_login {
            Client::basic(&self.host, "user", "secret")
        } else {
            Client::anonymous(&self.host)
        }
    }

    /// Pushes a blob with one PUT. In this registry, the upload URL already has a query, so the digest is appended with
    /// `&`.
    pub fn push_blob(&self, repository: &str, bytes: &[u8]) {
        let client = self.client();
        let begun = client.post(format!("/v2/{repository}/blobs/uploads/")).send();
        let location = begun.header("location").unwrap_or_default();
        let target = location.split_once(&self.host).map_or(location, |(_, target)| target);
        let done = client.put(format!("{target}&digest={}", sha256(bytes))).body(bytes).send();
        done.assert_status(201);
    }

    /// Pushes a new image.
    pub fn push_image(&self, repository: &str, tag: &str) -> Image {
        let image = Image::new(repository);
        self.push_blob(repository, &image.layer);
        self.push_blob(repository, &image.config);
        let put = self.client().put_manifest(repository, tag, media_type::IMAGE, &image.manifest);
        put.assert_status(201);
        image
    }

    fn log(&self) -> PathBuf {
        self.directory.path().join("log")
    }

    /// Returns the number of requests in the log that begin with `what`, such as `GET /v2/app/blobs/`.
    pub fn request_count(&self, what: &str) -> usize {
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        log.lines().filter(|line| line.contains(&format!("\"{what}"))).count()
    }

    /// Kills the process. [`Distribution::restart`] starts it again with the same data.
    pub fn kill(&mut self) {
        self.daemon.kill();
    }

    /// Starts the registry again, with the same data.
    pub fn restart(&mut self) {
        self.daemon = launch(&self.directory);
        self.wait();
    }
}

fn launch(directory: &TempDir) -> Daemon {
    let mut command = Command::new(program_path("docker-registry"));
    command.arg("serve").arg(directory.path().join("config.yml")).env("OTEL_TRACES_EXPORTER", "none");
    let log = directory.path().join("log");
    Daemon::spawn(&mut command, &log, &log).expect("docker-registry starts")
}
