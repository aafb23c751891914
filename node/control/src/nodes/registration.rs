//! Registers this node at each start: reports its addresses, capacity and release to the cluster. Stops the process if
//! another start of the same node replaces it, because two processes must not act as one node.
//!
//! Each start has an incarnation: the number of starts that the data directory has counted, followed by random bits.
//! Of two starts, the one with the higher count continues. If the counts are equal, the one that was registered first
//! continues. The job also asks the voters which starts they know, because only one of the two processes receives the
//! log.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cluster::{Diverged, Metadata};
use cluster_core::command::node::{DiskState, NodeInfo, UpdateNode};
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::format_level::{RELEASED, SupportedLevels};
use cluster_core::incarnation::{is_outdated, start_count};
use cluster_core::state;
use macros::boxed;
use member::address_gossip::{AddressGossip, GossipResult};
use proto::identity::NodeId;
use runtime::data_dir::{is_former_member, mark_former_member, mark_removed};
use tokio_util::sync::CancellationToken;

/// Time between checks whether another start has replaced this one.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time between attempts to register, and between searches for a leader while none is known.
const LEADER_SEARCH_INTERVAL: Duration = Duration::from_millis(500);

/// Reason why this process must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    #[error(
        "the cluster knows a start of this node that is not recorded in its data directory: the directory was copied \
         and runs elsewhere too, or it was restored from an older copy; this process stops"
    )]
    Superseded,
    #[error(
        "this release, {} ({}), does not support the cluster's level {level}: install the release of the other nodes",
        env!("CARGO_PKG_VERSION"),
        SupportedLevels::THIS_RELEASE
    )]
    UnsupportedRelease {
        /// Format level of the cluster: the version of its log entries.
        level: u32,
    },
    /// The log has an entry of a newer release, which an operator has to install. Without the entry, this node's state
    /// would differ from that of the others.
    #[error("{0}; this node stops before this entry, and continues with it after the upgrade")]
    NewerEntry(String),
    #[error(transparent)]
    Diverged(Diverged),
    #[error(
        "this node was removed from the cluster: stop it for good, or let it join as a new node, with an empty data \
         directory and a token of `shoal join-token create`; with --cluster-key-file, it does that by itself"
    )]
    Removed,
}

/// Reason to stop. Empty as long as the node may continue.
pub type StopSignal = Arc<OnceLock<StopReason>>;

pub struct Registration {
    pub metadata: Metadata,
    pub node: NodeId,
    pub info: NodeInfo,
    pub incarnation: u64,
    pub address_gossip: AddressGossip,
    /// File that marks the disk as new, so that earlier copies count as lost. It is deleted once the registration has
    /// reported the new disk.
    pub new_disk_marker: Option<PathBuf>,
    pub data_dir: PathBuf,
    /// Set once the voters say that this node was removed.
    pub removed: Arc<AtomicBool>,
    pub stop_signal: StopSignal,
    /// The node has `--remove-after`: after a removal, it stops in order to join anew.
    pub rejoins: bool,
}

