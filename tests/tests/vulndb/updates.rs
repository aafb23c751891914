//! Tests the first download and the regular updates.

use serde_json::json;
use tests::amazon::access_key;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::feeds::{Fault, advisory};
use tests::signing_client::SigningClient;
use tests::wait::wait_for;

use crate::vulndb::{
    LOG4SHELL, OF_GO, allow_loopback, log4j, old_go_program, problems, puller, push, python_package, scan_of,
    shoal, shoal_error, shoal_json, start_feeds, start_node, wait_for_pull,
};

#[test]
fn one_command_gives_gates_that_refuse_log4shell_and_an_old_go_program() {
    let (feeds, cluster) = (start_feeds(1), Cluster::start_with(3, |_, options| allow_loopback(options)));
    let [first, second, third] = &cluster.nodes[..] else { panic!("three nodes") };
    assert!(shoal_error(first, &["gate", "set", "java/*", "--exploited"]).contains("`shoal scan enable`"));
    let enabled = run_shoal(first, &["scan", "enable", "--mirror", &feeds.url()]);
    let notice = String::from_utf8_lossy(&enabled.stderr);
    assert!(
        enabled.status.success() && notice.contains(&format!("KEV   {}/known_", feeds.url())),
        "{enabled:?}"
    );
    assert!(
        !feeds.requested().iter().any(|path| path.ends_with("all.zip")),
        "no image needs an ecosystem yet"
    );

    push(second, "java/app", log4j());
    push(third, "go/app", old_go_program());
    let (java, go) = (scan_of(second, "java/app"), scan_of(third, "go/app"));
    // The first result already has the advisories.
    let finding = &java["report"]["findings"][0];
    assert_eq!([&finding["name"], &finding["exploited_since"]], [LOG4SHELL, "2021-12-10"], "{java}");
    assert_eq!(finding["epss"], json!({"probability": 0.94, "percentile": 1.0}));
    let finding = &go["report"]["findings"][0];
    assert_eq!(
        [&finding["name"], &finding["severity"], &finding["severity_source"]],
        [OF_GO, "CRITICAL", "NVD"]
    );
    assert!(shoal(first, &["image", "list", "go/app"]).contains(" unrated"));
    let image = json!({"repositoryName": "java/app", "imageId": {"imageTag": "v1"}});
    let basic =
        SigningClient::new(&access_key(first)).call(first.host(), "DescribeImageScanFindings", &image).text();
    assert!(basic.contains("need the scan type ENHANCED: there are 1."), "{basic}");
    let unneeded = ["/PyPI/all.zip", "/nvdcve-2.0-2005.json.gz"];
    assert!(!feeds.requested().iter().any(|path| unneeded.contains(&path.as_str())));

    let puller = puller(first);
    shoal(first, &["gate", "set", "*", "--exploited"]);
    wait_for_pull(&puller.with_host(third.host()), "java/app", Some("CVE-2021-44228 (CRITICAL)"));
    wait_for_pull(&puller, "go/app", None);
    shoal(first, &["gate", "set", "*", "--severity", "high"]);
    wait_for_pull(&puller.with_host(second.host()), "go/app", Some("CVE-2022-23806 (CRITICAL) in stdlib"));
    shoal(first, &["gate", "set", "*", "--epss", "0.5", "--unrated", "ignore"]);
    wait_for_pull(&puller, "java/app", Some(LOG4SHELL));
    wait_for_pull(&puller, "go/app", None);
    let status = shoal(third, &["vulndb", "status"]);
    let sources: Vec<&str> = status.lines().take(6).filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(sources, ["SOURCE", "Go", "Maven", "KEV", "NVD", "EPSS"], "{status}");
}

#[test]
fn a_new_advisory_becomes_a_finding_and_an_event_for_under_a_hundredth_of_the_data() {
    let (feeds, node) = (start_feeds(2000), start_node());
    // The image was scanned before there were advisories.
    push(&node, "py/app", python_package());
    assert!(shoal_error(&node, &["scan", "run", "py/app:v1"]).contains("there are no advisories"));
    shoal(&node, &["scan", "enable", "--mirror", &feeds.url(), "--every", "5s"]);
    shoal(&node, &["gate", "set", "*", "--severity", "high"]);
    let puller = puller(&node);
    wait_for_pull(&puller, "py/app", None);

    feeds.take_sent_bytes();
    feeds.publish(&[advisory("PYSEC-NEW", "PyPI", "cart")]);
    wait_for("the event", CLUSTER_TIMEOUT, || {
        let events = node.root().get("/api/v1/events?last=1").send().json();
        if events["events"][0]["findings"]["UNDEFINED"] == 1 { Ok(()) } else { Err(events) }
    });
    wait_for_pull(&puller, "py/app", Some("PYSEC-NEW (unrated) in cart 1.0"));
    let (sent, all) = (feeds.take_sent_bytes(), feeds.file("PyPI/all.zip").len());
    assert!(sent * 100 < all, "{sent} of {all} bytes");
    shoal(&node, &["gate", "unrated", "*", "ignore"]);
    wait_for_pull(&puller, "py/app", None);

    // OSV also publishes records with an earlier time, and withdraws some.
    let (mut late, mut withdrawn) =
        (advisory("PYSEC-LATE", "PyPI", "cart"), advisory("PYSEC-NEW", "PyPI", "cart"));
    (late["modified"], withdrawn["withdrawn"]) =
        (json!("2020-01-01T00:00:00Z"), json!("2026-12-20T00:00:00Z"));
    feeds.publish(&[late, withdrawn]);
    shoal(&node, &["vulndb", "update"]);
    let findings = &scan_of(&node, "py/app")["report"]["findings"];
    assert_eq!((&findings[0]["name"], &findings[1]), (&json!("PYSEC-LATE"), &json!(null)));
    assert_eq!(feeds.requested().iter().filter(|path| path.ends_with("all.zip")).count(), 1);

    shoal(&node, &["scan", "on-push", "*", "--off"]);
    shoal(&node, &["scan", "on-push", "py/*"]);
    assert!(
        shoal(&node, &["scan", "enable", "--mirror", &feeds.url()])
            .starts_with("scanned after each push: py/*\n")
    );
    shoal(&node, &["scan", "on-push", "*"]);
    shoal(&node, &["scan", "disable"]);
    assert!(shoal_error(&node, &["vulndb", "update"]).contains("`shoal scan enable`"));
    assert!(!shoal(&node, &["job", "list"]).contains("vulndb"));
    assert_eq!(shoal_json(&node, &["scan", "on-push"])["patterns"], json!(["py/*"]));
}

