//! Clients that pull one blob from many nodes at once and check its digest.

use std::process::Stdio;

use anyhow::{Context, ensure};
use proto::digest::{Algorithm, Digest, Hasher};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::shoal::{Node, NodePlacement, REPOSITORY, curl};
use crate::content::BlobSource;

/// Timeout of one pull, in seconds.
const PULL_TIMEOUT_SECONDS: &str = "900";
/// Number of bytes that are read at once.
const CHUNK_SIZE: usize = 64 << 10;

/// Client, with the registry that it uses.
#[derive(Clone, Debug)]
pub struct Client {
    pub place: NodePlacement,
    /// URL of the registry, as seen from `place`.
    pub url: String,
}

impl Client {
    /// Creates a client in the same place as `node`.
    pub fn beside(node: &Node) -> Self {
        Self { place: node.place.clone(), url: node.url() }
    }

    /// Pushes a blob of `size` bytes and returns its path. `user`: name and password.
    ///
    /// # Errors
    /// The output of the `load` tool, if it fails.
    pub async fn push(&self, user: Option<String>, size: u64) -> anyhow::Result<String> {
        self.load(user, &["--count", "1", "blob-get", "--size", &size.to_string()]).await?;
        Ok(format!("/v2/{REPOSITORY}/blobs/{}", BlobSource::new(size).blob(0).digest))
    }

    /// Runs the `load` tool, which must lie beside this program. Returns its report.
    ///
    /// # Errors
    /// The output of the tool, if it fails.
    pub async fn load(&self, user: Option<String>, arguments: &[&str]) -> anyhow::Result<serde_json::Value> {
        let load = std::env::current_exe()?.with_file_name("load");
        let (program, before) = self.place.command_prefix(&load.display().to_string());
        let mut command = std::process::Command::new(program);
        command.args(before).args(["--json", "--url", &self.url, "--repository", REPOSITORY]).args(arguments);
        command.envs(user.map(|user| ("LOAD_USER", user)));
        let output = tokio::task::spawn_blocking(move || command.output()).await?.context("the load tool")?;
        ensure!(output.status.success(), "load: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Starts to pull `path`. The process is killed when it is dropped.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start_pull(&self, path: &str) -> anyhow::Result<Child> {
        let curl = curl(&self.place, &["-sf", "-m", PULL_TIMEOUT_SECONDS, &format!("{}{path}", self.url)]);
        Command::from(curl).stdout(Stdio::piped()).kill_on_drop(true).spawn().context("curl")
    }
}

/// Lets all `clients` pull the blob at `path` at once. Returns the seconds that each of them took.
///
/// # Errors
/// A client gets anything but the blob.
pub async fn pull(clients: &[Client], path: &str) -> anyhow::Result<Vec<f64>> {
    let begin = Instant::now();
    let mut pulling = JoinSet::new();
    for client in clients {
        let client = client.start_pull(path)?;
        pulling.spawn(async move { anyhow::Ok((read_digest(client).await?, begin.elapsed().as_secs_f64())) });
    }
    let mut times = Vec::new();
    while let Some(pulled) = pulling.join_next().await {
        let (digest, time) = pulled??;
        ensure!(path.ends_with(&digest.to_string()), "the pull of {path} returned other bytes: {digest}");
        times.push(time);
    }
    Ok(times)
}

/// Returns the digest of everything that curl prints. Fails if the server refuses the request or ends it early.
async fn read_digest(mut client: Child) -> anyhow::Result<Digest> {
    let mut output = client.stdout.take().context("no output")?;
    let (mut hasher, mut part) = (Hasher::new(Algorithm::Sha256), vec![0; CHUNK_SIZE]);
    loop {
        match output.read(&mut part).await? {
            0 => break,
            length => hasher.update(&part[..length]),
        }
    }
    let status = client.wait().await?;
    ensure!(status.success(), "a pull failed: curl ended with {status}");
    Ok(hasher.finish())
}