impl Registration {
    /// Runs until `stop`. Cancels `stop` itself if this node must not continue. Cancel-safe.
    #[boxed]
    pub async fn run(mut self, stop: CancellationToken) {
        let (mut is_registered, mut is_marked) = (false, false);
        let mut search_interval = LEADER_SEARCH_INTERVAL / 2;
        loop {
            if let Some(entry) = self.metadata.unsupported_entry() {
                return self.stop_process(StopReason::NewerEntry(entry), &stop);
            }
            if let Some(diverged) = self.metadata.diverged() {
                return self.stop_process(StopReason::Diverged(diverged), &stop);
            }
            let gossip = self.address_gossip.run_round().await;
            if self.is_replaced(gossip) {
                return self.stop_process(StopReason::Superseded, &stop);
            }
            if gossip.has_no_leader
                && gossip.may_be_removed
                && !is_marked
                && let Some(removed) = self.address_gossip.find_removal().await
            {
                if !is_registered || self.rejoins {
                    return self.stop_as_removed(&stop).await;
                }
                is_marked = removed.has_all_copies && self.mark_removed();
                if self.note_removal() {
                    // Running requests may finish. New ones are refused until an operator stops the process.
                    tracing::error!("{}", StopReason::Removed);
                }
            }
            // Without a leader, the registration cannot be committed.
            if !is_registered && !gossip.has_no_leader && !self.is_edge_below_floor() {
                is_registered = self.register(&stop).await;
            }
            let pause = if gossip.has_no_leader {
                // If hundreds of nodes lose the leader at once, their requests must not slow down the search for it.
                search_interval =
                    (2 * search_interval).min(self.metadata.poll_interval(LEADER_SEARCH_INTERVAL));
                search_interval
            } else {
                search_interval = LEADER_SEARCH_INTERVAL / 2;
                // Other nodes copy nothing to this one before it is registered.
                if is_registered {
                    self.metadata.poll_interval(POLL_INTERVAL)
                } else {
                    LEADER_SEARCH_INTERVAL
                }
            };
            if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                return;
            }
        }
    }

    /// Lets this node refuse clients if an earlier start has learnt of its removal.
    pub fn recall_removal(&self) {
        if self.member_name().is_some_and(|member| is_former_member(&self.data_dir, &member)) {
            self.removed.store(true, Ordering::Relaxed);
        }
    }

    /// Lets this node refuse clients from now on. Returns whether the removal is news.
    fn note_removal(&self) -> bool {
        let is_news = !self.removed.swap(true, Ordering::Relaxed);
        if let Some(member) = self.member_name().filter(|_| is_news)
            && let Err(error) = mark_former_member(&self.data_dir, &member)
        {
            tracing::warn!(%error, "cannot record that this node was removed");
        }
        is_news
    }

    fn member_name(&self) -> Option<String> {
        let cluster = cluster_core::state::cluster::cluster(&self.metadata.read_local().ok()?).ok()??;
        Some(format!("{} {}", cluster_core::record::format_cluster_id(cluster.cluster_id), self.node))
    }

    /// Ends a start of a node that was removed, once the voters can tell whether its copies are still needed.
    async fn stop_as_removed(&self, stop: &CancellationToken) {
        self.note_removal();
        while let Some(removed) = self.address_gossip.find_removal().await {
            if removed.has_all_copies {
                self.mark_removed();
            }
            if !removed.is_recounting {
                break;
            }
            if stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_none() {
                return;
            }
        }
        self.stop_process(StopReason::Removed, stop);
    }

    /// Records that the cluster needs none of this node's copies, so that a start with a cluster key can empty the data
    /// directory. Returns whether that succeeded.
    fn mark_removed(&self) -> bool {
        let marked = mark_removed(&self.data_dir);
        if let Err(error) = &marked {
            tracing::warn!(%error, "cannot record that this node was removed");
        }
        marked.is_ok()
    }

    /// Whether this is an edge that was updated before its cluster, which would refuse it. It serves meanwhile.
    fn is_edge_below_floor(&self) -> bool {
        let Ok(reader) = self.metadata.read_local() else { return false };
        self.metadata.members().borrow().edges.contains(&self.node)
            && state::node::level_without(&reader, self.node)
                .ok()
                .flatten()
                .is_some_and(|level| level < RELEASED)
    }

    fn is_replaced(&self, gossip: GossipResult) -> bool {
        let registered = gossip.registered_incarnation.max(self.registered_incarnation().unwrap_or(0));
        is_superseded(self.incarnation, registered, gossip.reported_incarnation)
    }

    /// Registers this node. Returns false if the cluster did not respond, so that the caller must try again.
    async fn register(&self, stop: &CancellationToken) -> bool {
        // This read first updates the local state, so that it includes earlier starts.
        if self.metadata.read().await.is_ok() && self.is_replaced(GossipResult::default()) {
            self.stop_process(StopReason::Superseded, stop);
            return true;
        }
        let disk = if self.new_disk_marker.is_some() { DiskState::Empty } else { DiskState::Kept };
        let update =
            UpdateNode { node: self.node, info: self.info.clone(), incarnation: self.incarnation, disk };
        match self.metadata.propose(Command::Node(Box::new(NodeCommand::Update(update)))).await {
            Ok(Response::NodeUpdated) => self.delete_new_disk_marker().await,
            Ok(Response::StaleIncarnation { .. }) => self.stop_process(StopReason::Superseded, stop),
            Ok(Response::IncompatibleRelease { level }) => {
                self.stop_process(StopReason::UnsupportedRelease { level }, stop)
            }
            // The leader accepts the requests of a removed node for up to a minute.
            Ok(Response::NotFound) => self.stop_as_removed(stop).await,
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot register this start yet");
                return false;
            }
        }
        true
    }

    /// Deletes the file that marks the disk as new. If this fails, the copies have to be confirmed again after the next
    /// start.
    async fn delete_new_disk_marker(&self) {
        let Some(marker) = &self.new_disk_marker else { return };
        if let Err(error) = tokio::fs::remove_file(marker).await {
            tracing::warn!(%error, path = %marker.display(), "cannot delete the file that marks the disk as new");
        }
    }

    /// Returns the incarnation in this node's record, from the local state.
    fn registered_incarnation(&self) -> Option<u64> {
        let reader = self.metadata.read_local().ok()?;
        Some(state::node::node(&reader, self.node).ok()??.incarnation)
    }

    fn stop_process(&self, reason: StopReason, stop: &CancellationToken) {
        tracing::error!("{reason}");
        let _ = self.stop_signal.set(reason);
        stop.cancel();
    }
}

