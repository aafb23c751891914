//! Compares the hash of this node's state with those of the voters, and stops Raft if this node has diverged.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_core::state_check::{self, Comparison, HASH_VERSION, StateHash};
use futures::future::join_all;
use openraft::rt::WatchReceiver as _;
use parking_lot::Mutex;
use proto::identity::NodeId;
use proto::wire::raft as wire;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::leader::RaftContext;
use super::membership::Members;
use super::status::request_status;
use crate::environment;
use crate::storage::{CheckpointHash, StateReader};

/// Time between two requests for the hashes of the voters, until a majority has sent the same one. Also the longest
/// wait for a reply.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Results of the checks since the start of this process.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CheckResults {
    newest: Option<CheckpointHash>,
    /// Last checkpoint at which a majority of the voters had the state of this node; 0: none.
    pub(super) verified_index: u64,
    pub(super) differs_from_leader: bool,
}

impl CheckResults {
    pub(super) fn newest_to_wire(&self) -> Option<wire::StateHash> {
        let CheckpointHash { index, hash } = self.newest?;
        Some(wire::StateHash { version: HASH_VERSION, index, hash: hash.to_vec() })
    }
}

/// Returns the hash of another node, if it can be compared with ours of the checkpoint `index`.
fn comparable(sent: wire::StateHash, index: u64) -> Option<StateHash> {
    sent.hash.try_into().ok().filter(|_| sent.version == HASH_VERSION && sent.index == index)
}

pub(super) struct StateCheck {
    pub(super) group: RaftContext,
    pub(super) members: watch::Receiver<Members>,
    pub(super) results: Arc<Mutex<CheckResults>>,
    /// Metadata directory.
    pub(super) dir: PathBuf,
    pub(super) stop: CancellationToken,
}

impl StateCheck {
    /// Runs until `stop` is cancelled, or until any part of this node finds that it has diverged.
    pub(super) async fn run(self) {
        let diverged = tokio::select! {
            biased;
            diverged = self.group.state.divergence.wait() => diverged.clone(),
            () = self.stop.cancelled() => return,
            never = self.check_forever() => never,
        };
        let dir = self.dir.clone();
        if let Ok(Err(error)) = environment::blocking(move || diverged.write(&dir)).await {
            tracing::error!(%error, "cannot record that this node has diverged: do not start it again");
        }
        // An error means that Raft has stopped already.
        let _ = self.group.raft.shutdown().await;
    }

    async fn check_forever(&self) -> ! {
        loop {
            match tokio::time::timeout(POLL_INTERVAL, self.group.state.checkpoints.next()).await {
                Ok(view) => self.hash(view).await,
                Err(_) => self.compare().await,
            }
        }
    }

    async fn hash(&self, view: StateReader) {
        let has_peers = {
            let members = self.members.borrow();
            // An edge has only a part of the state.
            !members.edges.contains(&self.group.node) && members.members.len() > members.edges.len() + 1
        };
        if !has_peers {
            return;
        }
        let stop = self.stop.clone();
        match environment::blocking(move || CheckpointHash::of(&view, &stop)).await {
            Ok(Ok(hashed)) => self.results.lock().newest = hashed,
            Ok(Err(error)) => tracing::error!(%error, "cannot hash the state of this node"),
            Err(error) => tracing::error!(%error, "cannot hash the state of this node"),
        }
    }

    async fn compare(&self) {
        let CheckResults { newest, verified_index, .. } = *self.results.lock();
        let Some(CheckpointHash { index, hash }) = newest.filter(|own| own.index > verified_index) else {
            return;
        };
        let Members { members, voters, .. } = self.members.borrow().clone();
        let peers =
            voters.iter().filter(|voter| **voter != self.group.node).filter_map(|voter| members.get(voter));
        let replies = join_all(peers.map(|peer| request_status(&self.group, peer, POLL_INTERVAL))).await;
        let mut hashes = BTreeMap::from([(self.group.node, hash)]);
        for (node, reply) in replies.into_iter().flatten() {
            hashes.extend(reply.state_hash.and_then(|sent| Some((node, comparable(sent, index)?))));
        }
        let leader = self.group.raft.metrics().borrow_watched().current_leader.and_then(NodeId::new);
        let mut results = self.results.lock();
        match state_check::compare(hash, &hashes, &voters, leader) {
            Comparison::MatchesMajority => {
                (results.verified_index, results.differs_from_leader) = (index, false)
            }
            Comparison::DiffersFromMajority => {
                let evidence = format!("after entry {index}, most voters have another hash of the state");
                self.group.state.divergence.record(evidence);
            }
            Comparison::MatchesLeader => results.differs_from_leader = false,
            Comparison::DiffersFromLeader => results.differs_from_leader = true,
            Comparison::Unknown => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_of_another_version_or_checkpoint_are_not_compared() {
        let sent =
            |version, index, len| comparable(wire::StateHash { version, index, hash: vec![1; len] }, 7);
        assert_eq!(sent(HASH_VERSION, 7, 32), Some([1; 32]));
        assert_eq!(
            [sent(HASH_VERSION + 1, 7, 32), sent(HASH_VERSION, 8, 32), sent(HASH_VERSION, 7, 0)],
            [None; 3]
        );
    }
}
