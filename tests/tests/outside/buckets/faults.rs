//! Tests backups through a proxy that makes MinIO fail, and against servers that respond wrongly.

use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use tests::bucket_server::{BUCKET, BucketServer, KEY_ID, SECRET, forward};
use tests::cluster::CLUSTER_TIMEOUT;
use tests::content::unique_bytes;
use tests::mock_server::{MockServer, respond};
use tests::{Server, wait_until};

use super::{PREFIX, Target, assert_contains, back_up, blob_objects, node_options, run, wait_for_failure};

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// One request in five gets 503, and another one a closed connection.
    Unreliable,
    /// The second part of each upload arrives with a flipped bit.
    ChangesParts,
    /// The second part of each upload gets no response.
    StallsParts,
    /// Backups are returned with a flipped bit.
    ChangesBackups,
    /// Blobs cannot be read, and the response does not come from the bucket.
    HidesBlobs,
}

/// Starts a proxy for `server`. Returns its target, and its present fault.
fn proxy(server: &BucketServer) -> (Target, Arc<Mutex<Fault>>) {
    let (host, fault, count) =
        (server.host().to_owned(), Arc::new(Mutex::new(Fault::None)), AtomicUsize::new(0));
    let shared = fault.clone();
    let proxy = MockServer::start(move |request, stream| {
        let (fault, mut request) = (*shared.lock(), request.clone());
        let reads =
            |folder: &str| request.method == "GET" && request.target.contains(&format!("{PREFIX}/{folder}/"));
        let (reads_backup, reads_blob) = (reads("backups") && !request.target.contains('?'), reads("blobs"));
        match (fault, count.fetch_add(1, Relaxed) % 5) {
            (Fault::Unreliable, 0) => return respond(stream, "503 Slow Down", &[], b""),
            (Fault::Unreliable, 2) => return Ok(()),
            (Fault::ChangesParts, _) if request.target.contains("partNumber=2") => request.body[0] ^= 1,
            (Fault::StallsParts, _) if request.target.contains("partNumber=2") => {
                return stream.read(&mut [0]).map(drop);
            }
            (Fault::HidesBlobs, _) if reads_blob && !request.target.contains('?') => {
                return respond(stream, "404 Not Found", &[], b"no route");
            }
            _ => {}
        }
        let mut response = forward(&host, &request)?;
        if let Some(last) = response.last_mut().filter(|_| fault == Fault::ChangesBackups && reads_backup) {
            *last ^= 1;
        }
        stream.write_all(&response)
    });
    (Target { url: server.url(PREFIX), endpoint: format!("http://{}", proxy.host()) }, fault)
}

#[test]
fn a_failed_backup_never_appears_and_leaves_no_parts() {
    let (server, mut node) = (BucketServer::minio(), Server::start(node_options()));
    let (target, fault) = proxy(&server);
    node.root().push_image("team/app", "v1");
    let key = target.start(&node, &["--keep", "1"]);
    let backups = || server.objects(&format!("{PREFIX}/backups/"));
    let (first, large) = (backups(), unique_bytes((16 << 20) + 1));

    *fault.lock() = Fault::ChangesParts;
    node.root().push_blob("team/app", &large);
    wait_for_failure(&node, "received other bytes than were sent");
    assert!(backups() == first && blob_objects(&server, &large).is_empty());
    let unfinished = || server.mc(&["ls", "--incomplete", "--recursive", &format!("server/{BUCKET}")]);
    wait_until("the upload to be aborted", CLUSTER_TIMEOUT, || unfinished().trim().is_empty());

    // The next run is killed during its upload, which a later one aborts.
    let records = || server.objects(&format!("{PREFIX}/uploads/"));
    let failed = records();
    *fault.lock() = Fault::StallsParts;
    run(&node, &["job", "run", "backup"]);
    wait_until("another upload", CLUSTER_TIMEOUT, || records().iter().any(|record| !failed.contains(record)));
    node.kill();
    assert_contains(&unfinished(), "blobs/sha256");
    assert_eq!(backups(), first);

    *fault.lock() = Fault::ChangesBackups;
    node.restart();
    wait_for_failure(&node, "cannot be read");
    assert_eq!(backups(), first);

    *fault.lock() = Fault::Unreliable;
    node.root().push_image("team/app", "v2");
    back_up(&node);
    assert_eq!((unfinished().trim(), records()), ("", Vec::new()));
    target.offline(&server, "verify", &key, &[]).assert_success();

    // An outage is no loss: the restore must not finish without these blobs.
    *fault.lock() = Fault::HidesBlobs;
    let data = node.file("restored").display().to_string();
    let restore = || target.offline(&server, "restore", &key, &["--data-dir", &data, "-o", "json"]);
    assert_contains(&restore().assert_failure().stderr, "404 Not Found");
    assert_contains(
        &target.offline(&server, "verify", &key, &[]).assert_failure().stderr,
        "could not be read",
    );
    *fault.lock() = Fault::None;
    assert_contains(&restore().assert_success().text(), r#""missing": []"#);
}

#[test]
fn wrong_responses_end_with_their_reason() {
    let node = Server::start(node_options());
    let endless = "<ListBucketResult><NextContinuationToken>1</NextContinuationToken></ListBucketResult>";
    let cut_off = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    let elsewhere = MockServer::start(|_, _| Ok(()));
    let location = format!("http://{}/", elsewhere.host());
    for (status, header, body, words) in [
        ("200 OK", ("Server", "a"), endless, "pages do not end"),
        ("200 OK", ("Server", "a"), "<html><body>Sign in</body></html>", "no complete list"),
        ("200 OK", ("Server", "a"), cut_off, "no complete list"),
        ("400 Bad Request", ("Server", "a"), "<Error><Code>ExpiredToken</Code></Error>", "has expired"),
        ("301 Moved Permanently", ("x-amz-bucket-region", "eu-west-1"), "", "give --bucket-region eu-west-1"),
        ("307 Temporary Redirect", ("Location", &location), "", "307 Temporary Redirect"),
    ] {
        let (name, value) = (header.0, header.1.to_owned());
        let server =
            MockServer::start(move |_, stream| respond(stream, status, &[(name, &value)], body.as_bytes()));
        let target = Target { url: format!("s3://{BUCKET}"), endpoint: format!("http://{}", server.host()) };
        target.set_key(&node, KEY_ID, SECRET);
        assert_contains(&target.refusal(&node, &[]), words);
    }
    assert_eq!(elsewhere.requests(), []);
}
