//! Tests `GET /api/v1/images`.

use serde_json::{Value, json};
use tests::registry::unique_repository;

use crate::images::{assert_refused, attach, get, node, push_for, push_index, string_fields};

/// Returns the digests on all pages.
fn digests(query: &str) -> Vec<String> {
    let (root, mut found, mut after) = (node().root(), Vec::new(), String::new());
    loop {
        let page = get(&root, &format!("/api/v1/images?{query}{after}"));
        found.extend(string_fields(&page["images"], "digest").into_iter().map(str::to_owned));
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => return found,
        }
    }
}

#[test]
fn an_image_for_several_platforms_is_one_row_with_its_attachments() {
    let (root, repository) = (node().root(), unique_repository("images"));
    let (index, images) = push_index(&root, &repository, "v1");
    attach(&root, &repository, &index);
    let list = get(&root, &format!("/api/v1/images?repository={repository}"));
    let [row] = &list["images"].as_array().expect("a list")[..] else { panic!("{list}") };
    assert_eq!(row["digest"], json!(index));
    assert_eq!((&row["tags"], &row["platforms"]), (&json!(["v1"]), &json!(["linux/amd64", "linux/arm64"])));
    assert!(row["pushed_by"].as_str().is_some_and(|by| by.ends_with(":root")), "{row}");
    assert!(row["size_bytes"].as_u64() > Some(1000) && row["size_bytes"].as_u64() < Some(2000), "{row}");
    assert_eq!(
        (&row["findings"], &row["archived"], &list["next"]),
        (&Value::Null, &json!(false), &Value::Null)
    );
    let parts = digests(&format!("repository={repository}&parts=true"));
    assert_eq!(parts.len(), 4);
    assert!(images.iter().all(|image| parts.contains(image)), "{parts:?}");
}

#[test]
fn the_tags_of_cosign_mark_only_their_own_image() {
    let (root, repository) = (node().root(), unique_repository("images"));
    let prefix = root.push_image(&repository, "v1").digest.replace(':', "-");
    root.push_image(&repository, "v2");
    let marks = |tag: &str| {
        let list = get(&root, &format!("/api/v1/images?repository={repository}&tag_prefix={tag}"));
        ["has_signature", "has_sbom", "refused_by_gate"].map(|field| list["images"][0][field].clone())
    };
    assert_eq!(marks("v1"), [false, false, false]);
    root.push_image(&repository, &format!("{prefix}.sig"));
    assert_eq!(marks("v1"), [true, false, false]);
    root.push_image(&repository, &format!("{prefix}.sbom"));
    assert_eq!(marks("v1"), [true, true, false]);
    assert_eq!(marks("v2"), [false, false, false]);
}

#[test]
fn images_are_listed_in_each_order_page_by_page() {
    let (root, repository) = (node().root(), unique_repository("images"));
    let sizes = [3000, 1000, 2000, 5000, 4000];
    let mut pushed = Vec::new();
    for (size, tag) in sizes.into_iter().zip(["b", "d", "a", "e", "c"]) {
        let manifest = tests::content::json_bytes(&push_for(&root, &repository, "amd64", size));
        pushed.push(root.put_image(&repository, tag, &manifest));
    }
    let ordered = |places: [usize; 5]| places.map(|place| pushed[place].clone()).to_vec();
    for limit in [1, 2, 5] {
        let list = |order: &str| digests(&format!("repository={repository}&limit={limit}&order={order}"));
        assert_eq!(list("newest"), ordered([4, 3, 2, 1, 0]), "{limit}");
        assert_eq!(list("name"), ordered([2, 0, 4, 1, 3]), "{limit}");
        assert_eq!(list("size"), ordered([3, 4, 0, 2, 1]), "{limit}");
    }
    // An image for one platform also lists it.
    let first = &get(&root, &format!("/api/v1/images?repository={repository}&limit=1"))["images"][0];
    assert_eq!(first["platforms"], json!(["linux/amd64"]));
}

#[test]
fn filters_leave_out_other_images_and_an_image_with_two_tags_is_listed_once() {
    let (root, repository) = (node().root(), unique_repository("images"));
    let untagged = push_for(&root, &repository, "amd64", 10);
    let untagged = tests::content::sha256(&tests::content::json_bytes(&untagged));
    let first = root.push_image(&repository, "pr-1");
    root.put_image(&repository, "pr-2", &first.manifest);
    let second = root.push_image(&repository, "v1");
    let list = |filter: &str| digests(&format!("repository={repository}&limit=1&{filter}"));
    assert_eq!(list("tagged=false"), std::slice::from_ref(&untagged));
    assert_eq!(list("tagged=true"), [second.digest.clone(), first.digest.clone()]);
    assert_eq!(list("tag_prefix=pr-"), std::slice::from_ref(&first.digest));
    assert_eq!(list("tag_prefix=pr-2&order=name"), std::slice::from_ref(&first.digest));
    assert_eq!(list("order=name"), [first.digest, second.digest]);
    assert!(list("tag_prefix=no").is_empty());
}

#[test]
fn images_with_the_wanted_beginning_of_a_tag_are_listed_with_the_newest_first() {
    let (root, repository) = (node().root(), unique_repository("images"));
    let [first, _, third] = ["pr-1", "v1", "pr-2"].map(|tag| root.push_image(&repository, tag));
    root.put_image(&repository, "pr-3", &first.manifest);
    for limit in [1, 2] {
        let found = digests(&format!("repository={repository}&limit={limit}&tag_prefix=pr-"));
        assert_eq!(found, [third.digest.clone(), first.digest.clone()], "{limit}");
    }
}

#[test]
fn a_wrong_question_is_answered_by_what_would_be_right() {
    let (root, repository) = (node().root(), unique_repository("images"));
    root.push_image(&repository, "v1");
    let ask = |query: &str| root.get(format!("/api/v1/images?{query}")).send();
    assert_refused(&ask("repository=images/none"), 404, "no such repository");
    assert_refused(&ask("repository=UPPER"), 400, "repository");
    assert_refused(&ask(""), 400, "repository");
    for wrong in ["after=x", "after=7.x&order=size", "order=name&tag_prefix=v&after=x"] {
        assert_refused(&ask(&format!("repository={repository}&{wrong}")), 400, "`next` of the page before");
    }
    assert_refused(&ask(&format!("repository={repository}&limit=0")), 400, "1 to 1000");
    assert_refused(&ask(&format!("repository={repository}&order=best")), 400, "newest");
    let anonymous = node().anonymous().get(format!("/api/v1/images?repository={repository}")).send();
    anonymous.assert_status(401);
}
