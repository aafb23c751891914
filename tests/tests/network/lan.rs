//! Machines at one switch. Each has its own network namespace, host name, `/etc` and `/var/lib`, the program in its
//! `PATH`, and the user `shoal`. The switch is in the test's own namespace, and no route leads out.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::process::Command;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;
use tempfile::TempDir;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::unique_bytes;
use tests::http::Client;
use tests::namespace::Namespace;
use tests::process::{CommandResult, Daemon, run_command};
use tests::server::{shoal_binary, workspace};
use tests::wait::wait_for;

const PASSWORD: &str = "a password for tests";
const PATH: &str = "/run/bin:/usr/bin:/usr/sbin:/bin:/sbin";
/// Prepares the files of the machine `$1` with the program `$2`, and then keeps its namespaces alive.
const BOOT: &str = r#"
hostname "$1"
mount -t tmpfs -o mode=755 machine /run
mkdir /run/bin /run/etc /run/work
touch /run/bin/shoal && mount --bind "$2" /run/bin/shoal
printf '#!/bin/sh\nexec "$@"\n' >/run/bin/sudo && chmod 755 /run/bin/sudo
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work machine /etc
mount -t tmpfs -o mode=755 machine /var/lib
rm -rf /etc/shoal /etc/docker /etc/hosts && mkdir /etc/shoal /etc/docker
echo 'hosts: files' >/etc/nsswitch.conf
id shoal || useradd --system --no-log-init shoal
install -d -o shoal /var/lib/shoal /run/home
ip link set lo up
echo booted && exec sleep infinity
"#;

/// Returns the first code block in this language below a heading of a page.
pub(crate) fn code_block(page: &str, heading: &str, language: &str) -> String {
    let text = fs::read_to_string(workspace().join(page)).expect("a page");
    let (_, section) = text.split_once(&format!("# {heading}\n")).expect("the heading");
    let (_, block) = section.split_once(&format!("```{language}\n")).expect("a block");
    block.split_once("```").expect("its end").0.to_owned()
}

fn run_at_switch(script: &str) {
    let mut command = Command::new("/bin/sh");
    command.args(["-ec", script]).env("PATH", PATH);
    run_command(&mut command, b"", CLUSTER_TIMEOUT).expect("sh runs").assert_success();
}

/// Starts a machine for each IP address. Their names are `a`, `b` and so on.
pub(crate) fn machines<const COUNT: usize>(addresses: [&str; COUNT]) -> [Machine; COUNT] {
    Namespace::enter();
    run_at_switch("ip link add switch type bridge && ip link set switch up");
    let mut names = 'a'..='z';
    let machines = addresses.map(|_| Machine::boot(names.next().expect("a name")));
    set_addresses(&machines, &addresses);
    machines
}

/// Gives the machines other IP addresses, and lets `a.example` and the other names resolve to them.
pub(crate) fn set_addresses(machines: &[Machine], addresses: &[&str]) {
    let hosts =
        machines.iter().zip(addresses).map(|(machine, ip)| format!("{ip} {}.example\n", machine.name));
    let hosts: String = hosts.collect();
    for (machine, ip) in machines.iter().zip(addresses) {
        let prefix = if ip.contains(':') { "64 nodad" } else { "8" };
        machine
            .run(&format!("ip addr flush dev eth0; ip neigh flush all; ip addr add {ip}/{prefix} dev eth0"));
        machine.write("/etc/hosts", &hosts);
    }
}

/// Follows "A cluster that forms itself", up to the start of the nodes.
pub(crate) fn install_cluster_files(machines: &[Machine]) {
    let commands = code_block("docs/guides/nodes.md", "A cluster that forms itself", "sh");
    let (once, on_each) = commands.split_once('\n').expect("two commands");
    let key = machines[0].run(&format!("{once}\ncat cluster.key"));
    for machine in machines {
        machine.write("cluster.key", &key);
        machine.run(on_each);
    }
    write_settings(machines, &[]);
}

/// Writes the package's settings with those of "A cluster that forms itself", in which `addresses` are replaced.
pub(crate) fn write_settings(machines: &[Machine], addresses: &[(&str, &str)]) {
    let packaged = fs::read_to_string(workspace().join("deploy/shoal.toml")).expect("the settings");
    let added = code_block("docs/guides/nodes.md", "A cluster that forms itself", "toml");
    let added = addresses.iter().fold(added, |text, (old, new)| text.replace(old, new));
    machines.iter().for_each(|machine| machine.write("/etc/shoal/shoal.toml", &format!("{packaged}{added}")));
}

/// Starts the service on all machines, and waits until it is ready on each.
pub(crate) fn start_services(machines: &mut [Machine]) {
    machines.iter_mut().for_each(Machine::start_service);
    machines.iter().for_each(|machine| machine.wait_for_readyz(200, "ready"));
}

/// Pushes a blob at each machine, and pulls it at the next one.
pub(crate) fn assert_blobs_travel(machines: &[Machine]) {
    for (from, to) in machines.iter().zip(machines.iter().cycle().skip(1)) {
        let bytes = unique_bytes(2 << 20);
        let digest = from.with_client(|client| client.push_blob("team/app", &bytes));
        let pulled = to
            .with_client(|client| client.get(format!("/v2/team/app/blobs/{digest}")).send_until_available());
        assert!(pulled.assert_status(200).body == bytes, "wrong bytes");
    }
}

pub(crate) struct Machine {
    name: char,
    node: Option<Daemon>,
    docker: Option<Daemon>,
    holder: Daemon,
    logs: TempDir,
}

