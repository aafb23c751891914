//! Tests the ECR API with unmodified versions of Amazon's own clients: boto3, botocore and the AWS CLI.
//!
//! Most tests are Python scripts in this directory, because boto3 is a Python library. A script prints what failed and
//! exits with 1.

mod conditions;
mod decisions;
mod deletion;
mod every_api;
mod hosts;
mod lifecycle;
mod opentofu;
mod registry;
mod replication;
mod trash;
mod usage;

use tests::amazon::{access_key, run_aws_client};
use tests::cluster::Cluster;
use tests::http::Client;
use tests::{Server, ServerOptions};

/// Runs a script against a new node.
fn run_script(name: &str) {
    let server = Server::start(ServerOptions::default());
    let key = access_key(&server);
    let finished = run_aws_client(name, &[], &key, &[server.host()]);
    let said = String::from_utf8_lossy(&finished.stdout);
    assert!(finished.status.success(), "{name}:\n{said}\n{}", finished.stderr);
}

#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn all_85_operations_take_what_botocores_models_allow_and_refuse_what_they_forbid() {
    run_script("sweep.py");
}

#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn layers_come_in_parts_and_are_read_by_their_urls() {
    run_script("layers.py");
}

#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn images_of_one_dialect_are_those_of_the_other() {
    run_script("images.py");
}

#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn what_is_set_is_what_is_read_and_tags_that_must_not_move_do_not() {
    run_script("settings.py");
}

#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn lifecycle_policies_are_tried_out_before_they_are_set() {
    run_script("preview.py");
}

#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn public_repositories_are_read_by_anybody_and_written_by_whom_their_owner_lets() {
    run_script("public.py");
}

/// Follows the README, section "Instead of Amazon ECR", with each command sent to another of three nodes.
#[test]
#[ignore = "needs Amazon's clients: tests/run"]
fn the_aws_cli_and_docker_clients_work_with_any_node() {
    let cluster = Cluster::start(3);
    let key = access_key(&cluster.nodes[0]);
    let aws = |node: usize, arguments: &[&str]| {
        let finished =
            run_aws_client("aws", &[&["ecr"], arguments].concat(), &key, &[cluster.nodes[node].host()]);
        assert!(finished.status.success(), "{arguments:?}: {}", finished.stderr);
        String::from_utf8_lossy(&finished.stdout).trim().to_owned()
    };
    let repository = ["--repository-name", "team/app"];
    let mutability = ["create-repository", "--image-tag-mutability", "IMMUTABLE"];
    aws(0, &[&mutability[..], &repository[..]].concat());
    let password = aws(1, &["get-login-password"]);
    let client = Client::basic(cluster.nodes[2].host(), "AWS", &password);
    let image = client.push_image("team/app", "v1");
    for node in 0..3 {
        let query = ["--query", "imageDetails[].[imageDigest,imageTags[0]]", "--output", "text"];
        let described = aws(node, &[&["describe-images"], &repository[..], &query[..]].concat());
        assert_eq!(described, format!("{}\tv1", image.digest));
    }
    let other = client.push_image("team/app", "v2");
    let moved = client.put_manifest("team/app", "v1", tests::content::media_type::IMAGE, &other.manifest);
    moved.assert_error(400, "TAG_INVALID");
    aws(1, &[&["delete-repository", "--force"], &repository[..]].concat());
    client.get("/v2/team/app/manifests/v1").send_until_available().assert_error(404, "MANIFEST_UNKNOWN");
}
