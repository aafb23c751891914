//! Tests of how a member is reached: by name, at a new address, or over its own connection.

use std::net::SocketAddr;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn names_are_resolved() {
    let (a, b) = pair();
    let host = format!("localhost:{}", b.peers.local_address().port()).parse().expect("a valid address");
    let named = PeerAddress::new(b.peers.key(), vec![host]).expect("a valid peer address");
    assert_eq!(a.peers.call(&named, Protocol::Raft, vec![1], LONG).await, Ok(vec![1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_place_the_peers_own_connection_is_used() {
    let (a, b) = pair();
    let nowhere = PeerAddress::new(b.peers.key(), Vec::new()).expect("a valid peer address");
    let unreached = a.peers.call(&nowhere, Protocol::Raft, vec![1], LONG).await;
    assert_eq!(unreached, Err(CallError::Unreachable));
    b.call(&a, Protocol::Raft, b"it dials").await.expect("answered");
    assert_eq!(a.peers.call(&nowhere, Protocol::Raft, vec![1], LONG).await, Ok(vec![1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_found_is_called_wherever_it_was_thought_to_be() {
    let (a, b) = pair();
    let moved = PeerAddress::new(b.peers.key(), vec!["127.0.0.1:9".parse().expect("a valid address")]);
    let moved = moved.expect("a valid peer address");
    let call = a.peers.call(&moved, Protocol::Raft, vec![1], Duration::from_secs(5)).await;
    assert_eq!(call, Err(CallError::Unreachable));
    assert!(!a.peers.is_connected(ConnectionClass::Control, &b.peers.key()));
    // The first address has no listener.
    let places = ["127.0.0.1:9".parse().expect("a valid address"), b.address().hosts()[0].clone()];
    until_ok("calls the found member", || async {
        a.peers.dial_hosts(&places).await;
        a.peers.call(&moved, Protocol::Raft, vec![1], LONG).await
    })
    .await;
    // The other node can call back over the same connection.
    let back = PeerAddress::new(a.peers.key(), vec!["127.0.0.1:9".parse().expect("a valid address")]);
    let back = back.expect("a valid peer address");
    until_ok("calls back", || b.peers.call(&back, Protocol::Raft, vec![2], LONG)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_that_was_found_is_not_called() {
    let (a, b) = pair();
    let stranger = Node::new(3);
    stranger.serve_echo(Protocol::Raft);
    a.peers.dial_hosts(stranger.address().hosts()).await;
    until_ok("connects to the non-member", || async {
        let found = a.peers.is_connected(ConnectionClass::Control, &stranger.peers.key());
        if found { Ok(()) } else { Err(CallError::Unreachable) }
    })
    .await;
    assert_eq!(a.call(&stranger, Protocol::Raft, b"").await, Err(CallError::NotMember));
    assert_eq!(stranger.call(&a, Protocol::Raft, b"").await, Err(CallError::NotMember));
    drop(b);
}

/// Relays datagrams to `target` and back, except those of the first connection.
async fn without_the_first_connection(target: SocketAddr) -> SocketAddr {
    let here = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("bound");
    let there = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("bound");
    there.connect(target).await.expect("connected");
    let address = here.local_addr().expect("bound");
    tokio::spawn(async move {
        let (mut request, mut reply) = ([0; 2048], [0; 2048]);
        let (mut first, mut dialler) = (None, address);
        loop {
            tokio::select! {
                Ok((length, from)) = here.recv_from(&mut request) => {
                    dialler = from;
                    // The destination connection id (RFC 9000 §17.2) distinguishes the connections of this test.
                    let id = request[5..14].to_vec();
                    if *first.get_or_insert_with(|| id.clone()) != id {
                        let _ = there.send(&request[..length]).await;
                    }
                }
                Ok(length) = there.recv(&mut reply) => drop(here.send_to(&reply[..length], dialler).await),
                else => return,
            }
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dial_whose_packets_are_lost_is_begun_anew_before_it_fails() {
    let (a, b) = pair();
    let relay = without_the_first_connection(b.peers.local_address()).await;
    let host = relay.to_string().parse().expect("a valid address");
    let address = PeerAddress::new(b.peers.key(), vec![host]).expect("a valid peer address");
    let response = a.peers.call(&address, Protocol::Raft, b"first".to_vec(), LONG).await;
    assert_eq!(response.as_deref(), Ok(&b"first"[..]), "the call succeeds");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_reached_although_another_node_responds_first_at_its_old_address() {
    let ((a, b), other) = (pair(), Node::new(3));
    let slow = without_the_first_connection(b.peers.local_address()).await;
    let hosts = [other.peers.local_address(), slow].map(|host| host.to_string().parse().expect("a host"));
    let address = PeerAddress::new(b.peers.key(), hosts.into()).expect("a valid peer address");
    assert_eq!(a.peers.call(&address, Protocol::Raft, vec![1], LONG).await, Ok(vec![1]));
}
