//! Gives a test its own network, with an IP address for each node and firewall rules that cut, slow down or disturb the
//! connections between nodes. Needs root.
//!
//! The thread that enters the network namespace, and all threads and processes that it starts afterwards, are in it.
//! The kernel removes the namespace after the last of them has ended, so there is nothing to clean up. Rules match IP
//! addresses; nodes also use theirs for outgoing connections.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::process::run_command;
use crate::sandbox::program_path;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);

/// Shell script that prints `up` when the loopback interface is up, and ends when its input closes.
const HOLDER_SCRIPT: &str = "ip link set lo up && echo up && read x";

/// Returns the IP address of the node with index `place`.
pub fn address(place: usize) -> Ipv4Addr {
    let last = u8::try_from(11 + place).unwrap_or(u8::MAX);
    Ipv4Addr::new(127, 0, 0, last)
}

/// A separate network for the thread that entered it.
#[derive(Debug)]
pub struct Namespace {
    /// Pairs of nodes whose connection is cut, so that each rule is removed only once.
    cuts: Mutex<Vec<(usize, usize)>>,
}

impl Namespace {
    /// Moves the calling thread to a new network. Threads and processes that it starts from now on are in it too;
    /// earlier ones are not.
    pub fn enter() -> Self {
        if let Err(error) = enter() {
            panic!("no private network (this needs root): {error:#}");
        }
        Self { cuts: Mutex::default() }
    }

    /// Drops all packets from node `from` to node `to`, but not in the other direction.
    pub fn cut_one_way(&self, from: usize, to: usize) {
        if self.cuts().contains(&(from, to)) {
            return;
        }
        iptables(&["-A", "INPUT", "-s", &address_text(from), "-d", &address_text(to), "-j", "DROP"]);
        self.cuts().push((from, to));
    }

    /// Drops all packets between two nodes.
    pub fn cut(&self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Cuts the connections between each node of `some` and each of `others`.
    pub fn cut_groups(&self, some: &[usize], others: &[usize]) {
        for one in some {
            others.iter().filter(|other| *other != one).for_each(|other| self.cut(*one, *other));
        }
    }

    /// Undoes [`Namespace::cut_one_way`].
    pub fn restore(&self, from: usize, to: usize) {
        if self.cuts().contains(&(from, to)) {
            iptables(&["-D", "INPUT", "-s", &address_text(from), "-d", &address_text(to), "-j", "DROP"]);
            self.cuts().retain(|cut| *cut != (from, to));
        }
    }

    /// Drops this percentage of the packets between nodes. Clients, which use 127.0.0.1, are not affected.
    pub fn drop_packets(&self, percent: u32) {
        self.add_packet_loss("127.0.0.8/29", percent);
    }

    /// Drops this percentage of the packets from and to one node. Clients are not affected.
    pub fn drop_packets_of(&self, node: usize, percent: u32) {
        self.add_packet_loss(&address_text(node), percent);
    }

    fn add_packet_loss(&self, node: &str, percent: u32) {
        let probability = format!("{}", f64::from(percent) / 100.0);
        let chance = ["-m", "statistic", "--mode", "random", "--probability", &probability, "-j", "DROP"];
        let nodes = "127.0.0.8/29";
        iptables(&[&["-A", "INPUT", "-s", node, "-d", nodes], &chance[..]].concat());
        if node != nodes {
            iptables(&[&["-A", "INPUT", "-s", nodes, "-d", node], &chance[..]].concat());
        }
    }

    /// Limits the speed between `node` and all other nodes to `kbits` kbit/s in each direction, until
    /// [`Namespace::remove_speed_limit`]. Only one node can be limited at a time.
    pub fn limit_speed(&self, node: usize, kbits: u32) {
        let rate = format!("{kbits}kbit");
        // Loopback has packets of 64 KiB. Below 1 Mbit/s, each would be followed by seconds of silence, as in an outage.
        if kbits < 1000 {
            run("ip", &["link", "set", "lo", "mtu", "1500", "gso_max_segs", "1"]);
        }
        run("tc", &["qdisc", "add", "dev", "lo", "root", "handle", "1:", "htb"]);
        let class = ["class", "add", "dev", "lo", "parent", "1:", "classid"];
        for (id, end) in [("1:10", "src"), ("1:20", "dst")] {
            run("tc", &[&class[..], &[id, "htb", "rate", &rate]].concat());
            let filter = ["filter", "add", "dev", "lo", "parent", "1:", "protocol", "ip", "u32", "match"];
            let node = format!("{}/32", address(node));
            let others = ["match", "ip", if end == "src" { "dst" } else { "src" }, "127.0.0.8/29"];
            run("tc", &[&filter[..], &["ip", end, &node], &others, &["flowid", id]].concat());
        }
    }

    /// Adds a network segment with multicast, which loopback does not have. Returns an address on it for each of
    /// `count` nodes.
    pub fn add_multicast_segment(&self, count: usize) -> Vec<Ipv4Addr> {
        run("ip", &["link", "add", "seg0", "type", "veth", "peer", "name", "seg1"]);
        let last = |place| u8::try_from(11 + place).unwrap_or(u8::MAX);
        let addresses: Vec<_> = (0..count).map(|place| Ipv4Addr::new(10, 9, 0, last(place))).collect();
        for address in &addresses {
            run("ip", &["addr", "add", &format!("{address}/24"), "dev", "seg0"]);
        }
        for end in ["seg0", "seg1"] {
            run("ip", &["link", "set", end, "up"]);
        }
        addresses
    }

    /// Adds a site behind NAT. Its machine, 192.168.`number`.2, can reach the whole network, but the network can only
    /// answer it.
    pub fn add_nat_site(&self, number: u8) -> NatSite {
        let home = File::open("/proc/thread-self/ns/net").expect("the present network");
        let (holder, network) = create_network().expect("another network");
        let site = NatSite { holder, network, home };
        let (here, there) = (format!("site{number}"), format!("out{number}"));
        run("ip", &["link", "add", &here, "type", "veth", "peer", "name", &there]);
        run("ip", &["addr", "add", &format!("10.1.{number}.1/24"), "dev", &here]);
        run("ip", &["link", "set", &here, "up"]);
        run("sysctl", &["-qw", "net.ipv4.ip_forward=1"]);
        // The rest of the network has no route to private addresses.
        iptables(&["-A", "FORWARD", "-d", "192.168.0.0/16", "-j", "DROP"]);
        run("ip", &["link", "set", &there, "netns", &site.holder.id().to_string()]);
        site.run_inside(|| {
            run("ip", &["addr", "add", &format!("192.168.{number}.2/32"), "dev", "lo"]);
            run("ip", &["addr", "add", &format!("10.1.{number}.2/24"), "dev", &there]);
            run("ip", &["link", "set", &there, "up"]);
            run("ip", &["route", "add", "default", "via", &format!("10.1.{number}.1")]);
            iptables(&["-t", "nat", "-A", "POSTROUTING", "-o", &there, "-j", "MASQUERADE"]);
            let stranger = ["-m", "conntrack", "--ctstate", "NEW,INVALID"];
            iptables(&[&["-A", "INPUT", "-i", &there], &stranger[..], &["-j", "DROP"]].concat());
        });
        site
    }

    /// Removes the limit of [`Namespace::limit_speed`].
    pub fn remove_speed_limit(&self) {
        run("tc", &["qdisc", "del", "dev", "lo", "root"]);
    }

    /// Removes all rules that drop packets. A speed limit stays.
    pub fn restore_all(&self) {
        iptables(&["-F", "INPUT"]);
        self.cuts().clear();
    }

    fn cuts(&self) -> MutexGuard<'_, Vec<(usize, usize)>> {
        self.cuts.lock()
    }

