//! Tests that responses take the same time for resources that are missing and for those that the client may not see.
//!
//! The tests alternate between both requests and compare the medians, because single times vary too much.

use std::time::{Duration, Instant};

use crate::hostile::root;
use tests::content::{ZERO_DIGEST, unique_bytes};
use tests::http::Client;
use tests::registry::{is_full_run, unique_repository};

/// Number of comparisons. On a busy machine, the medians may differ by chance, but not each time.
const COMPARISONS: usize = 5;

/// Checks that both requests take the same time. Returns their common status.
fn assert_same_time(client: &Client, requests: [(&str, String); 2]) -> u16 {
    let mut found = Vec::new();
    for _ in 0..COMPARISONS {
        let (status, medians) = measure(client, &requests);
        let (low, high) = (medians[0].min(medians[1]), medians[0].max(medians[1]));
        if high < low.mul_f64(1.5) + Duration::from_micros(200) {
            return status;
        }
        found.push(medians);
    }
    panic!("{requests:?}: {found:?}");
}

/// Sends both requests in turn. Returns their common status and the medians of their times.
fn measure(client: &Client, requests: &[(&str, String); 2]) -> (u16, [Duration; 2]) {
    let rounds = if is_full_run() { 1000 } else { 120 };
    let mut times: [Vec<Duration>; 2] = Default::default();
    let mut statuses = Vec::new();
    for _ in 0..rounds {
        for (which, (method, target)) in requests.iter().enumerate() {
            let began = Instant::now();
            let answer = client.request(method, target).send();
            times[which].push(began.elapsed());
            statuses.push(answer.status);
        }
    }
    statuses.dedup();
    assert_eq!(statuses.len(), 1, "{statuses:?}");
    let medians = times.map(|mut times| {
        times.sort();
        times[times.len() / 2]
    });
    (statuses[0], medians)
}

#[test]
fn a_blob_elsewhere_takes_as_long_as_a_blob_nowhere() {
    let (mine, theirs) = (unique_repository("silence"), unique_repository("silence"));
    root().push_image(&mine, "v1");
    let digest = root().push_blob(&theirs, &unique_bytes(1 << 20));
    let path = |digest: &str| format!("/v2/{mine}/blobs/{digest}");
    assert_eq!(assert_same_time(&root(), [("GET", path(&digest)), ("GET", path(ZERO_DIGEST))]), 404);
    assert_eq!(assert_same_time(&root(), [("HEAD", path(&digest)), ("HEAD", path(ZERO_DIGEST))]), 404);
}

#[test]
fn a_mount_takes_as_long_whether_the_blob_exists() {
    let (mine, theirs) = (unique_repository("silence"), unique_repository("silence"));
    let digest = root().push_blob(&theirs, &unique_bytes(1 << 20));
    let narrow = Client::bearer(root().host(), &root().token(&[&format!("repository:{mine}:pull,push")]));
    let path = |digest: &str| format!("/v2/{mine}/blobs/uploads/?mount={digest}&from={theirs}");
    let rows = [("POST", path(&digest)), ("POST", path(ZERO_DIGEST))];
    assert_eq!(assert_same_time(&narrow, rows), 401);
}

#[test]
fn sessions_of_others_take_as_long_as_none() {
    let (mine, theirs) = (unique_repository("silence"), unique_repository("silence"));
    let live = root().start_upload(&theirs).replacen(&theirs, &mine, 1);
    let end = if live.ends_with('0') { "1" } else { "0" };
    let none = format!("{}{end}", &live[..live.len() - 1]);
    assert_eq!(assert_same_time(&root(), [("GET", live.clone()), ("GET", none.clone())]), 404);
    assert_eq!(assert_same_time(&root(), [("DELETE", live), ("DELETE", none)]), 404);
}

#[test]
fn strangers_wait_alike_for_what_is_there_and_what_is_not() {
    let (there, nowhere) = (unique_repository("silence"), unique_repository("silence"));
    root().push_image(&there, "v1");
    let anonymous = Client::anonymous(root().host());
    let path = |repository: &str| format!("/v2/{repository}/manifests/v1");
    assert_eq!(assert_same_time(&anonymous, [("GET", path(&there)), ("GET", path(&nowhere))]), 401);
}