/// Returns whether the process with the incarnation `own` must stop. It must if the cluster has `registered` a start
/// that the data directory has not counted, or if another process has `reported` a higher count to a voter. Each start
/// of a node has a higher count than all earlier ones.
fn is_superseded(own: u64, registered: u64, reported: u64) -> bool {
    is_outdated(own, registered) || start_count(reported) > start_count(own)
}

#[cfg(test)]
mod tests {
    use cluster_core::incarnation::RANDOM_BITS;

    use super::*;

    #[test]
    fn a_copied_or_outdated_directory_stops_the_process() {
        let start = |count: u64, random: u64| count << RANDOM_BITS | random;
        assert!(!is_superseded(start(4, 1), start(3, 900), start(4, 1)), "the next start");
        assert!(!is_superseded(start(4, 1), start(4, 1), start(4, 1)), "registered already");
        assert!(is_superseded(start(4, 1), start(4, 900), 0), "a copy, started as often");
        assert!(is_superseded(start(4, 900), start(4, 1), 0), "a copy, started as often");
        assert!(is_superseded(start(4, 1), start(9, 0), 0), "an older image");
        assert!(is_superseded(start(4, 1), start(4, 1), start(5, 0)), "a copy was started later");
    }

    #[test]
    fn exactly_one_of_two_starts_continues() {
        let starts = [4 << RANDOM_BITS | 1, 4 << RANDOM_BITS | 2, 5 << RANDOM_BITS, 9 << RANDOM_BITS];
        for one in starts {
            for other in starts.into_iter().filter(|other| *other != one) {
                // Both processes know of each other. Then one of them is registered.
                let reported = one.max(other);
                let both = is_superseded(one, 0, reported) && is_superseded(other, 0, reported);
                assert!(!both, "{one:x} and {other:x}");
                let registered = if is_superseded(one, 0, reported) { other } else { one };
                let stopped =
                    [one, other].into_iter().filter(|start| is_superseded(*start, registered, reported));
                assert_eq!(stopped.count(), 1, "{one:x} and {other:x}");
            }
        }
    }
}
