//! Tests lifecycle policies: each run deletes exactly the images that the preview showed. Also tests protection, the
//! trash and events.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};
use tests::cluster::{CLUSTER_TIMEOUT, run_shoal};
use tests::wait::wait_until;

use crate::ecr::registry::Fixture;

const REPOSITORY: &str = "team/app";
const JOB: &str = "lifecycle/000000000000/local/team/app";

fn operated(ground: &Fixture, arguments: &[&str]) -> String {
    let done = run_shoal(&ground.node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).into_owned()
}

fn digests(answer: &Value, list: &str) -> BTreeSet<String> {
    let images = answer[list].as_array().into_iter().flatten();
    images.map(|image| image["imageDigest"].as_str().unwrap_or_default().to_owned()).collect()
}

fn policy(rules: &[Value]) -> String {
    let rule = |(priority, rule): (u32, &Value)| json!({ "rulePriority": priority, "selection": rule["selection"], "action": rule["action"] });
    json!({ "rules": (1..).zip(rules).map(rule).collect::<Vec<_>>() }).to_string()
}

#[test]
fn what_a_preview_shows_is_what_goes() {
    let ground = Fixture::new();
    let root = ground.node.root();
    for number in 0..6 {
        root.push_image(REPOSITORY, &format!("v{number}"));
        root.push_image(REPOSITORY, "latest");
    }
    let all =
        || digests(&ground.call("DescribeImages", &json!({ "repositoryName": REPOSITORY })), "imageDetails");
    let before = all();
    assert_eq!(before.len(), 12);
    let newest = |tags: Value, count: u32| {
        let mut selection = json!({ "countType": "imageCountMoreThan", "countNumber": count });
        for (name, value) in tags.as_object().into_iter().flatten() {
            selection[name] = value.clone();
        }
        json!({ "selection": selection, "action": { "type": "expire" } })
    };
    let text = policy(&[
        newest(json!({ "tagStatus": "tagged", "tagPatternList": ["v*"] }), 2),
        newest(json!({ "tagStatus": "untagged" }), 1),
    ]);
    let input = json!({ "repositoryName": REPOSITORY, "lifecyclePolicyText": text });
    ground.call("StartLifecyclePolicyPreview", &input);
    let get = || ground.call("GetLifecyclePolicyPreview", &json!({ "repositoryName": REPOSITORY }));
    // A new cluster must first build its index of images by age.
    wait_until("the preview to be complete", CLUSTER_TIMEOUT, || get()["status"] == "COMPLETE");
    let preview = get();
    let doomed = digests(&preview, "previewResults");
    assert_eq!(doomed.len(), 4 + 4, "{preview}");

    let missing = run_shoal(&ground.node, &["job", "run", JOB]);
    assert!(String::from_utf8_lossy(&missing.stderr).contains("lifecycle policy"), "{missing:?}");
    ground.call("PutLifecyclePolicy", &input);
    assert!(operated(&ground, &["job", "list"]).contains(JOB));
    assert_eq!(all(), before, "a new policy must not delete images immediately");
    let said = operated(&ground, &["job", "run", JOB, "--wait"]);
    assert!(said.contains("8 images expired, 0 archived"), "{said}");
    assert_eq!(all(), before.difference(&doomed).cloned().collect());
    root.get(format!("/v2/{REPOSITORY}/manifests/latest")).send().assert_status(200);
    let stored = ground.call("GetLifecyclePolicy", &json!({ "repositoryName": REPOSITORY }));
    assert!(stored["lastEvaluatedAt"].as_f64().is_some_and(|time| time > 0.0), "{stored}");

    operated(&ground, &["job", "pause", JOB]);
    let refused = run_shoal(&ground.node, &["job", "run", JOB]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("paused"), "{refused:?}");
    operated(&ground, &["job", "resume", JOB]);
    assert_eq!(operated(&ground, &["job", "logs", JOB]).lines().count(), 2);
    ground.call("DeleteLifecyclePolicy", &json!({ "repositoryName": REPOSITORY }));
    assert!(!operated(&ground, &["job", "list"]).contains(JOB), "the job must be deleted with its policy");
}

