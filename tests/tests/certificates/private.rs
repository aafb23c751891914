//! `--tls private`, and commands that trust a node by the cluster key.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::namespace::{Namespace, address};
use tests::tls;
use tests::wait::wait_for;

use crate::certificates::nodes::{Nodes, host};

const PRIVATE: [&str; 2] = ["--tls", "private"];

/// Runs `shoal certificate show` as a client that trusts only the authority that the cluster has now.
fn show_by_authority(nodes: &Nodes, place: usize) -> Result<Value, String> {
    let (authority, url) = (nodes.file("authority.pem"), format!("https://{}", host(place)));
    let login = ["--url", &url, "--ca-file", &authority, "--password-file", &nodes.file("password")];
    let shown = nodes.run(&[&["certificate", "show", "-o", "json"][..], &login].concat());
    serde_json::from_slice(&shown.stdout).map_err(|_| shown.all_output())
}

fn save_authority(nodes: &Nodes) {
    let pem = wait_for("the authority", CLUSTER_TIMEOUT, || {
        let printed = nodes.shoal(0, &["certificate", "authority"]);
        if printed.status.success() { Ok(printed.stdout) } else { Err(printed.all_output()) }
    });
    fs::write(nodes.file("authority.pem"), pem).expect("a file");
}

fn wait_until_trusted(nodes: &Nodes, place: usize) -> Value {
    wait_for("a certificate of the authority", CLUSTER_TIMEOUT, || show_by_authority(nodes, place))
}

#[test]
fn all_nodes_have_their_own_key_from_one_authority_and_start_without_a_quorum() {
    let _network = Namespace::enter();
    let mut nodes = Nodes::start(3, &[&PRIVATE[..], &["--tls-names", "Registry.test"]].concat(), None);
    save_authority(&nodes);
    let shown: Vec<Value> = (0..3).map(|place| wait_until_trusted(&nodes, place)).collect();
    let fingerprint = shown[0]["authority"]["fingerprint"].as_str().expect("a fingerprint");
    for (place, shown) in shown.iter().enumerate() {
        let names = shown["certificate"]["names"].as_array().expect("names");
        assert!(names.contains(&json!("registry.test")), "{shown}");
        // The first three addresses are in `--peers`.
        let named = [0, 1, 2, 3].map(|place| names.contains(&json!(address(place))));
        assert_eq!(named, [true, true, true, false], "{shown}");
        nodes.wait_for_log(
            place,
            &format!("shoal trust https://{} --fingerprint {fingerprint}\n", host(place)),
        );
    }
    let key = |place| {
        fs::read_to_string(nodes.file(&format!("data-{place}/tls.pem")))
            .expect("a key")
            .split("END")
            .next()
            .map(str::to_owned)
    };
    assert_ne!(key(0), key(1));

    nodes.shoal(1, &["certificate", "renew"]).assert_success();
    nodes.new_certificate(1, &shown[1]["certificate"]);
    (0..3).for_each(|place| nodes.kill(place));
    nodes.spawn(2, &[]);
    assert_eq!(wait_until_trusted(&nodes, 2)["certificate"], shown[2]["certificate"]);
}

#[test]
fn an_edge_gets_only_the_names_that_were_allowed_and_follows_a_new_authority() {
    let _network = Namespace::enter();
    let mut nodes = Nodes::start(1, &PRIVATE, None);
    let (own, other) = (address(1).to_string(), address(2).to_string());
    let token = |more: &[&str]| {
        nodes.shoal(0, &[&["join-token", "create", "--edge"], more].concat()).assert_success().text()
    };
    let (limited, unnamed) =
        (token(&["--tls-names", &own, "--repositories", "shop/*", "--admin-passwords"]), token(&[]));
    nodes.spawn(1, &["--join", limited.trim(), "--tls-names", "registry.test"]);
    nodes.spawn(2, &["--join", unnamed.trim()]);
    save_authority(&nodes);
    assert_eq!(wait_until_trusted(&nodes, 1)["certificate"]["names"], json!([own]));
    assert!(!Path::new(&nodes.file("data-1/secrets.keys")).exists());

    nodes.wait_for_log(2, "no names are allowed for this edge");
    nodes.wait_for(0, &["node", "show", "node-2"], |_| true);
    nodes.shoal(0, &["certificate", "allow", "node-2", &other]).assert_success();
    assert_eq!(wait_until_trusted(&nodes, 2)["certificate"]["names"], json!([other]));
    let refused = nodes.shoal(0, &["certificate", "allow", "node-0", "a.test"]).assert_failure().all_output();
    assert!(refused.contains("only edges"), "{refused}");

    let old = fs::read(nodes.file("authority.pem")).expect("a file");
    nodes.shoal(0, &["certificate", "renew", "--authority", "--yes"]).assert_success();
    save_authority(&nodes);
    assert_ne!(fs::read(nodes.file("authority.pem")).expect("a file"), old);
    for place in 0..3 {
        wait_until_trusted(&nodes, place);
    }

    nodes.arguments =
        ["--tls", "acme", "--acme-accept-terms", "--tls-names", "edge.test"].map(str::to_owned).into();
    nodes.spawn(1, &[]);
    nodes.wait_for_log(1, "an edge cannot use --tls acme");
}

#[test]
fn a_lost_key_of_the_authority_is_reported_and_can_be_replaced() {
    let _network = Namespace::enter();
    let mut nodes = Nodes::start(1, &PRIVATE, None);
    save_authority(&nodes);
    nodes.restart_with_only_a_new_key();
    let first = wait_until_trusted(&nodes, 0)["certificate"].take();
    nodes.kill(0);
    fs::remove_file(nodes.file("data-0/secrets.keys")).expect("deleted");
    nodes.spawn(0, &["--tls-names", "new.test"]);
    assert_eq!(nodes.failure(0, "shoal certificate renew --authority")["certificate"], first);
    nodes.wait_until_ready(0);
    nodes.shoal(0, &["certificate", "renew", "--authority", "--yes"]).assert_success();
    nodes.new_certificate(0, &first);
}

#[test]
fn the_cluster_key_vouches_for_a_certificate_of_any_name_but_another_key_does_not() {
    let _network = Namespace::enter();
    let folder = tempfile::tempdir().expect("a folder");
    tls::make_certificates_for(folder.path(), "DNS:registry.test");
    let [certificate, key] =
        [tls::CERTIFICATE, tls::KEY].map(|name| folder.path().join(name).display().to_string());
    let nodes = Nodes::start(1, &["--tls-cert", &certificate, "--tls-key", &key], None);
    assert_eq!(nodes.new_certificate(0, &Value::Null)["names"], json!(["registry.test"]));
    let refused = nodes.shoal(0, &["certificate", "renew"]).assert_failure().all_output();
    assert!(refused.contains("replace that file"), "{refused}");

    fs::write(nodes.file("other.key"), nodes.run(&["cluster", "key", "images"]).stdout).expect("a file");
    let url = format!("https://{}", host(0));
    let refused = nodes
        .run(&["status", "--url", &url, "--cluster-key-file", &nodes.file("other.key")])
        .assert_failure();
    assert!(refused.all_output().contains("no trusted authority"), "{}", refused.all_output());
}
