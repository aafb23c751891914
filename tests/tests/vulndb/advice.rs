//! Applies the advice for missing and old advisories. `--mirror` keeps the nodes away from the real publishers.

use std::fs;

use serde_json::json;
use tests::advice::{run_advice, wait_for_solution};
use tests::feeds::{FeedServer, KEV, advisory, zip_of};

use crate::vulndb::{shoal, start_feeds, start_node};

#[test]
fn the_advised_download_brings_what_a_gate_lacks() {
    let (feeds, node, registry) = (start_feeds(0), start_node(), "000000000000/north");
    let folder = node.file("vulndb");
    fs::create_dir_all(folder.join("Maven")).expect("a folder");
    for name in ["Maven/all.zip", KEV] {
        fs::write(folder.join(name), feeds.file(name)).expect("a file");
    }
    let import = ["vulndb", "import", folder.to_str().expect("a path"), "--force"];
    shoal(&node, &import);
    shoal(&node, &["gate", "set", "*", "--exploited", "--registry", registry]);
    fs::remove_file(folder.join(KEV)).expect("removed");
    shoal(&node, &import);
    run_advice(&node, "gate-without-data", &["--mirror", &feeds.url()]);
    wait_for_solution(&node, "gate-without-data");
    let patterns = |query: &str| node.root().get(format!("/api/v1/scans/on-push{query}")).send().json();
    assert_eq!(patterns(&format!("?registry={registry}"))["patterns"], json!(["*"]));
    assert_eq!(patterns("")["patterns"], json!([]));
}

#[test]
fn the_advised_download_replaces_old_advisories() {
    let (feeds, node) = (FeedServer::start(), start_node());
    let (mut record, file) = (advisory("PYSEC-1", "PyPI", "cart"), node.file("all.zip"));
    record["modified"] = json!("2020-01-01T00:00:00Z");
    fs::write(&file, zip_of([&record])).expect("a file");
    shoal(&node, &["vulndb", "import", file.to_str().expect("a path")]);
    record["modified"] = json!(humantime::format_rfc3339_seconds(std::time::SystemTime::now()).to_string());
    feeds.publish(&[record]);
    feeds.publish_feeds(&["CVE-2020-1"], &[]);
    run_advice(&node, "old-advisories", &["--mirror", &feeds.url()]);
    wait_for_solution(&node, "old-advisories");
}
