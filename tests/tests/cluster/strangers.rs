//! Tests malicious members and stolen keys.
//!
//! Nodes accept from a member only statements about itself. After any message from it, the other nodes must keep their
//! leader, accept pushes and return the right bytes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use cluster_core::command::node::{CreateJoinToken, Removal};
use cluster_core::command::{Batch, Command, ConfirmCopies, NodeCommand};
use cluster_core::record::{NodeKind, NodeState};
use peer::{ByteStream, CallError, PeerAddress, Protocol};
use prost::Message as _;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::upload::UploadId;
use proto::wire::exchange as blob;
use proto::wire::peer::{CopyProgressRequest, CopyReply, CopyRequest, Receipt, copy_reply};
use proto::wire::raft::{self, metadata_reply, metadata_request, raft_reply, raft_request};
use tests::Server;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, node_id, run_shoal};
use tests::content::{sha256, unique_bytes};
use tests::malicious_peer::{self, MaliciousPeer};
use tests::wait::wait_until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// A term that no cluster reaches by itself.
const FAR_TERM: u64 = 1 << 40;
/// Number of elections that a busy machine may cause during a test.
const MORE_TERMS: u64 = 5;
/// Bytes that one hash of the hash tree covers.
const LEAF_SIZE: u64 = 256 << 10;

/// Joins a malicious edge, and waits until all nodes know it. Also returns the addresses of the nodes.
fn edge(cluster: &Cluster) -> (MaliciousPeer, Vec<PeerAddress>) {
    let rogue = MaliciousPeer::new();
    let nodes: Vec<PeerAddress> = cluster.nodes.iter().map(malicious_peer::peer_address).collect();
    rogue.join(&malicious_peer::create_token(&cluster.nodes[0], &["--edge"]), "b");
    rogue.set_members(nodes.iter().map(PeerAddress::key));
    for node in &nodes {
        wait_until("the edge to be known as a member", CLUSTER_TIMEOUT, || {
            rogue.call(node, Protocol::Metadata, status_request()).is_ok()
        });
    }
    (rogue, nodes)
}

fn metadata(kind: metadata_request::Kind) -> Vec<u8> {
    raft::MetadataRequest { version: 1, kind: Some(kind) }.encode_to_vec()
}

fn status_request() -> Vec<u8> {
    metadata(metadata_request::Kind::Status(raft::StatusRequest {}))
}

fn raft_message(kind: raft_request::Kind) -> Vec<u8> {
    raft::RaftRequest { version: 1, kind: Some(kind), incarnation: 0 }.encode_to_vec()
}

/// Returns the reason with which a node refused a request.
fn refusal_of(answer: Result<Vec<u8>, CallError>) -> String {
    let answer = answer.expect("an answer");
    match raft::RaftReply::decode(answer.as_slice()).expect("a reply").kind {
        Some(raft_reply::Kind::Refused(refused)) => refused.reason,
        other => panic!("the request was not refused: {other:?}"),
    }
}

/// Returns Raft messages with which `node` claims to be the leader or starts an election.
fn leader_claims(node: NodeId) -> Vec<Vec<u8>> {
    let vote = |committed| Some(raft::Vote { term: FAR_TERM, node: node.get(), committed });
    let ballot = |handed_over| raft::Ballot {
        vote: vote(false),
        last: Some(raft::LogId { term: FAR_TERM, node: node.get(), index: FAR_TERM }),
        handed_over,
        former_leader: None,
    };
    let chunk = raft::SnapshotChunk {
        vote: vote(true),
        snapshot_id: "s".to_owned(),
        last: Some(raft::LogId { term: FAR_TERM, node: node.get(), index: FAR_TERM }),
        membership: Some(raft::StoredMembership {
            log_id: None,
            membership: Some(raft::Membership {
                configs: vec![raft::VoterSet { nodes: vec![node.get()] }],
                members: vec![raft::Member { node: node.get(), address: String::new() }],
            }),
        }),
        size: 100 << 30,
        offset: 0,
        data: Vec::new(),
    };
    let append = raft::Append { vote: vote(true), previous: None, committed: None, entries: Vec::new() };
    let stand = raft::StandForElection { vote: vote(true) };
    [
        raft_request::Kind::Append(append),
        raft_request::Kind::Vote(ballot(false)),
        raft_request::Kind::Vote(ballot(true)),
        raft_request::Kind::PreVote(ballot(false)),
        raft_request::Kind::SnapshotChunk(chunk),
        raft_request::Kind::StandForElection(stand),
    ]
    .map(raft_message)
    .to_vec()
}

