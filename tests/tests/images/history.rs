//! Tests `/api/v1/images/history` and `/api/v1/images/undo`.

use serde_json::{Value, json};
use tests::content::unique_number;
use tests::principal::{DEFAULT_ACCOUNT, create_user, put_policy};
use tests::registry::unique_repository;

use crate::images::{assert_refused, get, node, post, string_fields};

#[test]
fn a_tag_says_who_moved_it_and_goes_back_if_it_did_not_move_again() {
    let (root, repository) = (node().root(), unique_repository("history"));
    let [first, second, third] = [(); 3].map(|()| root.push_image(&repository, "latest"));
    let history = get(&root, &format!("/api/v1/images/history?repository={repository}&tag=latest"));
    let moves: Vec<(&Value, &Value)> = history["changes"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|change| (&change["previous"], &change["digest"]))
        .collect();
    let digests = [&first, &second, &third].map(|image| json!(image.digest));
    let [first, second, third] = &digests;
    assert_eq!(moves, [(second, third), (first, second), (&Value::Null, first)]);
    let by = &history["changes"][0]["actor"];
    assert!(by.as_str().is_some_and(|by| by.ends_with(":root")), "{by}");

    let undo = |current: &Value| {
        let request = json!({"image": format!("{repository}:latest"), "current": current});
        post(&root, "/api/v1/images/undo", &request)
    };
    assert_refused(&undo(second), 409, &format!("names {} now", third.as_str().expect("a digest")));
    assert_eq!(undo(third).assert_status(200).json(), json!({"digest": second, "tags": ["latest"]}));
    let named = get(&root, &format!("/api/v1/images/show?image={repository}:latest"));
    assert_eq!(&named["digest"], second);

    let request = |current: &str| {
        let image = format!("{repository}:latest");
        post(&root, "/api/v1/images/undo", &json!({"image": image, "to": first, "current": current}))
    };
    assert_refused(&request(""), 409, &format!("names {} now", second.as_str().expect("a digest")));
    let second = second.as_str().expect("a digest");
    assert_eq!(request(second).assert_status(200).json(), json!({"digest": first, "tags": ["latest"]}));
}

#[test]
fn a_history_is_read_page_by_page_and_says_what_can_be_restored() {
    let (root, repository) = (node().root(), unique_repository("history"));
    let image = root.push_image(&repository, "v1");
    root.delete(format!("/api/v1/images?image={repository}:v1")).send().assert_status(200);
    let (mut kinds, mut before, mut restorable) = (Vec::new(), String::new(), 0);
    loop {
        let page = get(&root, &format!("/api/v1/images/history?repository={repository}&limit=2{before}"));
        kinds.extend(string_fields(&page["changes"], "kind").into_iter().map(str::to_owned));
        for change in page["changes"].as_array().expect("a list") {
            restorable += usize::from(change["restorable_until_ms"].is_u64());
            assert!(change["kind"] != "image.deleted" || change["digest"] == json!(image.digest), "{change}");
        }
        match page["next"].as_u64() {
            Some(next) => before = format!("&before={next}"),
            None => break,
        }
    }
    assert_eq!(kinds, ["image.deleted", "tag.deleted", "tag.moved", "image.pushed", "repository.created"]);
    assert_eq!(restorable, 1);
    let unknown = root.get("/api/v1/images/history?repository=history/none").send();
    assert_refused(&unknown, 404, "no such repository");
}

#[test]
fn moving_a_tag_back_is_decided_as_the_push_of_this_tag() {
    let (root, repository) = (node().root(), unique_repository("history"));
    let name = format!("dev{}", unique_number());
    let user = create_user(node(), DEFAULT_ACCOUNT, &name);
    let condition = json!({"StringLike": {"shoal:ImageTag": "dev-*"}});
    let statements = json!([
        {"Effect": "Allow", "Action": ["ecr:Describe*", "ecr:BatchGet*"], "Resource": "*"},
        {"Effect": "Allow", "Action": "ecr:PutImage", "Resource": "*", "Condition": condition},
    ]);
    let policy = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    put_policy(node(), DEFAULT_ACCOUNT, &format!("user/{name}"), "dev", &policy);
    for (tag, status) in [("dev-1", 200), ("release", 403)] {
        for _ in 0..2 {
            root.push_image(&repository, tag);
        }
        post(&user, "/api/v1/images/undo", &json!({"image": format!("{repository}:{tag}")}))
            .assert_status(status);
    }
}