#[test]
fn an_advisory_goes_when_the_archive_no_longer_has_it() {
    let (feeds, node) = (start_feeds(200), start_node());
    let mut shared = advisory("GHSA-SHARED", "PyPI", "cart");
    shared["affected"] = json!([shared["affected"][0], advisory("", "npm", "cart")["affected"][0]]);
    feeds.publish(&[advisory("PYSEC-OWN", "PyPI", "cart"), shared, advisory("PYSEC-LAST", "PyPI", "other")]);
    shoal(&node, &["scan", "enable", "--mirror", &feeds.url(), "--ecosystems", "PyPI"]);
    push(&node, "py/app", python_package());
    let findings_after_update = || {
        shoal(&node, &["vulndb", "update"]);
        scan_of(&node, "py/app")["report"]["findings"].as_array().map_or(0, Vec::len)
    };
    // The list changes before the archive does.
    feeds.set_fault("PyPI/all.zip", Some(Fault::Body(feeds.file("PyPI/all.zip"))));
    ["PYSEC-OWN", "GHSA-SHARED"].into_iter().for_each(|id| feeds.unlist(id));
    assert_eq!(findings_after_update(), 2);
    feeds.set_fault("PyPI/all.zip", None);
    assert_eq!(findings_after_update(), 0);
}

#[test]
fn an_edge_that_is_cut_off_after_an_update_still_applies_the_gate() {
    let (feeds, mut cluster) = (start_feeds(1), Cluster::start_with(1, |_, options| allow_loopback(options)));
    let (edge, node) = (cluster.join_edge(&["--stale-tags"]), &mut cluster.nodes[0]);
    shoal(node, &["scan", "enable", "--mirror", &feeds.url(), "--ecosystems", "PyPI"]);
    shoal(node, &["gate", "set", "*", "--severity", "high"]);
    push(node, "py/app", python_package());
    wait_for_pull(&edge.root(), "py/app", None);
    feeds.publish(&[advisory("PYSEC-NEW", "PyPI", "cart")]);
    shoal(node, &["vulndb", "update"]);
    let digest =
        shoal_json(node, &["vulndb", "status"])["current"]["digest"].as_str().expect("a digest").to_owned();
    wait_for("the edge to fetch the advisories", CLUSTER_TIMEOUT, || {
        let is_loaded =
            edge.log().lines().any(|line| line.contains("advisories loaded") && line.contains(&digest));
        if is_loaded { Ok(()) } else { Err("no line in its log") }
    });
    node.kill();
    wait_for_pull(&edge.root(), "py/app", Some("PYSEC-NEW"));
}

#[test]
fn wrong_settings_are_refused_with_advice() {
    let node = start_node();
    for (arguments, advice) in [
        (&["--mirror", "/srv/vulndb"][..], "`shoal vulndb import` reads a folder"),
        (&["--mirror", "http://ann:secret@127.0.0.1:1"], "no login"),
        (&["--mirror", "http://127.0.0.1:1", "--every", "1s"], "5 seconds to a year"),
        (&["--mirror", "http://127.0.0.1:1", "--ecosystems", "pypi"], "PyPI"),
    ] {
        let error = shoal_error(&node, &[&["scan", "enable"], arguments].concat());
        assert!(error.contains(advice), "{arguments:?}: {error}");
    }
    assert_eq!(shoal_json(&node, &["vulndb", "status"])["updates"]["settings"], json!(null));
    let body = json!({"urls": {"osv": "http://127.0.0.1:1"}}).to_string();
    let request = |client: tests::http::Client| {
        client
            .post("/api/v1/advisories/updates")
            .header("content-type", "application/json")
            .body(body.clone())
            .send()
    };
    request(puller(&node)).assert_status(403);
    assert_eq!(problems(&node), "");
}
