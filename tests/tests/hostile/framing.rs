//! Tests ambiguous and broken framing of HTTP/1.1 messages.

use std::time::Duration;

use crate::hostile::{assert_alive, own_server, root};
use tests::content::unique_bytes;
use tests::raw::Connection;
use tests::registry::{is_full_run, unique_repository};

/// Sends `bytes` and returns everything that the server sends until it closes the connection.
pub(crate) fn send_and_read_all(bytes: &[u8]) -> String {
    let mut connection = Connection::open(root().host()).expect("connect");
    // The server may close the connection before it has received everything.
    let _ = connection.send(bytes);
    let answer = connection.read_until_closed(Duration::from_secs(30)).unwrap_or_else(|| {
        let text = String::from_utf8_lossy(bytes);
        panic!(
            "the server did not close the connection after {:?}",
            text.chars().take(400).collect::<String>()
        );
    });
    String::from_utf8_lossy(&answer).into_owned()
}

/// Returns the status of each response in `text`.
fn statuses(text: &str) -> Vec<&str> {
    text.match_indices("HTTP/1.1 ").map(|(at, found)| &text[at + found.len()..at + found.len() + 3]).collect()
}

/// Checks that the server closed the connection after at most one response, and that this was an error.
pub(crate) fn assert_refused_and_closed(name: &str, text: &str) {
    let found = statuses(text);
    assert!(found.len() <= 1, "{name}: the server answered a second request: {found:?}");
    assert!(found.iter().all(|status| status.starts_with('4') || *status == "501"), "{name}: {found:?}");
}

#[test]
fn ambiguous_framing_is_refused_and_no_second_request_is_seen() {
    let repository = unique_repository("messages");
    let session = root().start_upload(&repository);
    let smuggled = format!("GET /v2/_catalog HTTP/1.1\r\nHost: x\r\n{}\r\n", root().authorization_line());
    for framing in [
        "Content-Length: 5\r\nContent-Length: 6",
        "Content-Length: +5",
        "Content-Length: 0x5",
        "Content-Length: 5, 6",
        "Content-Length: 5 5",
        "Content-Length : 5",
        "Transfer-Encoding: xchunked",
        "Transfer-Encoding: chunked, identity",
        "Transfer-Encoding: identity, chunked",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity",
        "Transfer-Encoding:\r\n chunked",
        "Transfer-Encoding : chunked",
        "Transfer-Encoding: \x0bchunked",
        "Transfer-Encoding: chunked;x=1",
        " Transfer-Encoding: chunked",
    ] {
        let request = format!(
            "PATCH {session} HTTP/1.1\r\nHost: x\r\n{}{framing}\r\n\r\n0\r\n\r\n{smuggled}",
            root().authorization_line()
        );
        assert_refused_and_closed(framing, &send_and_read_all(request.as_bytes()));
    }
    assert_alive();
}

#[test]
fn a_length_beside_chunks_does_not_count_and_ends_the_connection() {
    // Hyper uses the chunks and hides the length, so the node cannot refuse the request. RFC 9112 6.1 allows this if
    // the server closes the connection after the response. The server must not find a second request in the body.
    let repository = unique_repository("framing");
    let smuggled = format!("GET /v2/_catalog HTTP/1.1\r\nHost: x\r\n{}\r\n", root().authorization_line());
    for framing in [
        "Content-Length: 5\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 5",
        "Content-Length: 0\r\nTransfer-Encoding: chunked",
    ] {
        let session = root().start_upload(&repository);
        let authorization = root().authorization_line();
        let request = format!(
            "PATCH {session} HTTP/1.1\r\nHost: x\r\n{authorization}{framing}\r\n\r\n0\r\n\r\n{smuggled}"
        );
        let text = send_and_read_all(request.as_bytes());
        assert!(matches!(statuses(&text)[..], ["202" | "400"]), "{framing}: {text}");
        let status = root().get(&session).send();
        assert_eq!(status.header("range"), Some("0-0"), "{framing}");
    }
    assert_alive();
}

#[test]
fn the_same_length_twice_is_one_request_or_none() {
    // The server may accept `5, 5` and two equal headers as one (RFC 9112 6.3)
    let repository = unique_repository("messages");
    for framing in ["Content-Length: 5, 5", "Content-Length: 5\r\nContent-Length: 5"] {
        let session = root().start_upload(&repository);
        let request = format!(
            "PATCH {session} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{}{framing}\r\n\r\nhello",
            root().authorization_line()
        );
        let text = send_and_read_all(request.as_bytes());
        assert!(matches!(statuses(&text)[..], ["202" | "400"]), "{framing}: {text}");
    }
    assert_alive();
}

