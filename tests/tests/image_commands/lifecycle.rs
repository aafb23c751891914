//! Tests lifecycle policies that are set with flags.

use serde_json::json;
use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::wait_until;

use crate::image_commands::{json, node, refused, run};

/// Waits until the cluster can preview a policy. A new cluster needs some seconds before that.
fn wait_for_plans(node: &Server, repository: &str) {
    wait_until("the images to be indexed", CLUSTER_TIMEOUT, || {
        run_shoal(node, &["lifecycle", "preview", repository, "--keep-last", "9"]).status.success()
    });
}

#[test]
fn a_policy_of_flags_is_set_shown_and_carried_out() {
    let node = node();
    for tag in ["v1", "v2", "v3"] {
        node.root().push_image("team/app", tag);
    }
    wait_for_plans(&node, "team/app");
    let preview = json(&node, &["lifecycle", "preview", "team/app", "--keep-last", "1"]);
    assert_eq!((&preview["images"], &preview["expire"]), (&json!(3), &json!(2)), "{preview}");
    let missing = refused(&node, &["lifecycle", "show", "team/app"]);
    assert!(missing.contains("shoal lifecycle set team/app --keep-last 10"), "{missing}");

    let set = run(&node, &["lifecycle", "set", "team/app", "--keep-last", "1", "--untagged-after", "7d"]);
    assert!(set.contains("team/app"), "{set}");
    let words = run(&node, &["lifecycle", "show", "team/app"]);
    assert!(words.contains("keep the 1 that were pushed last"), "{words}");
    assert!(words.contains("Next run"), "{words}");
    let document = json(&node, &["lifecycle", "show", "team/app"]);
    assert_eq!(document["rules"][0]["selection"]["tagStatus"], "untagged", "{document}");

    let unconfirmed = refused(&node, &["lifecycle", "run", "team/app"]);
    assert!(unconfirmed.contains("--yes"), "{unconfirmed}");
    let done = run(&node, &["lifecycle", "run", "team/app", "--yes"]);
    assert!(done.contains("2 images deleted"), "{done}");
    assert_eq!(node.root().tags("team/app"), ["v3"]);
    assert!(run(&node, &["lifecycle", "run", "team/app"]).contains("nothing to delete"));

    run(&node, &["lifecycle", "remove", "team/app"]);
    refused(&node, &["lifecycle", "show", "team/app"]);
}

#[test]
fn a_pattern_sets_the_policy_of_all_repositories_that_match() {
    let node = node();
    for repository in ["team/a", "team/b", "other/c"] {
        node.root().push_image(repository, "v1");
    }
    wait_for_plans(&node, "team/a");
    let set = ["lifecycle", "set", "team/*", "--keep-last", "5"];
    let unconfirmed = run_shoal(&node, &set);
    let said = String::from_utf8_lossy(&unconfirmed.stderr);
    assert!(said.contains("team/a") && said.contains("--yes") && !said.contains("other/c"), "{said}");
    refused(&node, &["lifecycle", "show", "team/a"]);
    let done = json(&node, &[&set[..], &["--yes"]].concat());
    let names: Vec<&str> =
        done.as_array().expect("a list").iter().filter_map(|one| one["repository"].as_str()).collect();
    assert_eq!(names, ["team/a", "team/b"]);
    refused(&node, &["lifecycle", "show", "other/c"]);
    let unmatched = run_shoal(&node, &["lifecycle", "set", "no/*", "--keep-last", "5"]);
    assert!(unmatched.status.code() == Some(1) && super::errors(&unmatched).contains("no repository"));
}

#[test]
fn mistakes_in_a_policy_are_told_before_anything_is_set() {
    let node = node();
    node.root().push_image("team/app", "v1");
    let image = node.root().push_image("team/untagged", "v1");
    let moved = node.root().push_image("team/untagged", "v1");
    assert_ne!(image.digest, moved.digest);
    wait_for_plans(&node, "team/app");
    let no_repository = refused(&node, &["lifecycle", "set", "no/app", "--keep-last", "5"]);
    assert!(no_repository.contains("no such repository"), "{no_repository}");
    let no_rule = refused(&node, &["lifecycle", "set", "team/app", "--tags", "pr-*"]);
    assert!(no_rule.contains("--keep-last"), "{no_rule}");

    let policy = node.file("policy.json");
    let all = json!({"rules": [{"rulePriority": 1, "action": {"type": "expire"}, "selection":
        {"tagStatus": "tagged", "tagPatternList": ["v*"], "countType": "imageCountMoreThan", "countNumber": 0}}]});
    std::fs::write(&policy, all.to_string()).expect("a file");
    let path = policy.to_str().expect("a path");
    let invalid = refused(&node, &["lifecycle", "set", "team/app", "--policy", path]);
    assert!(invalid.contains("minimum"), "{invalid}");
    refused(&node, &["lifecycle", "show", "team/app"]);
    for wrong in [["--keep-last", "0"], ["--untagged-after", "7"], ["--untagged-after", "12h"]] {
        let output = run_shoal(&node, &[&["lifecycle", "set", "team/app"], &wrong[..]].concat());
        assert_eq!(output.status.code(), Some(2), "{wrong:?}");
    }
    let nothing = run_shoal(&node, &["lifecycle", "set", "team/app"]);
    assert_eq!(nothing.status.code(), Some(2));
}
