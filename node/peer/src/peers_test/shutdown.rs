//! Tests of the shutdown.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_lets_calls_finish_and_takes_no_more() {
    let (a, b) = pair();
    let (started, mut starts) = tokio::sync::mpsc::channel(1);
    let gate = Arc::new(tokio::sync::Semaphore::new(0));
    let opened = gate.clone();
    b.peers.serve(Protocol::Copy, move |_, message| {
        let (gate, started) = (gate.clone(), started.clone());
        async move {
            started.send(()).await.ok()?;
            gate.acquire().await.ok()?.forget();
            Some(message)
        }
    });
    let call = a.call(&b, Protocol::Copy, b"kept");
    let stopping = async {
        starts.recv().await.expect("the call starts");
        tokio::join!(b.peers.shutdown(LONG), async {
            until_refused(&a, &b).await;
            opened.add_permits(1);
        });
    };
    let (response, ()) = tokio::join!(call, stopping);
    assert_eq!(response, Ok(b"kept".to_vec()));
    assert_eq!(b.call(&a, Protocol::Raft, b"").await, Err(CallError::Stopped));
    b.peers.shutdown(LONG).await;
}

async fn until_refused(a: &Node, b: &Node) {
    let refused = async {
        while a.call(b, Protocol::Raft, b"").await != Err(CallError::Stopped) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, refused).await.expect("a node that stops refuses calls");
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_ends_handlers_that_do_not_end_and_frees_the_port() {
    let (a, b) = pair();
    b.peers.serve(Protocol::Copy, |_, _| std::future::pending());
    b.call(&a, Protocol::Raft, b"leaves an idle stream").await.expect("answered");
    let to = b.address();
    let hanging = a.peers.call(&to, Protocol::Copy, vec![], LONG);
    let stop = async {
        until("the call arrives", || b.peers.metrics().protocol(Protocol::Copy).served_total.get() > 0).await;
        b.peers.shutdown(Duration::from_millis(50)).await;
    };
    let (cut, ()) = tokio::join!(hanging, stop);
    assert_eq!(cut, Err(CallError::Interrupted));
    let listen = b.peers.local_address();
    let again = async {
        loop {
            let (_members, receiver) = watch::channel(Members::default());
            if Peers::start(Settings { listen, ..settings(2) }, receiver).is_ok() {
                return;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, again).await.expect("the port is free");
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_the_last_handle_stops_everything() {
    let (a, b) = pair();
    a.call(&b, Protocol::Raft, b"").await.expect("answered");
    let tasks = b.peers.0.shared.tasks.clone();
    tasks.close();
    drop(b);
    tokio::time::timeout(LONG, tasks.wait()).await.expect("all tasks end");
}

#[test]
fn lanes_are_sized_for_their_protocol() {
    let limits = StreamLimits::new(7).of(PeerKey::new([1; 32]), &Members::default());
    for protocol in Protocol::ALL {
        let protocol_limits = limits.of(protocol);
        assert_eq!(protocol_limits.outgoing.available_permits(), protocol.max_concurrent());
        assert_eq!(protocol_limits.incoming.available_permits(), 2 * protocol.max_concurrent());
        assert_eq!(protocol_limits.waiting.available_permits(), 7);
    }
}
