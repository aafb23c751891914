//! Tests what travels with an image, and what travels with a repository.

use serde_json::json;
use tests::Server;
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::content::{media_type, unique_number};
use tests::principal::{DEFAULT_ACCOUNT, command_output, create_user, write_file};
use tests::registry::Image;
use tests::signing_client::SigningClient;
use tests::wait::wait_until;

use crate::image_commands::{errors, json, node, refused, run};

fn path(node: &Server, name: &str) -> String {
    node.file(name).display().to_string()
}

/// Returns the tags that a count of two would keep.
fn kept(node: &Server, name: &str, registry: &[&str]) -> Vec<String> {
    let plan = json(node, &[&["lifecycle", "preview", name, "--keep-last", "2"], registry].concat());
    let decisions =
        plan["decisions"].as_array().expect("decisions").iter().filter(|one| one["action"] == "keep");
    let tags = decisions.flat_map(|one| one["tags"].as_array().expect("tags"));
    let mut tags = Vec::from_iter(tags.filter_map(|tag| tag.as_str().map(str::to_owned)));
    tags.sort();
    tags
}

#[test]
fn a_count_keeps_the_same_tags_after_each_kind_of_copy() {
    let (here, there) = (node(), node());
    let (root, ecr) = (here.root(), SigningClient::new(&access_key(&here)));
    let images = ["v1", "v2", "v3", "v4", "v5"].map(|tag| root.push_image("app", tag));
    root.put_image("app", "prod", &images[0].manifest);
    let expected = ["prod", "v1", "v4", "v5"];
    assert_eq!(kept(&here, "app", &[]), expected);
    // Copies count as pulls.
    for node in [&here, &there] {
        run(node, &["quota", "set", "in-use-days", "0"]);
    }
    let clear = || run(&there, &["repo", "delete", "app", "--permanent", "--yes"]);

    let mut tags = root.tags("app");
    tags.sort_by_cached_key(|_| unique_number().wrapping_mul(0x9e37_79b9_7f4a_7c15));
    for tag in &tags {
        run(&here, &["bundle", "export", &path(&here, tag), "--image", &format!("app:{tag}")]);
        run(&there, &["bundle", "import", &path(&here, tag), "--insecure-unsigned"]);
    }
    assert_eq!(kept(&there, "app", &[]), expected, "bundles in the order {tags:?}");
    clear();

    run(&here, &["backup", "save", &path(&here, "saved")]);
    run(&there, &["backup", "restore-repository", &path(&here, "saved"), "app"]);
    assert_eq!(kept(&there, "app", &[]), expected, "a restore");
    clear();

    let (url, password) =
        (format!("http://{}", there.host()), write_file(&here, "password", there.password()));
    run(&here, &["credential", "set", "there", &url, "--login", "root", "--secret", &password]);
    run(&here, &["export", "set", "there", &url, "--credential", "there"]);
    run(&here, &["job", "run", "export/000000000000/local/there", "--wait"]);
    let region = json!({"region": "eu-west-1", "registryId": DEFAULT_ACCOUNT});
    let rules = json!({"replicationConfiguration": {"rules": [{"destinations": [region]}]}});
    ecr.call(here.host(), "PutReplicationConfiguration", &rules).assert_status(200);
    ecr.call(here.host(), "StartReplicationBackfill", &json!({"destination": region})).assert_status(200);
    for client in [there.root(), root.with_host_header("000000000000.dkr.ecr.eu-west-1.example")] {
        let count = || client.get("/v2/app/tags/list").send().json()["tags"].as_array().map(Vec::len);
        wait_until("the copies", CLUSTER_TIMEOUT, || count() == Some(tags.len()));
    }
    assert_eq!(kept(&there, "app", &[]), expected, "an export");
    assert_eq!(kept(&here, "app", &["--registry", "000000000000/eu-west-1"]), expected, "a backfill");

    run(&there, &["image", "move", "app", "renamed"]);
    assert_eq!(kept(&there, "renamed", &[]), expected, "a rename");
    run(&there, &["repo", "delete", "renamed", "--yes"]);
    run(&there, &["repo", "undo", "renamed"]);
    assert_eq!(kept(&there, "renamed", &[]), expected, "an undone deletion");
}

