//! Tests mirrors: their filters, their schedule and their deletions.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::sha256;
use tests::mock_server::respond;
use tests::wait::wait_until;

use crate::imports::mock::{MockSource, send_status};
use crate::imports::{assert_has, created_at, days_ago, digest_at, refused, run, start_node, try_run};

#[test]
fn a_mirror_copies_the_newest_versions_with_their_signatures_by_itself() {
    let (node, source) = (start_node(), MockSource::start());
    // Like Docker Hub, which has no catalog.
    source.intercept(|request, stream| {
        request.target.contains("_catalog").then(|| send_status(stream, "401 Unauthorized"))
    });
    let images = ["15.9", "16.2", "16.10", "17.0", "17.0-alpine", "latest"]
        .map(|tag| source.push("library/postgres", tag, 1));
    let signatures = [&images[1], &images[3]].map(|image| format!("{}.sig", image.digest.replace(':', "-")));
    signatures.iter().for_each(|tag| drop(source.push("library/postgres", tag, 1)));
    let set =
        format!("import set pg {} --semver >=16 --newest 2 --every 10s --prefix hub --wait", source.url());
    assert_has(&refused(&node, &set), &["--repository"]);
    run(&node, &format!("{set} --repository library/postgres"));
    assert_eq!(node.root().tags("hub/library/postgres"), ["16.10", "17.0", &signatures[1]]);
    assert_eq!(source.requests("HEAD", "/manifests/latest"), 0);
    assert_eq!(
        digest_at(&node, "hub/library/postgres", "16.2"),
        Err(404),
        "a mirror fetches nothing for a pull"
    );
    let next = source.push("library/postgres", "17.1", 0);
    wait_until("the next pass", CLUSTER_TIMEOUT, || {
        digest_at(&node, "hub/library/postgres", "17.1") == Ok(next.digest.clone())
    });
    run(&node, "quota set in-use-days 0");
    run(&node, "lifecycle set hub/* --keep-last 1 --yes");
    run(&node, "lifecycle run hub/library/postgres --yes");
    assert_eq!(node.root().tags("hub/library/postgres"), ["17.0", "17.1", &signatures[1]]);
    run(&node, "import verify pg");
    assert_has(
        &node.root().get("/metrics").send().text(),
        &["shoal_import_refused_images 0", "shoal_imports_failing 0"],
    );
}

#[test]
fn deletions_are_followed_only_after_a_complete_list_and_go_to_the_trash() {
    let (node, source) = (start_node(), MockSource::start());
    let [gone, ..] = ["gone", "hidden", "pushed", "stays"].map(|tag| source.push("app", tag, 1));
    source.push("emptied", "v1", 1);
    run(&node, &format!("import set old {} --every 1h --deletes --wait", source.url()));
    node.root().push_image("app", "pushed");
    node.root().push_image("app", "own");
    ["app/manifests/gone", "app/manifests/pushed", "emptied/manifests/v1"]
        .into_iter()
        .for_each(|path| source.remove(path));
    let list = |status: &'static str, link: &'static str| {
        source.intercept(move |request, stream| {
            let body = br#"{"tags": ["stays"]}"#;
            request.target.contains("app/tags/list").then(|| respond(stream, status, &[("Link", link)], body))
        });
    };
    for (status, link) in [("200 OK", "</v2/app/tags/list>; rel=\"next\""), ("500 Oops", "")] {
        list(status, link);
        refused(&node, "import run old");
        assert_eq!(node.root().tags("app"), ["gone", "hidden", "own", "pushed", "stays"]);
    }
    list("200 OK", "");
    assert_has(&run(&node, "import run old"), &["1 tag deleted", "1 tag not followed"]);
    assert_eq!(node.root().tags("app"), ["hidden", "own", "pushed", "stays"]);
    assert_eq!(node.root().tags("emptied"), ["v1"]);
    assert_has(&run(&node, "image trash app"), &["gone"]);
    source.stop_intercepting();
    source.add(&gone, &["gone"]);
    run(&node, "import run old");
    assert_eq!(digest_at(&node, "app", "gone"), Ok(gone.digest));

    // The steps of docs/guides/import.md.
    let moved = source.push("app", "pushed", 0);
    assert_has(&run(&node, "import run old"), &["1 tag not followed"]);
    run(&node, "import remove old --yes");
    run(&node, "image delete app:pushed --yes");
    run(&node, &format!("import set old {} --every 1h --deletes --wait", source.url()));
    assert_eq!(digest_at(&node, "app", "pushed"), Ok(moved.digest));
}

