//! Tests lifecycle rules that count days, on a node whose clock is moved by 40 days.

use serde_json::json;
use tests::principal::{allow, command_output, create_user, put_policy, write_file};
use tests::{Server, ServerOptions, clock};

const ACCOUNT: &str = "000000000000";

fn let_40_days_pass(node: &mut Server) {
    node.stop();
    let file = node.file("clock");
    clock::set(&file, "+40d");
    clock::use_cached_clock_file(node.options_mut(), &file);
    node.restart();
}

fn clean(node: &Server, repository: &str, rules: &[&str]) {
    command_output(node, ACCOUNT, &[&["lifecycle", "set", repository, "--allow-delete-all"], rules].concat());
    command_output(node, ACCOUNT, &["lifecycle", "run", repository, "--yes"]);
}

#[test]
fn each_kind_of_use_keeps_an_image() {
    let mut node = Server::start(ServerOptions::default());
    let machine = create_user(&node, ACCOUNT, "machine");
    put_policy(&node, ACCOUNT, "user/machine", "pull", &allow("ecr:BatchGetImage", "*"));
    let [_, conditional, again, renamed, ..] = ["head", "conditional", "again", "v1", "exported", "unused"]
        .map(|tag| node.root().push_image("app", tag));
    let [_, platform, other_platform] = node.root().push_platforms("app", "platform");
    node.root().push_platforms("app", "unused-index");
    let_40_days_pass(&mut node);

    let (root, machine) = (node.root(), machine.with_host(node.host()));
    assert!(machine.has_manifest("app", "head"));
    let etag = format!("\"{}\"", conditional.digest);
    machine.get("/v2/app/manifests/conditional").header("if-none-match", etag).send().assert_status(304);
    machine.get(format!("/v2/app/manifests/{platform}")).send().assert_status(200);
    root.put_image("app", "again", &again.manifest);
    root.put_image("app", "v2", &renamed.manifest);
    root.head("/v2/app/manifests/exported")
        .header("user-agent", proto::integration::EXPORT_USER_AGENT)
        .send()
        .assert_status(200);
    clean(&node, "app", &["--expire-unpulled-after", "30d"]);
    assert_eq!(root.tags("app"), ["again", "conditional", "head", "platform", "v1", "v2"]);
    assert!(root.has_manifest("app", &other_platform));
}

#[test]
fn the_flag_and_a_document_of_ecr_count_from_the_loss_of_the_tag() {
    let mut node = Server::start(ServerOptions::default());
    let images = ["latest", "latest", "deleted"].map(|tag| node.root().push_image("app", tag));
    let_40_days_pass(&mut node);
    let root = node.root();
    root.push_image("app", "latest");
    root.delete("/v2/app/manifests/deleted").send().assert_status(202);
    command_output(&node, ACCOUNT, &["quota", "set", "in-use-days", "0"]);
    let present = || images.each_ref().map(|image| root.has_manifest("app", &image.digest));
    clean(&node, "app", &["--untagged-after", "7d"]);
    assert_eq!(present(), [false, true, true]);

    let policy = json!({"rules": [{"rulePriority": 1, "action": {"type": "expire"}, "selection":
        {"tagStatus": "untagged", "countType": "sinceImagePushed", "countUnit": "days", "countNumber": 7}}]});
    clean(&node, "app", &["--policy", &write_file(&node, "policy.json", &policy.to_string())]);
    assert_eq!(present(), [false, true, true]);
}
