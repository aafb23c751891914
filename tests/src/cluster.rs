//! Starts several `shoal serve` processes that form one cluster, each with its own data directory.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::{Command, Output};
use std::time::Duration;

use parking_lot::Mutex;

use crate::content::unique_number;
use crate::journal::random;
use crate::namespace;
use crate::server::{Server, ServerOptions, make_private, raise_open_files, shoal_binary};
use crate::wait::{try_wait_for, wait_for};

/// Longest time for the cluster to reach a state that a test waits for, on a busy machine.
pub const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Cluster {
    /// Nodes in the order in which they joined. The first one created the cluster.
    pub nodes: Vec<Server>,
}

impl Cluster {
    /// Starts `count` nodes in different zones, and waits until as many vote as should.
    pub fn start(count: usize) -> Self {
        Self::start_with(count, |_, _| {})
    }

    /// Like [`Cluster::start`], but calls `adjust` with the index and the options of each node before it starts.
    pub fn start_with(count: usize, adjust: impl Fn(usize, &mut ServerOptions)) -> Self {
        let start = |place, token: Option<&str>| {
            let mut options = options(place, token);
            adjust(place, &mut options);
            Server::start(options)
        };
        let mut cluster = Self { nodes: vec![start(0, None)] };
        while cluster.nodes.len() < count {
            // Some tests set the clocks ahead, so the token must be valid for long.
            let token = cluster.token(&["--ttl", "7d"]);
            cluster.nodes.push(start(cluster.nodes.len(), Some(&token)));
        }
        cluster.wait_for_voters(count.min(3) as u64);
        cluster
    }

    /// Like [`Cluster::start_with`], but gives each node its own IP address, [`namespace::address`], so that firewall
    /// rules can tell the nodes apart. Does not wait for the voters.
    pub fn start_with_own_addresses(count: usize, adapt: impl Fn(usize, &mut ServerOptions)) -> Self {
        let mut cluster = Self { nodes: Vec::new() };
        while cluster.nodes.len() < count {
            let place = cluster.nodes.len();
            let token = (place > 0).then(|| cluster.token(&[]));
            let mut options = options_at(namespace::address(place), place, token.as_deref());
            adapt(place, &mut options);
            cluster.nodes.push(Server::start(options));
        }
        cluster
    }

    /// Starts one more node with its own IP address.
    pub fn join_with_own_address(&mut self, token: &str) {
        let place = self.nodes.len();
        self.nodes.push(Server::start(options_at(namespace::address(place), place, Some(token))));
    }

    /// Waits until `voters` nodes vote.
    pub fn wait_for_voters(&mut self, voters: u64) {
        self.wait_for_status("the voters to settle", |status| {
            let found = status["voters"].as_u64();
            if found == Some(voters) { Ok(()) } else { Err(format!("{found:?} voters: {status:#}")) }
        });
    }

    /// Starts one more node, with a new token from the first running node.
    pub fn join(&mut self) -> &Server {
        let token = self.token(&[]);
        let node = Server::start(options(self.nodes.len(), Some(&token)));
        self.nodes.push(node);
        &self.nodes[self.nodes.len() - 1]
    }

    /// Starts an edge with additional arguments for `shoal serve`. The edge is not added to [`Cluster::nodes`].
    pub fn join_edge(&mut self, arguments: &[&str]) -> Server {
        let token = self.token(&["--edge"]);
        let mut options = options(self.nodes.len(), Some(&token));
        options.arguments.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        Server::start(options)
    }

    /// Starts an edge with an existing token. The edge is not added to [`Cluster::nodes`].
    pub fn join_edge_with_token(&self, token: &str) -> Server {
        Server::start(options(self.nodes.len(), Some(token)))
    }

    /// Starts one more node in another region.
    pub fn join_in(&mut self, region: &str) -> &Server {
        let token = self.token(&[]);
        let mut options = options(self.nodes.len(), Some(&token));
        options.arguments.extend(["--region".to_owned(), region.to_owned()]);
        self.nodes.push(Server::start(options));
        &self.nodes[self.nodes.len() - 1]
    }

