//! Tests that lifecycle rules spare what is in use, and that deleted images come back whole. Rules that count days are
//! tested in the suite `outside`.

use serde_json::json;
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::console::{sign_in_at, submit};
use tests::content::{descriptor, index, json_bytes, media_type};
use tests::principal::{DEFAULT_ACCOUNT, allow, create_user, put_policy, write_file};
use tests::signing_client::SigningClient;
use tests::{Server, wait_until};

use crate::image_commands::{errors, json, node, refused, run};

fn clean(node: &Server, repository: &str, rules: &[&str]) -> String {
    run(node, &[&["lifecycle", "set", repository], rules].concat());
    run(node, &["lifecycle", "run", repository, "--yes"])
}

#[test]
fn a_wider_pattern_leaves_the_repositories_of_a_closer_one_alone() {
    let node = node();
    let set =
        |name: &str, count: &str| run(&node, &["lifecycle", "set", name, "--keep-last", count, "--yes"]);
    let kept = |name: &str| {
        json(&node, &["lifecycle", "show", name])["rules"][0]["selection"]["countNumber"].clone()
    };
    for name in ["team/app", "team/base/debian"] {
        node.root().push_image(name, "v1");
    }
    set("team/base/*", "100");
    set("team/*", "5");
    node.root().push_image("team/base/later", "v1");
    assert_eq!(["team/app", "team/base/debian", "team/base/later"].map(kept), [5, 100, 100]);
    set("team/base/debian", "7");
    assert_eq!(kept("team/base/debian"), 7);
}

#[test]
fn a_release_only_loses_the_tag_of_its_pull_request_unless_a_document_of_ecr_decides() {
    let node = node();
    let root = node.root();
    for repository in ["flags", "ecr"] {
        let released = root.push_image(repository, "pr-1");
        root.put_image(repository, "v1", &released.manifest);
        root.push_image(repository, "pr-2");
        root.push_image(repository, "pr-3");
    }
    let done = clean(&node, "flags", &["--tags", "pr-*", "--keep-last", "1"]);
    assert!(done.contains("1 images deleted, 0 archived, 1 lost tags"), "{done}");
    assert_eq!(root.tags("flags"), ["pr-3", "v1"]);
    run(&node, &["image", "undo", "flags:pr-1"]);
    run(&node, &["job", "run", "lifecycle/000000000000/local/flags", "--wait"]);
    assert_eq!(root.tags("flags"), ["pr-1", "pr-3", "v1"], "a restored tag is a push");

    let policy = json!({"rules": [{"rulePriority": 1, "action": {"type": "expire"}, "selection":
        {"tagStatus": "tagged", "tagPatternList": ["pr-*"], "countType": "imageCountMoreThan", "countNumber": 1}}]});
    clean(&node, "ecr", &["--policy", &write_file(&node, "policy.json", &policy.to_string())]);
    assert_eq!(root.tags("ecr"), ["pr-3"]);

    root.push_image("mixed", "v1");
    let mut chart: serde_json::Value =
        serde_json::from_slice(&root.push_image("mixed", "chart").manifest).expect("JSON");
    chart["config"]["mediaType"] = "application/vnd.cncf.helm.config.v1+json".into();
    run(&node, &["image", "delete", "mixed:chart", "--yes"]);
    root.put_image("mixed", "chart", &json_bytes(&chart));
    run(&node, &["lifecycle", "set", "mixed", "--keep-last", "1"]);

    let strict = json!({"name": "SHOAL_STRICT", "value": "ENABLED"});
    SigningClient::new(&access_key(&node)).call(node.host(), "PutAccountSetting", &strict).assert_status(200);
    run(&node, &["lifecycle", "run", "mixed", "--yes"]);
    assert_eq!(root.tags("mixed"), ["chart", "v1"], "a stored rule keeps its meaning");
    let set = run_shoal(&node, &["lifecycle", "set", "flags", "--tags", "pr-*", "--keep-last", "1"]);
    assert!(set.status.success(), "{set:?}");
    let stored = json(&node, &["lifecycle", "show", "flags"]);
    assert_eq!(stored["rules"][0]["action"]["otherTags"], "keep", "only ECR's API is strict");
    let put = json!({"repositoryName": "flags", "lifecyclePolicyText": stored.to_string()});
    SigningClient::new(&access_key(&node)).call(node.host(), "PutLifecyclePolicy", &put).assert_status(400);
}

