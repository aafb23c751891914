//! Tests `run-now` of the job `collection`. It frees the space of deleted images, but keeps the blobs of running
//! pushes.

use std::time::Duration;

use serde_json::{Value, json};
use tests::blob_files::blob_file;
use tests::clock::{set, use_clock_file};
use tests::cluster::Cluster;
use tests::content::{sha256, unique_bytes};
use tests::http::Client;
use tests::wait::wait_for;

use crate::images::{assert_refused, get, post};

/// Longest time for a run. The job waits at least 10 s before it deletes files.
const RUN_TIMEOUT: Duration = Duration::from_secs(60);

fn runs(job: &Value) -> usize {
    job["ended"].as_array().map_or(0, Vec::len)
}

/// Waits until the cluster has finished `count` scheduled runs: one after its start, and then one each hour.
fn wait_for_hourly_runs(client: &Client, count: usize) {
    wait_for("the scheduled collection to end", RUN_TIMEOUT, || {
        let job = get(client, "/api/v1/jobs/collection");
        if runs(&job) >= count { Ok(()) } else { Err(job.to_string()) }
    });
}

/// Starts a run, waits until it has ended, and returns it.
fn collect_now(client: &Client) -> Value {
    let before = runs(&get(client, "/api/v1/jobs/collection"));
    post(client, "/api/v1/jobs/collection", &json!({"action": "run-now"})).assert_status(200);
    let ended = wait_for("the collection to end", RUN_TIMEOUT, || {
        let job = get(client, "/api/v1/jobs/collection");
        if runs(&job) == before || job["run"] != Value::Null {
            return Err(job.to_string());
        }
        job["ended"].as_array().and_then(|ended| ended.last().cloned()).ok_or_else(|| job.to_string())
    });
    assert_eq!(ended["outcome"], "done", "{ended}");
    ended
}

#[test]
#[ignore = "needs faketime: tests/run"]
fn a_deleted_image_frees_its_space_at_all_nodes_and_a_slow_push_keeps_its_layers() {
    let place = tempfile::TempDir::with_prefix("shoal-clock-").expect("a temporary directory");
    let clock = place.path().join("clock");
    set(&clock, "+0");
    let cluster = Cluster::start_with(3, |_, options| use_clock_file(options, &clock));
    let [first, second] = [0, 1].map(|node| cluster.nodes[node].root());
    let deleted = first.push_image("team/app", "v1");
    let kept = first.push_image("team/app", "v2");
    wait_for_hourly_runs(&first, 1);
    assert_eq!(get(&first, "/api/v1/jobs/summary")["kinds"]["collection"], json!(1));
    // The collection keeps a blob for 1 h after its upload, because the commit may be applied again. Other leases last
    // 24 h.
    set(&clock, "+2h");
    // A change gives the cluster the new time, from which it calculates the deadlines of uploads.
    for (client, name) in [(&first, "clock/first"), (&second, "clock/second")] {
        post(client, "/api/v1/repositories", &json!({"name": name})).assert_status(200);
    }
    wait_for_hourly_runs(&first, 2);
    // A push that has sent one layer and is sending the next one.
    let sent = unique_bytes(50_000);
    first.push_blob("slow/app", &sent);
    let upload = second.start_upload("slow/app");
    first.delete("/api/v1/images?image=team/app:v1&permanent=true").send().assert_status(200);

    let run = collect_now(&second);
    let bytes = deleted.config.len() + deleted.layer.len();
    assert_eq!(run["freed_bytes"], json!(bytes), "{run}");
    let summary = run["summary"].as_str().unwrap_or_default();
    assert!(summary.contains("all nodes have removed the files"), "{summary}");
    assert!(summary.contains("blobs kept for pushes under way: 1, such as in"), "{summary}");
    let copies = |bytes: &[u8]| {
        let digest = sha256(bytes);
        cluster.nodes.iter().filter(|node| blob_file(&node.data_dir(), &digest).is_some()).count()
    };
    assert_eq!((copies(&deleted.layer), copies(&deleted.config)), (0, 0));
    assert!(copies(&kept.layer) > 0 && copies(&sent) > 0);

    // The push can continue.
    first.head(format!("/v2/slow/app/blobs/{}", sha256(&sent))).send().assert_status(200);
    second.delete(upload).send().assert_status(204);
    let other = post(&first, "/api/v1/jobs/matching", &json!({"action": "run-now"}));
    assert!([400, 404].contains(&other.status), "{}", other.text());
    assert_refused(&post(&first, "/api/v1/jobs/nothing", &json!({"action": "run-now"})), 400, "no such job");
}
