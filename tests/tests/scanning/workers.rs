//! Tests nodes that are killed while they scan. Every image must get exactly one correct result.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tests::amazon::{access_key, run_aws_client};
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::content::{image, json_bytes, media_type, sha256};
use tests::http::Client;
use tests::journal::random_time;
use tests::wait::{try_wait_for, wait_for};

use crate::scanning::image::Layer;
use crate::scanning::known::findings;
use crate::scanning::registry::{write_zips, zips};

const IMAGES: usize = 60;
const KILLS: usize = 4;
const CONFIG: &[u8] = b"{\"architecture\":\"amd64\",\"os\":\"linux\"}";
const PACKAGES: [(&str, &str); 4] =
    [("requests", "2.19.1"), ("urllib3", "1.24.1"), ("bleach", "3.1.0"), ("idna", "2.7")];

/// Pushes an image to any node that accepts it, and retries if a node is killed.
fn push(clients: &[Client], number: usize, layer: &[u8]) {
    let repository = format!("scans/r{number}");
    let manifest = json_bytes(&image(CONFIG, &[layer]));
    let mut attempt = number;
    let pushed = try_wait_for("the push to succeed", CLUSTER_TIMEOUT, || {
        attempt += 1;
        let client = &clients[attempt % clients.len()];
        let blobs = [CONFIG, layer].map(|blob| {
            let target = format!("/v2/{repository}/blobs/uploads/?digest={}", sha256(blob));
            client.post(target).body(blob).try_send()
        });
        let put = client.put(format!("/v2/{repository}/manifests/v1"));
        let put = put.header("Content-Type", media_type::IMAGE).body(manifest.clone()).try_send();
        let answers = blobs.into_iter().chain([put]).collect::<Result<Vec<_>, _>>();
        let answers = answers.map_err(|error| error.to_string())?;
        match answers.iter().find(|answer| answer.status != 201) {
            None => Ok(()),
            Some(refused) => Err(format!("{}: {}", refused.status, refused.text())),
        }
    });
    pushed.unwrap_or_else(|error| panic!("{repository}: {error}"));
}

/// Kills the leader and another node in turn, while images are pushed and scanned.
fn kill_nodes(cluster: &Mutex<Cluster>, pushed: &AtomicUsize) {
    for kill in 0..KILLS {
        let due = (kill + 1) * IMAGES / (KILLS + 2);
        wait_for("further pushes to succeed", CLUSTER_TIMEOUT, || match pushed.load(Ordering::Relaxed) {
            pushed if pushed >= due => Ok(()),
            pushed => Err(format!("{pushed} pushed")),
        });
        thread::sleep(random_time(Duration::ZERO, Duration::from_millis(300)));
        let mut cluster = cluster.lock();
        let leader = cluster.leader();
        let victim = if kill % 2 == 0 { leader } else { (leader + 1) % 3 };
        cluster.nodes[victim].kill();
        thread::sleep(random_time(Duration::from_millis(500), Duration::from_millis(1500)));
        cluster.nodes[victim].restart();
    }
}

#[test]
fn every_image_has_one_right_result_although_nodes_are_killed_while_they_scan() {
    let cluster = Cluster::start(3);
    let folder = write_zips(&zips());
    let import = run_shoal(&cluster.nodes[0], &["vulndb", "import", &folder.path().to_string_lossy()]);
    assert!(import.status.success(), "{}", String::from_utf8_lossy(&import.stderr));
    let rule =
        r#"[{"scanFrequency":"SCAN_ON_PUSH","repositoryFilters":[{"filter":"*","filterType":"WILDCARD"}]}]"#;
    let set = ["ecr", "put-registry-scanning-configuration", "--scan-type", "BASIC", "--rules", rule];
    run_aws_client("aws", &set, &access_key(&cluster.nodes[0]), &[cluster.nodes[0].host()]).assert_success();

    // Each image has its own layer, so that the nodes must read all of them.
    let layers: Vec<Vec<u8>> = (0..IMAGES)
        .map(|number| {
            let (name, version) = PACKAGES[number % PACKAGES.len()];
            Layer::new().python(name, version).file("number", number.to_string()).gzip()
        })
        .collect();
    let clients: Vec<Client> = cluster.nodes.iter().map(|node| node.root()).collect();
    let (cluster, pushed, next) = (Mutex::new(cluster), AtomicUsize::new(0), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    let Some(layer) = layers.get(number) else { break };
                    push(&clients, number, layer);
                    pushed.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        kill_nodes(&cluster, &pushed);
    });

    let cluster = cluster.into_inner();
    let scans = wait_for("all scans to end", CLUSTER_TIMEOUT * 2, || {
        let answer = run_shoal(&cluster.nodes[0], &["scan", "list", "--output", "json"]);
        let scans: Vec<Value> = serde_json::from_slice(&answer.stdout)
            .map_err(|_| String::from_utf8_lossy(&answer.stderr).into_owned())?;
        let done = scans.iter().filter(|scan| scan["status"] == "COMPLETE").count();
        if done == IMAGES { Ok(scans) } else { Err(format!("{done} of {} done", scans.len())) }
    });
    assert_eq!(scans.len(), IMAGES, "each image must have one scan");
    let counts: BTreeMap<&str, u64> = scans
        .iter()
        .map(|scan| {
            let counts = scan["counts"].as_object().expect("counts");
            (scan["repository"].as_str().expect("text"), counts.values().filter_map(Value::as_u64).sum())
        })
        .collect();
    for number in 0..IMAGES {
        let (name, version) = PACKAGES[number % PACKAGES.len()];
        let expected = findings(&[format!("PyPI {name} {version}")]).len() as u64;
        assert_eq!(
            counts.get(format!("scans/r{number}").as_str()),
            Some(&expected),
            "image {number}, {name}"
        );
    }
}
