//! Tests what a deletion in the console leaves.

use tests::console::submit;
use tests::registry::unique_repository;

use crate::console::{form_token, get, node, sign_in};

#[test]
fn deleting_one_tag_deletes_no_other() {
    let (repository, root) = (unique_repository("tags"), node().root());
    let image = root.push_image(&repository, "v1");
    root.put_image(&repository, "stable", &image.manifest);
    let (path, cookie) =
        (format!("/repositories/{repository}:v1"), sign_in(node().user(), node().password()));
    let question = get(&format!("{path}?do=delete"), &cookie).text();
    assert!(question.contains("stable"), "the page names the tag that stays: {question}");
    let fields = [("do", "delete"), ("token", &form_token(&cookie)), ("typed", &format!("{repository}:v1"))];
    submit(&node().anonymous(), &path, &cookie, &fields).assert_status(200);
    root.get(format!("/v2/{repository}/manifests/v1")).send().assert_status(404);
    root.get(format!("/v2/{repository}/manifests/stable")).send().assert_status(200);
}

#[test]
fn a_protected_image_cannot_be_deleted() {
    let (repository, root) = (unique_repository("protected"), node().root());
    let digest = root.push_image(&repository, "v1").digest;
    let (path, cookie) =
        (format!("/repositories/{repository}:v1"), sign_in(node().user(), node().password()));
    let token = form_token(&cookie);
    let change = |change| submit(&node().anonymous(), &path, &cookie, &[("do", change), ("token", &token)]);
    change("protect").assert_status(303);
    let refused = change("delete");
    assert!(refused.status >= 400 && refused.text().contains("protected"), "{}", refused.text());
    root.delete(format!("/v2/{repository}/manifests/{digest}")).send().assert_status(403);
    root.get(format!("/v2/{repository}/manifests/v1")).send().assert_status(200);
}
