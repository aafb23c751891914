//! Tests sites without a link: `shoal vulndb download` and `import`.

use std::process::{Command, Output};

use tests::cluster::CLUSTER_TIMEOUT;
use tests::feeds::{Fault, FeedServer, KEV};
use tests::server::shoal_binary;
use tests::wait::wait_for;
use tests::{Server, ServerOptions};

use crate::vulndb::{
    LOG4SHELL, log4j, problems, push, shoal, shoal_error, shoal_json, start_feeds, wait_for_pull,
};

fn download(feeds: &FeedServer, folder: &str) -> Output {
    let arguments = ["vulndb", "download", folder, "--mirror", &feeds.url()];
    Command::new(shoal_binary()).args(arguments).output().expect("shoal runs")
}

#[test]
fn a_downloaded_folder_has_all_that_gates_need() {
    let (feeds, node) = (start_feeds(1), Server::start(ServerOptions::default()));
    let folder = node.file("vulndb").display().to_string();
    let first = download(&feeds, &folder);
    assert!(first.status.success(), "{first:?}");
    feeds.set_fault(KEV, Some(Fault::Body(b"<html></html>".to_vec())));
    let second = download(&feeds, &folder);
    assert!(String::from_utf8_lossy(&second.stderr).contains("not CISA's catalog"), "{second:?}");
    assert_eq!(second.status.code(), Some(1));
    feeds.set_fault(KEV, None);

    let misspelt = ["vulndb", "import", &feeds.url(), "--ecosystems", "Maven,pypi"];
    assert!(shoal_error(&node, &misspelt).contains("pypi/all.zip"));
    let imported = shoal_json(&node, &["vulndb", "import", &folder]);
    assert_eq!(shoal_json(&node, &["vulndb", "import", &feeds.url()])["current"], imported["current"]);
    shoal(&node, &["gate", "set", "*", "--exploited", "--epss", "0.9"]);
    push(&node, "java/app", log4j());
    wait_for_pull(&node.root(), "java/app", Some(LOG4SHELL));

    std::fs::remove_file(format!("{folder}/{KEV}")).expect("a file");
    assert!(shoal_error(&node, &["vulndb", "import", &folder]).contains("KEV"));
    shoal(&node, &["vulndb", "import", &folder, "--force"]);
    wait_for("the problem of the gate", CLUSTER_TIMEOUT, || {
        let problems = problems(&node);
        if problems.contains("\"gate-without-data\" \"the gate * needs CISA's list") {
            Ok(())
        } else {
            Err(problems)
        }
    });
    wait_for_pull(&node.root(), "java/app", Some("the cluster does not have CISA"));
    assert!(shoal_error(&node, &["gate", "set", "other", "--exploited"]).contains("exploited"));
}
