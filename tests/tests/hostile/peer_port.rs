//! Tests the port for peers against unknown clients.
//!
//! The node must refuse every request, close every connection soon, write few log lines and still serve its clients.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use peer::{CallError, PeerAddress, Protocol};
use prost::Message as _;
use proto::join::JoinToken;
use proto::wire::peer::{JoinReply, join_reply::Outcome};
use socket2::{Domain, Socket, Type};
use tests::Server;
use tests::content::unique_bytes;
use tests::malicious_peer::{self, MaliciousPeer};
use tests::raw_stream::{self, QuicConnection};
use tests::wait_until;

use crate::hostile::own_server;

/// Longest time for anything in these tests, on a busy machine.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

fn socket_of(address: &PeerAddress) -> SocketAddr {
    let host = &address.hosts()[0];
    SocketAddr::new(host.ip().expect("an address, no name"), host.port())
}

/// Connects from a loopback address that no node uses.
fn connect(to: SocketAddr, from: u8) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.bind(&SocketAddr::from((Ipv4Addr::new(127, 0, 9, from), 0)).into()).expect("bound");
    socket.connect(&to.into()).expect("accepted by the kernel");
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(CLOSE_TIMEOUT)).expect("a timeout");
    stream
}

/// Returns what the node sends until it closes the connection.
///
/// # Panics
/// If the node does not close it in time.
fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut said = Vec::new();
    match stream.read_to_end(&mut said) {
        Err(error) if tests::raw::is_timeout(&error) => {
            panic!("the node did not close the connection in time")
        }
        // A reset also closes the connection.
        _ => said,
    }
}

/// Checks that the node still works, has closed all these connections, freed the memory and logged only a few lines.
fn assert_unharmed(node: &Server, memory_before: u64) {
    node.root().assert_serves();
    for figure_of in ["shoal_peer_control_connections", "shoal_peer_bulk_connections"] {
        wait_until("all connections to be closed", CLOSE_TIMEOUT, || node.metric(figure_of) == 0);
    }
    let memory = node.usage().memory;
    assert!(memory < memory_before + (64 << 20), "{memory} bytes of memory, {memory_before} before");
    let log = node.log();
    assert!(!log.contains("panicked"), "{log}");
    let told =
        log.lines().filter(|line| line.contains("peers") || line.contains("refused a join request")).count();
    assert!((1..100).contains(&told), "{told} log lines about the connections, expected 1 to 99");
}

#[test]
fn noise_is_dropped_counted_and_told_once() {
    let node = own_server();
    let (to, memory) = (socket_of(&malicious_peer::peer_address(&node)), node.usage().memory);
    let hello = [&[0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3][..], &[7; 194]].concat();
    let noises = [
        b"GET /v2/ HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        b"SSH-2.0-OpenSSH_9.2\r\n".to_vec(),
        b"\x13/multistream/1.0.0\n\x07/noise\n".to_vec(),
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        hello,
        vec![0x16, 3, 1, 0xFF, 0xFF],
        unique_bytes(1 << 20),
        vec![0; 1 << 20],
    ];
    let count = noises.len() * 5;
    let send_all = |host| {
        for noise in &noises {
            let mut stream = connect(to, host);
            // The node may close the connection before it has received everything.
            let _ = stream.write_all(noise);
            let said = read_until_closed(&mut stream);
            assert!(said.len() <= 64, "the node answered invalid data with {} bytes", said.len());
        }
    };
    // Two of the noises end only with the time limit of a handshake.
    thread::scope(|scope| (11..16).for_each(|host| _ = scope.spawn(move || send_all(host))));
    // The node counts a handshake after it has closed the connection.
    wait_until("all handshakes to be counted", CLOSE_TIMEOUT, || {
        node.metric("shoal_peer_handshakes_failed_total") >= count as u64
    });
    assert!(node.log().contains("handshakes of peers failed"));
    assert_unharmed(&node, memory);
    let lines = node.log().lines().filter(|line| line.contains("handshakes of peers failed")).count();
    assert!(lines < count / 2, "{lines} log lines for {count} failed handshakes");
}

