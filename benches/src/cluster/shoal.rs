//! Runs nodes of Shoal as processes of one cluster, on loopback or in network namespaces. Reads their state with the
//! operator's commands.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tests::ServerOptions;
use tests::clock::use_cached_clock_file;
use tests::cluster::free_port;
use tokio::time::sleep;

use super::process::Process;
use super::{Bench, wait_for};
use crate::auth::{Credentials, Purpose, login};
use crate::client::Target;

/// Longest wait until a cluster reaches an expected state.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(300);
const PASSWORD: &str = "benchmark-password";
/// Repository for all pushes.
pub const REPOSITORY: &str = "bench/cluster";

/// Where and how a node runs.
#[derive(Clone, Debug)]
pub struct NodePlacement {
    /// Network namespace of the node and its clients. `None`: that of the machine.
    pub namespace: Option<String>,
    /// Address at which other nodes reach this one.
    pub address: Ipv4Addr,
    pub region: String,
    pub zone: String,
    /// Whether the node runs at the lowest priority, because it stands for a separate machine.
    pub low_priority: bool,
    /// File from which `libfaketime` reads the clock of the node. `None`: the clock of the machine.
    pub clock: Option<PathBuf>,
    /// Value of `--deltas`. `None`: the default.
    pub deltas: Option<&'static str>,
    /// Whether the node has a budget, so large that it only counts.
    pub is_metered: bool,
}

impl NodePlacement {
    /// Creates a place on loopback, in its own zone.
    pub fn local(index: usize) -> Self {
        let (region, zone) = ("local".to_owned(), format!("z{index}"));
        Self {
            namespace: None,
            address: Ipv4Addr::LOCALHOST,
            region,
            zone,
            low_priority: false,
            clock: None,
            deltas: None,
            is_metered: false,
        }
    }

    /// Returns the program and the first arguments that start `program` in this place.
    pub fn command_prefix(&self, program: &str) -> (PathBuf, Vec<String>) {
        match &self.namespace {
            None => (program.into(), Vec::new()),
            Some(name) => ("ip".into(), ["netns", "exec", name, program].map(str::to_owned).into()),
        }
    }
}

#[derive(Debug)]
pub struct Node {
    pub process: Process,
    pub place: NodePlacement,
    http: u16,
}

impl Node {
    /// URL for clients in the same namespace.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.http)
    }

    /// Returns the value of a metric without labels.
    ///
    /// # Errors
    /// The node does not respond, or lacks the metric.
    pub fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let arguments = ["-sf", "-u", &Cluster::user_and_password(), &format!("{}/metrics", self.url())];
        let metrics = String::from_utf8(curl(&self.place, &arguments).output()?.stdout)?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.with_context(|| format!("no metric {name}"))
    }

    /// Logs in and returns a target for requests to [`REPOSITORY`].
    ///
    /// # Errors
    /// The node is unreachable or refuses the login.
    pub async fn login(&self) -> anyhow::Result<Arc<Target>> {
        let credentials = Credentials::parse(&format!("root:{PASSWORD}")).map_err(anyhow::Error::msg)?;
        let purpose = Purpose::Repository(REPOSITORY.into());
        Ok(Arc::new(login(Target::new(&self.url())?, Some(&credentials), &purpose).await?))
    }
}

/// Nodes of one cluster, which the first one created.
#[derive(Debug)]
pub struct Cluster {
    /// Nodes in the order in which they joined.
    pub nodes: Vec<Node>,
    shoal: PathBuf,
    dir: PathBuf,
    password: PathBuf,
}

