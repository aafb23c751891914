//! Tests of calls and streams between members, many in parallel and in both directions.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use super::*;
use crate::frame;

#[tokio::test(flavor = "multi_thread")]
async fn a_call_is_answered_in_both_directions() {
    let (a, b) = pair();
    for message in [&b""[..], b"short", &vec![3; 100_000]] {
        assert_eq!(a.call(&b, Protocol::Raft, message).await.as_deref(), Ok(message));
        assert_eq!(b.call(&a, Protocol::Metadata, message).await.as_deref(), Ok(message));
    }
    let control = a.peers.metrics().of_connections(ConnectionClass::Control);
    assert_eq!(control.connections.get(), 1, "both directions use one connection");
    assert!(control.received_bytes_total.get() >= 200_000);
    // The other node may have a response before this one has counted its last bytes.
    until_ok("counts the sent bytes", || async {
        if control.sent_bytes_total.get() >= 200_000 { Ok(()) } else { Err(CallError::TimedOut) }
    })
    .await;
    assert_eq!(a.peers.metrics().protocol(Protocol::Raft).opened_total.get(), 3);
    assert_eq!(a.peers.metrics().protocol(Protocol::Metadata).served_total.get(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_handler_learns_who_calls() {
    let (a, b) = pair();
    b.peers.serve(Protocol::Copy, |key, _| async move { Some(key.as_bytes().to_vec()) });
    let response = a.call(&b, Protocol::Copy, b"").await.expect("answered");
    assert_eq!(&response, a.peers.key().as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_message_passes_and_one_byte_more_does_not() {
    let (a, b) = pair();
    let longest = vec![5; Protocol::Raft.frame_limit()];
    assert_eq!(a.call(&b, Protocol::Raft, &longest).await.map(|response| response.len()), Ok(longest.len()));
    let longer = vec![5; Protocol::Copy.frame_limit() + 1];
    assert_eq!(a.call(&b, Protocol::Copy, &longer).await, Err(CallError::TooLarge));
    b.peers.serve(Protocol::Copy, move |_, _| {
        let longer = longer.clone();
        async move { Some(longer) }
    });
    assert_eq!(
        a.call(&b, Protocol::Copy, b"").await,
        Err(CallError::TooLarge),
        "responses have the same limit"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn both_links_have_one_port_number() {
    let node = Node::new(1);
    let address = node.peers.local_address();
    assert_ne!(address.port(), 0);
    assert!(TcpListener::bind(address).is_err() && UdpSocket::bind(address).is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_taken_for_either_is_an_error_and_frees_the_other() {
    let taken_udp = UdpSocket::bind("127.0.0.1:0").expect("bound");
    let taken_tcp = TcpListener::bind("127.0.0.1:0").expect("bound");
    for address in [taken_udp.local_addr().expect("bound"), taken_tcp.local_addr().expect("bound")] {
        let (_members, receiver) = watch::channel(Members::default());
        let requested = Settings { listen: address, ..settings(1) };
        match Peers::start(requested, receiver) {
            Err(StartError::Listen { address: response, .. }) => assert_eq!(response, address),
            other => panic!("{other:?}"),
        }
    }
    let udp: SocketAddr = taken_udp.local_addr().expect("bound");
    assert!(TcpListener::bind(udp).is_ok(), "the TCP port is free again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_calls_at_once_are_all_answered() {
    let (a, b) = pair();
    let mut calls = JoinSet::new();
    for number in 0..1000_u32 {
        let (peers, to) = (a.peers.clone(), b.address());
        calls.spawn(async move {
            let message = number.to_be_bytes().to_vec();
            (message.clone(), peers.call(&to, Protocol::Metadata, message, LONG).await)
        });
    }
    while let Some(call) = calls.join_next().await {
        let (message, response) = call.expect("no panic");
        assert_eq!(response, Ok(message));
    }
    assert_eq!(b.peers.metrics().protocol(Protocol::Metadata).refused_total.get(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_that_dial_each_other_at_once_reach_each_other() {
    for _ in 0..10 {
        let (a, b) = pair();
        for node in [&a, &b] {
            node.peers.serve_streams(Protocol::Blob, echo_stream);
        }
        for _ in 0..3 {
            let (there, back) =
                tokio::join!(a.call(&b, Protocol::Raft, b"there"), b.call(&a, Protocol::Raft, b"back"));
            assert_eq!((there.as_deref(), back.as_deref()), (Ok(&b"there"[..]), Ok(&b"back"[..])));
            let (to_b, to_a) = (b.address(), a.address());
            let (there, back) = tokio::join!(
                a.peers.open(&to_b, Protocol::Blob, LONG),
                b.peers.open(&to_a, Protocol::Blob, LONG)
            );
            sends_and_gets(there.expect("opened"), 1000).await;
            sends_and_gets(back.expect("opened"), 1000).await;
        }
    }
}

async fn echo_stream(_: PeerKey, stream: ByteStream) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let _ = tokio::io::copy(&mut reader, &mut writer).await;
    let _ = writer.shutdown().await;
}

async fn sends_and_gets(stream: ByteStream, length: usize) {
    let sent: Vec<u8> = (0..length).map(|byte| (byte % 251) as u8).collect();
    let (mut reader, mut writer) = tokio::io::split(stream);
    let mut got = Vec::new();
    let send = async {
        writer.write_all(&sent).await.expect("sent");
        writer.shutdown().await.expect("ended");
    };
    let (_, read) = tokio::join!(send, reader.read_to_end(&mut got));
    read.expect("read");
    assert!(got == sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_carries_bytes_both_ways_and_ends() {
    let (a, b) = pair();
    b.peers.serve_streams(Protocol::Blob, echo_stream);
    for _ in 0..3 {
        let stream = a.peers.open(&b.address(), Protocol::Blob, LONG).await.expect("opened");
        sends_and_gets(stream, 4 << 20).await;
    }
    assert_eq!(a.peers.metrics().of_connections(ConnectionClass::Bulk).connections.get(), 1);
    assert!(b.peers.metrics().of_connections(ConnectionClass::Bulk).received_bytes_total.get() >= 12 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_nobody_uses_is_closed_and_the_next_call_makes_another() {
    let brief = Duration::from_millis(200);
    let limits = Limits { idle_timeouts: [brief; 2], non_member_idle_timeout: brief, ..long_timeouts() };
    let (a, b) = (Node::with(Settings { limits, ..settings(1) }), Node::new(2));
    a.knows(&[&b]);
    b.knows(&[&a]);
    b.serve_echo(Protocol::Raft);
    for _ in 0..2 {
        a.call(&b, Protocol::Raft, b"again").await.expect("answered");
        until_ok("closes the idle connection", || async {
            if a.peers.is_connected(ConnectionClass::Control, &b.peers.key()) {
                Err(CallError::TimedOut)
            } else {
                Ok(())
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answerer_of_a_stream_may_speak_first() {
    let (a, b) = pair();
    b.peers.serve_streams(Protocol::ForwardedRequest, |_, mut stream| async move {
        let _ = frame::write(&mut stream, b"welcome").await;
    });
    let mut stream = a.peers.open(&b.address(), Protocol::ForwardedRequest, LONG).await.expect("opened");
    assert_eq!(frame::read(&mut stream, 100).await.expect("a frame"), b"welcome");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_waits_for_its_answer_is_followed_by_pings() {
    let (a, b) = pair();
    let (requested, release) = (Arc::new(tokio::sync::Notify::new()), Arc::new(tokio::sync::Notify::new()));
    let (response, wait) = (requested.clone(), release.clone());
    b.peers.serve(Protocol::Raft, move |_, _| {
        let (response, wait) = (response.clone(), wait.clone());
        async move {
            response.notify_one();
            wait.notified().await;
            Some(Vec::new())
        }
    });
    let call = a.call(&b, Protocol::Raft, b"");
    let pinged = async {
        requested.notified().await;
        until_ok("a ping", || async {
            match b.peers.metrics().protocol(Protocol::Ping).served_total.get() {
                0 => Err(CallError::TimedOut),
                _ => Ok(()),
            }
        })
        .await;
        release.notify_one();
    };
    let (response, ()) = tokio::join!(call, pinged);
    assert_eq!(response, Ok(Vec::new()));
}