#[test]
fn datagrams_of_nobody_are_answered_with_little_or_nothing() {
    // Until the node has verified the client's address, it may send at most three times what it received
    let node = own_server();
    let (to, memory) = (socket_of(&malicious_peer::peer_address(&node)), node.usage().memory);
    let socket = UdpSocket::bind("127.0.9.2:0").expect("bound");
    socket.set_nonblocking(true).expect("set");
    let (mut sent, mut received, mut buffer) = (0, 0, [0; 2048]);
    let mut hear = || {
        let mut heard = 0;
        while let Ok(length) = socket.recv(&mut buffer) {
            heard += length;
        }
        heard
    };
    for number in 0..3000_usize {
        let mut datagram = unique_bytes(match number % 4 {
            0 => 1 + number % 100,
            _ => 1200,
        });
        // Long headers of QUIC 1, of an unknown version, and of version negotiation.
        if let Some(head) = datagram.first_chunk_mut::<6>().filter(|_| number % 4 > 0) {
            let version = [0, 1, 0x0A0A_0A0A, 0][number % 4];
            let [a, b, c, d] = u32::to_be_bytes(version);
            *head = [0xC3, a, b, c, d, 8];
        }
        sent += socket.send_to(&datagram, to).unwrap_or(0);
        received += hear();
    }
    thread::sleep(Duration::from_millis(500));
    received += hear();
    assert!(sent > 1 << 20 && received <= 3 * sent, "the node sent {received} bytes for {sent}");
    node.root().assert_serves();
    let after = node.usage().memory;
    assert!(after < memory + (64 << 20), "{after} bytes of memory, {memory} before");
}

#[test]
fn who_is_silent_or_dribbles_is_cut_and_keeps_nobody_out() {
    let node = own_server();
    let address = malicious_peer::peer_address(&node);
    let (to, memory) = (socket_of(&address), node.usage().memory);
    let mut silent: Vec<TcpStream> = (0..200).map(|_| connect(to, 3)).collect();
    let began = Instant::now();
    let dribblers: Vec<_> = (0..10)
        .map(|_| {
            let mut stream = connect(to, 4);
            thread::spawn(move || {
                // The header of a TLS record, and then one byte every 100 ms.
                let sent = [0x16, 3, 1, 2, 0].iter().chain(&[1; 600]).take_while(|byte| {
                    thread::sleep(Duration::from_millis(100));
                    stream.write_all(&[**byte]).is_ok()
                });
                sent.count()
            })
        })
        .collect();
    // Meanwhile, a client with another address can connect.
    let guest = MaliciousPeer::new();
    let token = malicious_peer::create_token(&node, &[]);
    let mut request = guest.join_request(&token, "b");
    request.secret = vec![0; 32];
    assert!(matches!(guest.send_join_request(&token, &request), Outcome::Refused(_)));
    for stream in &mut silent {
        assert_eq!(read_until_closed(stream), b"");
    }
    for dribbler in dribblers {
        let sent = dribbler.join().expect("no panic");
        assert!(sent < 600, "the node did not close a slow connection");
    }
    println!("    strangers: 200 silent and 10 dribbling connections cut after {:?}", began.elapsed());
    drop(guest);
    assert!(
        node.metric("shoal_peer_refused_total") > 0,
        "the node must refuse connections above the limit for one address"
    );
    assert_unharmed(&node, memory);
}

#[test]
fn a_stranger_gets_refusals_and_nothing_else() {
    let node = own_server();
    let (address, memory) = (malicious_peer::peer_address(&node), node.usage().memory);
    let stranger = MaliciousPeer::new();
    stranger.set_members([address.key()]);
    for protocol in [Protocol::Raft, Protocol::Metadata, Protocol::Copy] {
        for message in [Vec::new(), unique_bytes(1000), vec![0xFF; 1 << 20]] {
            assert_eq!(stranger.call(&address, protocol, message), Err(CallError::Refused), "{protocol:?}");
        }
    }
    for protocol in [Protocol::Blob, Protocol::ForwardedRequest, Protocol::SpeculativeCopy] {
        let opened = stranger.open(&address, protocol);
        assert!(opened.is_err(), "{protocol:?}: {opened:?}");
    }
    let log = node.log();
    let told = log.lines().find(|line| line.contains("requests of peers were refused")).expect("a line");
    assert!(told.contains(&stranger.peers().key().to_string()), "{told}");
    assert!(log.lines().any(|line| line.contains("peers were not let in") && line.contains("not a member")));
    assert!(node.metric("shoal_peer_requests_refused_total") >= 9);
    assert!(node.metric("shoal_peer_refused_total") >= 3);
    drop(stranger);
    assert_unharmed(&node, memory);
}

fn refusal(outcome: Outcome) -> String {
    match outcome {
        Outcome::Refused(refused) => refused.reason,
        Outcome::JoinAccepted(taken) => panic!("the node could join: {taken:?}"),
        Outcome::Removed(_) => panic!("the request has a token"),
    }
}

