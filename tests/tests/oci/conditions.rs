//! Tests compare-and-set: `If-Match` and `If-None-Match` when a manifest is pushed by tag.

use std::sync::Barrier;
use std::time::Duration;

use crate::oci::root;
use tests::content::media_type;
use tests::raw::HttpResponse;
use tests::registry::{Image, unique_repository};

fn put(image: &Image, tag: &str, condition: (&str, &str)) -> HttpResponse {
    root()
        .put(format!("/v2/{}/manifests/{tag}", image.repository))
        .header("Content-Type", media_type::IMAGE)
        .header(condition.0, condition.1)
        .body(image.manifest.clone())
        .send()
}

fn pushed_blobs(repository: &str) -> Image {
    let image = Image::new(repository);
    root().push_blobs_of(&image);
    image
}

fn current(repository: &str, tag: &str) -> Option<String> {
    let answer = root().head(format!("/v2/{repository}/manifests/{tag}")).send();
    answer.header("docker-content-digest").map(str::to_owned)
}

#[test]
fn a_tag_is_replaced_only_while_it_is_what_the_client_saw() {
    let repository = unique_repository("conditions");
    let (old, new, late) =
        (root().push_image(&repository, "v1"), pushed_blobs(&repository), pushed_blobs(&repository));
    let seen = format!("\"{}\"", old.digest);
    put(&new, "v1", ("If-Match", &seen)).assert_status(201);
    put(&late, "v1", ("If-Match", &seen)).assert_refused(&[412]);
    assert_eq!(current(&repository, "v1"), Some(new.digest.clone()));
    let list = format!("\"x\", {seen}, \"{}\"", new.digest);
    put(&late, "v1", ("If-Match", &list)).assert_status(201);
    put(&old, "v1", ("If-Match", "*")).assert_status(201);
}

#[test]
fn a_tag_has_the_date_of_its_last_push_and_a_digest_that_of_the_first() {
    let repository = unique_repository("conditions");
    let image = root().push_image(&repository, "v1");
    let date = |reference: &str| {
        let path = format!("/v2/{repository}/manifests/{reference}");
        let [got, head] = [root().get(&path), root().head(&path)]
            .map(|request| request.send().header("last-modified").map(str::to_owned));
        assert_eq!(got, head);
        got.filter(|date| date.len() == 29 && date.ends_with(" GMT")).expect("a date")
    };
    let first = date(&image.digest);
    assert_eq!(date("v1"), first);
    tests::wait_until("the date of the tag to change", Duration::from_secs(60), || {
        root().put_image(&repository, "v1", &image.manifest);
        date("v1") != first
    });
    assert_eq!(date(&image.digest), first);
}

#[test]
fn if_match_on_an_absent_tag_fails() {
    let repository = unique_repository("conditions");
    let image = pushed_blobs(&repository);
    for value in ["*", &format!("\"{}\"", image.digest)] {
        put(&image, "new", ("If-Match", value)).assert_refused(&[412]);
    }
    assert_eq!(current(&repository, "new"), None);
}

#[test]
fn a_tag_is_created_only_while_it_is_absent() {
    let repository = unique_repository("conditions");
    let (first, second) = (pushed_blobs(&repository), pushed_blobs(&repository));
    put(&first, "new", ("If-None-Match", "*")).assert_status(201);
    put(&second, "new", ("If-None-Match", "*")).assert_refused(&[412]);
    assert_eq!(current(&repository, "new"), Some(first.digest.clone()));
    // For writes, only `*` is useful here. The node refuses digests instead of ignoring them.
    put(&second, "new", ("If-None-Match", &format!("\"{}\"", first.digest))).assert_refused(&[400, 412]);
    assert_eq!(current(&repository, "new"), Some(first.digest));
}

#[test]
fn of_many_writers_that_saw_the_same_exactly_one_wins() {
    let repository = unique_repository("conditions");
    for round in 0..5 {
        let base = root().push_image(&repository, "v1");
        let writers: Vec<Image> = (0..6).map(|_| pushed_blobs(&repository)).collect();
        let barrier = Barrier::new(writers.len());
        let statuses: Vec<u16> = std::thread::scope(|scope| {
            let tries: Vec<_> = writers
                .iter()
                .map(|image| {
                    let (barrier, base) = (&barrier, &base);
                    scope.spawn(move || {
                        barrier.wait();
                        put(image, "v1", ("If-Match", &format!("\"{}\"", base.digest))).status
                    })
                })
                .collect();
            tries.into_iter().map(|one| one.join().expect("an answer")).collect()
        });
        assert_eq!(
            statuses.iter().filter(|status| **status == 201).count(),
            1,
            "round {round}: {statuses:?}"
        );
        assert!(statuses.iter().all(|status| matches!(status, 201 | 412)), "{statuses:?}");
        let winner = statuses.iter().position(|status| *status == 201).expect("a winner");
        assert_eq!(current(&repository, "v1"), Some(writers[winner].digest.clone()));
    }
}
