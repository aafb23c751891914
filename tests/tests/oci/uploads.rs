//! Tests the start, the chunks and the status of uploads.

use crate::oci::root;
use tests::content::{sha256, sha512, unique_bytes};
use tests::raw::HttpResponse;
use tests::registry::{unique_repository, with_query};

/// Checks the headers that each response about a running upload has. Returns its location.
pub(crate) fn assert_session(answer: &HttpResponse, status: u16, received: usize) -> String {
    answer.assert_status(status);
    let range = format!("0-{}", received.saturating_sub(1));
    assert_eq!(answer.header("range"), Some(range.as_str()));
    let location = answer.location();
    let path = location.split('?').next().expect("a path");
    let id = answer.header("docker-upload-uuid");
    assert!(id == path.rsplit('/').next() || (id.is_none() && status == 416));
    assert!(path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte)), "{path}");
    location
}

fn patch(location: &str, range: Option<&str>, bytes: &[u8]) -> HttpResponse {
    let client = root();
    let request = client.patch(location).header("Content-Type", "application/octet-stream").body(bytes);
    match range {
        Some(range) => request.header("Content-Range", range).send(),
        None => request.send(),
    }
}

fn status(location: &str) -> HttpResponse {
    root().get(location).send()
}

#[test]
fn post_opens_a_session_in_a_new_repository() {
    let repository = unique_repository("uploads");
    let answer = root().post(format!("/v2/{repository}/blobs/uploads/")).send();
    let location = assert_session(&answer, 202, 0);
    assert!(location.starts_with(&format!("/v2/{repository}/blobs/uploads/")), "{location}");
    assert_eq!(answer.header("content-length"), Some("0"));
    assert!(answer.header("oci-chunk-min-length").is_none_or(|value| value == "1" || value == "0"));
    assert_ne!(root().start_upload(&repository), location, "two uploads have the same id");
}

#[test]
fn post_with_digest_and_body_stores_the_blob() {
    let repository = unique_repository("uploads");
    for bytes in [unique_bytes(512), Vec::new(), b"{}".to_vec()] {
        for digest in [sha256(&bytes), sha512(&bytes)] {
            let target = format!("/v2/{repository}/blobs/uploads/?digest={digest}");
            let answer = root().post(target).body(bytes.clone()).send();
            answer.assert_status(201);
            assert_eq!(answer.location(), format!("/v2/{repository}/blobs/{digest}"));
            assert_eq!(answer.header("docker-content-digest"), Some(digest.as_str()));
            let got = root().get(answer.location()).send();
            got.assert_status(200);
            assert_eq!(got.body, bytes);
        }
    }
}

#[test]
fn post_with_a_wrong_digest_stores_nothing() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(100);
    let (wrong, right) = (sha256(b"something else"), sha256(&bytes));
    for digest in
        [wrong.as_str(), "sha256:baddigeststring", "sha256:", "md5:00000000000000000000000000000000", "x"]
    {
        let target = format!("/v2/{repository}/blobs/uploads/?digest={digest}");
        root().post(target).body(bytes.clone()).send().assert_error(400, "DIGEST_INVALID");
    }
    for digest in [wrong, right] {
        root().head(format!("/v2/{repository}/blobs/{digest}")).send().assert_bodyless(404);
    }
}

#[test]
fn post_that_only_announces_a_digest_is_no_success() {
    let repository = unique_repository("uploads");
    let digest = sha256(&unique_bytes(9));
    let answer = root().post(format!("/v2/{repository}/blobs/uploads/?digest={digest}")).send();
    assert!(matches!(answer.status, 202 | 400), "{}", answer.status);
    root().head(format!("/v2/{repository}/blobs/{digest}")).send().assert_bodyless(404);
}

#[test]
fn post_names_the_algorithm_beforehand() {
    let repository = unique_repository("uploads");
    for algorithm in ["sha256", "sha512"] {
        let answer =
            root().post(format!("/v2/{repository}/blobs/uploads/?digest-algorithm={algorithm}")).send();
        assert_session(&answer, 202, 0);
    }
    for algorithm in ["md5", "", "SHA256", "sha256:"] {
        let answer =
            root().post(format!("/v2/{repository}/blobs/uploads/?digest-algorithm={algorithm}")).send();
        answer.assert_error(400, "DIGEST_INVALID");
    }
}

