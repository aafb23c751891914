//! Tests uploads that are finished, cancelled or repeated.

use std::thread;
use std::time::Duration;

use crate::oci::uploads::assert_session;
use crate::oci::{root, server};
use tests::content::{sha256, sha512, unique_bytes};
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, create_user, put_policy};
use tests::raw::Connection;
use tests::registry::{unique_repository, with_query};

fn session_with(repository: &str, bytes: &[u8]) -> String {
    let location = root().start_upload(repository);
    root().patch(&location).body(bytes).send().assert_status(202);
    location
}

fn finish_target(location: &str, digest: &str) -> String {
    with_query(location, &format!("digest={digest}"))
}

#[test]
fn put_without_a_body_closes_the_session() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(700);
    let digest = sha256(&bytes);
    let location = session_with(&repository, &bytes);
    let answer = root().put(finish_target(&location, &digest)).send();
    answer.assert_status(201);
    assert_eq!(answer.location(), format!("/v2/{repository}/blobs/{digest}"));
    assert_eq!(answer.header("docker-content-digest"), Some(digest.as_str()));
    assert_eq!(answer.header("content-length"), Some("0"));
}

#[test]
fn put_may_bring_all_bytes_or_the_last_ones() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(300);
    let digest = sha256(&bytes);
    let location = root().start_upload(&repository);
    root().put(finish_target(&location, &digest)).body(bytes.clone()).send().assert_status(201);

    let bytes = unique_bytes(300);
    let digest = sha256(&bytes);
    let location = session_with(&repository, &bytes[..200]);
    let target = finish_target(&location, &digest);
    for range in ["100-199", "201-300", "0-99"] {
        let answer = root().put(&target).header("Content-Range", range).body(&bytes[200..]).send();
        answer.assert_refused(&[416]);
        assert_session(&answer, 416, 200);
    }
    root().put(&target).header("Content-Range", "200-299").body(&bytes[200..]).send().assert_status(201);
    assert_eq!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body, bytes);
}

#[test]
fn put_in_chunked_encoding_closes_the_session() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(50_000);
    let location = root().start_upload(&repository);
    root().put(finish_target(&location, &sha256(&bytes))).chunked(bytes, 999).send().assert_status(201);
}

#[test]
fn a_body_that_is_sent_again_without_a_range_counts_once() {
    // As jib does after a timeout
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(300_000);
    let location = session_with(&repository, &bytes);
    root().patch(&location).body(&bytes[..]).send().assert_status(202);
    root().put(finish_target(&location, &sha256(&bytes))).send().assert_status(201);
    assert!(root().get(format!("/v2/{repository}/blobs/{}", sha256(&bytes))).send().body == bytes);
}

#[test]
fn put_with_another_digest_discards_the_session() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(300);
    let location = session_with(&repository, &bytes);
    root().put(finish_target(&location, &sha256(b"other"))).send().assert_error(400, "DIGEST_INVALID");
    root().get(&location).send().assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    root().head(format!("/v2/{repository}/blobs/{}", sha256(&bytes))).send().assert_bodyless(404);
}

#[test]
fn put_without_a_usable_digest_keeps_the_session() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(300);
    let location = session_with(&repository, &bytes);
    let targets = [
        location.clone(),
        finish_target(&location, ""),
        finish_target(&location, "sha256:x"),
        finish_target(&location, "md5:0"),
    ];
    for target in targets {
        root().put(target).send().assert_error(400, "DIGEST_INVALID");
        assert_session(&root().get(&location).send(), 204, 300);
    }
    root().put(finish_target(&location, &sha256(&bytes))).send().assert_status(201);
}

#[test]
fn a_digest_that_is_given_twice_is_refused() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(30);
    let twice = |name: &str| format!("{name}={}&{name}={}", sha256(&bytes), sha256(b"other"));
    let location = session_with(&repository, &bytes);
    root().put(with_query(&location, &twice("digest"))).send().assert_error(400, "UNSUPPORTED");
    assert_session(&root().get(&location).send(), 204, 30);
    for name in ["digest", "mount"] {
        let target = format!("/v2/{repository}/blobs/uploads/?{}", twice(name));
        root().post(target).body(bytes.clone()).send().assert_error(400, "UNSUPPORTED");
    }
}