#[test]
fn single_rules_are_added_to_the_policies_of_a_pattern_and_removed() {
    let node = node();
    for tag in ["v1", "v2", "pr-1", "pr-2", "pr-3"] {
        node.root().push_image("team/app", tag);
    }
    node.root().push_image("team/own", "v1");
    let lifecycle =
        |line: &str| run(&node, &Vec::from_iter(["lifecycle"].into_iter().chain(line.split(' '))));
    let rules = |name| json(&node, &["lifecycle", "show", name])["rules"].as_array().map(Vec::len);
    lifecycle("add team/own --untagged-after 7d");
    lifecycle("add team/* --keep-last 1 --yes");
    assert!(
        lifecycle("add team/* --tags pr-* --keep-last 2 --yes")
            .contains("2. Of the images with a tag but none like pr-*")
    );
    node.root().push_image("team/later", "v1");
    assert_eq!(["team/app", "team/own", "team/later"].map(rules), [2, 3, 2].map(Some));
    assert!(
        refused(&node, &["lifecycle", "add", "team/app", "--keep-last", "5"])
            .contains("rule 2 already selects")
    );
    let plans = json(&node, &["lifecycle", "preview", "team/*"]);
    assert_eq!(["team/app", "team/own"].map(|name| plans[name]["expire"].clone()), [2, 0]);

    lifecycle("remove team/* --rule 1 --yes");
    lifecycle("run team/app --yes");
    assert_eq!(node.root().tags("team/app"), ["pr-1", "pr-2", "pr-3", "v2"]);
    assert_eq!(["team/app", "team/own"].map(rules), [1, 2].map(Some));
    assert!(
        refused(&node, &["lifecycle", "remove", "team/app", "--rule", "2"]).contains("there is no rule 2")
    );
    assert_eq!(lifecycle("remove team/app --rule 1"), "team/app has no rules now\n");
}

#[test]
fn a_platform_that_docker_has_promoted_displaces_no_release() {
    let node = node();
    let root = node.root();
    let [_, platform, _] = root.push_platforms("app", "v1");
    // docker writes the manifest anew, with other white space.
    let manifest = root.get(format!("/v2/app/manifests/{platform}")).send().body;
    root.put_image("app", "prod", &[&manifest[..], b"\n"].concat());
    clean(&node, "app", &["--keep-last", "1"]);
    assert_eq!(root.tags("app"), ["prod", "v1"]);

    let rule = json!({"rulePriority": 1, "action": {"type": "expire"}, "selection": {
        "tagStatus": "any", "excludeTagPatternList": ["v[0-9]*"], "countType": "imageCountMoreThan", "countNumber": 1}});
    let policy = write_file(&node, "policy", &json!({"rules": [rule]}).to_string());
    assert!(
        refused(&node, &["lifecycle", "set", "app", "--policy", &policy, "--yes"]).contains("only wildcard")
    );
}

#[test]
fn the_cached_steps_of_buildah_displace_no_release() {
    let node = node();
    let (root, steps) = (node.root(), ["a", "b"].map(|digit| digit.repeat(64)));
    for tag in ["v1", &steps[0], &steps[1]] {
        root.push_image("app", tag);
    }
    clean(&node, "app", &["--keep-last", "1"]);
    assert_eq!(root.tags("app"), [&steps[1], "v1"]);
}