    /// Deletes the data of the node at index `place`, and starts it again. It joins as a new node. The cluster still
    /// has the old one.
    pub fn restart_without_data(&mut self, place: usize) {
        self.nodes[place].kill();
        std::fs::remove_dir_all(self.nodes[place].data_dir()).expect("deleted");
        let token = self.token(&[]);
        let arguments = &mut self.nodes[place].options_mut().arguments;
        if let Some(flag) = arguments.iter().position(|argument| argument == "--join") {
            arguments.drain(flag..flag + 2);
        }
        arguments.extend(["--join".to_owned(), token]);
        self.nodes[place].restart();
    }

    /// Creates a join token with `shoal join-token create`. Retries while there is no leader.
    pub fn token(&mut self, arguments: &[&str]) -> String {
        wait_for("a token", CLUSTER_TIMEOUT, || {
            let answer = self.run_shoal(&[&["token", "create"], arguments].concat());
            let said = String::from_utf8_lossy(&answer.stderr).into_owned();
            let token = String::from_utf8_lossy(&answer.stdout).trim().to_owned();
            if answer.status.success() { Ok(token) } else { Err(said) }
        })
    }

    /// Runs a `shoal` command against the first running node.
    pub fn run_shoal(&mut self, arguments: &[&str]) -> Output {
        run_shoal(self.first_running(), arguments)
    }

    fn first_running(&mut self) -> &Server {
        self.nodes.iter_mut().find_map(|node| node.is_running().then_some(&*node)).expect("a node that runs")
    }

    /// Waits until `probe` accepts the status that the first running node reports.
    pub fn wait_for_status<T>(
        &mut self,
        what: &str,
        mut probe: impl FnMut(&serde_json::Value) -> Result<T, String>,
    ) -> T {
        wait_for(what, CLUSTER_TIMEOUT, || probe(&self.first_running().try_status()?))
    }

    /// Returns the index of the leader, as the first running node reports it.
    pub fn leader(&mut self) -> usize {
        let leader = self.wait_for_status("a leader", |status| {
            status["leader"].as_str().map(str::to_owned).ok_or_else(|| "none yet".to_owned())
        });
        let place = self.nodes.iter().position(|node| node_id(node).as_deref() == Some(&leader));
        match place {
            Some(place) => place,
            None => panic!("{leader} is the leader, but not a node of this cluster"),
        }
    }

    /// Transfers the leadership to the voter at index `place`. Repeated elections may never choose it: a follower
    /// keeps its random election timeout until it is a candidate, so one with a long timeout loses again and again.
    pub fn make_leader(&self, place: usize) {
        let node = &self.nodes[place];
        let id = node.id();
        wait_for("a transfer of the leadership", CLUSTER_TIMEOUT, || {
            let answer = run_shoal(node, &["node", "transfer-leadership", &id]);
            let status = node.try_status()?;
            let leads = status["leader"] == id.as_str() && status["quorum"] == true;
            if leads { Ok(()) } else { Err(format!("{}{status}", String::from_utf8_lossy(&answer.stderr))) }
        });
    }
}

impl Server {
    /// Returns the status of the cluster as this node reports it, or the reason why it does not.
    pub fn try_status(&self) -> Result<serde_json::Value, String> {
        self.root().try_status()
    }

    /// Like [`Server::try_status`], but repeats the request until the node answers.
    pub fn status(&self) -> serde_json::Value {
        wait_for("a status", CLUSTER_TIMEOUT, || self.try_status())
    }

    /// Returns the id of this node, which must be running.
    pub fn id(&self) -> String {
        self.status()["node"].as_str().expect("an id").to_owned()
    }

    /// Returns the value of a metric without labels.
    pub fn metric(&self, name: &str) -> u64 {
        let metrics = self.root().get("/metrics").send().text();
        metrics
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
            .expect("a figure")
    }

