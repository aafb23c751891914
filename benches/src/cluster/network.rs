//! Creates network namespaces that are joined by bridges, with links of a given rate.
//!
//! Dropping a [`Network`] deletes its namespaces and their devices. The machine's own network is not changed. Needs
//! root, `ip` and `tc`.

use std::fs::File;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, anyhow, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::simulated_links::{FarLink, LinkQuality};

/// Settings that save processor time, because the kernel does the work of all network cards here. Several packets
/// travel as one, which has their total size and takes their total time, and bridges do not use a firewall.
const SETTINGS: [(&str, &str); 3] = [
    ("ipv4/tcp_min_tso_segs", "6"),
    ("bridge/bridge-nf-call-iptables", "0"),
    ("bridge/bridge-nf-call-ip6tables", "0"),
];

/// MTU of links with a limited rate, in bytes, as in many data centres. With shorter packets, thirty nodes are too
/// much for two processors.
const LONG_PACKETS: u32 = 9000;

/// Network namespaces of one section. Their names contain the id of this process.
#[derive(Debug)]
pub struct Network {
    prefix: String,
    namespaces: Vec<String>,
    nodes: u8,
}

/// End of a link: a device in a namespace.
#[derive(Clone, Debug)]
pub struct Interface {
    namespace: String,
    device: String,
}

impl Network {
    /// Creates a network without namespaces.
    pub fn new(name: &str) -> Self {
        let prefix = format!("shoal-bench-{}-{name}", std::process::id());
        Self { prefix, namespaces: Vec::new(), nodes: 0 }
    }

    /// Creates a switch: a namespace with a bridge. Returns its name.
    ///
    /// # Errors
    /// This process may not create it.
    pub fn switch(&mut self, name: &str) -> anyhow::Result<String> {
        let namespace = self.namespace(name)?;
        run_command(&format!("ip -n {namespace} link add bridge type bridge"))?;
        run_command(&format!("ip -n {namespace} link set bridge up"))?;
        Ok(namespace)
    }

    /// Creates a namespace for one node and connects it to a switch. Returns its name, its address and its end of the
    /// link. `mbit`: rate of the link in each direction.
    ///
    /// # Errors
    /// This process may not create it.
    pub fn node(&mut self, switch: &str, mbit: Option<u32>) -> anyhow::Result<(String, Ipv4Addr, Interface)> {
        self.nodes += 1;
        let (number, address) = (self.nodes, Ipv4Addr::new(10, 77, 0, self.nodes));
        let namespace = self.namespace(&format!("node{number}"))?;
        let (end, other) = (format!("node{number}"), format!("port{number}"));
        if mbit.is_some() {
            // Similar to what most kernels use, and allowed in every namespace.
            set_kernel_settings(&namespace, &[("ipv4/tcp_congestion_control", "reno")])?;
        }
        create_link(&namespace, &end, switch, &other, mbit)?;
        run_command(&format!("ip -n {switch} link set {other} master bridge"))?;
        run_command(&format!("ip -n {namespace} addr add {address}/24 dev {end}"))?;
        Ok((namespace.clone(), address, Interface { namespace, device: end }))
    }

    /// Like [`Network::node`], but with a slow, lossy link.
    ///
    /// # Errors
    /// This process may not create it.
    pub fn far_node(
        &mut self,
        switch: &str,
        quality: LinkQuality,
    ) -> anyhow::Result<(String, Ipv4Addr, FarLink)> {
        self.nodes += 1;
        let (number, address) = (self.nodes, Ipv4Addr::new(10, 77, 0, self.nodes));
        let namespace = self.namespace(&format!("node{number}"))?;
        let (end, other) = (format!("node{number}"), format!("port{number}"));
        let link = FarLink::new(&[(switch, &other), (&namespace, &end)], quality)?;
        run_command(&format!("ip -n {switch} link set {other} master bridge"))?;
        run_command(&format!("ip -n {namespace} addr add {address}/24 dev {end}"))?;
        Ok((namespace, address, link))
    }

    /// Joins switches by slow, lossy links, one for each pair.
    ///
    /// # Errors
    /// This process may not create them.
    pub fn join(&self, switches: &[String], quality: LinkQuality) -> anyhow::Result<FarLink> {
        let ends: Vec<_> = switches.iter().map(|switch| (switch.as_str(), "uplink")).collect();
        let links = FarLink::new(&ends, quality)?;
        for switch in switches {
            run_command(&format!("ip -n {switch} link set uplink master bridge"))?;
        }
        Ok(links)
    }