#[test]
fn an_image_that_was_pushed_again_stays_and_displaces_no_newer_one() {
    let node = node();
    let root = node.root();
    let [_, promoted, ..] = ["v1", "v2", "v3", "v4"].map(|tag| root.push_image("app", tag));
    root.put_image("app", "stable", &promoted.manifest);
    clean(&node, "app", &["--keep-last", "2"]);
    assert_eq!(root.tags("app"), ["stable", "v2", "v3", "v4"]);
    for tag in ["v5", "v6"] {
        root.push_image("app", tag);
    }
    run(&node, &["lifecycle", "run", "app", "--yes"]);
    assert_eq!(root.tags("app"), ["v5", "v6"]);
}

#[test]
fn a_rule_keeps_the_same_releases_after_each_kind_of_copy() {
    let (node, site) = (node(), node());
    let root = node.root();
    let [promoted, ..] = ["v1", "v2", "v3", "v4"].map(|tag| root.push_image("app", tag));
    root.put_image("app", "stable", &promoted.manifest);
    let (file, replica) = (node.file("bundle").display().to_string(), "000000000000/west");
    run(&node, &["bundle", "export", &file, "--repository", "app"]);
    run(&site, &["bundle", "import", &file, "--insecure-unsigned"]);
    for tag in ["v4", "v3", "v2"] {
        run(&node, &["image", "copy", &format!("app:{tag}"), "app", "--to-registry", replica]);
    }
    run(&node, &["lifecycle", "set", "app", "--keep-last", "1", "--registry", replica]);
    run(&node, &["lifecycle", "run", "app", "--yes", "--registry", replica]);
    let kept = json(&node, &["image", "list", "app", "--registry", replica]);
    assert_eq!([&kept[0]["tags"][0], &kept[1]["tags"][0]], ["v2", "v4"]);
    run(&node, &["lifecycle", "set", "team/*", "--keep-last", "1", "--yes"]);
    let asked = errors(&run_shoal(&node, &["image", "move", "app", "team/app"]));
    assert!(asked.contains("only team/app has this rule of team/*: retention"), "{asked}");
    run(&node, &["image", "move", "app", "renamed"]);
    for (node, name) in [(&node, "renamed"), (&site, "app")] {
        run(node, &["quota", "set", "in-use-days", "0"]);
        clean(node, name, &["--keep-last", "1"]);
        assert_eq!(node.root().tags(name), ["stable", "v1", "v4"], "{name}");
    }
}

#[test]
fn a_cache_keeps_the_images_that_were_used_last() {
    let (mut upstream, node) = (node(), node());
    let password = upstream.file("password").display().to_string();
    run(
        &node,
        &[
            "cache",
            "add",
            &upstream.url(),
            "--prefix",
            "other",
            "--upstream-user",
            "root",
            "--upstream-password-file",
            &password,
        ],
    );
    let images = ["1", "2", "3"].map(|tag| upstream.root().push_image("app", tag));
    // A second pull within an hour may not be recorded, so the cache is filled by a user whose pulls never are.
    let filler = create_user(&node, DEFAULT_ACCOUNT, "filler");
    put_policy(&node, DEFAULT_ACCOUNT, "user/filler", "all", &allow("ecr:*", "*"));
    let excluded = json!({"principalArn": format!("arn:aws:iam::{DEFAULT_ACCOUNT}:user/filler")});
    SigningClient::new(&access_key(&node))
        .call(node.host(), "RegisterPullTimeUpdateExclusion", &excluded)
        .assert_status(200);
    for tag in ["1", "2", "3"] {
        filler.get(format!("/v2/other/app/manifests/{tag}")).send().assert_status(200);
    }
    node.root().get("/v2/other/app/manifests/1").send().assert_status(200);
    run(&node, &["quota", "set", "in-use-days", "0"]);
    clean(&node, "other/app", &["--keep-last", "1"]);
    upstream.kill();
    let trash = run(&node, &["image", "trash", "other/app"]);
    assert_eq!(images.map(|image| trash.contains(&image.digest)), [false, true, false]);
    assert!(node.root().has_manifest("other/app", "1"));
}

