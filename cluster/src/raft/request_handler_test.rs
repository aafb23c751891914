//! Tests requests against a real Raft node whose peers are scripted.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::raft::VoteResponse;

use super::*;
use crate::raft::transport::{Member, Service, Transport, TransportError, TransportHandle};
use crate::raft::{Network, openraft_config};
use crate::storage::{Directory, LogId, RaftRuntime};

const NODE: u64 = 3;

/// Peers that grant every vote and confirm no entry.
#[derive(Clone)]
struct OnlyVotes;

impl Transport for OnlyVotes {
    async fn call(
        &self,
        _: &Member,
        _: Service,
        sent: Vec<u8>,
        _: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let reply = match message::decode_request(&sent).unwrap().0 {
            RequestKind::PreVote(_) => ReplyKind::PreVote(wire::PreVoteReply { would_grant: true }),
            RequestKind::Vote(ballot) => {
                let vote = message::ballot_from_wire(ballot).unwrap().vote;
                ReplyKind::Vote(message::ballot_reply_to_wire(&VoteResponse::new(vote, None, true)))
            }
            _ => return Err(TransportError::Unreachable),
        };
        Ok(message::encode_reply(reply, 0, 0, false))
    }
}

async fn start(Directory { log, state }: Directory) -> (Raft, RaftRequestHandler) {
    let rollback_guard = Arc::new(RollbackGuard { incarnation: 0, state: state.clone() });
    let transport = TransportHandle::new(Arc::new(OnlyVotes), Arc::clone(&rollback_guard));
    let network = Network { transport: transport.clone(), outgoing: state.outgoing.clone() };
    let raft = Raft::new(NODE, openraft_config(100, 100), network, log.clone(), state.clone());
    let raft = RaftRuntime::scope(0, raft).await.unwrap();
    let edge_log_sender = EdgeLogSender::new(NODE, &transport, log, state.clone());
    let incoming = IncomingSnapshot::default();
    (raft, RaftRequestHandler { node: NODE, state, rollback_guard, incoming, edge_log_sender })
}

#[tokio::test]
async fn a_former_leader_commits_nothing_in_a_log_that_lacks_its_entries() {
    let dir = tempfile::tempdir().unwrap();
    let (raft, handler) = start(Directory::open(dir.path(), 1 << 20).unwrap()).await;
    let mut syncs = handler.state.log.hold_syncs();
    let members = BTreeMap::from([1, 2, NODE].map(|node| (node, openraft::BasicNode::default())));
    let sync_members = async { syncs.recv().await.unwrap().io_completed(Ok(())) };
    tokio::join!(raft.initialize(members), sync_members).0.unwrap();
    // A new leader has no commit index of its own before this sync.
    let _first_entry_as_leader = syncs.recv().await.unwrap();
    let vote = Vote::new_committed(1, 2);
    let leader_commit = Some(LogId::new(vote.leader_id, 10));
    let heartbeat = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit };

    let reply = handler.append(&raft, 2, heartbeat).await;

    assert_eq!(raft.with_raft_state(|state| state.local_committed().copied()).await.unwrap(), None);
    let refusal = Err(AppendError::HigherVote(handler.state.log.vote().unwrap()));
    assert_eq!(reply, Ok(ReplyKind::Append(message::appended_to_wire(&refusal))));
    raft.shutdown().await.unwrap();
}