#[test]
fn a_plan_is_carried_out_as_it_was_shown_and_images_come_back() {
    let ground = Fixture::new();
    let root = ground.node.root();
    let images: Vec<_> = (0..4).map(|number| root.push_image(REPOSITORY, &format!("v{number}"))).collect();
    let text = policy(&[json!({
        "selection": { "tagStatus": "any", "countType": "imageCountMoreThan", "countNumber": 1 },
        "action": { "type": "expire" },
    })]);
    let file = ground.node.file("policy");
    std::fs::write(&file, &text).expect("a file");
    let preview = ["lifecycle", "preview", REPOSITORY, "--policy", file.to_str().expect("a path")];
    let plan = || -> Value {
        serde_json::from_str(&operated(&ground, &[&preview[..], &["--json"]].concat())).expect("a plan")
    };
    wait_until("the images to be indexed", CLUSTER_TIMEOUT, || {
        run_shoal(&ground.node, &preview).status.success()
    });
    let before = plan();
    assert_eq!((&before["expire"], &before["images"]), (&json!(3), &json!(4)), "{before}");
    assert!(before["freed_bytes"].as_u64().is_some_and(|bytes| bytes > 3 * 2048), "{before}");
    assert!(operated(&ground, &preview).contains("by rule 1"));
    root.push_image(REPOSITORY, "v4");
    let apply = |plan: &Value| {
        let request = json!({ "repository": REPOSITORY, "policy": text, "apply": plan["id"] });
        root.post("/api/v1/lifecycle")
            .header("content-type", "application/json")
            .body(request.to_string())
            .send()
    };
    let stale = apply(&before).json();
    assert!(stale["message"].to_string().contains("not what they were"), "{stale}");
    assert_eq!(apply(&plan()).json()["expire"], 4);
    assert_eq!(root.tags(REPOSITORY), ["v4"]);

    let digest = &images[1].digest;
    assert!(operated(&ground, &["image", "trash", REPOSITORY]).contains(digest));
    let missing = root.get(format!("/v2/{REPOSITORY}/manifests/{digest}")).send();
    missing.assert_error(404, "MANIFEST_UNKNOWN");
    // Another image has got the tag `v1` meanwhile, and keeps it.
    root.push_image(REPOSITORY, "v1");
    operated(&ground, &["image", "undo", &format!("{REPOSITORY}@{digest}")]);
    root.get(format!("/v2/{REPOSITORY}/manifests/{digest}")).send().assert_status(200);
    assert_eq!(root.tags(REPOSITORY), ["v1", "v4"]);
    operated(&ground, &["image", "undo", &format!("{REPOSITORY}@{}", images[2].digest)]);
    assert_eq!(root.tags(REPOSITORY), ["v1", "v2", "v4"]);
    let again = run_shoal(&ground.node, &["image", "undo", &format!("{REPOSITORY}@{digest}")]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("no such image in the trash"), "{again:?}");
}

#[test]
fn what_is_protected_goes_by_no_way() {
    let ground = Fixture::new();
    let root = ground.node.root();
    let image = root.push_image(REPOSITORY, "v1");
    let other = root.push_image(REPOSITORY, "v2");
    let tagged = format!("{REPOSITORY}:v1");
    assert!(
        operated(&ground, &["image", "protect", &tagged, "--days", "30"]).contains(" is protected until ")
    );
    let manifest = format!("/v2/{REPOSITORY}/manifests/{}", image.digest);
    root.delete(&*manifest).send().assert_error(403, "DENIED");
    let batch = json!({ "repositoryName": REPOSITORY, "imageIds": [{ "imageTag": "v1" }] });
    let deleted = ground.call("BatchDeleteImage", &batch);
    assert_eq!(deleted["failures"][0]["failureCode"], "ImageInaccessible", "{deleted}");
    let rule = json!({
        "selection": { "tagStatus": "any", "countType": "imageCountMoreThan", "countNumber": 1 },
        "action": { "type": "expire" },
    });
    let input = json!({ "repositoryName": REPOSITORY, "lifecyclePolicyText": policy(&[rule]) });
    ground.call("PutLifecyclePolicy", &input);
    wait_until("the images to be indexed", CLUSTER_TIMEOUT, || {
        operated(&ground, &["job", "run", JOB, "--wait"]).contains("images expired")
    });
    root.get(&*manifest).send().assert_status(200);
    let shown = operated(&ground, &["lifecycle", "preview", REPOSITORY]);
    assert!(shown.contains("it is protected"), "{shown}");
    let whole = json!({ "repositoryName": REPOSITORY, "force": true });
    let refused = ground.refused("DeleteRepository", &whole);
    assert!(refused.contains("RepositoryNotEmptyException") && refused.contains("is protected"), "{refused}");
    root.get(format!("/v2/{REPOSITORY}/manifests/{}", other.digest)).send().assert_status(200);

    operated(&ground, &["image", "unprotect", &format!("{REPOSITORY}@{}", image.digest)]);
    operated(&ground, &["image", "protect", REPOSITORY]);
    root.delete(&*manifest).send().assert_status(202);
    assert!(ground.refused("DeleteRepository", &whole).contains("is protected"));
    operated(&ground, &["image", "unprotect", REPOSITORY]);
    ground.call("DeleteRepository", &whole);
    let missing = run_shoal(&ground.node, &["image", "protect", REPOSITORY]);
    assert!(String::from_utf8_lossy(&missing.stderr).contains("no such repository"), "{missing:?}");
}