#[test]
fn a_rename_and_a_restore_bring_the_settings_and_ask_about_the_rules_of_the_name() {
    let (here, there) = (node(), node());
    let (root, ecr) = (here.root(), SigningClient::new(&access_key(&here)));
    root.push_image("old/app", "v1");
    let deny = r#"{"Statement": {"Effect": "\u0044eny", "Principal": "*", "Action": "ecr:ListImages"}}"#;
    ecr.call(here.host(), "SetRepositoryPolicy", &json!({"repositoryName": "old/app", "policyText": deny}))
        .assert_status(200);
    run(&here, &["repo", "update", "old/app", "--immutable-tags"]);
    run(&here, &["lifecycle", "set", "old/app", "--keep-last", "3"]);
    let settings = |node: &Server, name: &str| {
        let policy = ecr.call(node.host(), "GetRepositoryPolicy", &json!({"repositoryName": name}));
        let mutability = json(node, &["repo", "list", name])[0]["tag_mutability"].clone();
        [policy.json()["policyText"].clone(), mutability, json(node, &["lifecycle", "show", name])]
    };
    let before = settings(&here, "old/app");

    run(&here, &["repo", "create", "open/app"]);
    assert!(refused(&here, &["image", "move", "old/app", "open/app"]).contains("denies some requests"));
    let alice = create_user(&here, DEFAULT_ACCOUNT, "alice");
    command_output(&here, DEFAULT_ACCOUNT, &["grant", "alice", "push", "new/*"]);
    let own_rules = json!({"name": "new/mine", "source": {"saved": {"policy": deny}}});
    alice
        .post("/api/v1/repositories/like")
        .header("content-type", "application/json")
        .body(own_rules.to_string())
        .send()
        .assert_status(403);
    let asked = run_shoal(&here, &["image", "move", "old/app", "new/app"]);
    assert!(
        !asked.status.success() && errors(&asked).contains("only new/app has this rule of new/*"),
        "{asked:?}"
    );
    assert!(root.has_manifest("old/app", "v1"));
    run(&here, &["image", "move", "old/app", "new/app", "--yes"]);
    assert_eq!(settings(&here, "new/app"), before);

    run(&here, &["repo", "update", "new/app", "--mutable-tags"]);
    for target in ["new/app:v1", "new/app"] {
        run(&here, &["image", "protect", target]);
    }
    assert!(refused(&here, &["image", "move", "new/app", "new/other"]).contains("nothing was moved"));
    run(&here, &["backup", "save", &path(&here, "saved")]);
    run(&there, &["backup", "restore-repository", &path(&here, "saved"), "new/app"]);
    assert_eq!(json(&there, &["lifecycle", "show", "new/app"]), before[2]);
    assert!(run(&there, &["lifecycle", "show", "new/app"]).contains("Paused"));
    let other = Image::new("new/app");
    there.root().push_blobs_of(&other);
    let pushed = there.root().put_manifest("new/app", "v1", media_type::IMAGE, &other.manifest);
    assert!(pushed.assert_status(400).text().contains("it is protected"));
    run(&there, &["image", "unprotect", "new/app:v1"]);
    assert!(refused(&there, &["repo", "delete", "new/app", "--yes"]).contains("protected"));
}

#[test]
fn an_image_in_use_stays_so_after_a_rename() {
    let node = node();
    for tag in ["v1", "v2", "v3", "v4"] {
        node.root().push_image("app", tag);
    }
    assert!(node.root().has_manifest("app", "v1"));
    assert_eq!(kept(&node, "app", &[]), ["v1", "v3", "v4"]);
    run(&node, &["image", "move", "app", "renamed"]);
    assert_eq!(kept(&node, "renamed", &[]), ["v1", "v3", "v4"]);
}

#[test]
fn a_restored_image_keeps_its_pusher_and_its_place() {
    let node = node();
    let bob = create_user(&node, DEFAULT_ACCOUNT, "bob");
    command_output(&node, DEFAULT_ACCOUNT, &["grant", "bob", "push", "team/*"]);
    for tag in ["v1", "v2"] {
        bob.push_image("team/app", tag);
    }
    let listed = || {
        let images = json(&node, &["image", "list", "team/app"]);
        Vec::from_iter(
            images
                .as_array()
                .expect("images")
                .iter()
                .map(|one| json!([one["tags"], one["pushed_by"], one["pushed_ms"]])),
        )
    };
    let before = listed();
    run(&node, &["image", "delete", "team/app:v1", "--yes"]);
    run(&node, &["image", "undo", "team/app:v1"]);
    assert_eq!(listed(), before);
    let history = run(&node, &["image", "history", "team/app:v1"]);
    assert!(history.contains("tag v1 restored by root"), "{history}");
    assert_eq!(json(&node, &["lifecycle", "preview", "team/app", "--keep-last", "1"])["expire"], 0);
}

#[test]
fn a_deleted_repository_joins_a_new_one_of_its_name_only_if_asked_and_can_go_for_good() {
    let node = node();
    let root = node.root();
    let old = ["v1", "latest"].map(|tag| root.push_image("app", tag));
    run(&node, &["repo", "delete", "app", "--yes"]);
    let new = root.push_image("app", "latest");
    assert_eq!(root.tags("app"), ["latest"]);
    root.get(format!("/v2/app/blobs/{}", tests::content::sha256(&old[0].layer))).send().assert_status(404);
    assert!(
        refused(&node, &["repo", "delete", "app", "--permanent", "--yes"])
            .contains("an earlier one of its name")
    );
    assert!(!run_shoal(&node, &["repo", "undo", "app"]).status.success());
    assert!(run(&node, &["repo", "undo", "app", "--yes"]).contains("The tag latest names another image"));
    assert_eq!(json(&node, &["image", "show", "app:latest"])["digest"], new.digest);
    assert!(root.has_manifest("app", "v1") && root.has_manifest("app", &old[1].digest));

    for is_in_trash in [true, false] {
        root.push_image("app", "v2");
        if is_in_trash {
            run(&node, &["repo", "delete", "app", "--yes"]);
        }
        run(&node, &["repo", "delete", "app", "--permanent", "--yes"]);
        assert!(refused(&node, &["repo", "undo", "app"]).contains("the trash has no repository"));
    }
}
