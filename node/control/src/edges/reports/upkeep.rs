//! Keeps the table of a full node current, saves it, and publishes its metrics.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cluster_core::plan::problems::EDGE_PROBLEMS;
use cluster_core::record::NodeRecord;
use cluster_core::state;
use futures::future::join_all;
use macros::boxed;
use proto::admin::edges::EdgeState;
use proto::identity::NodeId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::edge_metrics::EdgeFigures;

use super::table::Changes;
use super::{Cursor, Fleet};
use crate::Control;
use crate::report_protocol::{Topic, call, full_nodes};
use crate::saved_file::SavedFile;

const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Without edges, the rows have only the bytes of full nodes.
const QUIET_INTERVAL: Duration = Duration::from_secs(30);
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const ROWS_TIMEOUT: Duration = Duration::from_secs(10);
/// A longer round means that this process was frozen, and could see no edge.
const MAX_ROUND_TIME: Duration = Duration::from_secs(30);

pub struct FleetUpkeep {
    control: Control,
    fleet: Fleet,
    file: SavedFile,
    cursors: BTreeMap<NodeId, Cursor>,
    observed: Instant,
    asked: Option<Instant>,
    /// Time and version of the last save.
    saved: (Instant, u64),
}

impl PeriodicTask for FleetUpkeep {
    const NAME: &'static str = "edge_reports";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let has_edges = self.has_edges();
        if has_edges || self.asked.is_none_or(|at| at.elapsed() >= QUIET_INTERVAL) {
            let others = full_nodes(&self.control.store)
                .into_iter()
                .map(|(node, _)| node)
                .filter(|node| *node != self.control.this_node());
            self.cursors = join_all(others.map(|node| self.read_changes(node))).await.into_iter().collect();
            self.asked = Some(Instant::now());
        }
        let statuses = if has_edges {
            self.control.metadata.member_statuses(STATUS_TIMEOUT).await
        } else {
            BTreeMap::new()
        };
        self.observe(&statuses.into_iter().map(|(node, status)| (node, status.applied_index)).collect())?;
        if self.saved.0.elapsed() >= SAVE_INTERVAL {
            self.save();
        }
        Ok(())
    }

    #[boxed]
    async fn on_stop(&mut self) {
        // Records the edges that have joined since the last round.
        _ = self.observe(&BTreeMap::new());
        self.save();
    }
}

impl FleetUpkeep {
    /// Fills the table from the file of an earlier process. Blocks.
    pub fn new(control: Control, fleet: Fleet, data_dir: &Path) -> Self {
        let (file, table) = SavedFile::open(data_dir, "edges.json");
        *fleet.table() = table;
        let saved = (Instant::now(), fleet.table().version);
        Self { control, fleet, file, cursors: BTreeMap::new(), observed: Instant::now(), asked: None, saved }
    }

    fn has_edges(&self) -> bool {
        !self.control.metadata.members().borrow().edges.is_empty()
    }

    async fn read_changes(&self, node: NodeId) -> (NodeId, Cursor) {
        let (store, first) = (&self.control.store, self.cursors.get(&node).copied().flatten());
        let mut cursor = first;
        while let Ok((incarnation, changes)) =
            call::<(u64, Changes)>(store, node, Topic::Rows, &cursor, ROWS_TIMEOUT).await
        {
            let (version, more, is_first) =
                (changes.version, changes.more, first.is_none_or(|(known, _)| known != incarnation));
            let Ok(reader) = store.metadata().read_local() else { break };
            // If one of the two has not applied a join or a removal yet, the next round asks again.
            if !self.fleet.table().merge(changes, is_first, |node| state::node::node(&reader, node).ok()?) {
                break;
            }
            cursor = Some((incarnation, version));
            if !more {
                break;
            }
        }
        (node, cursor)
    }

    fn observe(&mut self, following: &BTreeMap<NodeId, u64>) -> TaskResult {
        let elapsed = std::mem::replace(&mut self.observed, Instant::now()).elapsed();
        let has_quorum = !self.control.node.lacks_quorum.load(Ordering::Relaxed) && elapsed < MAX_ROUND_TIME;
        // Locked first, so that no report is newer than the list of nodes.
        let mut table = self.fleet.table();
        let nodes = state::node::nodes(&self.control.metadata.read_local()?)?;
        table.observe(
            &nodes,
            following,
            self.control.store.clock().now_ms(),
            has_quorum.then_some(elapsed.as_millis() as u64),
        );
        drop(table);
        self.control.node.metrics.edges.set(self.figures(&nodes));
        Ok(())
    }

    fn figures(&self, nodes: &[(NodeId, NodeRecord)]) -> EdgeFigures {
        let (edges, mut figures) = (self.fleet.edges(nodes), EdgeFigures::default());
        let (table, mut regions) = (self.fleet.table(), BTreeMap::<_, Vec<_>>::new());
        edges
            .iter()
            .for_each(|edge| regions.entry(table.history.name_of(&edge.region)).or_default().push(edge));
        for (region, edges) in regions {
            for state in EdgeState::ALL {
                let count = edges.iter().filter(|edge| edge.state == state).count();
                figures.states.insert((region.to_owned(), state.as_str()), count as u64);
            }
            for kind in EDGE_PROBLEMS.map(|kind| kind.as_str()) {
                let count = edges
                    .iter()
                    .flat_map(|edge| &edge.problems)
                    .filter(|problem| problem.kind == kind)
                    .count();
                figures.problems.insert((region.to_owned(), kind), count as u64);
            }
            let bytes = table.edge_bytes.get(region).copied().unwrap_or_default().by_source();
            figures.bytes.extend(bytes.map(|(source, bytes)| ((region.to_owned(), source), bytes)));
        }
        figures
    }

    fn save(&mut self) {
        let table = self.fleet.table().clone();
        if table.version != self.saved.1 || self.has_edges() {
            self.file.save(&table);
        }
        self.saved = (Instant::now(), table.version);
    }
}