/// Returns whether the node accepts a push and then serves the blob.
fn accepts_push(node: &Server) -> bool {
    let content = unique_bytes(2000);
    let digest = sha256(&content);
    let target = format!("/v2/team/pushed/blobs/uploads/?digest={digest}");
    node.root().post(target).body(content.clone()).send().status == 201
        && node.root().get(format!("/v2/team/pushed/blobs/{digest}")).send().body == content
}

fn term(node: &Server) -> u64 {
    node.status()["term"].as_u64().expect("a term")
}

#[test]
fn an_edge_moves_no_term_and_takes_no_place_of_a_leader_that_died() {
    let mut cluster = Cluster::start(3);
    let (rogue, nodes) = edge(&cluster);
    let before = term(&cluster.nodes[0]);
    for node in &nodes {
        for message in leader_claims(rogue.node_id()) {
            assert_eq!(
                refusal_of(rogue.call(node, Protocol::Raft, message)),
                "an edge neither leads nor votes"
            );
        }
        for bytes in [Vec::new(), unique_bytes(1000), vec![0x0B; 1 << 20]] {
            refusal_of(rogue.call(node, Protocol::Raft, bytes));
        }
    }
    // On a busy machine, the nodes may have elected another leader by themselves, but not in the term of the edge.
    let (leader, claimed) = (cluster.leader(), term(&cluster.nodes[0]));
    assert!(claimed < before + MORE_TERMS, "{before}, then {claimed}");
    // Kill the leader, so that an election must take place while the edge sends these messages.
    let (stop, tries) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let (stopping, trying) = (Arc::clone(&stop), Arc::clone(&tries));
    let others: Vec<_> = nodes.iter().enumerate().filter(|(place, _)| *place != leader).collect();
    let others: Vec<PeerAddress> = others.into_iter().map(|(_, node)| node.clone()).collect();
    let hammer = thread::spawn(move || {
        while !stopping.load(Ordering::Relaxed) {
            for node in &others {
                for message in leader_claims(rogue.node_id()) {
                    let _ = rogue.call(node, Protocol::Raft, message);
                    trying.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    });
    cluster.nodes[leader].kill();
    let next = (leader + 1) % 3;
    wait_until("another leader", CLUSTER_TIMEOUT, || accepts_push(&cluster.nodes[next]));
    let after = term(&cluster.nodes[next]);
    stop.store(true, Ordering::Relaxed);
    hammer.join().expect("no panic");
    println!(
        "    strangers: {} messages of a coup; term {before}, then {after}",
        tries.load(Ordering::Relaxed)
    );
    assert!(after > before && after < before + 100, "{before}, then {after}");
    cluster.nodes[leader].restart();
    cluster.nodes[next].root().assert_serves();
}

/// Proposes a command as the malicious member. Returns the reason for its refusal.
fn propose(rogue: &MaliciousPeer, leader: &PeerAddress, command: Command) -> String {
    let batch = Batch { time_ms: 0, commands: vec![command] }.encode();
    let request =
        metadata(metadata_request::Kind::Propose(raft::Propose { batch, ..raft::Propose::default() }));
    let answer = rogue.call(leader, Protocol::Metadata, request).expect("an answer");
    match raft::MetadataReply::decode(answer.as_slice()).expect("a reply").kind {
        Some(metadata_reply::Kind::Refused(refused)) => refused.reason,
        other => panic!("the command was not refused: {other:?}"),
    }
}

#[test]
fn an_edge_changes_nothing_but_itself() {
    let mut cluster = Cluster::start(3);
    let (rogue, nodes) = edge(&cluster);
    let image = cluster.nodes[0].root().push_image("team/kept", "v1");
    let leader = nodes[cluster.leader()].clone();
    let victim = node_id(&cluster.nodes[1]).expect("an id").parse::<NodeId>().expect("an id");
    let digest = sha256(&image.layer).parse::<Digest>().expect("a digest");
    let node_command = |command| Command::Node(Box::new(command));
    let token = CreateJoinToken {
        token: [7; 16],
        secret_hash: [7; 32],
        expires_ms: u64::MAX,
        kind: NodeKind::Full,
        repositories: Vec::new(),
        withholds_admin_passwords: false,
        tls_names: Default::default(),
    };
    for command in [
        node_command(NodeCommand::Remove { node: victim, removal: Removal::Forced }),
        node_command(NodeCommand::SetState { node: victim, state: NodeState::Lost }),
        node_command(NodeCommand::CreateToken(token)),
        Command::ConfirmCopies(ConfirmCopies {
            digest,
            generation: UploadId::from_bytes(&[1; 24]).expect("an id"),
            added: Vec::new(),
            lost: vec![victim],
            released: Vec::new(),
        }),
        Command::RecountCopies { limit: 1 },
    ] {
        assert_eq!(propose(&rogue, &leader, command), "an edge may not propose this");
    }
    wait_until("a log line to report it", CLUSTER_TIMEOUT, || {
        cluster.nodes.iter().any(|node| node.log().contains("refused a command that an edge may not propose"))
    });
    // The edge cannot make other nodes store its blobs either.
    let copy = CopyRequest {
        version: 1,
        digest: Digest::of(Algorithm::Sha256, b"").to_bytes(),
        size: 0,
        generation: vec![1; 24],
        pieces_root: vec![0; 32],
        from: rogue.node_id().get(),
        staging_deadline_ms: u64::MAX,
        ..CopyRequest::default()
    };
    assert_eq!(rogue.call(&nodes[0], Protocol::Copy, copy.encode_to_vec()), Err(CallError::Refused));
    let progress = CopyProgressRequest { digest: copy.digest, generation: copy.generation };
    assert_eq!(
        rogue.call(&nodes[0], Protocol::CopyProgress, progress.encode_to_vec()),
        Err(CallError::Refused)
    );
    let listed = run_shoal(&cluster.nodes[0], &["node", "list", "--output", "json"]);
    assert!(String::from_utf8_lossy(&listed.stdout).contains(&victim.to_string()));
    cluster.nodes.iter().for_each(|node| node.root().assert_serves());
}

#[test]
fn a_node_that_was_removed_and_goes_on_talking_is_cut_off() {
    let mut cluster = Cluster::start(3);
    let (rogue, nodes) = edge(&cluster);
    let mut streams: Vec<ByteStream> =
        nodes.iter().map(|node| rogue.open(node, Protocol::Blob).expect("a stream")).collect();
    let id = rogue.node_id().to_string();
    wait_until("the edge to be removed", CLUSTER_TIMEOUT, || {
        cluster.run_shoal(&["node", "remove", &id]).status.success()
    });
    for stream in &mut streams {
        let ended = rogue
            .run(async { tokio::time::timeout(CLUSTER_TIMEOUT, stream.read_to_end(&mut Vec::new())).await });
        assert!(ended.is_ok(), "an open stream was not closed");
    }
    for (node, server) in nodes.iter().zip(&cluster.nodes) {
        wait_until("requests of the removed edge to be refused", CLUSTER_TIMEOUT, || {
            rogue.call(node, Protocol::Metadata, status_request()) == Err(CallError::Refused)
        });
        for protocol in [Protocol::Raft, Protocol::Metadata, Protocol::Copy] {
            // The node closes the connections of a former member, which can interrupt a call.
            wait_until("a call on a connection that stays", CLUSTER_TIMEOUT, || {
                let result = rogue.call(node, protocol, status_request());
                assert!(
                    matches!(result, Err(CallError::Refused | CallError::Interrupted)),
                    "{protocol:?}: {result:?}"
                );
                result == Err(CallError::Refused)
            });
        }
        assert!(rogue.open(node, Protocol::Blob).is_err());
        let key = rogue.peers().key().to_string();
        wait_until("a log line to report it", CLUSTER_TIMEOUT, || {
            let log = server.log();
            log.lines().any(|line| line.contains("requests of peers were refused") && line.contains(&key))
        });
        server.root().assert_serves();
    }
}

#[test]
fn a_members_key_in_other_hands_does_not_stop_the_cluster() {
    // A second process uses the key of a running node and responds in its place.
    let mut cluster = Cluster::start(3);
    let nodes: Vec<PeerAddress> = cluster.nodes.iter().map(malicious_peer::peer_address).collect();
    let stolen = (cluster.leader() + 1) % 3;
    let thief = MaliciousPeer::with_key(malicious_peer::stolen_key(&cluster.nodes[stolen]));
    let others: Vec<usize> = (0..3).filter(|place| *place != stolen).collect();
    thief.set_members(others.iter().map(|place| nodes[*place].key()));
    for protocol in [Protocol::Raft, Protocol::Metadata, Protocol::Copy] {
        thief.peers().serve(protocol, |_, _| async { Some(unique_bytes(100)) });
    }
    thief.peers().serve_streams(Protocol::Blob, |_, mut stream| async move {
        let _ = stream.write_all(&[0xFF; 100]).await;
    });
    for round in 0..20 {
        for place in &others {
            for protocol in [Protocol::Raft, Protocol::Metadata, Protocol::Copy] {
                let _ = thief.call(&nodes[*place], protocol, unique_bytes(100));
            }
            let _ = thief.open(&nodes[*place], Protocol::Blob);
            if round % 5 == 0 {
                wait_until("a push to succeed during the attack", CLUSTER_TIMEOUT, || {
                    accepts_push(&cluster.nodes[*place])
                });
            }
        }
    }
    drop(thief);
    // Without the second process, the cluster reconnects to the real node.
    cluster.wait_for_status("all copies to be made", |status| {
        if status["blobs_under_copied"] == 0 { Ok(()) } else { Err(status.to_string()) }
    });
    cluster.nodes.iter().for_each(|node| {
        assert!(!node.log().contains("panicked"));
        node.root().assert_serves();
    });
}

#[test]
fn a_member_that_floods_harms_nobody_else() {
    // As many calls and streams as possible, some of them large, slow, or never read.
    let mut cluster = Cluster::start(3);
    let (rogue, nodes) = edge(&cluster);
    let (leader, before) = (cluster.leader(), term(&cluster.nodes[0]));
    let target = nodes[leader].clone();
    let memory = cluster.nodes[leader].usage().memory;
    let stop = Arc::new(AtomicBool::new(false));
    let flood = {
        let (stop, peers) = (Arc::clone(&stop), rogue.peers().clone());
        thread::spawn(move || {
            let mut said = [0_u64; 2];
            while !stop.load(Ordering::Relaxed) {
                let calls = rogue.run(async {
                    let mut calls = tokio::task::JoinSet::new();
                    for number in 0..200_usize {
                        let (peers, target) = (peers.clone(), target.clone());
                        calls.spawn(async move {
                            let protocol = [Protocol::Raft, Protocol::Metadata][number % 2];
                            let size = if number % 10 == 0 { 8 << 20 } else { 100 };
                            peers
                                .call(&target, protocol, vec![0x0B; size], Duration::from_secs(5))
                                .await
                                .is_ok()
                        });
                    }
                    let mut streams = Vec::new();
                    for _ in 0..40 {
                        streams.extend(peers.open(&target, Protocol::Blob, Duration::from_secs(1)).await);
                    }
                    for stream in &mut streams {
                        // Send only the beginning of a request.
                        let _ = stream.write_all(&[0, 0, 1]).await;
                    }
                    calls.join_all().await
                });
                said[0] += calls.len() as u64;
                said[1] += calls.iter().filter(|is_answered| **is_answered).count() as u64;
            }
            said
        })
    };
    let mut most = 0;
    for _ in 0..10 {
        cluster.nodes.iter().for_each(|node| node.root().assert_serves());
        most = most.max(cluster.nodes[leader].usage().memory);
    }
    stop.store(true, Ordering::Relaxed);
    let said = flood.join().expect("no panic");
    println!(
        "    strangers: a flood of {} calls, {} answered, beside 30 images; {} MiB more at most",
        said[0],
        said[1],
        most.saturating_sub(memory) >> 20
    );
    let after = term(&cluster.nodes[0]);
    assert!(after < before + MORE_TERMS, "the flood caused elections: term {before}, then {after}");
    // Allow four of the largest frames for each of the two protocols, and the buffers that receive them.
    assert!(most < memory + (256 << 20), "{most} bytes, {memory} before");
}

/// Ways in which a malicious holder responds to a request for a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lie {
    /// Wrong bytes in the right number.
    Wrong,
    /// Half of the bytes, then the end of the stream.
    Short,
    /// One byte too many, as announced in the header.
    Long,
    /// A header that never ends.
    Endless,
    /// No response.
    Silence,
}

/// Makes a full member confirm every copy that it should store, and then respond to requests with `lie`.
fn serve_lies(rogue: &MaliciousPeer, lie: Arc<Mutex<Lie>>) {
    let node = rogue.node_id().get();
    rogue.peers().serve(Protocol::Copy, move |_, message| async move {
        let request = CopyRequest::decode(message.as_slice()).ok()?;
        let CopyRequest { digest, size, generation, .. } = request;
        let receipt = Receipt { digest, size, generation, node, incarnation: 1 };
        Some(CopyReply { outcome: Some(copy_reply::Outcome::Receipt(receipt)) }.encode_to_vec())
    });
    rogue.peers().serve_streams(Protocol::Blob, move |_, stream| {
        let lie = *lie.lock().expect("not poisoned");
        async move {
            let _ = answer_wrongly(stream, lie).await;
        }
    });
}

async fn answer_wrongly(mut stream: ByteStream, lie: Lie) -> anyhow::Result<()> {
    loop {
        let length = stream.read_u32().await?;
        let mut frame = vec![0; length as usize];
        stream.read_exact(&mut frame).await?;
        let request = blob::Request::decode(frame.as_slice())?;
        let leaves = request.size.div_ceil(LEAF_SIZE).max(1);
        let list = if leaves > 1 { 32 * leaves } else { 0 };
        let length = match request.what {
            Some(blob::request::What::List(_)) => list,
            Some(blob::request::What::Leaves(asked)) => {
                let end = (asked.first + u64::from(asked.count)) * LEAF_SIZE;
                end.min(request.size) - asked.first * LEAF_SIZE
            }
            Some(blob::request::What::Whole(_)) => list + request.size,
            Some(blob::request::What::Have(_) | blob::request::What::Delta(_)) | None => 0,
        };
        let announced = if lie == Lie::Long { length + 1 } else { length };
        let holding = blob::Holding { complete: true, ..blob::Holding::default() };
        let header = blob::Header {
            version: 1,
            status: blob::Status::Here.into(),
            retry_after_ms: 0,
            length: announced,
            holding: Some(holding),
        };
        let header = header.encode_to_vec();
        match lie {
            Lie::Silence => std::future::pending::<()>().await,
            Lie::Endless => {
                stream.write_u32(u32::MAX).await?;
                loop {
                    stream.write_all(&[0xFF; 4096]).await?;
                }
            }
            Lie::Wrong | Lie::Short | Lie::Long => {
                stream.write_u32(u32::try_from(header.len())?).await?;
                stream.write_all(&header).await?;
                let sent = if lie == Lie::Short { length / 2 } else { announced };
                stream.write_all(&vec![0xA5; usize::try_from(sent)?]).await?;
                stream.flush().await?;
                if lie == Lie::Short {
                    return Ok(());
                }
            }
        }
    }
}

#[test]
fn a_member_that_sends_wrong_bytes_is_quarantined_and_every_pull_is_right() {
    let mut cluster = Cluster::start(1);
    let (rogue, lie) = (MaliciousPeer::new(), Arc::new(Mutex::new(Lie::Silence)));
    serve_lies(&rogue, Arc::clone(&lie));
    // Join in the reader's zone, so that the reader asks this holder first.
    rogue.join(&malicious_peer::create_token(&cluster.nodes[0], &[]), "b");
    let reader = cluster.join_edge(&[]);
    let holder = &cluster.nodes[0];
    rogue.set_members(malicious_peer::create_token(holder, &[]).members.iter().map(PeerAddress::key));
    wait_until("the malicious member to confirm copies", CLUSTER_TIMEOUT, || accepts_push(holder));
    let quarantines = || reader.metric("shoal_exchange_quarantines_total");
    let pull = |size: usize| {
        let content = unique_bytes(size);
        let digest = holder.root().push_blob("team/lies", &content);
        let answer = reader.root().get(format!("/v2/team/lies/blobs/{digest}")).send();
        answer.assert_status(200);
        assert!(answer.body == content, "wrong or missing bytes: {}", answer.body.len());
    };
    for kind in [Lie::Silence, Lie::Short] {
        *lie.lock().expect("not poisoned") = kind;
        for size in [1000, 900_000, 3 << 20] {
            pull(size);
        }
    }
    assert_eq!(quarantines(), 0, "a slow or interrupted response is no reason for a quarantine");
    let mut pulls = 0;
    for kind in [Lie::Wrong, Lie::Long, Lie::Endless].iter().cycle() {
        *lie.lock().expect("not poisoned") = *kind;
        pull([1000, 900_000, 3 << 20][pulls % 3]);
        pulls += 1;
        if quarantines() > 0 {
            break;
        }
        assert!(pulls < 30, "the malicious member is not quarantined");
    }
    println!("    strangers: a liar is quarantined after {pulls} pulls");
    assert_eq!((quarantines(), reader.metric("shoal_exchange_quarantined_nodes")), (1, 1));
    let log = reader.log();
    let told = log
        .lines()
        .find(|line| line.contains("quarantined a node that repeatedly sent wrong pieces"))
        .expect("a line");
    assert!(told.contains(&rogue.node_id().to_string()), "{told}");
    let received = reader.metric("shoal_exchange_site_received_bytes_total");
    for size in [1000, 900_000, 3 << 20] {
        pull(size);
    }
    assert_eq!(
        reader.metric("shoal_exchange_site_received_bytes_total"),
        received,
        "the quarantined member still receives requests"
    );
    reader.root().get("/v2/").send().assert_status(200);
}