#[test]
fn the_algorithm_may_be_known_only_at_the_end() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(40_000);
    let location = session_with(&repository, &bytes);
    let digest = sha512(&bytes);
    root().put(finish_target(&location, &digest)).send().assert_status(201);
    assert_eq!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body, bytes);
}

#[test]
fn a_repeated_close_does_no_harm() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(40);
    let digest = sha256(&bytes);
    let location = session_with(&repository, &bytes);
    root().put(finish_target(&location, &digest)).send().assert_status(201);
    root().put(finish_target(&location, &digest)).send().assert_status(201);
    root().put(finish_target(&location, &sha256(b"other"))).send().assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    for answer in [root().get(&location).send(), root().patch(&location).body("x").send()] {
        answer.assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    }
}

#[test]
fn requests_that_close_a_session_at_the_same_time_all_succeed() {
    // As a client that waited too short for the first response
    let repository = unique_repository("uploads");
    for size in [40, 300_000, 8 << 20] {
        let bytes = unique_bytes(size);
        let digest = sha256(&bytes);
        let target = &finish_target(&session_with(&repository, &bytes), &digest);
        let statuses = thread::scope(|scope| {
            let closes = [(); 4].map(|()| scope.spawn(move || root().put(target).send().status));
            closes.map(|close| close.join().expect("a status"))
        });
        assert_eq!(statuses, [201; 4], "{size} bytes");
        assert!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body == bytes);
    }
}

#[test]
fn a_session_is_closed_although_the_first_client_disconnected() {
    let repository = unique_repository("uploads");
    for delay_ms in 0..10 {
        let bytes = unique_bytes(1 << 20);
        let target = finish_target(&session_with(&repository, &bytes), &sha256(&bytes));
        let mut connection = Connection::open(root().host()).expect("connect");
        connection.send(&root().put(&target).bytes()).expect("send");
        // The request may be anywhere between its arrival and the commit.
        thread::sleep(Duration::from_millis(delay_ms));
        drop(connection);
        root().put(&target).send().assert_status(201);
    }
}

#[test]
fn a_cancelled_session_is_gone() {
    let repository = unique_repository("uploads");
    let location = session_with(&repository, b"abc");
    root().delete(&location).send().assert_status(204);
    for answer in [
        root().get(&location).send(),
        root().patch(&location).body("x").send(),
        root().put(finish_target(&location, &sha256(b"abc"))).send(),
        root().delete(&location).send(),
    ] {
        answer.assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    }
    root().head(format!("/v2/{repository}/blobs/{}", sha256(b"abc"))).send().assert_bodyless(404);
}

#[test]
fn an_error_names_no_session_that_has_ended() {
    // Clients would try to continue there.
    let repository = unique_repository("uploads");
    let location = root().start_upload(&repository);
    let whole = root().patch(&location).body(unique_bytes(600_000)).bytes();
    let mut connection = Connection::open(root().host()).expect("connect");
    connection.send(&whole[..whole.len() - 100_000]).expect("send");
    let has_begun = || root().get(&location).send().header("range") != Some("0-0");
    tests::wait_until("the first bytes to be stored", Duration::from_secs(60), has_begun);
    root().delete(&location).send().assert_status(204);
    let answer = connection.read_response("PATCH").expect("an answer");
    answer.assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    assert_eq!((answer.header("location"), answer.header("range")), (None, None));
}

#[test]
fn a_session_belongs_to_its_repository() {
    let (here, there) = (unique_repository("uploads"), unique_repository("uploads"));
    root().push_image(&there, "v1");
    let bytes = unique_bytes(20);
    let location = session_with(&here, &bytes);
    let elsewhere = location.replacen(&here, &there, 1);
    assert_ne!(location, elsewhere);
    for answer in [
        root().get(&elsewhere).send(),
        root().patch(&elsewhere).body("x").send(),
        root().put(finish_target(&elsewhere, &sha256(&bytes))).send(),
        root().delete(&elsewhere).send(),
    ] {
        answer.assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    }
    assert_session(&root().get(&location).send(), 204, 20);
}