    fn namespace(&mut self, name: &str) -> anyhow::Result<String> {
        let namespace = format!("{}-{name}", self.prefix);
        run_command(&format!("ip netns add {namespace}"))?;
        self.namespaces.push(namespace.clone());
        set_kernel_settings(&namespace, &SETTINGS)?;
        run_command(&format!("ip -n {namespace} link set lo up"))?;
        Ok(namespace)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for namespace in &self.namespaces {
            // If the deletion fails, the namespace stays. Nothing else can be done here.
            drop(run_command(&format!("ip netns del {namespace}")));
        }
    }
}

impl Interface {
    /// Bytes received and sent by this end so far, with all headers.
    ///
    /// # Errors
    /// The device is gone.
    pub fn bytes(&self) -> anyhow::Result<(u64, u64)> {
        let Self { namespace, device } = self;
        let said = run_command(&format!("ip -n {namespace} -json -stats link show dev {device}"))?;
        let said: serde_json::Value = serde_json::from_str(&said)?;
        let count = |way: &str| said[0]["stats64"][way]["bytes"].as_u64().context("no counters");
        Ok((count("rx")?, count("tx")?))
    }

    /// Limits this end to `kbit` kbit/s from now on.
    ///
    /// # Errors
    /// The device is gone.
    pub fn limit_rate(&self, kbit: u32) -> anyhow::Result<()> {
        let Self { namespace, device } = self;
        let rate = format!("rate {kbit}kbit burst 16kb latency 50ms");
        run_command(&format!("tc -n {namespace} qdisc replace dev {device} root tbf {rate}")).map(drop)
    }
}

/// Runs `make` inside a namespace, on a separate thread. Sockets that it opens stay in that namespace. Blocks.
///
/// # Errors
/// This process may not enter the namespace, or `make` fails.
pub fn run_in_namespace<T: Send>(
    namespace: &str,
    make: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    let enter = || {
        let file = File::open(Path::new("/run/netns").join(namespace))?;
        move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
        make()
    };
    let made = std::thread::scope(|scope| scope.spawn(enter).join());
    made.unwrap_or_else(|_| Err(anyhow!("the thread in {namespace} panicked")))
}

/// Lets packets into a namespace only while it has exchanged others with their sender in the last 30 s, as a NAT does.
///
/// # Errors
/// iptables is missing.
pub fn forget_connections(namespace: &str) -> anyhow::Result<()> {
    run_command(&format!(
        "ip netns exec {namespace} iptables -A INPUT ! -i lo -m conntrack ! --ctstate ESTABLISHED -j DROP"
    ))?;
    let timeouts = [
        "netfilter/nf_conntrack_udp_timeout",
        "netfilter/nf_conntrack_udp_timeout_stream",
        "netfilter/nf_conntrack_tcp_timeout_established",
    ];
    set_kernel_settings(namespace, &timeouts.map(|setting| (setting, "30")))
}

/// Changes network settings of the kernel inside a namespace. Skips those of modules that are not loaded.
fn set_kernel_settings(namespace: &str, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    run_in_namespace(namespace, || {
        for (setting, value) in settings {
            match std::fs::write(Path::new("/proc/sys/net").join(setting), value) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    })
}

fn create_link(from: &str, end: &str, to: &str, other: &str, mbit: Option<u32>) -> anyhow::Result<()> {
    run_command(&format!("ip link add {end} netns {from} type veth peer name {other} netns {to}"))?;
    // A switch drops packets that would wait for more than 50 ms. The kernel of a node makes connections wait instead.
    for (namespace, device, queue) in [(from, end, "400ms"), (to, other, "50ms")] {
        if let Some(mbit) = mbit {
            run_command(&format!(
                "tc -n {namespace} qdisc add dev {device} root tbf rate {mbit}mbit burst 64kb latency {queue}"
            ))?;
            run_command(&format!("ip -n {namespace} link set {device} mtu {LONG_PACKETS}"))?;
        }
        run_command(&format!("ip -n {namespace} link set {device} up"))?;
    }
    Ok(())
}

fn run_command(line: &str) -> anyhow::Result<String> {
    let mut words = line.split(' ');
    let output =
        Command::new(words.next().context("no program")?).args(words).output().context("ip and tc")?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
