//! Tests sources that misbehave: each item gets its own error, the rest is copied, and nothing looks complete.

use std::io::Read as _;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::json;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{sha256, unique_bytes};
use tests::http::basic;
use tests::mock_server::respond;
use tests::principal::write_file;
use tests::wait::wait_until;

use crate::imports::mock::{MockSource, send_json, send_status};
use crate::imports::{assert_has, digest_at, first_import, refused, run, start_node};

#[test]
fn each_broken_image_is_refused_and_the_others_are_copied() {
    let (node, source) = (start_node(), MockSource::start());
    let [good, lacking, wrong, stalled] =
        ["good", "lacking", "wrong", "stalled"].map(|tag| source.push("app", tag, 1));
    source.remove(&format!("app/blobs/{}", sha256(&lacking.layer)));
    source.put(
        format!("app/blobs/{}", sha256(&wrong.layer)),
        "application/octet-stream",
        &unique_bytes(wrong.layer.len()),
    );
    let old = br#"{"schemaVersion": 1, "fsLayers": []}"#;
    for reference in ["ancient".to_owned(), sha256(old)] {
        source.put(
            format!("app/manifests/{reference}"),
            "application/vnd.docker.distribution.manifest.v1+prettyjws",
            old,
        );
    }
    let other = source.push("web", "v1", 1);
    source.push("endless", "v1", 1);
    source.push("Capitals", "v1", 1);
    let silent = stalled.digest.clone();
    source.intercept(move |request, stream| match &request.target {
        // Until the node gives up and closes the connection.
        target if target.ends_with(&silent) && target.contains("/manifests/") => {
            Some(stream.read(&mut [0]).map(drop))
        }
        target if target.contains("endless/tags") => Some(send_json(
            stream,
            &[("Link", "</v2/endless/tags/list?last=v1>; rel=\"next\"")],
            &json!({"tags": ["v1"]}),
        )),
        _ => None,
    });
    assert_has(
        &refused(&node, &format!("import set old {} --every 1h --wait", source.url())),
        &["6 refused"],
    );
    let dead = run(&node, "import dead old");
    for (item, reason) in [
        ("app:lacking", "does not send the blob"),
        ("app:wrong", "does not match its digest"),
        ("app:stalled", "did not answer in time"),
        ("app:ancient", "schema 1"),
        ("endless", "pages of its list repeat"),
        ("Capitals", "not valid here"),
    ] {
        assert!(dead.lines().any(|line| line.starts_with(item) && line.contains(reason)), "{item}: {dead}");
    }
    assert_eq!(node.root().tags("app"), ["good"]);
    [good, other].iter().for_each(|image| node.root().assert_pulls(image));

    source.stop_intercepting();
    [("lacking", &lacking), ("wrong", &wrong)].into_iter().for_each(|(tag, image)| source.add(image, &[tag]));
    assert_has(&refused(&node, "import finish old"), &["app:ancient", "2 differences"]);
    assert_eq!(run(&node, "import dead old").lines().count(), 3);
    assert_eq!(node.root().tags("app"), ["good", "lacking", "stalled", "wrong"]);
}

#[test]
fn what_the_source_withholds_is_named_and_must_be_accepted() {
    let (node, source) = (start_node(), MockSource::start());
    let [open, denied] = source.push_index("app", "multi");
    ["blocked", "no+tag"].into_iter().for_each(|tag| drop(source.push("app", tag, 1)));
    let platform = format!("app@{}", denied.digest);
    source.intercept(move |request, stream| match &request.target {
        target if target.ends_with(&denied.digest) || target.contains("/referrers/") => {
            Some(send_status(stream, "403 Forbidden"))
        }
        target if target.ends_with("/blocked") => {
            let body = br#"{"errors": [{"code": "PROJECTPOLICYVIOLATION", "message": "too\nvulnerable"}]}"#;
            Some(respond(
                stream,
                "412 Precondition Failed",
                &[],
                if request.method == "GET" { body } else { b"" },
            ))
        }
        _ => None,
    });
    assert_has(&refused(&node, &format!("import set old {} --wait", source.url())), &["4 refused"]);
    assert_has(&run(&node, "import dead old"), &[&platform, "app:no+tag", "app@referrers", "too vulnerable"]);
    let finish = "import finish old --accept app:blocked --accept app:no+tag --accept app@referrers";
    assert_has(
        &refused(&node, &format!("{finish} --accept app*")),
        &[&platform, "1 difference", "app* has no effect"],
    );
    assert_has(&run(&node, &format!("{finish} --accept {platform}")), &["4 accepted differences"]);
    assert_eq!(node.root().tags("app"), ["multi"]);
    node.root().assert_pulls(&open);
}

#[test]
fn a_repository_that_leaves_the_catalog_is_named() {
    let (node, source) = (start_node(), MockSource::start());
    ["app", "denied", "hidden", "Capitals"].into_iter().for_each(|name| drop(source.push(name, "v1", 1)));
    run(&node, &format!("import set old {} --except-repository Capitals --wait", source.url()));
    source.intercept(|request, stream| match &request.target {
        target if target.contains("_catalog") => {
            Some(send_json(stream, &[], &json!({"repositories": ["app"]})))
        }
        target if target.contains("/denied/") => Some(send_status(stream, "403 Forbidden")),
        target => target.contains("/hidden/").then(|| send_status(stream, "404 Not Found")),
    });
    assert_has(&refused(&node, "import finish old"), &["\ndenied ", "1 difference"]);
    assert_has(&run(&node, "import finish old --accept denied"), &["NOT IN THE SOURCE", "\nhidden "]);
}