#[test]
fn broken_chunks_are_refused() {
    let repository = unique_repository("messages");
    let extension = format!("5;x={}\r\nhello\r\n0\r\n\r\n", "y".repeat(1 << 20));
    let trailers = format!("5\r\nhello\r\n0\r\n{}\r\n", "X-Trailer: y\r\n".repeat(10_000));
    for body in [
        "FFFFFFFFFFFFFFFF1\r\nhello\r\n0\r\n\r\n",
        "-1\r\nhello\r\n0\r\n\r\n",
        "5\nhello\n0\n\n",
        "5\r\nhello0\r\n\r\n",
        "5 5\r\nhello\r\n0\r\n\r\n",
        "0x5\r\nhello\r\n0\r\n\r\n",
        "\r\nhello\r\n0\r\n\r\n",
        "5\r\nhelloworld\r\n0\r\n\r\n",
        "g\r\nhello\r\n0\r\n\r\n",
        "5;\nhello\r\n0\r\n\r\n",
        &extension,
        &trailers,
    ] {
        let session = root().start_upload(&repository);
        let smuggled = format!("GET /v2/_catalog HTTP/1.1\r\nHost: x\r\n{}\r\n", root().authorization_line());
        let request = format!(
            "PATCH {session} HTTP/1.1\r\nHost: x\r\n{}Transfer-Encoding: chunked\r\n\r\n{body}{smuggled}",
            root().authorization_line()
        );
        let name: String = body.chars().take(20).collect();
        assert_refused_and_closed(&name, &send_and_read_all(request.as_bytes()));
    }
    assert_alive();
}

#[test]
fn a_million_tiny_chunks_cost_little() {
    // Each chunk has one byte
    let server = own_server();
    let client = server.root();
    let repository = unique_repository("messages");
    let session = client.start_upload(&repository);
    let count: u32 = if is_full_run() { 1_000_000 } else { 100_000 };
    let before = server.usage();
    let bytes = unique_bytes(count as usize);
    let answer = client.patch(&session).chunked(bytes, 1).send();
    assert!(matches!(answer.status, 202 | 400), "{}", answer.status);
    let after = server.usage();
    assert!(after.memory < before.memory + (32 << 20), "{before:?} {after:?}");
    // The time must grow linearly. An unoptimised build with the features of the tests needs 60 us for a chunk, and an
    // optimised one 3 us. The limit is twice the former.
    assert!(after.cpu - before.cpu < Duration::from_micros(120) * count, "{before:?} {after:?}");
    client.assert_serves();
}

#[test]
fn characters_that_headers_may_not_hold_are_refused() {
    for header in ["X: a\0b", "X: a\rb", "X\u{e9}: b", "X y: b", ": b", "X", "X\0: b", "X(: b", "X: a\u{1}b"]
    {
        let request = format!("GET /v2/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{header}\r\n\r\n");
        let text = send_and_read_all(request.as_bytes());
        assert!(matches!(statuses(&text)[..], ["400"]), "{header:?}: {text}");
    }
    for line in [
        "GET /v2/",
        "GET  /v2/ HTTP/1.1",
        "GET /v2/ HTTP/1.1 x",
        "GET /v2/ HTTP/9.9",
        "GET /v2/ FTP/1.1",
        "GET\t/v2/ HTTP/1.1",
        "G\0T /v2/ HTTP/1.1",
        "/v2/ HTTP/1.1",
    ] {
        let text = send_and_read_all(format!("{line}\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes());
        let found = statuses(&text);
        assert!(
            found.len() <= 1 && found.iter().all(|status| status.starts_with('4') || *status == "505"),
            "{line:?}: {text}"
        );
    }
    assert_alive();
}

#[test]
fn who_is_refused_before_the_body_was_read_learns_that_the_connection_ends() {
    // RFC 9112 9.6: without this header, the client would send its next request on a connection that is being closed.
    let repository = unique_repository("messages");
    let session = root().start_upload(&repository);
    let authorization = root().authorization_line();
    let ask = |connection: &mut Connection<_>, headers: &str, body: &str| {
        let head = format!("PATCH {session} HTTP/1.1\r\nHost: x\r\n{authorization}{headers}\r\n\r\n{body}");
        connection.send(head.as_bytes()).expect("sent");
        let answer = connection.read_response("PATCH").expect("an answer");
        (answer.status, answer.header("connection").map(str::to_owned))
    };
    let mut connection = Connection::open(root().host()).expect("connect");
    for (headers, body) in
        [("Content-Length: 5", "hello"), ("Transfer-Encoding: chunked", "5\r\nhello\r\n0\r\n\r\n")]
    {
        assert_eq!(
            ask(&mut connection, headers, body),
            (202, None),
            "{headers}: the body was read to its end"
        );
    }
    let early = "Content-Range: 90-94\r\nContent-Length: 5";
    assert_eq!(ask(&mut connection, early, ""), (416, Some("close".to_owned())));
    assert!(connection.is_closed_within(Duration::from_secs(30)));
}

#[test]
fn what_follows_a_body_is_a_request_of_its_own() {
    // Bytes after a body of length 0 are not part of the body
    let repository = unique_repository("messages");
    let session = root().start_upload(&repository);
    let authorization = root().authorization_line();
    let request = format!(
        "PATCH {session} HTTP/1.1\r\nHost: x\r\n{authorization}Content-Length: 0\r\n\r\nGET /v2/_catalog HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    );
    let text = send_and_read_all(request.as_bytes());
    // The second request has no credentials, and the server must not reuse those of the first.
    assert_eq!(statuses(&text), ["202", "401"], "{text}");
    assert_eq!(root().get(&session).send().header("range"), Some("0-0"));
    assert_alive();
}
