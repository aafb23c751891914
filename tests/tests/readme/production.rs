//! Follows the guide to production on three nodes and an operator's machine.
//!
//! It begins after the step that builds the package, which the suite `deploy` tests. systemd is replaced by scripts, and
//! the load balancer by a firewall rule that gives each connection to the next node.

use std::fs;

use tests::bucket_server::{BucketServer, KEY_ID, SECRET};
use tests::issuer::Issuer;
use tests::server::workspace;

use crate::network::lan::{Machine, code_block, machines, service_command, wait_for_text};
use crate::readme::internet::{Internet, pass_to, start_hub};
use crate::readme::markdown::shell_blocks;
use crate::readme::terminal::Terminal;
use crate::readme::user::COMMAND_TIMEOUT;

const GUIDE: &str = "docs/guides/production.md";
/// The three nodes, then the operator's machine.
const ADDRESSES: [&str; 4] = ["11.0.0.11", "11.0.0.12", "11.0.0.13", "11.0.0.20"];
const BALANCER: &str = "11.0.0.100";

/// Leaves what the Debian package leaves: its settings, and the data of a registry that is to be deleted.
fn install_package(node: &Machine) {
    let settings = workspace().join("deploy/shoal.toml");
    node.run(&format!("cp {} /etc/shoal; echo damaged >/var/lib/shoal/format", settings.display()));
    node.write("/run/bin/systemctl", "#!/bin/sh");
    node.write("/run/bin/journalctl", "#!/bin/sh\ngrep -E \"$4\" /run/journal");
    node.run("chmod +x /run/bin/systemctl /run/bin/journalctl");
}

/// Gives the operator what the guide assumes: the source, docker, three secrets, and a load balancer.
fn prepare_operator(machine: &mut Machine) -> Terminal {
    machine.start_dockerd();
    machine.run(&format!(
        "ln -s {}/deploy .
         echo {SECRET} | tee backup-secret.txt store-secret.txt client-secret.txt
         echo {BALANCER} registry.example >>/etc/hosts",
        workspace().display()
    ));
    for (node, every) in ADDRESSES.iter().zip([3, 2, 1]) {
        machine.run(&format!(
            "iptables -w -t nat -A OUTPUT -d {BALANCER} -p tcp --dport 443 \\
                 -m statistic --mode nth --every {every} --packet 0 -j DNAT --to-destination {node}:5000"
        ));
    }
    Terminal::open(machine.shell(r#"unset SHOAL_PASSWORD; exec script "$0" "$@""#))
}

fn start_nodes(nodes: &mut [Machine], commands: &str, cluster_key: &str) {
    for node in &mut *nodes {
        node.write("cluster.key", cluster_key);
        node.run(commands);
        node.start_node(&format!("env -u SHOAL_ROOT_PASSWORD_FILE {}", service_command()));
    }
    for node in nodes {
        wait_for_text("this node is ready for clients", || node.log());
        node.write("/run/journal", &node.log());
    }
}

fn follow_guide(nodes: &mut [Machine], operator: &Machine, terminal: &mut Terminal) {
    let page = fs::read_to_string(workspace().join(GUIDE)).expect("the guide");
    let mut journal = String::new();
    for block in shell_blocks(&page).iter().filter(|block| block.section != "1. Build the package") {
        let printed = |name: &str| journal.split_once(name)?.1.lines().next();
        match block.commands.lines().next() {
            Some("# On each node") => start_nodes(nodes, &block.commands, &operator.run("cat cluster.key")),
            Some("# On a.example") => journal = nodes[0].run(&block.commands),
            _ => {
                let commands =
                    block.commands.replace("sha256:…", printed("--fingerprint ").unwrap_or_default());
                terminal.paste(
                    &commands.replace("KEY_ID", KEY_ID),
                    printed("root password: "),
                    COMMAND_TIMEOUT,
                );
            }
        }
    }
}

/// Runs Prometheus with the guide's settings, until it has read all nodes by their names.
fn assert_prometheus_reads_all_nodes(operator: &Machine) {
    let settings = code_block(GUIDE, "9. Monitor it", "yaml");
    operator.write("prometheus.yml", &format!("global: {{ scrape_interval: 2s }}\n{settings}"));
    let mut prometheus = operator.shell("exec prometheus --config.file prometheus.yml");
    let _prometheus = operator.spawn(&mut prometheus, "prometheus");
    let query = "promtool query instant http://127.0.0.1:9090 'count(shoal_raft_last_log_index)'";
    operator.wait_for_output(query, "=> 3 ");
}

#[test]
fn the_guide_to_production_gives_a_healthy_cluster_with_backups_and_monitoring() {
    let [a, b, c, mut operator] = machines(ADDRESSES);
    let mut nodes = [a, b, c];
    let (hub, buckets, issuer) = (start_hub(), BucketServer::minio(), Issuer::start());
    buckets.mc(&["mb", "server/acme-backups", "server/acme-images"]);
    let login = format!(
        "location / {{ proxy_pass {0}; sub_filter {0} https://$host; sub_filter_once off; sub_filter_types *; }}",
        issuer.url
    );
    let others = [("backup.example s3.example", pass_to(buckets.host())), ("login.example", login)];
    let internet = Internet::start("switch", &hub, &others);
    for node in &nodes {
        node.run(&internet.connect_script());
        install_package(node);
    }
    let mut terminal = prepare_operator(&mut operator);

    follow_guide(&mut nodes, &operator, &mut terminal);

    let shoal = |command: &str| format!("env -u SHOAL_PASSWORD shoal {command} | tr -s ' '");
    let status = operator.wait_for_output(&shoal("status"), "health healthy");
    assert!(status.contains("voters 3, of which 3") && status.contains("zones 3"), "{status}");
    for (bucket, objects) in [("acme-backups", "shoal/backups/"), ("acme-images", "shoal/blobs/")] {
        wait_for_text(objects, || buckets.mc(&["find", &format!("server/{bucket}")]));
    }
    assert_prometheus_reads_all_nodes(&operator);
}
