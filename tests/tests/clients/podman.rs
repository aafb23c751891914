//! Tests podman, including builds with buildah, manifest lists and zstd layers.

use tests::content::media_type;
use tests::layout::GREETING;
use tests::sandbox::Sandbox;

use crate::clients::{setup, stranger, write_build_context};

fn build(sandbox: &Sandbox, name: &str) {
    let context = write_build_context(sandbox);
    sandbox.run("podman", &["build", "-q", "--isolation=chroot", "-t", name, &context]);
}

/// Runs a push command and returns the digest that podman reports for the pushed image.
fn push(sandbox: &Sandbox, arguments: &[&str]) -> String {
    let file = sandbox.path_text("digest");
    let (verb, rest) = if arguments[0] == "manifest" { (2, &arguments[2..]) } else { (1, &arguments[1..]) };
    sandbox.run("podman", &[&arguments[..verb], &["-q", "--digestfile", &file], rest].concat());
    std::fs::read_to_string(&file).expect("a digest").trim().to_owned()
}

#[test]
fn podman_builds_pushes_removes_pulls_and_runs_an_image() {
    let (server, sandbox) = setup();
    sandbox.log_in("podman");
    let image = sandbox.image_name("team/pod:v1");
    build(&sandbox, &image);
    let digest = push(&sandbox, &["push", &image]);
    let root = server.root();
    let held = root.head("/v2/team/pod/manifests/v1").send();
    assert_eq!(held.assert_status(200).header("docker-content-digest"), Some(digest.as_str()));

    sandbox.run("podman", &["rmi", "-af"]);
    sandbox.run_refused("podman", &["inspect", "--type", "image", &image]);
    sandbox.run("podman", &["pull", "-q", &image]);
    assert_eq!(sandbox.run("podman", &["inspect", "--type", "image", "-f", "{{.Digest}}", &image]), digest);
    assert_eq!(sandbox.run("podman", &["run", "--rm", "--network", "none", &image]), GREETING);

    root.delete(format!("/v2/team/pod/manifests/{digest}")).send().assert_status(202);
    sandbox.run("podman", &["rmi", "-af"]);
    let said = sandbox.run_refused("podman", &["pull", "-q", &image]);
    assert!(said.contains("manifest unknown"), "{said}");
}

#[test]
fn podman_pushes_zstd_layers_and_runs_them_again() {
    let (server, sandbox) = setup();
    sandbox.log_in("podman");
    let image = sandbox.image_name("team/zstd:v1");
    build(&sandbox, &image);
    push(&sandbox, &["push", "--compression-format", "zstd", "-f", "oci", &image]);
    let manifest = server.root().get("/v2/team/zstd/manifests/v1").send();
    assert_eq!(manifest.header("content-type"), Some(media_type::IMAGE));
    for layer in manifest.json()["layers"].as_array().expect("layers") {
        assert_eq!(layer["mediaType"], "application/vnd.oci.image.layer.v1.tar+zstd", "{}", manifest.text());
    }
    sandbox.run("podman", &["rmi", "-af"]);
    assert_eq!(sandbox.run("podman", &["run", "-q", "--rm", "--network", "none", &image]), GREETING);
}

#[test]
fn podman_pushes_a_manifest_list_and_pulls_this_platform_from_it() {
    let (server, sandbox) = setup();
    sandbox.log_in("podman");
    let (image, list) = (sandbox.image_name("team/pod:v1"), sandbox.image_name("team/pod:list"));
    build(&sandbox, &image);
    push(&sandbox, &["push", &image]);
    sandbox.run("podman", &["manifest", "create", &list]);
    sandbox.run("podman", &["manifest", "add", &list, &image]);
    let digest = push(&sandbox, &["manifest", "push", "--all", &list, &format!("docker://{list}")]);
    let held = server.root().get(format!("/v2/team/pod/manifests/{digest}")).send();
    assert_eq!(held.assert_status(200).header("content-type"), Some(media_type::INDEX));
    assert_eq!(server.root().tags("team/pod"), ["list", "v1"]);
    let listed = sandbox
        .run("podman", &["search", "--list-tags", "--tls-verify=false", &sandbox.image_name("team/pod")]);
    assert!(listed.contains("list") && listed.contains("v1"), "{listed}");

    sandbox.run("podman", &["rmi", "-af"]);
    assert_eq!(sandbox.run("podman", &["run", "-q", "--rm", "--network", "none", &list]), GREETING);
}

#[test]
fn podman_with_a_wrong_password_is_refused() {
    let (server, _) = setup();
    let stranger = stranger(&server);
    let arguments =
        ["login", "--tls-verify=false", "-u", stranger.user(), "--password-stdin", stranger.host()];
    let said = stranger.run_with_password("podman", &arguments).assert_failure().all_output();
    assert!(said.contains("invalid username/password"), "{said}");
    stranger.run_refused("podman", &["pull", "-q", &stranger.image_name("team/pod:v1")]);
}
