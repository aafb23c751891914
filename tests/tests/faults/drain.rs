//! After SIGTERM, running pulls complete, new connections are refused, and the process exits cleanly.

use std::io::Write;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tests::content::{sha256, unique_bytes};
use tests::raw::{Connection, read_some};

use crate::faults::node::{NODE_TIMEOUT, NodeSetup, wait_until};
use crate::faults::{report, size};

const BLOB_SIZE: usize = 12 << 20;
/// Bytes that a slow client reads at once. With the pause between reads, this is about 3 MiB/s, or 4 s for the blob.
const READ_SIZE: usize = 64 << 10;
const READ_INTERVAL: Duration = Duration::from_millis(20);
/// Longest time until running pulls have completed.
const DRAIN_TIMEOUT: Duration = NODE_TIMEOUT;

#[test]
fn pulls_on_their_way_end_whole_after_sigterm_and_nobody_new_gets_in() {
    let rounds = size(1, 20);
    let place = NodeSetup::new();
    let root = place.root();
    let content = unique_bytes(BLOB_SIZE);
    let mut longest = Duration::ZERO;
    for round in 0..rounds {
        let mut node = place.start();
        let digest = root.push_blob("drained/blobs", &content);
        let head = format!(
            "GET /v2/drained/blobs/blobs/{digest} HTTP/1.1\r\nHost: {}\r\n{}\r\n",
            place.host,
            root.authorization_line(),
        );
        let pulls: Vec<_> = (0..4).map(|_| begin_pull(&place.host, &head)).collect();
        let mut half_asked = Connection::open(&place.host).expect("a connection");
        half_asked.send(b"GET /readyz HTTP/1.1\r\n").expect("sent");
        node.signal(Signal::TERM);
        let began = Instant::now();
        let pulls: Vec<_> = pulls.into_iter().map(|pull| thread::spawn(move || finish_pull(pull))).collect();
        wait_until("new connections to be refused", NODE_TIMEOUT, || {
            TcpStream::connect(&place.host).is_err()
        });
        // On an existing connection, the node must report that it is not ready, or close the connection.
        let told = half_asked
            .send(b"Host: x\r\n\r\n")
            .and_then(|()| half_asked.read_response("GET"))
            .map(|answer| answer.status);
        assert!(!matches!(told, Ok(status) if status != 503), "readyz says {told:?} while the node drains");
        for pull in pulls {
            let body = pull.join().expect("a reader");
            assert_eq!(sha256(&body), digest, "round {round}: a pull was cut after {} bytes", body.len());
        }
        longest = longest.max(began.elapsed());
        let status = node.ended(DRAIN_TIMEOUT).expect("the node to end");
        assert!(status.success(), "{status}: {}", node.log());
    }
    report(
        "drain",
        &format!("{rounds} x SIGTERM with 4 slow pulls of 12 MiB: 0 cut, the last ended after {longest:?}"),
    );
}

#[test]
fn running_requests_may_finish_after_sigterm_within_a_time() {
    let mut place = NodeSetup::new();
    for (timeout, may_finish) in [("1h", true), ("0s", false)] {
        place.arguments = ["--stop-delay", "0s", "--stop-timeout", timeout].map(str::to_owned).into();
        let mut node = place.start();
        let (client, blob) = (place.root(), timeout.as_bytes().to_vec());
        let target = format!("/v2/late/app/blobs/uploads/?digest={}", sha256(&blob));
        let request = client.post(target).header("Expect", "100-continue").body(blob).bytes();
        let (begin, rest) = request.split_at(request.len() - 1);
        let mut upload = Connection::open(client.host()).expect("a connection");
        upload.send(begin).expect("sent");
        assert_eq!(upload.read_any_response("POST").expect("an answer").status, 100);
        node.signal(Signal::TERM);
        if may_finish {
            wait_until("the port to close", NODE_TIMEOUT, || Connection::open(client.host()).is_err());
            upload.send(rest).expect("sent");
            assert_eq!(upload.read_response("POST").expect("an answer").status, 201);
        } else {
            assert!(upload.is_closed_within(NODE_TIMEOUT));
        }
        let status = node.ended(NODE_TIMEOUT).expect("the node to end");
        assert!(status.success(), "{status}: {}", node.log());
    }
}

/// Asks for the blob and reads the beginning of the answer.
fn begin_pull(host: &str, head: &str) -> (TcpStream, Vec<u8>) {
    let mut stream = TcpStream::connect(host).expect("a connection");
    stream.set_read_timeout(Some(DRAIN_TIMEOUT)).expect("set");
    stream.write_all(head.as_bytes()).expect("sent");
    let mut read = vec![0; 4096];
    let count = read_some(&mut stream, &mut read).expect("an answer");
    read.truncate(count);
    assert!(read.starts_with(b"HTTP/1.1 200 "), "{}", String::from_utf8_lossy(&read));
    (stream, read)
}

/// Reads on slowly until the blob is whole or the connection ends; the body.
fn finish_pull((mut stream, mut read): (TcpStream, Vec<u8>)) -> Vec<u8> {
    let mut buffer = vec![0; READ_SIZE];
    loop {
        let head_end = read.windows(4).position(|part| part == b"\r\n\r\n").map(|at| at + 4);
        if let Some(head_end) = head_end.filter(|end| read.len() - end >= BLOB_SIZE) {
            return read.split_off(head_end);
        }
        match read_some(&mut stream, &mut buffer) {
            Ok(0) | Err(_) => return head_end.map(|end| read.split_off(end)).unwrap_or_default(),
            Ok(count) => read.extend_from_slice(&buffer[..count]),
        }
        thread::sleep(READ_INTERVAL);
    }
}