#[test]
fn a_mirrored_tag_waits_for_a_denied_platform() {
    let (node, source) = (start_node(), MockSource::start());
    let working = source.push("app", "v1", 1);
    run(&node, &format!("import set old {} --every 1h --wait", source.url()));
    let ([_, one], [only]) = (source.push_index("app", "v1"), source.push_index("app", "v2"));
    source.intercept(move |request, stream| {
        let is_denied = [&one, &only].iter().any(|image| request.target.ends_with(&image.digest));
        is_denied.then(|| send_status(stream, "403 Forbidden"))
    });
    refused(&node, "import run old");
    assert_eq!(["v1", "v2"].map(|tag| digest_at(&node, "app", tag)), [Ok(working.digest), Err(404)]);
    let problem = tests::advice::wait_for_problem(&node, "incomplete-import");
    assert_has(&problem["summary"].to_string(), &["such as app@sha256:"]);
    source.stop_intercepting();
    tests::advice::follow_advice(&node, "incomplete-import");
    run(&node, "import finish old");
}

#[test]
fn a_tag_that_a_person_deleted_stays_away_when_the_source_loses_it_for_a_pass() {
    let (node, source) = (start_node(), MockSource::start());
    let [deleted, _] = ["v1", "v2"].map(|tag| source.push("app", tag, 1));
    run(&node, &format!("import set old {} --deletes --wait", source.url()));
    run(&node, "image delete app:v1 --permanent --yes");
    source.remove("app/manifests/v1");
    run(&node, "import run old");
    source.add(&deleted, &["v1"]);
    run(&node, "import run old");
    assert_eq!(digest_at(&node, "app", "v1"), Err(404));
    let other = MockSource::start();
    assert_has(&run(&node, &format!("import update old {} --dry-run", other.url())), &["passes delete"]);
}

#[test]
fn a_rate_limit_is_waited_for() {
    let (node, source) = (start_node(), MockSource::start());
    let images = ["v1", "v2", "v3"].map(|tag| source.push("app", tag, 1));
    let count = AtomicUsize::new(0);
    source.intercept(move |request, stream| {
        let is_limited = request.target.contains("/app/") && count.fetch_add(1, Relaxed).is_multiple_of(5);
        is_limited.then(|| respond(stream, "429 Too Many Requests", &[("Retry-After", "1")], b""))
    });
    run(&node, &format!("import set old {} --every 1h --wait", source.url()));
    images.iter().for_each(|image| node.root().assert_pulls(image));
}

#[test]
fn an_endless_catalog_fails_the_pass() {
    let (node, source) = (start_node(), MockSource::start());
    source.intercept(|request, stream| {
        let link = [("Link", "</v2/_catalog?last=app>; rel=\"next\"")];
        request
            .target
            .contains("_catalog")
            .then(|| send_json(stream, &link, &json!({"repositories": ["app"]})))
    });
    assert_has(
        &refused(&node, &format!("import set old {} --wait", source.url())),
        &["pages of its list repeat"],
    );
    assert!(first_import(&node)["last_pass"].is_null());
    refused(&node, "import verify old");
}

#[test]
fn an_expired_login_stops_passes_and_leaves_copied_images_available() {
    let (node, source) = (start_node(), MockSource::start());
    let accept = |password: &str| {
        let wanted = basic("user", password);
        source.intercept(move |request, stream| {
            let challenge = [("WWW-Authenticate", "Basic realm=\"test\"")];
            (request.header("authorization") != Some(&wanted))
                .then(|| respond(stream, "401 Unauthorized", &challenge, b""))
        });
    };
    let set = |password: &str| {
        let file = write_file(&node, "password", password);
        format!(
            "import set old {} --upstream-user user --upstream-password-file {file} --deletes --wait",
            source.url()
        )
    };
    let image = source.push("app", "v1", 1);
    accept("first");
    assert_has(&refused(&node, &set("wrong")), &["refuses the user name or password"]);
    assert_eq!(run(&node, "credential list").lines().count(), 1);
    run(&node, &set("first"));
    accept("second");
    assert_has(&refused(&node, "import finish old"), &["password"]);
    assert_has(&run(&node, "import list"), &["failed:"]);
    assert_eq!(
        [digest_at(&node, "app", "v1"), digest_at(&node, "app", "other")],
        [Ok(image.digest), Err(404)]
    );
    run(&node, &set("second"));
    run(&node, "import finish old");
    assert_eq!(run(&node, "credential list").lines().count(), 1);
}

#[test]
fn a_pass_continues_after_an_outage_of_the_source() {
    let (node, source) = (start_node(), MockSource::start());
    let images: Vec<_> = (0..30).map(|number| source.push(&format!("app{number:02}"), "v1", 1)).collect();
    let count = AtomicUsize::new(0);
    source.intercept(move |_, stream| {
        (count.fetch_add(1, Relaxed) > 100).then(|| send_status(stream, "503 Service Unavailable"))
    });
    assert_has(&refused(&node, &format!("import set old {} --wait", source.url())), &["continues later"]);
    assert_has(&run(&node, "import dead old"), &["No image"]);
    assert_eq!(
        digest_at(&node, "app29", "v1"),
        Err(502),
        "an image that may be in the source is not reported as missing"
    );
    source.stop_intercepting();
    wait_until("the pass to end", CLUSTER_TIMEOUT, || first_import(&node)["last_pass"]["images"] == 30);
    images.iter().for_each(|image| node.root().assert_pulls(image));
}