    /// Waits until most voters had the same state as this node, at an entry after `index`.
    pub fn wait_until_verified_after(&self, index: u64) {
        crate::wait_until("equal states", CLUSTER_TIMEOUT, || {
            self.metric("shoal_raft_verified_index") > index
        });
    }
}

/// End of the message of a command that failed because the cluster had no leader.
const LEADER_MISSING: &str = "is a majority of the voters up?";
/// Longest time for which such a command is repeated.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a `shoal` command against `node`, as root. Repeats it while the cluster has no leader, which may take some
/// seconds on a busy machine.
pub fn run_shoal(node: &Server, arguments: &[&str]) -> Output {
    // A file for each command, because commands of other tests may be reading theirs.
    let password = node.file(&format!("{}-operator", unique_number()));
    let written = std::fs::write(&password, node.password()).map_err(anyhow::Error::from);
    if let Err(error) = written.and_then(|()| make_private(&password)) {
        panic!("{error:#}");
    }
    let mut command = Command::new(shoal_binary());
    let (options, rest) = arguments.split_at(arguments.iter().take_while(|word| **word != "--").count());
    command.args(options).arg("--url").arg(node.url()).arg("--password-file").arg(password).args(rest);
    let mut result = None;
    // After a timeout, the caller gets the last result.
    let _ = try_wait_for("a leader", ELECTION_TIMEOUT, || {
        let output = match command.output() {
            Ok(output) => output,
            Err(error) => panic!("shoal {arguments:?}: {error}"),
        };
        let is_missing = String::from_utf8_lossy(&output.stderr).contains(LEADER_MISSING);
        let must_repeat = !output.status.success() && is_missing;
        result = Some(output);
        if must_repeat { Err(LEADER_MISSING) } else { Ok(()) }
    });
    result.expect("the command ran at least once")
}

/// Changes the ports of `node` for clients and for other nodes, from its next start. Returns its new address for other
/// nodes.
pub fn change_ports(node: &mut Server) -> String {
    node.set_address(&format!("{}:{}", Ipv4Addr::LOCALHOST, free_port()));
    let place = format!("{}:{}", Ipv4Addr::LOCALHOST, free_port());
    let arguments = &mut node.options_mut().arguments;
    match arguments.iter().position(|argument| argument == "--peer-listen") {
        Some(flag) => arguments[flag + 1].clone_from(&place),
        None => panic!("it has no --peer-listen"),
    }
    place
}

/// Returns the id of `node`, or `None` if it does not respond.
pub fn node_id(node: &Server) -> Option<String> {
    node.try_status().ok()?["node"].as_str().map(str::to_owned)
}

fn options(place: usize, token: Option<&str>) -> ServerOptions {
    options_at(Ipv4Addr::LOCALHOST, place, token)
}

fn options_at(address: Ipv4Addr, place: usize, token: Option<&str>) -> ServerOptions {
    let zone = ["a", "b", "c", "d", "e"][place % 5];
    let mut arguments = vec!["--zone".to_owned(), zone.to_owned()];
    arguments.extend(["--peer-listen".to_owned(), format!("{address}:{}", free_port())]);
    if let Some(token) = token {
        arguments.extend(["--join".to_owned(), token.to_owned()]);
    }
    ServerOptions { listen: format!("{address}:{}", free_port()), arguments, ..ServerOptions::default() }
}

/// Returns a port that is free for TCP and UDP. It lies below the kernel's range for outgoing connections, so that no
/// connection takes the port of a node while the node restarts. No test gets the port again before this process has
/// ended, because its node may have stopped only for a moment.
pub fn free_port() -> u16 {
    static RESERVED: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    raise_open_files();
    let free = || {
        let port = 20_000 + (random() % 12_000) as u16;
        // Other test programs see this name too, and the kernel releases it with the process.
        let name = SocketAddr::from_abstract_name(format!("shoal-test-port-{port}")).ok()?;
        let reservation = UnixDatagram::bind_addr(&name).ok()?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        RESERVED.lock().push(reservation);
        Some(port)
    };
    match (0..100).find_map(|_| free()) {
        Some(port) => port,
        None => panic!("no port is free"),
    }
}
