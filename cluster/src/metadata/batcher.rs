//! Group commit: commands that arrive while an entry is being written share the next entry, and so one disk sync. A
//! node that does not lead sends them to the leader in one request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::rt::WatchReceiver as _;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::commit;
use super::leader::{Leader, RaftContext};
use super::low_disk::{grows_state, has_low_disk};
use super::membership::Members;
use super::propose::{MAX_BYTES, MAX_COMMANDS, PROPOSE_TIMEOUT, Proposal, ProposalQueue, ProposeError};
use super::status::Counters;
use crate::storage::{LogStore, OutgoingSnapshot};

/// Maximum number of open requests to the leader, which applies the commands of one request while it writes those of
/// the next. A request that is not answered in time frees its slot.
const MAX_CONCURRENT_REQUESTS: usize = 2;
/// Longest time between two checks of the log's size.
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// Log size above which entries are purged, in bytes. Up to this size, entries are kept for nodes that were offline.
const PURGE_BYTES: u64 = 64 << 20;
/// As [`PURGE_BYTES`], for the only node of a cluster. No other node needs its entries, and it reads the whole log at
/// each start.
const PURGE_BYTES_ALONE: u64 = 8 << 20;
/// Log size above which entries are purged even if the receiver of a snapshot needs them next.
const FORCED_PURGE_BYTES: u64 = 4 * PURGE_BYTES;

/// Task that collects proposals into log entries.
pub(super) struct Batcher {
    pub(super) group: RaftContext,
    pub(super) log: LogStore,
    pub(super) outgoing: OutgoingSnapshot,
    pub(super) nodes: watch::Receiver<Members>,
    pub(super) counters: Arc<Counters>,
}

impl Batcher {
    /// Starts the task. It runs until `stop` is cancelled and completes the writes in progress. Writes that wait for a
    /// new leader are abandoned.
    pub(super) fn start(mut self, tasks: &mut JoinSet<()>, stop: CancellationToken) -> ProposalQueue {
        let (queue, mut proposals) = ProposalQueue::new();
        tasks.spawn(async move {
            let mut writes = JoinSet::new();
            let _ = stop.run_until_cancelled(self.run(&mut proposals, &mut writes)).await;
            drop(proposals);
            let completed = async { while writes.join_next().await.is_some() {} };
            // By the end of this timeout, every entry that was begun has its outcome, or counts as unknown.
            let _ = tokio::time::timeout(PROPOSE_TIMEOUT + Duration::from_millis(200), completed).await;
        });
        queue
    }

    async fn run(&mut self, proposals: &mut mpsc::Receiver<Proposal>, writes: &mut JoinSet<()>) {
        // An entry keeps this slot until the next one should begin: see `commit::write_entry`.
        let entries = Arc::new(Semaphore::new(1));
        let requests = Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS));
        // Proposal that did not fit into the last entry.
        let mut postponed = None;
        loop {
            while writes.try_join_next().is_some() {}
            let first = match postponed.take() {
                Some(postponed) => postponed,
                None => match tokio::time::timeout(LOG_CHECK_INTERVAL, proposals.recv()).await {
                    Ok(Some(first)) => first,
                    Ok(None) => return,
                    // Entries from the leader also fill the log.
                    Err(_) => {
                        self.purge_log().await;
                        continue;
                    }
                },
            };
            let slots = if self.group.leader() == Leader::ThisNode { &entries } else { &requests };
            self.group.transport.has_next_entry.store(true, Ordering::Relaxed);
            // The semaphores are never closed.
            let Ok(slot) = Arc::clone(slots).acquire_owned().await else { return };
            // Requests that have arrived, but not run yet, can still join this batch.
            tokio::task::yield_now().await;
            self.group.transport.has_next_entry.store(false, Ordering::Relaxed);
            let (batch, next) = collect_batch(first, proposals);
            postponed = next;
            let batch = self.filter_batch(batch);
            if !batch.is_empty() {
                self.counters.count(batch.len());
                writes.spawn(commit::commit(self.group.clone(), batch, slot));
            }
            self.purge_log().await;
        }
    }

    /// Removes proposals whose caller no longer waits, and refuses those that there is no disk space for.
    fn filter_batch(&self, batch: Vec<Proposal>) -> Vec<Proposal> {
        let is_low = has_low_disk(&self.group);
        let is_refused = |proposal: &Proposal| is_low && proposal.command.as_ref().is_some_and(grows_state);
        let awaited = batch.into_iter().filter(|proposal| !proposal.is_abandoned());
        let (refused, admitted): (Vec<_>, Vec<_>) = awaited.partition(is_refused);
        refused.into_iter().for_each(|proposal| proposal.complete(Err(ProposeError::Full)));
        admitted
    }

    /// Purges the log if it has too many bytes. openraft's settings limit only the number of entries. A node that
    /// needs a purged entry gets a snapshot.
    async fn purge_log(&self) {
        let bytes = self.log.bytes();
        if bytes <= max_log_bytes(self.nodes.borrow().members.len()) {
            return;
        }
        if bytes > FORCED_PURGE_BYTES {
            self.outgoing.clear();
        }
        let (snapshot, purged) = {
            let metrics = self.group.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.snapshot, metrics.purged)
        };
        let trigger = self.group.raft.trigger();
        let triggered = match snapshot {
            Some(snapshot) if purged < Some(snapshot) => trigger.purge_log(snapshot.index).await,
            _ => trigger.snapshot().await,
        };
        if let Err(error) = triggered {
            tracing::warn!(error = %error, "could not purge the log");
        }
    }
}

/// Returns the log size above which entries are purged, in a cluster of this many nodes. 0: their number is unknown.
fn max_log_bytes(nodes: usize) -> u64 {
    if nodes == 1 { PURGE_BYTES_ALONE } else { PURGE_BYTES }
}

/// Returns `first` with the waiting proposals that fit into the same entry, and the next one if it does not fit.
fn collect_batch(
    first: Proposal,
    proposals: &mut mpsc::Receiver<Proposal>,
) -> (Vec<Proposal>, Option<Proposal>) {
    let mut size = first.size;
    let mut batch = vec![first];
    while batch.len() < MAX_COMMANDS {
        let Ok(next) = proposals.try_recv() else { break };
        size += next.size;
        if size > MAX_BYTES {
            return (batch, Some(next));
        }
        batch.push(next);
    }
    (batch, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lone_node_keeps_a_short_log() {
        assert_eq!([0, 1, 2].map(max_log_bytes), [PURGE_BYTES, PURGE_BYTES_ALONE, PURGE_BYTES]);
    }
}