#[test]
fn a_token_lets_in_one_key_once_in_its_time_in_its_cluster() {
    // A captured request must also be useless to whoever captured it.
    let node = own_server();
    let (first, thief) = (MaliciousPeer::new(), MaliciousPeer::new());
    let token = malicious_peer::create_token(&node, &["--edge"]);
    let request = first.join_request(&token, "b");
    let wrong = |change: &dyn Fn(&mut JoinToken)| {
        let mut altered = token.clone();
        change(&mut altered);
        refusal(thief.send_join_request(&token, &thief.join_request(&altered, "b")))
    };
    assert_eq!(wrong(&|token| token.cluster_id[0] ^= 1), "the token is of another cluster");
    // The message must not reveal whether the id or the secret is wrong.
    assert_eq!(wrong(&|token| token.token_id[0] ^= 1), "there is no such token");
    assert_eq!(wrong(&|token| token.secret[31] ^= 1), "there is no such token");
    assert!(matches!(first.send_join_request(&token, &request), Outcome::JoinAccepted(_)));
    // The same key may join again, because the response may have been lost.
    assert!(matches!(first.send_join_request(&token, &request), Outcome::JoinAccepted(_)));
    let said = refusal(thief.send_join_request(&token, &request));
    assert!(said.contains("another node has joined with this token"), "{said}");
    let revoked = malicious_peer::create_token(&node, &[]);
    let id = u128::from_be_bytes(revoked.token_id);
    assert!(tests::cluster::run_shoal(&node, &["token", "revoke", &format!("{id:032x}")]).status.success());
    let said = refusal(thief.send_join_request(&revoked, &thief.join_request(&revoked, "b")));
    assert_eq!(said, "there is no such token");
    for line in node.log().lines().filter(|line| line.contains("refused a join request")) {
        assert!(line.contains(&thief.peers().key().to_string()), "{line}");
    }
    assert_eq!(node.log().matches("refused a join request").count(), 5);
    let listed = tests::cluster::run_shoal(&node, &["node", "list", "--output", "json"]);
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    assert!(!listed.contains(&thief.node_id().to_string()), "{listed}");
    node.root().assert_serves();
}

#[test]
fn requests_to_join_that_make_no_sense_are_refused() {
    let node = own_server();
    let (stranger, token) = (MaliciousPeer::new(), malicious_peer::create_token(&node, &["--edge"]));
    let good = stranger.join_request(&token, "b");
    let asked = |change: &dyn Fn(&mut proto::wire::peer::JoinRequest)| {
        let mut request = good.clone();
        change(&mut request);
        refusal(stranger.send_join_request(&token, &request))
    };
    for version in [0, 2, u32::MAX] {
        let said = asked(&|request| request.version = version);
        assert_eq!(said, format!("this node knows version 1 of joining, not {version}"));
    }
    assert_eq!(asked(&|request| request.zone = "../a".into()), "the join request is invalid");
    assert_eq!(asked(&|request| request.region = "A\u{1b}[31m".into()), "the join request is invalid");
    assert_eq!(asked(&|request| request.secret = vec![1; 31]), "the join request is invalid");
    assert_eq!(asked(&|request| request.token_id = vec![1; 17]), "the join request is invalid");
    assert_eq!(asked(&|request| request.hosts = vec!["a b:1".into()]), "the join request is invalid");
    let crowd: Vec<String> = (0..500).map(|port| format!("127.0.0.1:{}", port + 1)).collect();
    assert_eq!(asked(&|request| request.hosts = crowd.clone()), "the join request is invalid");
    // Groups nested 100,000 deep, a field that is longer than the message, and random bytes.
    for bytes in [vec![0x0B; 15_000], vec![0x12, 0xFF, 0xFF, 0xFF, 0xFF, 0x0F], unique_bytes(16 << 10)] {
        let answer = stranger.call(&token.members[0], Protocol::Join, bytes).expect("a refusal");
        let reply = JoinReply::decode(answer.as_slice()).expect("a reply");
        assert_eq!(refusal(reply.outcome.expect("an outcome")), "the request cannot be read");
    }
    // The node shortens a long release name. The requests above must not have used up the token.
    let mut long = good.clone();
    long.release = "9".repeat(8000);
    assert!(matches!(stranger.send_join_request(&token, &long), Outcome::JoinAccepted(_)));
    node.root().assert_serves();
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}

#[test]
fn protocols_of_another_release_are_declined_by_name() {
    let node = own_server();
    let to = socket_of(&malicious_peer::peer_address(&node));
    runtime().block_on(async {
        let mut connection = QuicConnection::open(to).await.expect("a handshake");
        let long = format!("/shoal/{}/1", "x".repeat(100));
        for protocol in ["/shoal/join/2", "/shoal/raft/0", "/shoal/upload/2", "/ipfs/id/1.0.0", "/", &long] {
            let (_, said) = connection.propose(protocol).await.expect("an answer");
            assert_eq!(said, "na", "{protocol}");
        }
        // The connection still works.
        let (_, said) = connection.propose(Protocol::Join.name()).await.expect("an answer");
        assert_eq!(said, Protocol::Join.name());
    });
    node.root().assert_serves();
}