#[test]
fn a_mirror_repairs_a_layer_and_names_a_repository_that_the_source_hides() {
    let (node, source) = (start_node(), MockSource::start());
    let [image, _] = ["app", "hidden"].map(|name| source.push(name, "v1", 1));
    run(&node, &format!("import set old {} --every 1h --deletes --wait", source.url()));
    let digest = sha256(&image.layer);
    let file = tests::blob_files::blob_file(&node.data_dir(), &digest).expect("a stored layer");
    std::fs::write(file, vec![0; image.layer.len()]).expect("a damaged file");
    try_run(&node, "scrub start --wait");
    wait_until("the loss to be known", CLUSTER_TIMEOUT, || !try_run(&node, "import verify old").0);
    run(&node, "import run old");
    assert_eq!(node.root().get(format!("/v2/app/blobs/{digest}")).send().body, image.layer);

    source.intercept(|request, stream| {
        request
            .target
            .contains("_catalog")
            .then(|| respond(stream, "200 OK", &[], br#"{"repositories": ["app"]}"#))
    });
    refused(&node, "import run old");
    assert_has(&try_run(&node, "import dead old").1, &["hidden", "no longer lists it"]);
    assert_eq!(node.root().tags("hidden"), ["v1"]);
    run(&node, "repo delete hidden --yes");
    run(&node, "import run old");
}

#[test]
fn a_layer_is_downloaded_once_but_never_taken_from_a_repository_outside_the_import() {
    let (node, source) = (start_node(), MockSource::start());
    let mut shared = created_at("a", days_ago(1));
    // More repositories than are copied at once.
    for number in 0..20 {
        shared.repository = format!("app{number:02}");
        source.add(&shared, &["v1"]);
    }
    let mut private = node.root().push_image("private", "v1");
    private.repository = "thief".to_owned();
    source.add(&private, &["v1"]);
    source.remove(&format!("thief/blobs/{}", sha256(&private.layer)));
    refused(&node, &format!("import set old {} --every 1h --wait", source.url()));
    assert!(source.requests("GET", &sha256(&shared.layer)) < 20);
    node.root().assert_pulls(&shared);
    node.root().get(format!("/v2/thief/blobs/{}", sha256(&private.layer))).send().assert_status(404);
}

#[test]
fn a_dry_run_shows_sizes_and_quotas_and_stores_nothing() {
    let (node, source) = (start_node(), MockSource::start());
    for (repository, tag) in [("app", "v1"), ("app", "v2"), ("web", "v1")] {
        source.push(repository, tag, 1);
    }
    run(&node, "quota set images-per-repository 1");
    run(&node, "quota set bytes 5KiB");
    let preview = run(&node, &format!("import set old {} --prefix old --dry-run", source.url()));
    assert_has(
        &preview,
        &["old/app", "3 images in 2 repositories", "images-per-repository", "quota bytes", "without a tag"],
    );
    assert_eq!((source.requests("GET", "/blobs/"), run(&node, "import list").lines().count()), (0, 1));
    refused(&node, &format!("import set old {} --prefix old --wait", source.url()));
    assert_has(&run(&node, "import dead old"), &["quota"]);
}

#[test]
fn each_period_of_a_pull_limit_finishes_images_and_wastes_no_pull() {
    let (mut node, source) = (start_node(), MockSource::start());
    let images = ["1", "2", "3"].map(|tag| source.push_index::<3>("db", tag));
    // Two periods allow exactly the twelve manifests.
    let begin_period = || {
        let pulls = AtomicUsize::new(0);
        source.intercept(move |request, stream| {
            let is_pull = request.method == "GET" && request.target.contains("/manifests/");
            if is_pull && pulls.fetch_add(1, Relaxed) >= 6 {
                return Some(respond(stream, "429 Too Many Requests", &[("Retry-After", "21600")], b""));
            }
            request.target.contains("_catalog").then(|| send_status(stream, "401 Unauthorized"))
        });
    };
    begin_period();
    let set = format!("import set db {} --repository db --every 6h", source.url());
    assert_has(&run(&node, &format!("{set} --dry-run")), &["3 images in 1 repository, of unknown size"]);
    assert_eq!(source.requests("GET", "/manifests/"), 0);
    assert_has(&refused(&node, &format!("{set} --wait")), &["limits"]);
    assert_eq!(node.root().tags("db").len(), 1);
    node.stop();
    begin_period();
    node.restart();
    run(&node, "import run db");
    assert_eq!(node.root().tags("db"), ["1", "2", "3"]);
    images.iter().flatten().for_each(|image| node.root().assert_pulls(image));
}

#[test]
fn a_moved_tag_returns_if_a_rule_has_deleted_it_but_not_if_a_person_has() {
    let (node, source) = (start_node(), MockSource::start());
    for (tag, age) in [("expired", 9), ("reused", 8), ("deleted", 7), ("new", 6)] {
        source.push("db", tag, age);
    }
    run(&node, &format!("import set db {} --every 6h --wait", source.url()));
    run(&node, "image delete db:deleted --yes");
    run(&node, "lifecycle set db --keep-last 1 --yes");
    run(&node, "lifecycle run db --yes");
    run(&node, "import run db");
    assert_eq!(node.root().tags("db"), ["new"]);
    node.root().push_image("db", "reused");
    run(&node, "image delete db:reused --yes");
    let [moved, ..] = ["expired", "reused", "deleted"].map(|tag| source.push("db", tag, 1));
    assert_has(&refused(&node, "import verify db"), &["the tag is missing here"]);
    run(&node, "import run db");
    assert_eq!(node.root().tags("db"), ["expired", "new"]);
    assert_eq!(digest_at(&node, "db", "expired"), Ok(moved.digest));
    run(&node, "image delete db:expired --yes");
    source.push("db", "expired", 0);
    run(&node, "import run db");
    assert_eq!(node.root().tags("db"), ["new"]);
}
