//! Tracks the last entry that each edge has applied, as reported by its requests to this node.
//!
//! Other nodes get this from the full nodes, not from the edges: an edge may be unreachable, and hundreds of edges
//! would each need a permanent connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::identity::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// An edge that sends no request for this long after a reply follows another node or is cut off. It sends the next
/// request once it has applied the reply, which takes seconds over a slow link.
const EDGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Last applied entry of each edge that follows this node. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct EdgeProgress(Arc<watch::Sender<Positions>>);

/// Index of the last applied entry by edge, with the time of the reply: in the future while the request waits.
type Positions = BTreeMap<NodeId, (u64, Instant)>;

/// A request that waits for entries, until this is dropped.
pub(super) struct WaitingRequest<'a> {
    progress: &'a EdgeProgress,
    edge: NodeId,
    until: Instant,
}

impl Drop for WaitingRequest<'_> {
    fn drop(&mut self) {
        self.progress.0.send_if_modified(|positions| {
            if let Some((_, time)) = positions.get_mut(&self.edge).filter(|(_, time)| *time == self.until) {
                *time = Instant::now();
            }
            false
        });
    }
}

impl EdgeProgress {
    pub(super) fn record(&self, edge: NodeId, applied: u64, wait: Duration) -> WaitingRequest<'_> {
        let until = Instant::now() + wait;
        self.0.send_modify(|positions| {
            if positions.insert(edge, (applied, until)).is_none() {
                positions.retain(|_, (_, time)| time.elapsed() < EDGE_TIMEOUT);
            }
        });
        WaitingRequest { progress: self, edge, until }
    }

    /// Edges that follow this node now, each with the index of the last entry that it has applied.
    pub(crate) fn positions(&self) -> Vec<(NodeId, u64)> {
        let positions = self.0.borrow();
        let current = positions.iter().filter(|(_, (_, time))| time.elapsed() < EDGE_TIMEOUT);
        current.map(|(edge, (applied, _))| (*edge, *applied)).collect()
    }

    /// Waits until all edges that follow this node have applied the entry at `index`. Returns the edges that are still
    /// behind after `max_delay`. Edges without a state are ignored, since they serve nothing yet. Cancel safe.
    pub(crate) async fn late_edges(&self, index: u64, max_delay: Duration) -> Vec<NodeId> {
        let is_late = |applied: u64| (1..index).contains(&applied);
        let all_applied = |positions: &Positions| {
            !positions.values().any(|(applied, time)| is_late(*applied) && time.elapsed() < EDGE_TIMEOUT)
        };
        // The channel stays open, because `self` owns its sender.
        _ = timeout(max_delay, self.0.subscribe().wait_for(all_applied)).await;
        self.positions().into_iter().filter(|(_, applied)| is_late(*applied)).map(|(edge, _)| edge).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn edges_are_waited_for_as_long_as_they_ask() {
        let edge = |number| NodeId::new(number).expect("a node");
        let progress = EdgeProgress::default();
        let late = async |index| progress.late_edges(index, Duration::from_secs(1)).await;
        assert_eq!(late(9).await, []);
        progress.record(edge(1), 9, EDGE_TIMEOUT);
        progress.record(edge(2), 8, EDGE_TIMEOUT);
        progress.record(edge(3), 0, EDGE_TIMEOUT);
        assert_eq!((late(8).await, late(9).await), (vec![], vec![edge(2)]));
        let (late_edges, _) = tokio::join!(late(9), async { progress.record(edge(2), 9, EDGE_TIMEOUT) });
        assert_eq!((late_edges, progress.positions().len()), (vec![], 3));
        tokio::time::advance(EDGE_TIMEOUT).await;
        assert_eq!(
            (late(100).await, progress.positions()),
            (vec![], vec![]),
            "their last request is too old"
        );
    }
}
