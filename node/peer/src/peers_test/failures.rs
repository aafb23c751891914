//! Tests of failures: they affect only the peer concerned, and end in time.

use std::sync::mpsc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use super::*;
use crate::frame;
use crate::frame::{FrameError, Refusal};

const SHORT: Duration = Duration::from_millis(300);

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_that_never_answers_costs_its_callers_only() {
    let (a, b) = pair();
    a.call(&b, Protocol::Raft, b"connected").await.expect("answered");
    b.peers.serve(Protocol::Raft, |_, _| std::future::pending());
    let mut stuck = JoinSet::new();
    for _ in 0..Protocol::Raft.max_concurrent() {
        let (peers, to) = (a.peers.clone(), b.address());
        stuck.spawn(async move { peers.call(&to, Protocol::Raft, vec![1], SHORT).await });
    }
    for number in 0..50 {
        assert_eq!(a.call(&b, Protocol::Metadata, &[number]).await, Ok(vec![number]));
    }
    while let Some(call) = stuck.join_next().await {
        assert_eq!(call.expect("no panic"), Err(CallError::TimedOut));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_unanswered_calls_are_refused_there_and_too_many_waiting_here() {
    let (a, b) = (
        Node::with(Settings { limits: Limits { calls_waiting: 0, ..long_timeouts() }, ..settings(1) }),
        Node::new(2),
    );
    a.knows(&[&b]);
    b.knows(&[&a]);
    b.serve_echo(Protocol::Raft);
    a.call(&b, Protocol::Raft, b"connected").await.expect("answered");
    b.peers.serve(Protocol::Copy, |_, _| std::future::pending());
    let max_concurrent = Protocol::Copy.max_concurrent();
    let wave = |count: usize| {
        let mut calls = JoinSet::new();
        for _ in 0..count {
            let (peers, to) = (a.peers.clone(), b.address());
            calls.spawn(async move { peers.call(&to, Protocol::Copy, vec![1], SHORT * 3).await });
        }
        calls.join_all()
    };
    let ends = wave(max_concurrent + 10).await;
    assert_eq!(
        ends.iter().filter(|end| **end == Err(CallError::Overloaded)).count(),
        10,
        "refused by this node"
    );
    assert_eq!(ends.iter().filter(|end| **end == Err(CallError::TimedOut)).count(), max_concurrent);
    wave(max_concurrent).await;
    let ends = wave(max_concurrent).await;
    assert!(ends.iter().all(|end| *end == Err(CallError::Overloaded)), "refused by the peer: {ends:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protocol_that_is_not_served_is_told_from_a_refusal() {
    let (a, b) = (Node::new(1), Node::new(2));
    a.knows(&[&b]);
    b.knows(&[&a]);
    assert_eq!(a.call(&b, Protocol::Raft, b"").await, Err(CallError::Unsupported));
    let stream = a.peers.open(&b.address(), Protocol::Blob, LONG).await;
    assert_eq!(stream.err(), Some(CallError::Unsupported));
    b.peers.serve(Protocol::Raft, |_, _| async { None });
    assert_eq!(a.call(&b, Protocol::Raft, b"").await, Err(CallError::Refused));
    b.serve_echo(Protocol::Raft);
    assert_eq!(a.call(&b, Protocol::Raft, b"now").await, Ok(b"now".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_keeps_failing_after_its_negotiation_has_failed() {
    let (a, b) = (Node::new(1), Node::new(2));
    a.knows(&[&b]);
    b.knows(&[&a]);
    let stream = a.peers.open_on(ConnectionClass::Control, &b.address(), Protocol::Blob, LONG).await;
    let mut stream = stream.expect("negotiated only with the first read");
    assert!(stream.read_u8().await.is_err());
    assert!(stream.flush().await.is_err());
    assert!(stream.write_u8(1).await.is_err());
    assert!(stream.read_u8().await.is_err());
    assert!(stream.shutdown().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_announced_length_over_the_limit_is_refused_before_its_bytes() {
    use tokio_util::compat::FuturesAsyncReadCompatExt;

    let (a, b) = pair();
    let opened = a.peers.0.control.open(&b.address(), Protocol::Raft, Instant::now() + LONG).await;
    let (stream, _) = opened.expect("a stream");
    let mut stream = stream.compat();
    let announced = Protocol::Raft.frame_limit() as u32 + 1;
    stream.write_all(&announced.to_be_bytes()).await.expect("sent");
    stream.flush().await.expect("sent");
    let response = frame::read(&mut stream, 100).await;
    assert!(matches!(response, Err(FrameError::Refused(Refusal::TooLarge))), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_at_an_address_is_unreachable_in_time() {
    let (a, b) = (Node::with(default_limits(1)), Node::new(2));
    a.knows(&[&b]);
    let gone = b.address();
    b.peers.shutdown(Duration::ZERO).await;
    assert_eq!(a.peers.call(&gone, Protocol::Raft, vec![], LONG).await, Err(CallError::Unreachable));
    let us = a.address();
    a.knows(&[&a]);
    assert_eq!(
        a.peers.call(&us, Protocol::Raft, vec![], LONG).await,
        Err(CallError::Unreachable),
        "this node itself"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_dial_is_counted_even_if_only_the_address_is_known() {
    let (a, b) = (Node::with(default_limits(1)), Node::new(2));
    let gone = b.address();
    b.peers.shutdown(Duration::ZERO).await;
    let failed = || a.peers.metrics().of_connections(ConnectionClass::Control).dials_failed_total.get();
    assert_eq!(failed(), 0);
    a.peers.dial_hosts(gone.hosts()).await;
    let is_counted = || std::future::ready((failed() > 0).then_some(()).ok_or(CallError::Unreachable));
    until_ok("the failed dial is counted", is_counted).await;
}

/// A node in its own runtime, which can be stopped like a process.
struct Process {
    runtime: Option<Runtime>,
    address: PeerAddress,
    _members: watch::Sender<Members>,
}

impl Process {
    fn start(settings: Settings, members: &Members) -> Result<Self, StartError> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let (sender, receiver) = watch::channel(members.clone());
        let peers = runtime.block_on(async { Peers::start(settings, receiver) })?;
        peers.serve(Protocol::Raft, |_, message| async move { Some(message) });
        peers.serve(Protocol::Metadata, |_, _| std::future::pending());
        let address = address_of(&peers);
        // Keeps the handle until the runtime ends.
        runtime.spawn(async move {
            let _kept = peers;
            std::future::pending::<()>().await;
        });
        Ok(Self { runtime: Some(runtime), address, _members: sender })
    }

    /// Stops the node without closing its connections. Nothing of it runs after this returns.
    async fn kill(mut self) {
        let runtime = self.runtime.take().expect("it runs");
        let end = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(LONG));
        end.await.expect("ended");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Starts a node outside of this runtime.
fn process(settings: Settings, members: Members) -> Process {
    let start = move || {
        let begin = std::time::Instant::now();
        loop {
            match Process::start(settings.clone(), &members) {
                Ok(process) => return process,
                // The port of a killed node becomes free a moment later.
                Err(error) if begin.elapsed() > LONG => panic!("{error}"),
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    };
    std::thread::spawn(start).join().expect("started")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_was_killed_and_came_back_is_reached_again() {
    let a = Node::with(default_limits(1));
    let us: Members = [a.peers.key()].into_iter().collect();
    let mut b = process(default_limits(2), us.clone());
    a.members.send_replace([b.address.key()].into_iter().collect());
    for _ in 0..3 {
        until_ok("first", || a.peers.call(&b.address, Protocol::Raft, vec![1], LONG)).await;
        let address = b.address.clone();
        let listen = format!("127.0.0.1:{}", address.hosts()[0].port()).parse().expect("an address");
        b.kill().await;
        let failed = a.peers.call(&address, Protocol::Raft, vec![2], SHORT).await;
        assert!(failed.is_err(), "{failed:?}");
        b = process(Settings { listen, ..default_limits(2) }, us.clone());
        until_ok("again", || a.peers.call(&address, Protocol::Raft, vec![3], SHORT)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_falls_silent_is_noticed_and_reached_again_when_it_wakes() {
    let a = Node::with(default_limits(1));
    let b = process(default_limits(2), [a.peers.key()].into_iter().collect());
    a.members.send_replace([b.address.key()].into_iter().collect());
    until_ok("first", || a.peers.call(&b.address, Protocol::Raft, vec![1], LONG)).await;
    // Blocks the only worker thread, like a stopped process.
    let (wake, asleep) = mpsc::channel::<()>();
    let waiting = a.peers.call(&b.address, Protocol::Metadata, vec![1], LONG);
    b.runtime.as_ref().expect("it runs").spawn(async move {
        let _ = asleep.recv();
    });
    assert_eq!(waiting.await, Err(CallError::Interrupted));
    drop(wake);
    until_ok("awake", || a.peers.call(&b.address, Protocol::Raft, vec![1], LONG)).await;
}
