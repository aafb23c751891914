//! Follows the recipes of the docs that need several machines. Commands and settings are read from the pages.

use proto::join::JoinToken;

use crate::network::lan::{
    Machine, as_shoal, assert_blobs_travel, code_block, install_cluster_files, machines, set_addresses,
    start_services, wait_for_text, write_settings,
};

const LOCAL: &str = "127.0.0.1:5000";

/// Creates an image with a new layer of 3 MB, and pushes it. Returns its id.
fn docker_push(machine: &Machine, image: &str) -> String {
    machine.run(&format!(
        "head -c 3000000 /dev/urandom >file; tar c file | docker import - {image}; docker push {image} >&2"
    ))
}

fn image_id(machine: &Machine, image: &str) -> String {
    machine.run(&format!("docker image inspect --format '{{{{.Id}}}}' {image}"))
}

/// Waits until the cluster has recorded exactly these hosts for the nodes `a`, `b` and so on.
fn wait_for_addresses(machine: &Machine, hosts: &[&str]) {
    for (name, host) in ('a'..).zip(hosts) {
        let show = format!("shoal node show {name} --output json | tr -d ' \\n'");
        machine.wait_for_output(&show, &format!(r#""addresses":["{host}:5001"]"#));
    }
}

fn commands<const COUNT: usize>(page: &str, heading: &str) -> [String; COUNT] {
    let lines: Vec<String> = code_block(page, heading, "sh").lines().map(str::to_owned).collect();
    lines.try_into().expect("as many commands as the test runs")
}

#[test]
fn a_cluster_forms_itself_and_serves_docker_also_after_all_addresses_changed() {
    let mut lan = machines(["10.0.0.11", "10.0.0.12", "10.0.0.13"]);
    install_cluster_files(&lan);
    // Debian's installer gives a machine's own name this address.
    lan[1].run("sed -i s/10.0.0.12/127.0.1.1/ /etc/hosts");
    start_services(&mut lan);
    lan[0].start_docker(LOCAL);
    lan[2].start_docker(LOCAL);
    let push_and_pull = |from: &Machine, to: &Machine, tag: &str| {
        let image = format!("{LOCAL}/team/app:{tag}");
        let id = docker_push(from, &image);
        to.run(&format!("docker pull {image}"));
        assert_eq!(image_id(to, &image), id);
    };
    push_and_pull(&lan[0], &lan[2], "formed");
    wait_for_addresses(&lan[0], &["a.example", "b.example", "c.example"]);

    // The names follow the machines, whose nodes keep running.
    set_addresses(&lan, &["10.0.1.21", "10.0.1.22", "10.0.1.23"]);
    lan.iter().for_each(|machine| machine.wait_for_readyz(200, "ready"));
    push_and_pull(&lan[2], &lan[0], "renumbered");

    // Nothing that the nodes have stored leads anywhere.
    lan.iter_mut().for_each(Machine::kill_node);
    let moved = ["10.0.2.31", "10.0.2.32", "10.0.2.33"];
    set_addresses(&lan, &moved);
    lan.iter().for_each(|machine| machine.write("/etc/hosts", ""));
    write_settings(&lan, &[("a.example", moved[0]), ("b.example", moved[1]), ("c.example", moved[2])]);
    start_services(&mut lan);
    push_and_pull(&lan[0], &lan[2], "moved");
    wait_for_addresses(&lan[0], &moved);
}

#[test]
fn nodes_on_all_ipv6_addresses_form_a_cluster_swap_their_addresses_and_move_to_ipv4() {
    let mut lan = machines(["fd00::1", "fd00::2", "fd00::3"]);
    install_cluster_files(&lan);
    for hosts in [
        ["[fd00::1]", "[fd00::2]", "[fd00::3]"],
        ["[fd00::2]", "[fd00::3]", "[fd00::1]"],
        ["10.0.0.11", "10.0.0.12", "10.0.0.13"],
    ] {
        lan.iter_mut().for_each(Machine::kill_node);
        set_addresses(&lan, &hosts.map(|host| host.trim_matches(['[', ']'])));
        let mut listed = hosts;
        listed.sort_unstable();
        let [a, b, c] = listed;
        write_settings(&lan, &[("0.0.0.0", "[::]"), ("a.example", a), ("b.example", b), ("c.example", c)]);
        start_services(&mut lan);
        assert_blobs_travel(&lan);
        wait_for_addresses(&lan[0], &hosts);
    }
}

#[test]
fn a_node_and_an_edge_join_a_node_on_all_addresses_which_then_survives_alone() {
    let [mut first, mut second, mut edge] = machines(["10.0.0.11", "10.0.0.12", "10.1.0.5"]);
    first.start_node("shoal serve --data-dir /var/lib/shoal --listen 0.0.0.0:5000 --insecure-http");
    first.wait_for_readyz(200, "ready");

    let [create, serve] = commands("docs/guides/nodes.md", "Add a node");
    let token = first.run(&create);
    let members = token.parse::<JoinToken>().expect("a token").members;
    assert_eq!(members[0].hosts(), ["10.0.0.11:5001".parse().expect("a host")]);
    first.run("iptables -w -A INPUT -p udp -j DROP");
    second.start_node(&serve.replace("TOKEN", &token));
    wait_for_text("10.0.0.11:5001: no response over UDP", || second.log());
    first.run("iptables -w -F");
    wait_for_text("this node is ready for clients", || second.log());

    let [create, serve, pull] = commands("docs/guides/edges.md", "Start the edge");
    edge.start_node(&serve.replace("TOKEN", &first.run(&create)));
    wait_for_text("log in with", || edge.log());
    edge.run(edge.log().lines().find_map(|line| line.strip_prefix("trust it with: ")).expect("a command"));
    first.start_docker(LOCAL);
    edge.start_docker("10.1.0.5:5000");
    let id = docker_push(&first, &format!("{LOCAL}/team/app:v1"));
    edge.run(&pull);
    assert_eq!(image_id(&edge, "10.1.0.5:5000/team/app:v1"), id);

    second.kill_node();
    first.kill_node();
    let recipe = commands("docs/guides/restore.md", "A majority is lost for good");
    let [show, accept, serve] = recipe.map(|line| line.replace(" /data", " /var/lib/shoal"));
    let shown = first.try_run(&as_shoal(&show)).assert_failure().text();
    let (_, orphans) = shown.split_once("These edges are orphaned").expect("a list of edges");
    assert!(
        orphans.contains("site-7  zone site-7  10.1.0.5:5001") && !orphans.contains("10.0.0.12"),
        "{shown}"
    );
    first.run(&as_shoal(&accept));
    first.start_node(&serve);
    first.wait_for_readyz(200, "ready");
    assert_eq!(first.with_client(|client| client.tags("team/app")), ["v1"]);
}

#[test]
fn nodes_without_a_cluster_key_find_each_other_after_all_have_moved() {
    let mut lan = machines(["10.0.0.11", "10.0.0.12", "10.0.0.13"]);
    let serve = "shoal serve --peer-listen 0.0.0.0:5001";
    lan[0].start_node(serve);
    lan[0].wait_for_readyz(200, "ready");
    for place in [1, 2] {
        let token = lan[0].run("shoal join-token create");
        lan[place].start_node(&format!("{serve} --join {token}"));
        lan[place].wait_for_readyz(200, "ready");
    }
    lan[0].wait_for_output("shoal status", "3, of which 3");
    lan.iter_mut().for_each(Machine::kill_node);
    let moved = ["10.0.1.11", "10.0.1.12", "10.0.1.13"];
    set_addresses(&lan, &moved);
    let [with_peers] = commands("docs/guides/nodes.md", "Nodes that moved");
    for (machine, line) in lan.iter_mut().zip([&with_peers, serve, serve]) {
        machine.start_node(line);
    }
    wait_for_addresses(&lan[0], &moved);
    assert_blobs_travel(&lan);
}