#[test]
fn frames_that_lie_about_their_length_buy_nothing() {
    use futures::AsyncWriteExt as _;

    let node = own_server();
    let (to, memory) = (socket_of(&malicious_peer::peer_address(&node)), node.usage().memory);
    runtime().block_on(async {
        let mut connection = QuicConnection::open(to).await.expect("a handshake");
        let too_long =
            [u32::try_from(Protocol::Join.frame_limit()).expect("short") + 1, 1 << 30, 0xFFFF_FFEF];
        for length in too_long {
            let (mut stream, _) = connection.propose(Protocol::Join.name()).await.expect("an answer");
            stream.write_all(&length.to_be_bytes()).await.expect("sent");
            stream.flush().await.expect("sent");
            let told = raw_stream::read_to_end(&mut stream).await.expect("an end");
            assert_eq!(
                told,
                0xFFFF_FFFD_u32.to_be_bytes(),
                "the node must report a frame of {length} bytes as too large"
            );
        }
        // A frame that is announced but not sent, an error code instead of a request, and many empty frames.
        for frame in [&16384_u32.to_be_bytes()[..], &u32::MAX.to_be_bytes(), &[0; 8192]] {
            let (mut stream, _) = connection.propose(Protocol::Join.name()).await.expect("an answer");
            stream.write_all(frame).await.expect("sent");
            stream.flush().await.expect("sent");
            raw_stream::read_to_end(&mut stream).await.expect("an end");
        }
    });
    node.root().assert_serves();
    let after = node.usage().memory;
    assert!(after < memory + (64 << 20), "{after} bytes of memory, {memory} before");
}

#[test]
fn streams_without_end_end_with_their_connection() {
    // Many streams that each send one byte of the protocol negotiation, and nothing more
    use futures::AsyncWriteExt as _;

    let node = own_server();
    let (to, memory) = (socket_of(&malicious_peer::peer_address(&node)), node.usage().memory);
    let count = runtime().block_on(async {
        let mut connection = QuicConnection::open(to).await.expect("a handshake");
        let mut streams = Vec::new();
        while streams.len() < 5000 {
            // Streams above the limit wait until the node closes others, or the connection.
            let Ok(mut stream) = connection.open_stream().await else { break };
            if stream.write_all(&[0x13]).await.is_err() || stream.flush().await.is_err() {
                break;
            }
            streams.push(stream);
        }
        assert!(
            connection.is_closed_within(CLOSE_TIMEOUT).await,
            "the node did not close the connection in time"
        );
        streams.len()
    });
    println!("    strangers: {count} streams opened in one connection");
    assert!(count > 100, "{count}");
    node.root().assert_serves();
    wait_until("the connection to be closed", CLOSE_TIMEOUT, || {
        node.metric("shoal_peer_control_connections") == 0
    });
    let after = node.usage().memory;
    assert!(after < memory + (64 << 20), "{after} bytes of memory, {memory} before");
}

/// Connects with 120 keys at once, and waits until the node has closed the few connections that it let in.
async fn send_crowd(to: SocketAddr) {
    let mut crowd = tokio::task::JoinSet::new();
    for _ in 0..120 {
        crowd.spawn(async move {
            let mut connection = QuicConnection::open(to).await.ok()?;
            let said = connection.propose(Protocol::Join.name()).await.ok();
            said.map(|(stream, _)| (connection, stream))
        });
    }
    // The connections stay open until all clients have tried.
    let let_in = crowd.join_all().await.into_iter().flatten().collect::<Vec<_>>();
    assert!((1..=16).contains(&let_in.len()), "{} of 120 keys were let in at once", let_in.len());
    for (mut connection, _stream) in let_in {
        assert!(
            connection.is_closed_within(CLOSE_TIMEOUT).await,
            "the node did not close the connection in time"
        );
    }
}

#[test]
fn a_crowd_of_keys_gets_few_connections_and_then_none() {
    let node = own_server();
    let (to, memory) = (socket_of(&malicious_peer::peer_address(&node)), node.usage().memory);
    // On a busy machine, many handshakes reach their time limit before the node can refuse the key.
    for _ in 0..10 {
        runtime().block_on(send_crowd(to));
        if node.metric("shoal_peer_refused_total") >= 100 {
            break;
        }
    }
    assert!(node.metric("shoal_peer_refused_total") >= 100);
    assert_unharmed(&node, memory);
    // Afterwards, a new node can join.
    let (guest, token) = (MaliciousPeer::new(), malicious_peer::create_token(&node, &["--edge"]));
    guest.join(&token, "b");
}
