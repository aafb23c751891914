//! Tests with log entries that only another release can write, and with a nearly full volume.

use std::error::Error;
use std::time::Duration;

use cluster_core::command::{Batch, Command, ImageCommand, Response};
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use tempfile::TempDir;

use super::*;
use crate::NoPeers;
use crate::storage::{EncodedBatch, position};

/// Longest wait, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn config(dir: &TempDir) -> MetadataConfig {
    MetadataConfig { reserve_bytes: Some(0), ..MetadataConfig::new(dir.path(), NodeId::new(1).unwrap()) }
}

fn renew() -> Command {
    Command::RenewLease { digest: Digest::of(Algorithm::Sha256, b"x") }
}

fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text += &format!(": {error}");
        source = error.source();
    }
    text
}

#[tokio::test]
async fn an_entry_of_a_newer_release_stops_the_node_and_is_never_skipped() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await.unwrap();
    metadata.propose(renew()).await.unwrap();
    let mut newer = Batch { time_ms: 1, commands: Vec::new() }.encode();
    // The level is field 1, a varint, at the start of the message.
    assert_eq!(newer[..2], [8, 6]);
    let level = u8::try_from(cluster_core::format_level::NEXT + 1).unwrap();
    newer[1] = level;
    assert!(metadata.inner.group.raft.client_write(EncodedBatch(newer.into())).await.is_err());
    let refused = metadata.propose(renew()).await.unwrap_err();
    assert!(matches!(refused, ProposeError::StorageFailed(_)), "{refused:?}");
    assert!(matches!(metadata.read().await, Err(ReadError::StorageFailed(_))));
    assert!(!metadata.status().ready);
    metadata.shutdown(Duration::from_secs(10)).await;
    drop(metadata);
    let reopened = async {
        loop {
            match Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await {
                Err(OpenError::Directory(_)) => tokio::time::sleep(Duration::from_millis(5)).await,
                other => return other.unwrap_err(),
            }
        }
    };
    let error = tokio::time::timeout(TIMEOUT, reopened).await.expect("the files are closed after a shutdown");
    let text = error_chain(&error);
    assert!(text.contains(&format!("format level {level}")), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_the_state_is_noticed_also_if_nobody_waited_but_an_earlier_one_is_not() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await.unwrap();
    let mut changes = metadata.changes();
    metadata.propose(renew()).await.unwrap();
    tokio::time::timeout(TIMEOUT, changes.next()).await.expect("a change");
    metadata.shutdown(TIMEOUT).await;
    let mut later = metadata.changes();
    assert!(later.next().now_or_never().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_applied_index_is_never_older_than_a_view() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await.unwrap();
    let receiver = metadata.inner.state.apply_notifier.applied();
    // While it is borrowed, the node cannot finish the notification that follows each write to the state.
    let notified = receiver.borrow();
    let proposer = metadata.clone();
    let proposed = tokio::spawn(async move { proposer.propose(renew()).await });
    let applied = async {
        loop {
            let seen = position(&metadata.read_local().unwrap()).unwrap().index;
            if seen > notified.map_or(0, |last| last.index) {
                return seen;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let seen = tokio::time::timeout(TIMEOUT, applied).await.expect("the command is applied");
    assert_eq!(metadata.applied_index(), seen);
    drop(notified);
    proposed.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_share_an_entry_while_the_previous_one_is_written() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await.unwrap();
    let last_entry = || metadata.inner.group.raft.metrics().borrow_watched().last_log_index.unwrap();
    let receiver = metadata.inner.state.apply_notifier.applied();
    // While it is borrowed, the first entry is being applied, and the second one waits for that.
    let notified = receiver.borrow();
    // Raft's metrics may not show the first entries of the group yet.
    let before = notified.expect("the group was created").index;
    let mut proposals = Vec::new();
    for entries in [1, 2, 2, 2] {
        let mut proposal = metadata.propose(renew());
        assert!((&mut proposal).now_or_never().is_none(), "the command is queued");
        proposals.push(proposal);
        let written = async {
            while last_entry() < before + entries {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, written).await.expect("the entry is written");
    }
    drop(notified);
    for proposal in proposals {
        proposal.await.unwrap();
    }
    assert_eq!(metadata.status().last_log_index, before + 3, "the last two commands share an entry");
}

#[tokio::test]
async fn a_forwarded_command_waits_in_the_queue_as_long_as_one_of_the_leader() {
    use super::message::{self, ReplyKind, RequestKind};
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await.unwrap();
    let batch = cluster_core::command::Batch::encode_commands(0, &[&renew()], None);
    let request = message::encode_request(RequestKind::Propose(proto::wire::raft::Propose {
        batch,
        ..Default::default()
    }));
    let mut reply = metadata.handle_request(Service::Metadata, NodeId::new(2).unwrap(), &request);
    assert!((&mut reply).now_or_never().is_none(), "the command is queued");
    // The node gets no processor time for a while.
    tokio::time::pause();
    tokio::time::advance(2 * propose::PROPOSE_TIMEOUT).await;
    tokio::time::resume();
    let Some(ReplyKind::Proposed(mut proposed)) = message::decode_reply(&reply.await) else {
        panic!("refused")
    };
    message::result_from_wire(proposed.answers.remove(0)).unwrap();
}

#[tokio::test]
async fn a_panic_of_raft_is_noticed() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), NoPeers, Start::Bootstrap).await.unwrap();
    assert!(!metadata.has_crashed() && !metadata.is_leader_disk_low());
    metadata.inner.group.raft.external_request(|_| panic!("a bug")).await.unwrap();
    wait_for_crash(&metadata).await;
    assert!(metadata.read().await.is_err());
}

#[derive(Clone)]
struct PanickingTransport;

impl Transport for PanickingTransport {
    async fn call(
        &self,
        _: &Member,
        _: Service,
        _: Vec<u8>,
        _: Duration,
    ) -> Result<Vec<u8>, crate::TransportError> {
        panic!("a bug")
    }
}

#[tokio::test]
async fn a_panic_of_the_replication_to_one_node_is_noticed() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(config(&dir), PanickingTransport, Start::Bootstrap).await.unwrap();
    metadata.add_learner(Member { node: NodeId::new(2).unwrap(), address: String::new() }).await.unwrap();
    wait_for_crash(&metadata).await;
}

async fn wait_for_crash(metadata: &Metadata) {
    let crashed = async {
        while !metadata.has_crashed() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, crashed).await.expect("the crash is noticed");
}

#[tokio::test]
async fn a_nearly_full_volume_still_takes_deletes() {
    let dir = TempDir::new().unwrap();
    let metadata = Metadata::open(
        MetadataConfig { reserve_bytes: Some(u64::MAX), ..config(&dir) },
        NoPeers,
        Start::Bootstrap,
    )
    .await
    .unwrap();
    let registry = proto::identity::RegistryId {
        account: "000000000001".parse().unwrap(),
        region: "home".parse().unwrap(),
    };
    let repository = cluster_core::key::RepositoryId { registry, name: "a".parse().unwrap() };
    let link = ImageCommand::LinkBlob {
        repository: repository.clone(),
        digest: Digest::of(Algorithm::Sha256, b"x"),
    };
    assert!(matches!(metadata.propose(link.into()).await, Err(ProposeError::Full)));
    assert!(metadata.is_leader_disk_low());
    let delete = ImageCommand::DeleteExpiredTrash { repository, digest: Digest::of(Algorithm::Sha256, b"x") };
    assert_eq!(metadata.propose(delete.into()).await.unwrap(), Response::Unchanged);
    metadata.tick().await.unwrap();
}