#[test]
fn two_chunks_at_once_never_interleave() {
    // One request stays open while another one sends a chunk
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(60_000);
    let location = root().start_upload(&repository);
    let request = root().patch(&location).body(bytes.clone()).bytes();
    let mut connection = Connection::open(root().host()).expect("connect");
    connection.send(&request[..request.len() - 1]).expect("send");
    let other = root().patch(&location).header("Content-Range", "0-9").body(unique_bytes(10)).send();
    connection.send(&request[request.len() - 1..]).expect("send");
    let first = connection.read_response("PATCH").expect("an answer");
    // Either request may have been first.
    let wins = [&first, &other].iter().filter(|answer| answer.status == 202).count();
    assert!(wins >= 1, "both chunks were refused: {} and {}", first.status, other.status);
    if first.status == 202 && other.status != 202 {
        other.assert_refused(&[416]);
        root().put(finish_target(&location, &sha256(&bytes))).send().assert_status(201);
    }
}

#[test]
fn pushing_a_known_blob_again_still_verifies_it() {
    let repository = unique_repository("uploads");
    let bytes = unique_bytes(5000);
    let digest = root().push_blob(&repository, &bytes);
    assert_eq!(root().push_blob(&repository, &bytes), digest);
    let target = format!("/v2/{repository}/blobs/uploads/?digest={digest}");
    root().post(target).body(unique_bytes(5000)).send().assert_error(400, "DIGEST_INVALID");
    assert_eq!(root().get(format!("/v2/{repository}/blobs/{digest}")).send().body, bytes);
}

#[test]
fn continue_is_sent_before_the_body() {
    let repository = unique_repository("uploads");
    let location = root().start_upload(&repository);
    let head = format!(
        "PATCH {location} HTTP/1.1\r\nHost: x\r\n{}Content-Length: 3\r\nExpect: 100-continue\r\n\r\n",
        root().authorization_line()
    );
    let mut connection = Connection::open(root().host()).expect("connect");
    connection.send(head.as_bytes()).expect("send");
    assert_eq!(connection.read_any_response("PATCH").expect("an interim answer").status, 100);
    connection.send(b"abc").expect("send");
    connection.read_response("PATCH").expect("an answer").assert_status(202);
}

#[test]
fn continue_is_not_sent_to_callers_without_rights() {
    let repository = unique_repository("uploads");
    let head = format!(
        "POST /v2/{repository}/blobs/uploads/ HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n"
    );
    let mut connection = Connection::open(root().host()).expect("connect");
    connection.send(head.as_bytes()).expect("send");
    connection.read_any_response("POST").expect("an answer").assert_error(401, "UNAUTHORIZED");
}

#[test]
fn an_upload_ends_with_its_repository_and_with_its_user() {
    // Another user or repository of the same name must not continue it.
    let repository = unique_repository("uploads");
    root().push_image(&repository, "v1");
    let create = || {
        let alice = create_user(server(), DEFAULT_ACCOUNT, "uploader");
        put_policy(server(), DEFAULT_ACCOUNT, "user/uploader", "push", &allow("ecr:*", "*"));
        alice
    };
    let alice = create();
    let continues = |location: &str| alice.patch(location).body("more").send().status;
    let [first, second] = [(); 2].map(|()| alice.start_upload(&repository));
    assert_eq!((continues(&first), continues(&second)), (202, 202));

    root().delete(format!("/api/v1/repositories?name={repository}&force=true")).send().assert_status(200);
    assert_eq!(continues(&first), 404);
    root().push_image(&repository, "v1");
    assert_eq!(continues(&first), 404);

    let third = alice.start_upload(&repository);
    assert_eq!(continues(&third), 202);
    command_output(server(), DEFAULT_ACCOUNT, &["user", "delete", "uploader", "--force"]);
    create();
    assert_eq!(continues(&third), 404);
}

#[test]
fn an_upload_that_began_before_its_repository_ends_with_it() {
    let repository = unique_repository("uploads");
    let uploads = [(); 3].map(|()| root().start_upload(&repository));
    let continues = |location: &str| root().patch(location).body("more").send().status;
    root().push_image(&repository, "v1");
    assert_eq!(continues(&uploads[0]), 202);
    root().delete(format!("/api/v1/repositories?name={repository}&force=true")).send().assert_status(200);
    assert_eq!([continues(&uploads[0]), continues(&uploads[1])], [404, 404]);
    root().push_image(&repository, "v1");
    assert_eq!(continues(&uploads[2]), 404);
    assert_eq!(continues(&root().start_upload(&repository)), 202);
}