    /// Returns the number of packets that the current rules have dropped.
    pub fn dropped_packets(&self) -> u64 {
        let counters = run("iptables", &["-w", "-vxnL", "INPUT"]);
        let drops = counters.lines().filter(|line| line.contains("DROP"));
        drops.filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok()).sum()
    }
}

/// Site behind NAT, created by [`Namespace::add_nat_site`].
#[derive(Debug)]
pub struct NatSite {
    holder: Child,
    network: File,
    home: File,
}

impl NatSite {
    /// Runs `work` in the site's network. Processes that it starts stay there.
    pub fn run_inside<T>(&self, work: impl FnOnce() -> T) -> T {
        let enter = |network: &File| {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).expect("entered");
        };
        enter(&self.network);
        let done = work();
        enter(&self.home);
        done
    }
}

impl Drop for NatSite {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        let _ = self.holder.wait();
    }
}

fn address_text(node: usize) -> String {
    address(node).to_string()
}

fn iptables(arguments: &[&str]) {
    run("iptables", &[&["-w"], arguments].concat());
}

fn run(program: &str, arguments: &[&str]) -> String {
    match run_command(Command::new(program_path(program)).args(arguments), b"", COMMAND_TIMEOUT) {
        Ok(finished) => String::from_utf8_lossy(&finished.assert_success().stdout).into_owned(),
        Err(error) => panic!("{program} {arguments:?}: {error:#}"),
    }
}

fn enter() -> anyhow::Result<()> {
    let (mut holder, network) = create_network()?;
    let moved = move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network));
    // This ends the process. The namespace stays while this thread is in it.
    drop(holder.stdin.take());
    holder.wait()?;
    Ok(moved?)
}

/// Creates a new network, and a process that stays in it until its input closes.
fn create_network() -> anyhow::Result<(Child, File)> {
    let mut holder = Command::new(program_path("unshare"));
    holder.args(["--net", "sh", "-c", HOLDER_SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = holder.spawn()?;
    let mut said = String::new();
    if let Some(output) = holder.stdout.take() {
        BufReader::new(output).read_line(&mut said)?;
    }
    anyhow::ensure!(said.trim() == "up", "unshare or ip failed");
    let network = File::open(format!("/proc/{}/ns/net", holder.id()))?;
    Ok((holder, network))
}
