//! Tests that an image pushed through one node of a cluster can be pulled immediately through every other node. A pull
//! must never return "not found" or the previous image of the tag.

use tests::Server;
use tests::cluster::Cluster;
use tests::docker::Docker;
use tests::layout::{Entry, Layout};
use tests::sandbox::Sandbox;

use crate::clients::write_build_context;

/// Number of pushes through each node.
const PUSHES_PER_NODE: usize = 2;

/// Pushes two images alternately to the same tag, through each node in turn, and checks each time that all nodes return
/// the new image. `push` and `pulled` get a host and the index of the image.
fn push_here_pull_there(
    nodes: &[Server],
    push: impl Fn(&str, usize),
    pulled: impl Fn(&str, usize) -> Result<(), String>,
) {
    for round in 0..PUSHES_PER_NODE * nodes.len() {
        let image = round % 2;
        push(nodes[round % nodes.len()].host(), image);
        for step in 1..=nodes.len() {
            let host = nodes[(round + step) % nodes.len()].host();
            if let Err(found) = pulled(host, image) {
                panic!("round {round}, through node {}: {found}", (round + step) % nodes.len());
            }
        }
    }
}

fn expect_equal(found: String, wanted: &str) -> Result<(), String> {
    if found == wanted { Ok(()) } else { Err(format!("{found} instead of {wanted}")) }
}

fn layouts(sandbox: &Sandbox) -> [Layout; 2] {
    ["one", "two"].map(|name| Layout::write(&sandbox.path(name), Entry::Image))
}

#[test]
fn what_crane_pushes_to_one_node_it_pulls_from_all() {
    let cluster = Cluster::start(3);
    let sandbox = Sandbox::new(&cluster.nodes[0]);
    for node in &cluster.nodes {
        sandbox.log_in_at("crane", node.host());
    }
    let layouts = layouts(&sandbox);
    let push = |host: &str, image: usize| {
        sandbox.run("crane", &["push", &layouts[image].path(), &format!("{host}/cr/moving:v1")]);
    };
    push_here_pull_there(&cluster.nodes, push, |host, image| {
        let name = format!("{host}/cr/moving:v1");
        sandbox.run("crane", &["validate", "--remote", &name]);
        expect_equal(sandbox.run("crane", &["digest", &name]), &layouts[image].image)
    });
}

#[test]
fn what_skopeo_pushes_to_one_node_it_pulls_from_all() {
    let cluster = Cluster::start(3);
    let sandbox = Sandbox::new(&cluster.nodes[0]);
    for node in &cluster.nodes {
        sandbox.log_in_at("skopeo", node.host());
    }
    let layouts = layouts(&sandbox);
    let copy = |from: &str, to: &str| {
        let fixed = ["--insecure-policy", "copy", "-q", "--preserve-digests"];
        let plain = ["--src-tls-verify=false", "--dest-tls-verify=false", from, to];
        sandbox.run("skopeo", &[&fixed[..], &plain].concat());
    };
    let push = |host: &str, image: usize| {
        copy(&format!("oci:{}:one", layouts[image].path()), &format!("docker://{host}/sk/moving:v1"));
    };
    push_here_pull_there(&cluster.nodes, push, |host, image| {
        let back = sandbox.path("back");
        // Remove the result of the last pull. It does not exist the first time.
        let _ = std::fs::remove_dir_all(&back);
        copy(&format!("docker://{host}/sk/moving:v1"), &format!("oci:{}:one", sandbox.path_text("back")));
        layouts[image].assert_same_in(&back, &layouts[image].image);
        Ok(())
    });
}

#[test]
fn what_docker_pushes_to_one_node_it_pulls_from_all() {
    let cluster = Cluster::start(3);
    let sandbox = Sandbox::new(&cluster.nodes[0]);
    let _docker = Docker::start(&sandbox);
    for node in &cluster.nodes {
        sandbox.log_in_at("docker", node.host());
    }
    let context = write_build_context(&sandbox);
    let built = ["one", "two"].map(|name| {
        let label = format!("name={name}");
        sandbox.run("docker", &["build", "-q", "-t", name, "--label", &label, &context]);
        sandbox.run("docker", &["inspect", "-f", "{{.Id}}", name])
    });
    let push = |host: &str, image: usize| {
        let name = format!("{host}/team/moving:v1");
        sandbox.run("docker", &["tag", &built[image], &name]);
        sandbox.run("docker", &["push", &name]);
        sandbox.run("docker", &["rmi", &name]);
    };
    push_here_pull_there(&cluster.nodes, push, |host, image| {
        let name = format!("{host}/team/moving:v1");
        sandbox.run("docker", &["pull", &name]);
        let found = sandbox.run("docker", &["inspect", "-f", "{{.Id}}", &name]);
        sandbox.run("docker", &["rmi", &name]);
        expect_equal(found, &built[image])
    });
    // The pulls above could reuse layers of the daemon. Now delete them, so that it has to download everything.
    for node in &cluster.nodes {
        sandbox.run("docker", &["system", "prune", "-af"]);
        let name = format!("{}/team/moving:v1", node.host());
        let said = sandbox.run("docker", &["pull", &name]);
        assert!(!said.contains("Already exists"), "the daemon still had layers: {said}");
        let image = (PUSHES_PER_NODE * cluster.nodes.len() - 1) % 2;
        let found = sandbox.run("docker", &["inspect", "-f", "{{.Id}}", &name]);
        assert_eq!(found, built[image]);
    }
}