#[test]
fn a_stream_without_content_range_is_appended() {
    // Chunked and with a length.
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(300_000);
    let location = root().start_upload(&repository);
    let answer = root().patch(&location).chunked(&bytes[..200_000], 7000).send();
    let location = assert_session(&answer, 202, 200_000);
    let location = assert_session(&patch(&location, None, &bytes[200_000..]), 202, 300_000);
    let digest = sha256(&bytes);
    root().put(with_query(&location, &format!("digest={digest}"))).send().assert_status(201);
    assert_eq!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body, bytes);
}

#[test]
fn chunks_with_content_range_are_appended_in_order_only() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(300);
    let first = root().start_upload(&repository);
    assert_session(&status(&first), 204, 0);
    assert_session(&patch(&first, Some("0-99"), &bytes[..100]), 202, 100);
    for (range, chunk) in
        [("200-299", 200..300), ("0-99", 0..100), ("99-198", 99..199), ("101-200", 101..201)]
    {
        let answer = patch(&first, Some(range), &bytes[chunk]);
        answer.assert_refused(&[416]);
        assert_session(&answer, 416, 100);
        assert_session(&status(&first), 204, 100);
    }
    assert_session(&patch(&first, Some("100-199"), &bytes[100..200]), 202, 200);
    // The location from the first response still works
    assert_session(&patch(&first, Some("200-299"), &bytes[200..]), 202, 300);
    assert_session(&status(&first), 204, 300);
    let digest = sha256(&bytes);
    root().put(with_query(&first, &format!("digest={digest}"))).send().assert_status(201);
    assert_eq!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body, bytes);
}

#[test]
fn content_ranges_of_old_clients_are_understood() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(30);
    let location = root().start_upload(&repository);
    assert_session(&patch(&location, Some("bytes 0-9/30"), &bytes[..10]), 202, 10);
    assert_session(&patch(&location, Some("10-19/*"), &bytes[10..20]), 202, 20);
    assert_session(&patch(&location, Some("bytes 20-29"), &bytes[20..]), 202, 30);
}

#[test]
fn content_ranges_that_do_not_fit_change_nothing() {
    let repository = unique_repository("uploads");
    let location = root().start_upload(&repository);
    patch(&location, Some("0-9"), &unique_bytes(10)).assert_status(202);
    for range in ["10-15", "10-20", "15-10", "10", "a-b", "-", "10-", "", "10-19-29"] {
        patch(&location, Some(range), &unique_bytes(10)).assert_refused(&[400, 416]);
        assert_session(&status(&location), 204, 10);
    }
    patch(&location, Some("10-15"), &unique_bytes(10)).assert_error(400, "SIZE_INVALID");
}

#[test]
fn an_empty_chunk_changes_nothing() {
    let repository = unique_repository("uploads");
    let location = root().start_upload(&repository);
    assert_session(&patch(&location, None, b""), 202, 0);
    patch(&location, None, b"abc").assert_status(202);
    assert_session(&patch(&location, None, b""), 202, 3);
}

#[test]
fn status_tells_the_same_with_a_digest_parameter() {
    let repository = unique_repository("uploads");
    let location = root().start_upload(&repository);
    patch(&location, None, b"abc").assert_status(202);
    let digest = sha256(b"abc");
    assert_session(&status(&with_query(&location, &format!("digest={digest}"))), 204, 3);
}

