//! Tests sources that fail: their earlier data stays in use, and the status says why.

use serde_json::json;
use tests::advice::follow_advice;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::feeds::{EPSS, Fault, KEV, advisory, gzip, kev_catalog, zip_of};
use tests::wait::{wait_for, wait_until};
use tests::{Server, ServerOptions};

use crate::vulndb::{
    LOG4SHELL, allow_loopback, log4j, problems, push, python_package, scan_of, shoal, shoal_error,
    shoal_json, start_feeds, start_node, wait_for_pull,
};

const LIST: &str = "PyPI/modified_id.csv";
const NVD: &str = "nvdcve-2.0-modified.json.gz";

fn body(text: &str) -> Fault {
    Fault::Body(text.into())
}

#[test]
fn a_source_that_fails_keeps_its_data_and_is_named() {
    let (feeds, node) = (start_feeds(30), start_node());
    let exploited = [LOG4SHELL, "CVE-2020-1", "CVE-2020-2"];
    feeds.publish_feeds(&exploited, &[]);
    shoal(&node, &["scan", "enable", "--mirror", &feeds.url(), "--ecosystems", "PyPI,Maven"]);
    shoal(&node, &["gate", "set", "*", "--exploited"]);
    push(&node, "java/app", log4j());
    let current = || shoal_json(&node, &["vulndb", "status"])["current"].clone();
    let (before, page) = (current(), body("<html>Maintenance</html>"));
    let renamed = Fault::Body(gzip(b"#score_date:2026-12-21T00:00:00Z\nid,score\nCVE-2020-1,0.1\n"));
    let rounds = [
        [
            (KEV, Fault::Cut, "cut off"),
            (EPSS, page.clone(), "not the table of EPSS"),
            (LIST, body(""), "no entries"),
        ],
        [
            (KEV, page.clone(), "not CISA's catalog"),
            (NVD, Fault::TooManyRequests, "429"),
            (LIST, page.clone(), "time,id"),
        ],
        [
            (KEV, Fault::Body(kev_catalog(&[])), "no entries"),
            (EPSS, renamed, "lacks the columns"),
            (LIST, body("2026-01-01T00:00:00Z,PYSEC-0\n"), "only 1 advisories"),
        ],
        [
            (KEV, Fault::Body(kev_catalog(&exploited[1..])), "`shoal vulndb update --force`"),
            (
                NVD,
                Fault::Body(gzip(br#"{"timestamp":"2026-12-21T00:00:00","CVE_Items":[]}"#)),
                "vulnerabilities",
            ),
            (LIST, Fault::Cut, "cut off"),
        ],
    ];
    for round in rounds {
        round.iter().for_each(|(path, fault, _)| feeds.set_fault(path, Some(fault.clone())));
        assert!(shoal_error(&node, &["vulndb", "update"]).contains("could not be updated"));
        let (status, problems) = (shoal(&node, &["vulndb", "status"]), problems(&node));
        for (path, _, reason) in round {
            let file = if path == EPSS { "epss_scores-current" } else { path };
            let names_it = |text: &str| text.lines().any(|line| line.contains(file) && line.contains(reason));
            assert!(names_it(&status) && names_it(&problems), "{path}: {status}{problems}");
            feeds.set_fault(path, None);
        }
        assert_eq!(current(), before);
    }
    wait_for_pull(&node.root(), "java/app", Some(LOG4SHELL));
    assert!(node.root().get("/metrics").send().text().contains("shoal_vulndb_failed_sources 3"));
    follow_advice(&node, "failed-source");

    feeds.publish_feeds(&exploited[1..], &[]);
    shoal(&node, &["vulndb", "update", "--force"]);
    wait_for_pull(&node.root(), "java/app", None);
    shoal(&node, &["vulndb", "rollback"]);
    wait_for_pull(&node.root(), "java/app", Some(LOG4SHELL));
}

#[test]
fn a_broken_record_or_archive_changes_nothing_and_is_fetched_again() {
    let (feeds, node) = (start_feeds(30), start_node());
    let off = ["--kev-url", "off", "--nvd-url", "off", "--epss-url", "off"];
    shoal(
        &node,
        &[&["scan", "enable", "--osv-url", &feeds.url(), "--ecosystems", "PyPI"], &off[..]].concat(),
    );
    let records = || shoal_json(&node, &["vulndb", "status"])["current"]["records"]["PyPI"].clone();
    feeds.publish(&[advisory("PYSEC-A", "PyPI", "a"), advisory("PYSEC-B", "PyPI", "b")]);
    for fault in [body("<html></html>"), body(r#"{"id":"PYSEC-A","packages":[]}"#), Fault::TooManyRequests] {
        feeds.set_fault("PyPI/PYSEC-A.json", Some(fault));
        shoal_error(&node, &["vulndb", "update"]);
        assert_eq!(records(), 30);
    }
    feeds.set_fault("PyPI/PYSEC-A.json", None);
    shoal(&node, &["vulndb", "update"]);
    assert_eq!(records(), 32);

    // So many changes need the archive.
    let many: Vec<_> = (0..101).map(|number| advisory(&format!("PYSEC-X{number}"), "PyPI", "x")).collect();
    feeds.publish(&many);
    for fault in [Fault::Cut, body("<html></html>"), Fault::Body(zip_of([])), Fault::Body(zip_of(&many[..5]))]
    {
        feeds.set_fault("PyPI/all.zip", Some(fault));
        shoal_error(&node, &["vulndb", "update"]);
        assert!(problems(&node).contains("PyPI/all.zip") && records() == 32);
    }
    feeds.set_fault("PyPI/all.zip", None);
    shoal(&node, &["vulndb", "update"]);
    assert_eq!(records(), 133);
}

#[test]
fn an_image_whose_ecosystem_cannot_be_downloaded_is_not_clean() {
    let (feeds, node) = (start_feeds(0), start_node());
    shoal(&node, &["scan", "enable", "--mirror", &feeds.url()]);
    shoal(&node, &["gate", "set", "*", "--severity", "critical"]);
    push(&node, "py/app", python_package());
    wait_for_pull(&node.root(), "py/app", Some("no advisories for 1 packages of PyPI"));
    assert!(problems(&node).contains("PyPI/all.zip: the server does not have this file"));
    assert!(shoal_error(&node, &["scan", "run", "py/app:v1"]).contains("PyPI cannot be downloaded"));
    feeds.publish(&[advisory("PYSEC-1", "PyPI", "other")]);
    shoal(&node, &["vulndb", "update"]);
    wait_for("a result without a gap", CLUSTER_TIMEOUT, || {
        let scan = scan_of(&node, "py/app")["scan"].clone();
        if scan["description"] == "The scan was completed successfully." { Ok(()) } else { Err(scan) }
    });
}

#[test]
fn a_mirror_in_a_private_network_needs_the_setting_of_the_nodes() {
    let (feeds, node) = (start_feeds(1), Server::start(ServerOptions::default()));
    shoal_error(&node, &["scan", "enable", "--mirror", &feeds.url()]);
    assert!(shoal(&node, &["vulndb", "status"]).contains("--outgoing-networks"));
    assert_eq!(feeds.requested(), [""; 0]);
}

#[test]
fn another_node_repeats_an_update_whose_node_and_leader_have_stopped() {
    let (feeds, mut cluster) = (start_feeds(1), Cluster::start_with(3, |_, options| allow_loopback(options)));
    shoal(&cluster.nodes[0], &["scan", "enable", "--mirror", &feeds.url(), "--ecosystems", "PyPI"]);
    feeds.publish(&[advisory("PYSEC-NEW", "PyPI", "cart")]);
    feeds.set_fault(KEV, Some(Fault::Stall));
    let attempts = || feeds.requested().iter().filter(|path| path.ends_with(KEV)).count();
    let request = json!({}).to_string();
    let root = cluster.nodes[0].root();
    root.post("/api/v1/advisories/updates/run")
        .header("content-type", "application/json")
        .body(request)
        .send_until_available();
    wait_until("the update to reach the catalog", CLUSTER_TIMEOUT, || attempts() == 2);
    let records =
        |node: &Server| shoal_json(node, &["vulndb", "status"])["current"]["records"]["PyPI"].clone();
    // Each node stops once, so both the leader and the node with the run change.
    for node in &mut cluster.nodes {
        node.stop();
        node.restart();
        assert_eq!(records(node), 1);
    }
    feeds.set_fault(KEV, None);
    // A run whose end was not recorded is repeated after its lease.
    wait_until("the new advisory", 3 * CLUSTER_TIMEOUT, || records(&cluster.nodes[0]) == 2);
    assert!(attempts() > 2);
}