#[test]
fn a_pattern_covers_later_repositories_however_they_are_created() {
    let node = node();
    run(&node, &["lifecycle", "set", "team/prod/*", "--keep-last", "99", "--yes"]);
    run(&node, &["lifecycle", "set", "team/*", "--keep-last", "5", "--yes"]);
    for repository in ["team/pushed", "team/prod/app", "other"] {
        node.root().push_image(repository, "v1");
    }
    run(&node, &["repo", "create", "team/created"]);
    run(&node, &["image", "copy", "other:v1", "team/copied:v1"]);
    let create = json!({"repositoryName": "team/ecr"});
    SigningClient::new(&access_key(&node)).call(node.host(), "CreateRepository", &create).assert_status(200);
    for (name, kept) in [("pushed", 5), ("created", 5), ("copied", 5), ("ecr", 5), ("prod/app", 99)] {
        let shown = run(&node, &["lifecycle", "show", &format!("team/{name}")]);
        assert!(shown.contains(&format!("keep the {kept} ")) && shown.contains("Next run"), "{shown}");
    }
    refused(&node, &["lifecycle", "show", "other"]);
    assert!(run(&node, &["lifecycle", "show", "*"]).contains("New repositories like team/prod/*"));

    run(&node, &["lifecycle", "remove", "team/*"]);
    node.root().push_image("team/prod/last", "v1");
    refused(&node, &["lifecycle", "show", "team/prod/last"]);
}

#[test]
fn set_shows_the_rules_that_it_replaces() {
    let node = node();
    node.root().push_image("app", "v1");
    let set = |rules: &[&str]| errors(&run_shoal(&node, &[&["lifecycle", "set", "app"], rules].concat()));
    let said = set(&["--tags", "pr-*", "--keep-last", "5"]);
    assert!(!said.contains("drops rule"), "{said}");
    let said = set(&["--untagged-after", "7d"]);
    assert!(said.contains("drops rule") && said.contains("pr-*"), "{said}");
    assert_eq!(set(&["--untagged-after", "7d"]), "");
    run(&node, &["job", "pause", "lifecycle/000000000000/local/app"]);
    for said in
        [set(&["--untagged-after", "7d"]), errors(&run_shoal(&node, &["lifecycle", "run", "app", "--yes"]))]
    {
        assert!(said.contains("is paused"), "{said}");
    }
}

#[test]
fn a_pull_at_a_cut_off_edge_is_reported_after_a_crash() {
    let mut cluster = Cluster::start(1);
    cluster.nodes[0].root().push_image("app", "v1");
    let mut edge = cluster.join_edge(&["--stale-tags"]);
    wait_until("the edge to know the image", CLUSTER_TIMEOUT, || {
        edge.root().get("/v2/app/tags/list").send().status == 200
    });
    let node = &mut cluster.nodes[0];
    node.stop();
    assert!(edge.root().has_manifest("app", "v1"));
    wait_until("the pull to be saved", CLUSTER_TIMEOUT, || edge.data_dir().join("pulls.txt").exists());
    edge.kill();
    node.restart();
    edge.restart();
    wait_until("the cluster to know of the pull", CLUSTER_TIMEOUT, || {
        json(node, &["image", "list", "app"])[0]["last_pulled_ms"].is_number()
    });
}

#[test]
fn the_trash_is_outside_the_quota_and_one_command_empties_it() {
    let node = node();
    let root = node.root();
    for name in ["app", "gone"] {
        root.push_image(name, "v1");
    }
    run(&node, &["quota", "set", "bytes-per-repository", "1KiB"]);
    let upload = || root.post("/v2/app/blobs/uploads/").send();
    upload().assert_status(403);
    run(&node, &["image", "delete", "app:v1", "--yes"]);
    upload().assert_status(202);
    run(&node, &["repo", "delete", "gone", "--yes"]);

    let asked = errors(&run_shoal(&node, &["gc", "run", "--empty-trash"]));
    assert!(asked.contains("KiB (manifests: 1, repositories: 1)"), "{asked}");
    create_user(&node, DEFAULT_ACCOUNT, "alice").delete("/api/v1/trash").send().assert_status(403);
    assert!(run(&node, &["image", "trash", "app"]).contains("v1"));
    run(&node, &["gc", "run", "--empty-trash", "--yes"]);
    refused(&node, &["image", "undo", "app:v1"]);
    refused(&node, &["repo", "undo", "gone"]);
}