#[test]
fn a_chunk_cut_by_the_client_leaves_a_truthful_session() {
    // The client can continue at the offset that GET returns
    use tests::raw::Connection;
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(200_000);
    let location = root().start_upload(&repository);
    let whole = root().patch(&location).body(bytes.clone()).bytes();
    let mut connection = Connection::open(root().host()).expect("connect");
    connection.send(&whole[..whole.len() - 100_000]).expect("send");
    // Otherwise the server might begin with this request only after the next one, and append its bytes at the end.
    connection.stream().shutdown(std::net::Shutdown::Write).expect("closed");
    connection.read_until_closed(tests::raw::IO_TIMEOUT).expect("the server closes too");
    // The server may still be writing the first request. Repeat until it accepts a chunk at the returned offset.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    loop {
        let answer = status(&location);
        answer.assert_status(204);
        let end: usize = answer
            .header("range")
            .and_then(|range| range.strip_prefix("0-"))
            .expect("range")
            .parse()
            .expect("end");
        let received = if end == 0 { 0 } else { end + 1 };
        assert!(received <= 100_000, "the upload has {received} bytes, but only 100000 were sent");
        let rest = format!("{received}-{}", bytes.len() - 1);
        if patch(&location, Some(&rest), &bytes[received..]).status == 202 {
            break;
        }
        assert!(std::time::Instant::now() < deadline, "the node accepts no more chunks for the upload");
    }
    let digest = sha256(&bytes);
    root().put(with_query(&location, &format!("digest={digest}"))).send().assert_status(201);
    assert!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body == bytes);
}

#[test]
fn the_rest_is_taken_while_the_first_connection_hangs() {
    // U15: the network broke, and the node still waits for bytes of the first request
    use tests::raw::Connection;
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(1_000_000);
    let location = root().start_upload(&repository);
    let whole = root().patch(&location).body(bytes.clone()).bytes();
    let mut hanging = Connection::open(root().host()).expect("connect");
    hanging.send(&whole[..whole.len() - 600_000]).expect("send");
    // The node stores the bytes in units of 256 KiB.
    let received = 256 << 10;
    let range = format!("0-{}", received - 1);
    let stored = || status(&location).header("range") == Some(range.as_str());
    tests::wait_until("the first bytes to be stored", std::time::Duration::from_secs(60), stored);
    let digest = sha256(&bytes);
    root()
        .put(with_query(&location, &format!("digest={digest}")))
        .header("Content-Range", format!("{received}-{}", bytes.len() - 1))
        .body(&bytes[received..])
        .send()
        .assert_status(201);
    // A timeout of the first request would have another status.
    assert_eq!(hanging.read_response("PATCH").expect("an answer").status, 416);
    assert!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body == bytes);
}

#[test]
fn the_metrics_count_each_received_byte_once() {
    let server = tests::Server::start(tests::ServerOptions::default());
    let root = server.root();
    let (location, bytes) = (root.start_upload("app"), unique_bytes(600_000));
    let (first, rest) = bytes.split_at(256 << 10);
    let whole = root.patch(&location).body(bytes.clone()).bytes();
    let mut hanging = tests::raw::Connection::open(root.host()).expect("connect");
    hanging.send(&whole[..whole.len() - rest.len()]).expect("send");
    let range = format!("0-{}", first.len() - 1);
    let stored = || root.get(&location).send().header("range") == Some(range.as_str());
    tests::wait_until("the first bytes to be stored", std::time::Duration::from_secs(60), stored);
    root.patch(&location).body(rest).send().assert_status(202);
    hanging.read_response("PATCH").expect("an answer").assert_status(416);
    let metrics = root.get("/metrics").send().text();
    let expected = "shoal_http_request_bytes_total{operation=\"UploadAppend\"} 600000\n";
    assert!(metrics.contains(expected), "{metrics}");
}

#[test]
fn a_large_blob_has_no_body_limit() {
    // Larger than the default limits of HTTP frameworks
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(24 << 20);
    let location = root().start_upload(&repository);
    root()
        .patch(&location)
        .header("Content-Type", "text/plain")
        .body(bytes.clone())
        .send()
        .assert_status(202);
    let digest = sha256(&bytes);
    root().put(with_query(&location, &format!("digest={digest}"))).send().assert_status(201);
    let answer = root().get(format!("/v2/{repository}/blobs/{digest}")).send();
    assert!(answer.body == bytes, "the pulled blob differs from the pushed one");
}