/// Uses the example in `docs/reference/image-rules.md`, section "Beyond ECR".
#[test]
fn a_strict_registry_takes_no_rule_that_ecr_does_not_have() {
    let ground = Fixture::new();
    ground.node.root().push_image(REPOSITORY, "v1");
    let text = std::fs::read_to_string("../docs/reference/image-rules.md").expect("the page");
    let (_, rest) = text.split_once("```json\n").expect("an example");
    let (example, _) = rest.split_once("```").expect("its end");
    let input = json!({ "repositoryName": REPOSITORY, "lifecyclePolicyText": example });
    ground.call("PutLifecyclePolicy", &input);
    ground.call("PutAccountSetting", &json!({ "name": "SHOAL_STRICT", "value": "ENABLED" }));
    let refused = ground.refused("PutLifecyclePolicy", &input);
    assert!(refused.contains("InvalidParameterException"), "{refused}");
}

#[test]
fn events_tell_who_changed_what() {
    let ground = Fixture::new();
    let root = ground.node.root();
    let (first, second) = (root.push_image(REPOSITORY, "v1"), root.push_image(REPOSITORY, "v1"));
    root.delete(format!("/v2/{REPOSITORY}/manifests/v1")).send().assert_status(202);
    let events = |more: &[&str]| -> Vec<Value> {
        let told = operated(&ground, &[&["events", "--output", "json"], more].concat());
        told.lines().map(|line| serde_json::from_str(line).expect("an event")).collect()
    };
    let all = events(&[]);
    let kinds: Vec<&str> = all.iter().filter_map(|event| event["kind"].as_str()).collect();
    let pushed = ["image.pushed", "tag.moved"];
    assert_eq!(kinds, [&["repository.created"], &pushed[..], &pushed, &["tag.deleted"]].concat());
    assert!(all.iter().all(|event| event["actor"] == "arn:aws:iam::000000000000:root"), "{all:?}");
    assert!(operated(&ground, &["image", "undo", "team/app:v1"]).contains(&second.digest));
    root.get(format!("/v2/{REPOSITORY}/manifests/v1")).send().assert_status(200);
    let never = run_shoal(&ground.node, &["image", "undo", "team/app:v9"]);
    assert!(String::from_utf8_lossy(&never.stderr).contains("never pointed to another image"), "{never:?}");
    root.delete(format!("/v2/{REPOSITORY}/manifests/v1")).send().assert_status(202);
    let of_tag = events(&["--repository", REPOSITORY, "--tag", "v1"]);
    let moves: Vec<_> = of_tag.iter().map(|event| (&event["previous"], &event["digest"])).collect();
    let (first, second) = (json!(first.digest), json!(second.digest));
    let (none, back) = (&Value::Null, (&Value::Null, &second));
    assert_eq!(moves, [(none, &first), (&first, &second), (&second, none), back, (&second, none)]);
    assert_eq!(events(&["--after", "5"]).len(), 3);
    assert_eq!(events(&["--last", "3"]), events(&["--after", "5"]));
    let newest = root.get("/api/v1/events?last=2&before=8").send().json();
    let ids: Vec<_> = newest["events"].as_array().into_iter().flatten().map(|event| &event["id"]).collect();
    assert_eq!((ids, &newest["next"]), (vec![&json!(7), &json!(6)], &json!(6)));
    // Read the events as a stream.
    let request = root.get("/api/v1/events?after=8").header("accept", "text/event-stream");
    let mut connection = TcpStream::connect(ground.node.host()).expect("a connection");
    connection.write_all(&request.bytes()).expect("sent");
    connection.set_read_timeout(Some(CLUSTER_TIMEOUT)).expect("a limit");
    root.push_image("another", "v1");
    let mut lines = BufReader::new(connection).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "event: repository.created"));
    assert!(lines.any(|line| line.starts_with("data: {") && line.contains("another")));
}
