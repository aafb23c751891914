//! Tests which heartbeats count as answered.

use std::sync::Arc;
use std::time::Duration;

use proto::identity::NodeId;

use super::*;
use crate::raft::RollbackGuard;
use crate::raft::message::{self, ReplyKind};
use crate::raft::transport::{Service, Transport};
use crate::storage::Directory;

const ROUND_TRIP: Duration = Duration::from_millis(80);

#[derive(Clone)]
struct FarFollower;

impl Transport for FarFollower {
    async fn call(&self, _: &Member, _: Service, _: Vec<u8>, _: Duration) -> Result<Vec<u8>, TransportError> {
        tokio::time::sleep(ROUND_TRIP).await;
        Ok(message::encode_reply(ReplyKind::Append(message::appended_to_wire(&Ok(None))), 0, 0, false))
    }
}

fn transport() -> (tempfile::TempDir, TransportHandle) {
    let dir = tempfile::tempdir().unwrap();
    let guard = RollbackGuard { incarnation: 0, state: Directory::open(dir.path(), 1 << 20).unwrap().state };
    (dir, TransportHandle::new(Arc::new(FarFollower), Arc::new(guard)))
}

async fn is_answered(sender: &mut HeartbeatSender, transport: &TransportHandle) -> bool {
    let to = Member { node: NodeId::new(2).unwrap(), address: String::new() };
    let vote = Vote::new_committed(1, 1);
    let request = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    sender.send(transport, to, request).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_that_a_learner_does_not_get_confirms_nothing() {
    let ((_dir, transport), mut sender) = (transport(), HeartbeatSender::default());
    assert!(is_answered(&mut sender, &transport).await);
    assert!(!is_answered(&mut sender, &transport).await);
    tokio::time::advance(LEARNER_HEARTBEAT_INTERVAL).await;
    assert!(is_answered(&mut sender, &transport).await);
}

#[tokio::test(start_paused = true)]
async fn every_second_heartbeat_makes_way_for_a_later_read() {
    let ((_dir, transport), mut sender) = (transport(), HeartbeatSender::default());
    transport.followers.set_voters([1, 2].into());
    for expected in [false, true, false, true] {
        let read = async {
            tokio::time::sleep(ROUND_TRIP / 2).await;
            transport.waiting_read.send_replace(Some(Instant::now()));
        };
        assert_eq!(tokio::join!(is_answered(&mut sender, &transport), read).0, expected);
    }
    assert!(is_answered(&mut sender, &transport).await, "an earlier read needs this one");
}
