//! Tests request bodies that arrive slowly, and response bodies that the client reads slowly or not at all.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use crate::timeouts::connections::{assert_closed_by, count, sockets};
use crate::timeouts::{TEN_SECONDS, own_server, wait_for};
use socket2::{Domain, Socket, Type};

use tests::content::unique_bytes;
use tests::http::Client;
use tests::raw::Connection;
use tests::registry::{is_full_run, unique_repository};
use tests::{ServerOptions, wait_until};

/// Returns the header of an upload request and the first byte of its body.
fn head(client: &Client, session: &str, length: usize) -> String {
    let authorization = client.authorization_line();
    format!("PATCH {session} HTTP/1.1\r\nHost: x\r\n{authorization}Content-Length: {length}\r\n\r\nx")
}

/// Returns how many bytes the upload has according to the server.
fn received(client: &Client, session: &str) -> usize {
    let status = client.get(session).send();
    status.assert_status(204);
    let end = status.header("range").and_then(|range| range.strip_prefix("0-")).expect("a range");
    // `0-0` stands for no byte or one byte.
    end.parse::<usize>().map(|end| if end == 0 { 0 } else { end + 1 }).expect("a number")
}

#[test]
fn many_bodies_of_one_byte_per_five_seconds_are_cut() {
    wait_for("dribbled bodies");
}

pub(crate) fn dribbled_bodies() {
    // The minimum rate is 1 KiB/s over 10 s
    let server = own_server(ServerOptions::default());
    let client = server.root();
    let began = Instant::now();
    let mut dribblers = Vec::new();
    // A principal may have at most 1000 uploads.
    for _ in 0..count() / 6 {
        let session = client.start_upload("timeouts/bodies");
        dribblers.extend(sockets(1, server.host(), head(&client, &session, 100_000).as_bytes()));
    }
    client.assert_serves();
    for round in 1..=2 {
        let next = began + Duration::from_secs(5) * round;
        for connection in &mut dribblers {
            let left = next.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            connection.is_closed_within(left);
            // Fails if the server has closed the connection.
            let _ = connection.send(b"x");
        }
    }
    assert_closed_by(&mut dribblers, began, TEN_SECONDS * 2);
    client.assert_serves();
}

#[test]
fn a_body_of_one_byte_per_second_is_cut_and_the_session_stays() {
    wait_for("one byte a second");
}

pub(crate) fn one_byte_a_second() {
    let server = own_server(ServerOptions::default());
    let client = server.root();
    let session = client.start_upload("timeouts/session");
    let mut connection = Connection::open(client.host()).expect("connect");
    connection.send(head(&client, &session, 100_000).as_bytes()).expect("send");
    let began = Instant::now();
    let mut writer = connection.stream().try_clone().expect("a second handle");
    thread::scope(|scope| {
        scope.spawn(move || {
            while began.elapsed() < TEN_SECONDS * 2 && writer.write_all(b"x").is_ok() {
                thread::park_timeout(Duration::from_secs(1));
            }
        });
        assert!(!connection.is_closed_within(Duration::from_secs(5)), "closed too early");
        assert!(connection.is_closed_within(TEN_SECONDS), "the server did not close the connection");
        // This ends the writer.
        let _ = connection.stream().shutdown(Shutdown::Both);
    });
    let at = received(&client, &session);
    assert!(at < 40, "the upload has {at} bytes, expected fewer than 40");
    let rest = client.patch(&session).header("Content-Range", format!("{at}-{}", at + 2)).body("abc").send();
    rest.assert_status(202);
    client.assert_serves();
}

#[test]
fn continue_then_silence_frees_the_slot() {
    wait_for("continue");
}

pub(crate) fn continue_then_silence() {
    let server = own_server(ServerOptions::default());
    let client = server.root();
    let session = client.start_upload("timeouts/continue");
    let authorization = client.authorization_line();
    let head = format!(
        "PATCH {session} HTTP/1.1\r\nHost: x\r\n{authorization}Content-Length: 1000\r\nExpect: 100-continue\r\n\r\n"
    );
    let mut connection = Connection::open(client.host()).expect("connect");
    connection.send(head.as_bytes()).expect("send");
    assert_eq!(connection.read_any_response("PATCH").expect("an interim answer").status, 100);
    assert!(connection.is_closed_within(TEN_SECONDS), "the server did not close the connection");
    client.patch(&session).body("abc").send().assert_status(202);
    client.assert_serves();
}

