//! Tests the docker daemon and its command line, with the classic image store.

use std::collections::BTreeSet;
use std::time::Duration;

use tests::amazon;
use tests::docker::Docker;
use tests::layout::{Entry, GREETING, Layout, reachable};
use tests::principal::{DEFAULT_ACCOUNT, create_user};
use tests::wait::wait_for;

use crate::clients::{setup, stranger, write_build_context};

#[test]
fn docker_builds_pushes_removes_pulls_and_runs_an_image() {
    let (server, sandbox) = setup();
    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    let image = sandbox.image_name("team/app:v1");
    sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
    let id = sandbox.run("docker", &["inspect", "-f", "{{.Id}}", &image]);
    sandbox.run("docker", &["push", &image]);
    let digest = server.root().head("/v2/team/app/manifests/v1").send();
    let digest = digest.assert_status(200).header("docker-content-digest").expect("a digest").to_owned();

    sandbox.run("docker", &["rmi", &image]);
    sandbox.run_refused("docker", &["inspect", &image]);
    let pulled = sandbox.run("docker", &["pull", &image]);
    assert!(pulled.contains(&format!("Digest: {digest}")), "{pulled}");
    assert!(!pulled.contains("Already exists"), "the daemon still had layers: {pulled}");
    assert_eq!(sandbox.run("docker", &["inspect", "-f", "{{.Id}}", &image]), id);
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &image]), GREETING);
}

/// The AWS clients transfer all data through the ECR API, without `/v2/`.
#[test]
fn docker_pulls_what_amazons_calls_pushed_and_they_read_what_docker_pushed() {
    let (server, sandbox) = setup();
    let key = amazon::access_key(&server);
    let transfer = |arguments: &[&str]| {
        amazon::run_aws_client("transfer.py", arguments, &key, &[server.host()]).assert_success().text()
    };
    let layout = Layout::write(&sandbox.path("layout"), Entry::Image);
    assert_eq!(transfer(&["push", &layout.path(), "team/calls", "v1"]), layout.image);

    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    let [called, pushed] = [sandbox.image_name("team/calls:v1"), sandbox.image_name("team/docker:v1")];
    let pulled = sandbox.run("docker", &["pull", &called]);
    assert!(pulled.contains(&format!("Digest: {}", layout.image)), "{pulled}");
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &called]), GREETING);

    sandbox.run("docker", &["tag", &called, &pushed]);
    let said = sandbox.run("docker", &["push", &pushed]);
    let image = transfer(&["pull", &sandbox.path_text("pulled"), "team/docker", "v1"]);
    assert!(said.contains(&format!("digest: {image} ")), "{image}: {said}");
    // docker writes another manifest, but the configuration and the layers stay the same.
    let parts = |found: &BTreeSet<String>, manifest: &String| found - &BTreeSet::from([manifest.clone()]);
    let came_back = reachable(&sandbox.path("pulled"), &image);
    assert_eq!(parts(&came_back, &image), parts(&layout.reachable(&layout.image), &layout.image));
}

#[test]
fn docker_pulls_by_digest_from_an_index_and_not_after_a_delete() {
    let (server, sandbox) = setup();
    let layout = Layout::write(&sandbox.path("layout"), Entry::Index);
    let _docker = Docker::start(&sandbox);
    sandbox.log_in("docker");
    let image = sandbox.image_name("team/multi:list");
    // oras uses docker's login.
    let local = format!("{}:multi", layout.path());
    sandbox.run("oras", &["cp", "--from-oci-layout", "--to-plain-http", &local, &image]);
    sandbox.run("docker", &["pull", &image]);
    assert_eq!(sandbox.run("docker", &["run", "--rm", "--network", "none", &image]), GREETING);
    let by_digest = sandbox.image_name(&format!("team/multi@{}", layout.image));
    sandbox.run("docker", &["pull", &by_digest]);

    let root = server.root();
    // An image is deleted after the index that contains it.
    for digest in [&layout.index, &layout.image] {
        root.delete(format!("/v2/team/multi/manifests/{digest}")).send().assert_status(202);
    }
    // The daemon deletes its own copy of the manifest some time after the image.
    wait_for("docker to request the manifest", Duration::from_secs(60), || {
        sandbox.run("docker", &["system", "prune", "-af"]);
        let finished = sandbox.run_with_input("docker", &["pull", &by_digest], "");
        let said = finished.all_output();
        let is_refused = said.contains("not found") || said.contains("unknown");
        if !finished.status.success() && is_refused { Ok(()) } else { Err(said) }
    });
}

#[test]
fn docker_shows_which_right_is_missing() {
    let (server, sandbox) = setup();
    create_user(&server, DEFAULT_ACCOUNT, "alice");
    let _docker = Docker::start(&sandbox);
    let login = ["login", "-u", "alice", "--password-stdin", server.host()];
    sandbox.run_with_input("docker", &login, "the password of alice").assert_success();
    let image = sandbox.image_name("team/app:v1");
    sandbox.run("docker", &["build", "-q", "-t", &image, &write_build_context(&sandbox)]);
    let said = sandbox.run_refused("docker", &["push", &image]);
    assert!(said.contains("user/alice may not push to repository team/app"), "{said}");
    let said = sandbox.run_refused("docker", &["pull", &image]);
    assert!(said.contains("the action ecr:BatchGetImage is not allowed"), "{said}");
}

#[test]
fn docker_with_a_wrong_password_is_refused() {
    let (server, sandbox) = setup();
    let _docker = Docker::start(&sandbox);
    let arguments = ["login", "-u", server.user(), "--password-stdin", server.host()];
    let said = sandbox
        .run_with_input("docker", &arguments, stranger(&server).password())
        .assert_failure()
        .all_output();
    assert!(said.contains("unauthorized: unknown user or wrong password"), "{said}");
    let said = sandbox.run_refused("docker", &["pull", &sandbox.image_name("team/app:v1")]);
    assert!(
        said.to_lowercase().contains("denied")
            || said.contains("no basic auth")
            || said.contains("unauthorized"),
        "{said}"
    );
}
