//! Tests of streams that carry several calls.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::frame;
use crate::idle_streams::{MAX_OFFERS, NEXT_CALL};

/// Calls `to` by hand on a new stream, and returns the stream after the response.
async fn call_by_hand(from: &Node, to: &Node, protocol: Protocol) -> ByteStream {
    let mut stream = from.peers.open(&to.address(), protocol, LONG).await.expect("opened");
    frame::write(&mut stream, b"first").await.expect("sent");
    assert_eq!(frame::read(&mut stream, 100).await.expect("answered"), b"first");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_carries_further_calls_and_each_is_admitted_again() {
    let (a, b) = pair();
    let mut stream = call_by_hand(&a, &b, Protocol::Raft).await;
    let mut call_again = async || {
        assert_eq!(stream.read_u8().await.expect("an offer"), NEXT_CALL);
        stream.write_u8(NEXT_CALL).await.expect("sent");
        frame::write(&mut stream, b"next").await.expect("sent");
        frame::read(&mut stream, 100).await.map_err(CallError::from)
    };
    assert_eq!(call_again().await, Ok(b"next".to_vec()));
    assert_eq!(b.peers.metrics().protocol(Protocol::Raft).served_total.get(), 2);
    b.peers.serve(Protocol::Raft, |_, _| async { None });
    assert_eq!(call_again().await, Err(CallError::Refused));
    assert!(stream.read_u8().await.is_err(), "no offer follows a refusal");
    b.serve_echo(Protocol::Holdings);
    let mut stream = call_by_hand(&a, &b, Protocol::Holdings).await;
    assert!(stream.read_u8().await.is_err(), "no offer follows a rare call");
}

/// Serves Raft's protocol by hand. Each response is the number of the call on its stream. Without `offers`, the node
/// discards all bytes after the first request.
fn count_calls_per_stream(node: &Node, offers: bool) {
    node.peers.serve_streams(Protocol::Raft, move |_, mut stream| async move {
        for number in 1..=u8::MAX {
            frame::read(&mut stream, 100).await.expect("a request");
            let response = [0, 0, 0, 1, number, NEXT_CALL];
            stream.write_all(&response[..if offers { 6 } else { 5 }]).await.expect("sent");
            stream.flush().await.expect("sent");
            if !offers || stream.read_u8().await.is_err() {
                break;
            }
        }
        let _ = stream.read_to_end(&mut Vec::new()).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_uses_a_stream_again_only_if_the_peer_offers_it() {
    let (a, b) = pair();
    count_calls_per_stream(&b, false);
    for _ in 0..10 {
        assert_eq!(a.call(&b, Protocol::Raft, b"").await, Ok(vec![1]));
    }
    count_calls_per_stream(&b, true);
    let mut numbers = Vec::new();
    for _ in 0..10 {
        numbers.extend(a.call(&b, Protocol::Raft, b"").await.expect("answered"));
    }
    assert!(numbers.contains(&2), "{numbers:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_can_keep_only_a_few_streams_waiting() {
    let (a, b) = pair();
    let mut waiting = Vec::new();
    for _ in 0..MAX_OFFERS {
        let mut stream = call_by_hand(&a, &b, Protocol::Raft).await;
        assert_eq!(stream.read_u8().await.expect("an offer"), NEXT_CALL);
        waiting.push(stream);
    }
    assert!(call_by_hand(&a, &b, Protocol::Raft).await.read_u8().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_gets_calls_is_kept_and_causes_pings() {
    let limits = Limits { idle_timeouts: [Duration::from_secs(3); 2], ..long_timeouts() };
    let reuse_timeout = limits.stream_reuse_timeout();
    let (a, b) = (Node::with(Settings { limits, ..settings(1) }), Node::new(2));
    a.knows(&[&b]);
    b.knows(&[&a]);
    count_calls_per_stream(&b, true);
    let opened = std::cell::Cell::new(Instant::now());
    until_ok("keeps one stream for longer than it keeps an unused one", || async {
        if a.call(&b, Protocol::Raft, b"").await? == [1] {
            opened.set(Instant::now());
        }
        let has_pinged = b.peers.metrics().protocol(Protocol::Ping).served_total.get() > 0;
        if has_pinged && opened.get().elapsed() > 2 * reuse_timeout {
            Ok(())
        } else {
            Err(CallError::TimedOut)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_streams_take_at_most_half_of_all_slots() {
    let limits = Limits { streams: 4, ..long_timeouts() };
    let (a, b) = (Node::new(1), Node::with(Settings { limits, ..settings(2) }));
    a.knows(&[&b]);
    b.knows(&[&a]);
    b.serve_echo(Protocol::Metadata);
    let mut waiting = Vec::new();
    for _ in 0..2 {
        let mut stream = call_by_hand(&a, &b, Protocol::Metadata).await;
        assert_eq!(stream.read_u8().await.expect("an offer"), NEXT_CALL);
        waiting.push(stream);
    }
    assert!(call_by_hand(&a, &b, Protocol::Metadata).await.read_u8().await.is_err());
}