/// The server reads this document before it authenticates the client, so it must not wait for it long.
pub(crate) fn promised_document() {
    let server = own_server(ServerOptions::default());
    let head =
        "POST /api/v1/iam HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n";
    let mut connection = Connection::open(server.host()).expect("a connection");
    connection.send(head.as_bytes()).expect("sent");
    assert!(connection.read_until_closed(TEN_SECONDS).is_some(), "the server did not close the connection");
}

#[test]
fn a_document_of_nobody_that_never_comes_is_not_waited_for() {
    wait_for("promised document");
}

#[test]
fn readers_may_pause_and_hold_little() {
    wait_for("readers");
}

/// Longest pause of a reader in an ordinary run: that of a disk which is blocked for a while.
const READER_PAUSE: Duration = Duration::from_secs(35);
/// Time until most clients that read nothing are cut: two minutes, and some time for a busy machine. All but 128 are
/// cut, so only the full run has enough of them.
const STALLED: Duration = Duration::from_secs(180);

pub(crate) fn readers_that_take_nothing() {
    const SIZE: usize = 32 << 20;
    let server = own_server(ServerOptions::default());
    let client = server.root();
    let repository = unique_repository("timeouts");
    let digest = client.push_blob(&repository, &unique_bytes(SIZE));
    let request = client.get(format!("/v2/{repository}/blobs/{digest}")).bytes();
    let before = server.usage();
    let count = if is_full_run() { 1000 } else { 60 };
    let mut readers = sockets(count, client.host(), &request);
    for reader in &mut readers {
        let mut first = [0; 16];
        reader.stream().read_exact(&mut first).expect("an answer begins");
    }
    let during = server.usage();
    assert!(during.memory < before.memory + (count as u64) * (1 << 20), "{before:?} {during:?}");
    assert!(server.sockets() >= count, "the server has only {} sockets", server.sockets());
    client.assert_serves();
    // The deletion does not wait for the readers.
    client.delete(format!("/v2/{repository}/blobs/{digest}")).send().assert_status(202);
    let until = Instant::now() + READER_PAUSE;
    wait_until("the pause to end", READER_PAUSE * 2, || Instant::now() >= until);
    assert!(server.sockets() >= count, "the server has only {} sockets", server.sockets());
    let last = readers.pop().map(|mut reader| reader.read_until_closed(READER_PAUSE * 3));
    assert!(last.flatten().is_some_and(|rest| rest.len() > SIZE - 16), "the download must continue");
    if is_full_run() {
        wait_until("most connections to be closed", STALLED, || server.sockets() < count / 4);
    }
    client.assert_serves();
}

#[test]
fn many_readers_of_one_byte_per_second_are_cut() {
    wait_for("dribbling readers");
}

pub(crate) fn readers_of_one_byte_a_second() {
    // The small receive buffer prevents that the kernel accepts the data in place of the client
    let server = own_server(ServerOptions::default());
    let client = server.root();
    let repository = unique_repository("timeouts");
    let digest = client.push_blob(&repository, &unique_bytes(16 << 20));
    let request = client.get(format!("/v2/{repository}/blobs/{digest}")).bytes();
    let host: SocketAddr = server.host().parse().expect("an address");
    let open = |_| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        socket.set_recv_buffer_size(4096).expect("a small buffer");
        socket.connect(&host.into()).expect("connect");
        let mut stream = TcpStream::from(socket);
        stream.write_all(&request).expect("send");
        stream
    };
    let count = if is_full_run() { 1000 } else { 60 };
    let mut readers: Vec<TcpStream> = (0..count).map(open).collect();
    wait_until("all clients to be connected", TEN_SECONDS, || server.sockets() >= count);
    client.assert_serves();
    if !is_full_run() {
        return;
    }
    let began = Instant::now();
    let mut next = began;
    wait_until("most connections to be closed", STALLED, || {
        if Instant::now() >= next {
            next += Duration::from_secs(1);
            for reader in &mut readers {
                // One byte per second. Closed connections may have some bytes left to read.
                let _ = reader.read(&mut [0]);
            }
        }
        server.sockets() < count / 4
    });
    client.assert_serves();
}
