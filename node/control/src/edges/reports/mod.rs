//! What every full node knows about all edges.
//!
//! Reports stay out of the Raft log. An edge sends them to the node that it follows, and the full nodes ask each other
//! for changed rows. They are only shown: none affects placement, access or another node.

mod history;
mod table;
mod upkeep;

use std::cmp::Reverse;
use std::sync::Arc;

use cluster_core::plan::problems::release_problem;
use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state;
use parking_lot::{Mutex, MutexGuard};
use proto::admin::edges::{EdgeInfo, EdgeState, FleetTraffic};
use proto::identity::NodeId;
use store::Store;

pub(crate) use self::table::{Row, Table};
pub use self::upkeep::FleetUpkeep;

/// Empty at an edge. Clones share the table.
#[derive(Clone)]
pub struct Fleet {
    store: Store,
    table: Arc<Mutex<Table>>,
}

/// How far one node has read the table of another: the incarnation of that node, and the version.
type Cursor = Option<(u64, u64)>;

impl Fleet {
    pub fn new(store: Store) -> Self {
        Self { store, table: Arc::default() }
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Describes the edges among `nodes`, the worst first.
    pub(crate) fn edges(&self, nodes: &[(NodeId, NodeRecord)]) -> Vec<EdgeInfo> {
        let (now_ms, table) = (self.store.clock().now_ms(), self.table());
        let edges =
            nodes.iter().filter(|(_, record)| record.kind == NodeKind::Edge && self.store.edge().is_none());
        let floor =
            self.store.metadata().read_local().ok().and_then(|view| state::cluster::floor(&view).ok());
        let describe = |(node, record): &(NodeId, NodeRecord)| {
            let mut edge = table.describe(*node, record, now_ms);
            edge.problems.extend(release_problem(record.levels.newest, floor.unwrap_or(0)));
            edge
        };
        let mut edges: Vec<_> = edges.map(describe).collect();
        edges.sort_by_cached_key(|edge| {
            let away_since = (edge.state == EdgeState::Away).then_some(Reverse(edge.last_contact_ms));
            (
                Reverse((away_since, edge.problems.len(), edge.state)),
                edge.region.clone(),
                edge.zone.clone(),
                edge.name.clone(),
            )
        });
        edges
    }

    /// Describes one edge, with its whole report. `None`: that is no edge, or this node is one.
    pub(crate) fn edge(&self, node: NodeId, record: &NodeRecord) -> Option<EdgeInfo> {
        let edge = self.edges(&[(node, record.clone())]).pop()?;
        Some(EdgeInfo { report: self.table().row(node).map(|row| row.report.clone()), ..edge })
    }

    pub(crate) fn traffic(&self) -> FleetTraffic {
        self.table().history.describe(self.store.clock().now_ms())
    }

    /// Returns whether the report is accepted.
    pub(crate) fn receive(&self, node: NodeId, record: &NodeRecord, row: Row) -> bool {
        self.table().receive(node, record, row, self.store.clock().now_ms())
    }

    /// Answers another full node. Versions begin anew after a crash.
    pub(crate) fn changes(&self, cursor: Cursor) -> impl serde::Serialize + use<> {
        let incarnation = self.store.copies().incarnation;
        (
            incarnation,
            self.table()
                .changes(cursor.filter(|(known, _)| *known == incarnation).map(|(_, version)| version)),
        )
    }
}