impl Cluster {
    /// Starts a cluster of one node at `place`, with its data below `dir`, which must not exist.
    ///
    /// # Errors
    /// The node does not start.
    pub async fn start(bench: &Bench, dir: &Path, place: NodePlacement) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir)?;
        // Nodes run in this directory, so paths must not be relative.
        let dir = &dir.canonicalize()?;
        let options = ServerOptions { password: PASSWORD.to_owned(), ..ServerOptions::default() };
        let password = options.write_password(dir)?;
        let mut cluster = Self { nodes: Vec::new(), shoal: bench.shoal.clone(), dir: dir.into(), password };
        cluster.add(place, None)?;
        cluster.wait_until_ready(0).await?;
        Ok(cluster)
    }

    /// Starts `count` full nodes on loopback, each in its own zone, and waits until the cluster has settled.
    ///
    /// # Errors
    /// A node does not start.
    pub async fn on_loopback(bench: &Bench, dir: &Path, count: usize) -> anyhow::Result<Self> {
        let mut cluster = Self::start(bench, dir, NodePlacement::local(0)).await?;
        cluster.join((1..count).map(NodePlacement::local).collect(), false).await?;
        cluster.wait_until_settled().await?;
        Ok(cluster)
    }

    /// Lets nodes join in parallel and waits until they serve. Edges never vote and are never homes of blobs.
    ///
    /// # Errors
    /// A node does not start.
    pub async fn join(&mut self, places: Vec<NodePlacement>, edge: bool) -> anyhow::Result<()> {
        let first = self.nodes.len();
        for place in places {
            let kind: &[&str] = if edge { &["--edge"] } else { &[] };
            let token = self.run_operator_command(&[&["token", "create"], kind].concat())?;
            self.add(place, Some(token.trim()))?;
        }
        for index in first..self.nodes.len() {
            self.wait_until_ready(index).await?;
        }
        Ok(())
    }

    fn add(&mut self, place: NodePlacement, token: Option<&str>) -> anyhow::Result<()> {
        let index = self.nodes.len();
        let (http, peer) = (free_port(), free_port());
        let mut options = ServerOptions {
            anonymous_pull: true,
            binary: Some(self.shoal.clone()),
            data: Some(self.dir.join(format!("node{index}"))),
            ..ServerOptions::default()
        };
        if let Some(name) = &place.namespace {
            options.wrapper.extend(["ip", "netns", "exec", name].map(str::to_owned));
        }
        if place.low_priority {
            options.wrapper.extend(["nice", "-n", "19"].map(str::to_owned));
        }
        let mut give = |name: &str, value: &str| options.arguments.extend([name, value].map(str::to_owned));
        give("--peer-listen", &format!("{}:{peer}", place.address));
        give("--region", &place.region);
        give("--zone", &place.zone);
        if let Some(deltas) = place.deltas {
            give("--deltas", deltas);
        }
        if place.is_metered {
            give("--wide-area-budget", "1TiB/month");
        }
        if let Some(token) = token {
            give("--join", token);
        }
        if let Some(clock) = &place.clock {
            use_cached_clock_file(&mut options, clock);
        }
        let mut command = options.command(&format!("127.0.0.1:{http}"), &self.dir);
        // A stop is measured as operators get it.
        command.env_remove("SHOAL_STOP_DELAY");
        let process = Process::start_command(command, self.dir.join(format!("node{index}.log")))?;
        self.nodes.push(Node { process, place, http });
        Ok(())
    }

    /// Waits until a node accepts writes.
    ///
    /// # Errors
    /// The node is not ready within [`CLUSTER_TIMEOUT`].
    pub async fn wait_until_ready(&self, index: usize) -> anyhow::Result<()> {
        let node = &self.nodes[index];
        let url = format!("{}/readyz", node.url());
        let ready = wait_for("a node to be ready", CLUSTER_TIMEOUT, async || {
            let mut curl = curl(&node.place, &["-sf", "-m", "2", "-o", "/dev/null", &url]);
            curl.status().ok().filter(std::process::ExitStatus::success)
        });
        ready.await.map(|_| ()).with_context(|| node.process.log_tail())
    }

    /// Waits until the cluster has a leader, its full number of voters, and all copies of its blobs.
    ///
    /// # Errors
    /// This takes longer than [`CLUSTER_TIMEOUT`].
    pub async fn wait_until_settled(&self) -> anyhow::Result<()> {
        let full = self.status(0).await?["zones"].as_u64().unwrap_or(0);
        let voters = match full.min(self.nodes.len() as u64) {
            0 => 1,
            few @ 1..=2 => few,
            3..=4 => 3,
            _ => 5,
        };
        let settled = wait_for("the cluster to settle", CLUSTER_TIMEOUT, async || {
            let status = self.status(0).await.ok()?;
            let done = status["voters"].as_u64() >= Some(voters)
                && status["leader"].is_string()
                && status["blobs_under_copied"] == 0;
            done.then_some(())
        });
        settled.await
    }

    /// Index of the leader, according to the node `witness`.
    ///
    /// # Errors
    /// There is no leader within [`CLUSTER_TIMEOUT`].
    pub async fn leader(&self, witness: usize) -> anyhow::Result<usize> {
        let leader = wait_for("a leader", CLUSTER_TIMEOUT, async || {
            Some(self.status(witness).await.ok()?["leader"].as_str()?.to_owned())
        });
        let leader = leader.await?;
        for index in 0..self.nodes.len() {
            if self.nodes[index].process.pid().is_some() && self.status(index).await?["node"] == *leader {
                return Ok(index);
            }
        }
        bail!("{leader} leads, but this program did not start it")
    }

    /// Processor time of all nodes since their start, in seconds.
    pub fn cpu_seconds(&self) -> f64 {
        self.nodes.iter().map(|node| node.process.cpu_seconds()).sum()
    }

    /// Id of a node.
    ///
    /// # Errors
    /// The node does not respond.
    pub async fn node_id(&self, index: usize) -> anyhow::Result<String> {
        let status = self.status(index).await?;
        Ok(status["node"].as_str().context("a status without the node")?.to_owned())
    }

    async fn status(&self, index: usize) -> anyhow::Result<serde_json::Value> {
        // Lets other tasks run between two blocking commands.
        sleep(Duration::from_millis(10)).await;
        let said = self.run_command_at(index, &["status", "--output", "json"])?;
        Ok(serde_json::from_str(&said)?)
    }

    /// Runs an operator's command at the first node and returns its output.
    ///
    /// # Errors
    /// The command fails.
    pub fn run_operator_command(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_command_at(0, arguments)
    }

    fn run_command_at(&self, index: usize, arguments: &[&str]) -> anyhow::Result<String> {
        let node = &self.nodes[index];
        let (program, before) = node.place.command_prefix(&self.shoal.display().to_string());
        let mut command = Command::new(program);
        command
            .args(before)
            .args(arguments)
            .args(["--url", &node.url(), "--password-file"])
            .arg(&self.password);
        let output = command.output()?;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// User and password, for curl and the `load` tool.
    pub fn user_and_password() -> String {
        format!("root:{PASSWORD}")
    }
}

/// Returns a curl command that runs in the same place as the node's clients.
pub fn curl(place: &NodePlacement, arguments: &[&str]) -> Command {
    let (program, before) = place.command_prefix("curl");
    let mut command = Command::new(program);
    command.args(before).args(arguments);
    command
}