#[test]
fn a_multi_platform_image_comes_back_whole_whichever_part_is_named() {
    let node = node();
    let root = node.root();
    let [index, first, second] = root.push_platforms("app", "v1");
    run(&node, &["image", "copy", "app:v1", "app:latest"]);
    let signature = root.push_image("app", &format!("{}.sig", second.replace(':', "-"))).digest;
    let (tags, browser) = (root.tags("app"), node.anonymous());
    let cookie = sign_in_at(&browser, "root", node.password());
    let page = browser.get("/repositories").header("cookie", &cookie).send().text();
    let token = page.split(r#"name="token" value=""#).nth(1).and_then(|rest| rest.split('"').next());
    let token = [("token", token.expect("the token of a form"))];
    let check = |restore: &dyn Fn()| {
        run(&node, &["image", "delete", &format!("app@{index}"), "--yes"]);
        assert!(!root.has_manifest("app", &first));
        restore();
        assert_eq!(root.tags("app"), tags);
        assert!(root.has_manifest("app", &first) && root.has_manifest("app", &second));
    };
    let in_console = |name: &str, fields: &[(&str, &str)]| {
        submit(&browser, &format!("/repositories/{name}"), &cookie, &[fields, &token].concat())
            .assert_status(200);
    };
    for name in [&index, &first, &signature].map(|digest| format!("app@{digest}")) {
        check(&|| _ = run(&node, &["image", "undo", &name]));
        check(&|| in_console(&name, &[("do", "restore")]));
    }
    check(&|| _ = run(&node, &["image", "undo", "app:v1"]));
    check(&|| in_console("app:v1", &[("do", "put-back"), ("to", &index), ("current", "")]));
}

#[test]
fn an_index_in_the_trash_keeps_its_platforms() {
    let node = node();
    let root = node.root();
    let [both, shared, own] = root.push_platforms("app", "both");
    let platform = root.get(format!("/v2/app/manifests/{shared}")).send().body;
    let list = json_bytes(&index(&[descriptor(media_type::IMAGE, &platform)]));
    root.put_manifest("app", "one", media_type::INDEX, &list).assert_status(201);
    for name in ["app:both", "app:one"] {
        run(&node, &["image", "delete", name, "--yes"]);
    }
    let said = refused(&node, &["image", "delete", &format!("app@{own}"), "--permanent", "--yes"]);
    assert!(said.contains(&format!("part of the index {both}")), "{said}");
    run(&node, &["image", "delete", &format!("app@{both}"), "--permanent", "--yes"]);
    assert!(!run(&node, &["image", "trash", "app"]).contains(&own));
    run(&node, &["image", "undo", "app:one"]);
    assert!(root.has_manifest("app", &shared));
}

#[test]
fn a_restore_names_a_platform_that_is_gone() {
    let node = node();
    let root = node.root();
    let [_, tagged, _] = root.push_platforms("app", "v1");
    run(&node, &["image", "copy", &format!("app@{tagged}"), "app:amd64"]);
    run(&node, &["image", "delete", "app:v1", "--yes"]);
    run(&node, &["quota", "set", "trash-hours", "0"]);
    root.delete(format!("/v2/app/manifests/{tagged}")).send().assert_status(202);
    let said = run(&node, &["image", "undo", "app:v1"]);
    assert!(said.contains(&format!("lacks the platform {tagged}")), "{said}");
}
