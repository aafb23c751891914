//! Tests a bucket as the home of blobs.

mod cache;
mod faults;
mod lines;
mod moves;
mod sweep;

use serde_json::Value;
use tests::Server;
use tests::blob_files::blob_file;
use tests::bucket_server::{KEY_ID, SECRET};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::{sha256, unique_bytes};
use tests::raw::HttpResponse;
use tests::wait::{wait_for, wait_until};

use super::{Target, run};

const REPOSITORY: &str = "team/app";
/// Lets a node evict each blob as soon as it may.
const NO_CACHE: &str = "--cache-size=0";

impl Target {
    fn home_arguments(&self) -> [&str; 7] {
        ["bucket", "set", &self.url, "--endpoint", &self.endpoint, "--credential", "store"]
    }

    /// Returns the recovery key.
    fn make_home(&self, node: &Server) -> String {
        self.set_key(node, KEY_ID, SECRET);
        run(node, &self.home_arguments())["recovery_key"].as_str().expect("a recovery key").to_owned()
    }
}

/// Waits until the bucket's status satisfies `is_reached`, and returns it.
fn wait_for_status(node: &Server, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, CLUSTER_TIMEOUT, || {
        let status = node.root().get("/api/v1/bucket").send().json();
        if is_reached(&status) { Ok(status) } else { Err(status) }
    })
}

fn wait_for_uploads(node: &Server) -> Value {
    wait_for_status(node, "all uploads", |status| {
        status["bucket"]["waiting"]["blobs"] == 0 && status["bucket"]["is_counting"] == false
    })
}

/// Waits until `shoal status` has a problem with these words.
fn wait_for_problem(node: &Server, words: &str) {
    wait_for(words, CLUSTER_TIMEOUT, || {
        let problems = node.status()["problems"].to_string();
        if problems.contains(words) { Ok(()) } else { Err(problems) }
    });
}

fn wait_for_disk_copies(nodes: &[Server], blob: &[u8], count: usize) {
    let digest = sha256(blob);
    wait_until(&format!("{count} copies of {digest}"), CLUSTER_TIMEOUT, || {
        nodes.iter().filter(|node| blob_file(&node.data_dir(), &digest).is_some()).count() == count
    });
}

fn push(node: &Server, size: usize) -> Vec<u8> {
    let blob = unique_bytes(size);
    node.root().push_blob(REPOSITORY, &blob);
    blob
}

fn path(blob: &[u8]) -> String {
    format!("/v2/{REPOSITORY}/blobs/{}", sha256(blob))
}

fn pull(node: &Server, blob: &[u8]) -> HttpResponse {
    node.root().get(path(blob)).send()
}

#[track_caller]
fn assert_pulls(node: &Server, blob: &[u8]) {
    assert!(pull(node, blob).assert_status(200).body == blob, "other bytes");
}

fn total(nodes: &[Server], metric: &str) -> u64 {
    nodes.iter().map(|node| node.metric(metric)).sum()
}
