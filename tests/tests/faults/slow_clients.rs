//! Clients that send almost nothing. The node must close their connections, use little memory for them, and
//! serve other clients meanwhile.

use std::io::Write;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};
use tests::content::unique_bytes;
use tests::http::Client;

use crate::faults::node::{Node, NodeSetup};
use crate::faults::{report, size};

/// Time between two bytes of a slow client.
const BYTE_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time before the node may treat a client as slow.
const MIN_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Longest times until the node closes the connection: 10 s for a head, and 10 s for a body with less than 1 KiB/s. The
/// test adds time for full buffers, for closing the connections, and for a busy machine.
const HEAD_LIMIT: Duration = Duration::from_secs(40);
const BODY_LIMIT: Duration = Duration::from_secs(60);
/// Maximum memory for one such connection, in bytes.
const MAX_MEMORY: u64 = 64 << 10;
/// Normal variation of a node's memory, in bytes. With few clients, this is most of the difference.
const MEMORY_VARIATION: u64 = 6 << 20;
/// Number of uploads. A user can have 1000 unfinished uploads, and the other clients need some.
const MAX_UPLOADS: usize = 990;

#[test]
fn clients_that_dribble_heads_are_cut() {
    let place = NodeSetup::new();
    let slow = SlowClients { what: "heads", count: size(500, 5000), limit: HEAD_LIMIT };
    let open = |_: &Client| open(&place.host, "GET /v2/ HTTP/1.1\r\nHost: x\r\nX-Slow: ");
    slow.run(&place, open, |stream| drop(stream.write(b"a")));
}

#[test]
fn clients_that_dribble_bodies_are_cut() {
    let place = NodeSetup::new();
    let slow = SlowClients { what: "bodies", count: size(100, MAX_UPLOADS), limit: BODY_LIMIT };
    let open = |root: &Client| {
        let location = root.start_upload("slow/bodies");
        let authorization = root.authorization_line();
        let head =
            format!("PATCH {location} HTTP/1.1\r\nHost: x\r\n{authorization}Content-Length: 1000000\r\n\r\n");
        open(&place.host, &head)
    };
    slow.run(&place, open, |stream| drop(stream.write(b"a")));
}

/// A number of clients that are as slow as possible.
struct SlowClients {
    what: &'static str,
    count: usize,
    limit: Duration,
}

impl SlowClients {
    /// Lets all clients continue slowly until the node has closed every connection. Pulls as another client meanwhile.
    fn run(&self, place: &NodeSetup, open: impl Fn(&Client) -> TcpStream, dribble: impl Fn(&mut TcpStream)) {
        let Self { what, count, limit } = *self;
        let (node, root) = (place.start(), place.root());
        let digest = root.push_blob("quick/blobs", &unique_bytes(100_000));
        // Open one connection before measuring, because the first one needs additional memory.
        drop(open(&root));
        let others = fewest_sockets(&node);
        let memory_before = node.allocated_memory();
        let began = Instant::now();
        let mut crowd: Vec<TcpStream> = (0..count).map(|_| open(&root)).collect();
        let opened = Instant::now();
        // Connections are accepted in order, so the node has all of them once it answers a later one.
        pull(&root, &digest);
        let (mut memory, mut slowest, mut first) = (Vec::new(), Duration::ZERO, None);
        loop {
            let tick = Instant::now();
            let left = fewest_sockets(&node).saturating_sub(others);
            // Wait until a tenth is closed, because connections from before may still have been counted.
            first = first.or((left < count * 9 / 10).then(|| began.elapsed()));
            if left == 0 {
                break;
            }
            assert!(opened.elapsed() < limit, "{what}: {left} are still open after {limit:?}");
            crowd.iter_mut().for_each(&dribble);
            slowest = slowest.max(pull(&root, &digest));
            memory.push(node.allocated_memory().saturating_sub(memory_before));
            thread::sleep(BYTE_INTERVAL.saturating_sub(tick.elapsed()));
        }
        // Use the median, to ignore short peaks.
        memory.sort_unstable();
        let held = memory.get(memory.len() / 2).copied().unwrap_or_default();
        let (first, each) = (first.unwrap_or_default(), held.saturating_sub(MEMORY_VARIATION) / count as u64);
        report(
            "slow clients",
            &format!(
                "{count} dribbling {what}: closed {first:?} after the first was opened to {:?} after the last; {} KiB each; other clients waited {slowest:?} at most",
                opened.elapsed(),
                each >> 10,
            ),
        );
        assert!(each <= MAX_MEMORY, "{what}: {each} bytes for each");
        assert!(first > MIN_GRACE_PERIOD, "{what}: closed before they were slow");
    }
}

/// Opens a connection with a small buffer and sends `head`.
fn open(host: &str, head: &str) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_recv_buffer_size(4096).expect("set");
    socket.connect(&host.parse::<std::net::SocketAddr>().expect("an address").into()).expect("a connection");
    let mut stream = TcpStream::from(socket);
    stream.write_all(head.as_bytes()).expect("sent");
    stream.set_nonblocking(true).expect("set");
    stream
}

/// Returns the number of the node's sockets, without those that are just being closed.
fn fewest_sockets(node: &Node) -> usize {
    let look = |_| {
        thread::sleep(Duration::from_millis(10));
        node.sockets()
    };
    (0..5).map(look).min().unwrap_or_default()
}

fn pull(root: &Client, digest: &str) -> Duration {
    let began = Instant::now();
    root.get(format!("/v2/quick/blobs/blobs/{digest}")).send().assert_status(200);
    began.elapsed()
}
