//! Tests `shoal image copy` and `move`, which copy images between repositories within the cluster.

use tests::cluster::run_shoal;
use tests::content::media_type;
use tests::registry::unique_repository;

use crate::oci::{root, server};

fn image(arguments: &[&str]) -> Result<String, String> {
    let done = run_shoal(server(), &[&["image"], arguments].concat());
    let said = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    if done.status.success() { Ok(said) } else { Err(said) }
}

#[test]
fn an_image_is_copied_and_moved_without_a_push() {
    let (from, to) = (unique_repository("copies"), unique_repository("copies"));
    let pushed = root().push_image(&from, "v1");
    let index = format!(
        r#"{{"schemaVersion":2,"mediaType":"{}","manifests":[{{"mediaType":"{}","digest":"{}","size":{}}}]}}"#,
        media_type::INDEX,
        media_type::IMAGE,
        pushed.digest,
        pushed.manifest.len()
    );
    root().put_manifest(&from, "all", media_type::INDEX, index.as_bytes()).assert_status(201);
    let said = image(&["copy", &format!("{from}:all"), &format!("{to}:latest")]).expect("copied");
    assert!(said.starts_with(&format!("{to}:latest is sha256:")), "{said}");
    // The image of the index and its blobs were copied too.
    let copied = tests::registry::Image { repository: to.clone(), ..pushed };
    root().get(format!("/v2/{to}/manifests/{}", copied.digest)).send().assert_status(200);
    for blob in [&copied.layer, &copied.config] {
        let digest = tests::content::sha256(blob);
        root().get(format!("/v2/{to}/blobs/{digest}")).send().assert_status(200);
    }

    // Rename a tag, then move an image with its only tag to another repository.
    image(&["move", &format!("{from}:v1"), &format!("{from}:v2")]).expect("renamed");
    assert_eq!(root().tags(&from), ["all", "v2"]);
    root().push_image(&from, "w1");
    image(&["move", &format!("{from}:w1"), &to]).expect("moved");
    assert_eq!((root().tags(&from).len(), root().tags(&to)), (2, vec!["latest".to_owned(), "w1".to_owned()]));
}

#[test]
fn what_cannot_be_copied_is_refused_with_the_reason() {
    let from = unique_repository("copies");
    root().push_image(&from, "v1");
    for (arguments, reason) in [
        (["copy", &format!("{from}:v2"), "copies/x"], "no such image"),
        (["copy", &from, "copies/x"], ":TAG or @DIGEST"),
        (["copy", &format!("{from}:v1"), "Copies/x"], "name"),
        (["copy", &format!("{from}:v1"), &format!("x@sha256:{}", "0".repeat(64))], "give a tag"),
    ] {
        let said = image(&arguments).expect_err("a refusal");
        assert!(said.contains(reason), "{arguments:?}: {said}");
    }
}