impl Machine {
    fn boot(name: char) -> Self {
        let logs = TempDir::with_prefix("shoal-lan-").expect("a directory");
        let mut command = Command::new("/usr/bin/unshare");
        command.args(["--net", "--mount", "--uts", "sh", "-ec", BOOT, "boot", &name.to_string()]);
        let log = logs.path().join("boot");
        let holder =
            Daemon::spawn(command.arg(shoal_binary()).env("PATH", PATH), &log, &log).expect("started");
        wait_for_text("booted", || holder.tail());
        run_at_switch(&format!(
            "ip link add port-{name} type veth peer name eth0 netns {}; ip link set port-{name} master switch up",
            holder.pid()
        ));
        let machine = Self { name, node: None, docker: None, holder, logs };
        // Without segmentation offload, packets have the sizes that they would have on a wire.
        machine.run("ip link set eth0 gso_max_segs 1 up");
        machine.run(&format!("echo '{PASSWORD}' | install -o shoal -m 400 /dev/stdin /run/password"));
        machine
    }

    pub(crate) fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("/usr/bin/nsenter");
        command.args(["--target", &self.holder.pid().to_string(), "--net", "--mount", "--uts"]);
        command.args(["sh", "-ec", &format!("cd\n{script}")]);
        command.env_clear().envs([("PATH", PATH), ("HOME", "/run/home"), ("SHOAL_PASSWORD", PASSWORD)]);
        command
    }

    /// Runs a script as root.
    pub(crate) fn try_run(&self, script: &str) -> CommandResult {
        run_command(&mut self.shell(script), b"", 2 * CLUSTER_TIMEOUT).expect("the script ends")
    }

    /// Runs a script that must succeed, and returns its output.
    pub(crate) fn run(&self, script: &str) -> String {
        self.try_run(script).assert_success().text()
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        self.run(&format!("cat >{path} <<'END'\n{text}\nEND"));
    }

    pub(crate) fn spawn(&self, command: &mut Command, log: &str) -> Daemon {
        let log = self.logs.path().join(log);
        Daemon::spawn(command, &log, &log).expect("started")
    }

    /// Starts a node with this command line, as the user `shoal`.
    pub(crate) fn start_node(&mut self, line: &str) {
        let mut command = self.shell(&as_shoal(line));
        command.env_remove("SHOAL_PASSWORD").env("SHOAL_ROOT_PASSWORD_FILE", "/run/password");
        self.node = Some(self.spawn(&mut command, "node"));
    }

    /// Starts a node with the command line of the systemd unit.
    pub(crate) fn start_service(&mut self) {
        self.start_node(&service_command());
    }

    pub(crate) fn kill_node(&mut self) {
        self.node = None;
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.logs.path().join("node")).unwrap_or_default()
    }

    pub(crate) fn start_dockerd(&mut self) {
        let options = "--iptables=false --ip6tables=false --bridge=none --storage-driver=vfs";
        let mut command = self.shell(&format!("exec dockerd {options}"));
        self.docker = Some(self.spawn(&mut command, "docker"));
        self.wait_for_output("docker version", "Server:");
    }

    /// Starts a docker daemon, and logs in to a registry.
    pub(crate) fn start_docker(&mut self, registry: &str) {
        self.start_dockerd();
        self.run(&format!("docker login {registry} --username root --password-stdin </run/password"));
    }

    /// Runs `work` with a client on this machine that logs in as root.
    pub(crate) fn with_client<T>(&self, work: impl FnOnce(&Client) -> T) -> T {
        let enter = |network: File| {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).expect("entered");
        };
        let switch = File::open("/proc/thread-self/ns/net").expect("the present network");
        enter(File::open(format!("/proc/{}/ns/net", self.holder.pid())).expect("the machine's network"));
        let result = work(&Client::basic("127.0.0.1:5000", "root", PASSWORD));
        enter(switch);
        result
    }

    pub(crate) fn status(&self) -> Value {
        self.with_client(|client| client.get("/api/v1/status").send().json())
    }

    pub(crate) fn wait_for_readyz(&self, status: u16, text: &str) {
        wait_for(&format!("{status} and {text:?} from /readyz of {}", self.name), CLUSTER_TIMEOUT, || {
            let response = self.with_client(|client| client.get("/readyz").try_send());
            let response = response.map_err(|error| error.to_string())?;
            if response.status == status && response.text().contains(text) {
                Ok(())
            } else {
                Err(response.text())
            }
        });
    }

    /// Repeats a script until it prints `text`, and returns that output.
    pub(crate) fn wait_for_output(&self, script: &str, text: &str) -> String {
        wait_for_text(text, || self.try_run(script).all_output())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(docker) = &mut self.docker {
            // A killed daemon would leave its containerd running.
            let _ = docker.stop(CLUSTER_TIMEOUT);
        }
        if let Some(node) = self.node.as_ref().filter(|_| std::thread::panicking()) {
            eprintln!("--- end of the log of {}\n{}", self.name, node.tail());
        }
    }
}

/// Returns the command line of the systemd unit.
pub(crate) fn service_command() -> String {
    let unit = fs::read_to_string(workspace().join("deploy/shoal.service")).expect("the unit");
    unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).expect("a command").to_owned()
}

/// Returns a script that runs one command line as the user `shoal`.
pub(crate) fn as_shoal(line: &str) -> String {
    format!("exec setpriv --reuid shoal --regid shoal --clear-groups {line}")
}

pub(crate) fn wait_for_text(text: &str, read: impl Fn() -> String) -> String {
    wait_for(&format!("{text:?}"), CLUSTER_TIMEOUT, || {
        let found = read();
        if found.contains(text) { Ok(found) } else { Err(found) }
    })
}
