//! The last report and the last contact of each edge. No IO and no clock: callers pass the time.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::plan::problems::{absence_problem, reported_problems};
use cluster_core::record::{NodeKind, NodeRecord};
use proto::absence::{ExpectedAbsence, MIN_REMOVE_AFTER};
use proto::admin::edge_report::{ByteCounts, EdgeReport};
use proto::admin::edges::{EdgeInfo, EdgeState};
use proto::identity::NodeId;
use serde::{Deserialize, Serialize};

use super::history::{DAY_MS, History};

const MAX_REPORTS_A_MINUTE: usize = 6;
/// 10 Gbit/s.
const MAX_BYTES_PER_MS: u64 = 1_250_000;
/// Time with a quorum that edges get to connect, before any of them counts as away.
const RECONNECT_MS: u64 = 8000;
/// Time in which a running edge follows another full node after the death of its own, with a margin.
const FAILOVER_MS: u64 = 20_000;
/// Rows in one answer. They fit into a frame even if each report has its full size.
const MAX_ROWS: usize = 500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The incarnation of the node, and the number of the report within it.
    pub(crate) sequence: (u64, u64),
    /// Set by the node that received it.
    pub(crate) received_ms: u64,
    pub(crate) report: EdgeReport,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Contact {
    /// Unless `was_seen`, the start of the records.
    last_ms: u64,
    was_seen: bool,
    applied_index: u64,
    /// Absence by a monotonic clock, while there was a quorum. Only this leads to a removal.
    counted_ms: u64,
}

/// Rows for another full node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Changes {
    rows: Vec<(u64, Row)>,
    /// The next request asks for the changes after this.
    pub(super) version: u64,
    pub(super) more: bool,
    /// Only for a first request.
    contacts: BTreeMap<u64, Contact>,
    history: History,
}

/// The keys are node ids.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Table {
    /// Each with the version of the table at its last change.
    rows: BTreeMap<u64, (u64, Row)>,
    pub(super) version: u64,
    contacts: BTreeMap<u64, Contact>,
    pub(super) history: History,
    /// Bytes of edges since the start, by region.
    #[serde(skip)]
    pub(super) edge_bytes: BTreeMap<String, ByteCounts>,
    #[serde(skip)]
    connected: BTreeSet<u64>,
    /// Time since this node last had no quorum.
    #[serde(skip)]
    pub(crate) quorum_ms: u64,
    #[serde(skip)]
    arrivals: BTreeMap<u64, Vec<u64>>,
}

impl Table {
    pub(crate) fn row(&self, node: NodeId) -> Option<&Row> {
        self.rows.get(&node.get()).map(|(_, row)| row)
    }

    /// Takes a report from its node. Returns false if it is old, or one too many.
    pub(super) fn receive(&mut self, node: NodeId, record: &NodeRecord, row: Row, now_ms: u64) -> bool {
        let arrivals = self.arrivals.entry(node.get()).or_default();
        arrivals.retain(|at_ms| now_ms.abs_diff(*at_ms) < 60_000);
        if arrivals.len() >= MAX_REPORTS_A_MINUTE {
            return false;
        }
        arrivals.push(now_ms);
        self.store(node, record, Row { received_ms: now_ms, report: row.report.bounded(), ..row }, true)
    }

    fn store(&mut self, node: NodeId, record: &NodeRecord, row: Row, should_book: bool) -> bool {
        let known = self.row(node);
        if known.is_some_and(|known| known.sequence >= row.sequence) {
            return false;
        }
        let (since_ms, before) = known.map_or((record.joined_ms, ByteCounts::default()), |known| {
            (known.received_ms, known.report.traffic)
        });
        let elapsed_ms = row.received_ms.saturating_sub(since_ms);
        let added = row
            .report
            .traffic
            .zip(before, |new, old| new.saturating_sub(old).min(elapsed_ms.saturating_mul(MAX_BYTES_PER_MS)));
        // After a restore, the first report has the bytes of the node's whole life.
        if should_book && (known.is_some() || elapsed_ms < DAY_MS) && added != ByteCounts::default() {
            self.history.book(record.region.as_str(), added, row.received_ms);
            if record.kind == NodeKind::Edge {
                let sum = self
                    .edge_bytes
                    .entry(self.history.name_of(record.region.as_str()).to_owned())
                    .or_default();
                *sum = sum.plus(added);
            }
        }
        if record.kind == NodeKind::Edge {
            self.learn(
                node.get(),
                Contact { last_ms: row.received_ms, was_seen: true, ..Contact::default() },
            );
        }
        self.version += 1;
        self.rows.insert(node.get(), (self.version, row));
        true
    }

    /// Keeps the later of two contacts, or the longer record of none.
    fn learn(&mut self, node: u64, new: Contact) {
        let known = self.contacts.entry(node).or_insert(new);
        let is_better = match (known.was_seen, new.was_seen) {
            (true, true) => new.last_ms > known.last_ms,
            (false, false) => new.last_ms < known.last_ms,
            (_, was_seen) => was_seen,
        };
        if is_better {
            *known = Contact { applied_index: new.applied_index.max(known.applied_index), ..new };
        }
    }

    /// `after`: the version that the other node has. `None`: its first request.
    pub(super) fn changes(&self, after: Option<u64>) -> Changes {
        let mut changed: Vec<_> =
            self.rows.iter().filter(|(_, (version, _))| Some(*version) > after).collect();
        changed.sort_unstable_by_key(|(_, (version, _))| *version);
        let (contacts, history) =
            if after.is_none() { (self.contacts.clone(), self.history.clone()) } else { Default::default() };
        Changes {
            rows: changed.iter().take(MAX_ROWS).map(|(node, (_, row))| (**node, row.clone())).collect(),
            version: changed.get(MAX_ROWS).map_or(self.version, |(_, (next, _))| next - 1),
            more: changed.len() > MAX_ROWS,
            contacts,
            history,
        }
    }

    /// `is_first`: the sums of the other node include these rows. Returns false if a row is about an unknown node.
    pub(super) fn merge(
        &mut self,
        changes: Changes,
        is_first: bool,
        record_of: impl Fn(NodeId) -> Option<NodeRecord>,
    ) -> bool {
        changes.contacts.into_iter().for_each(|(node, contact)| self.learn(node, contact));
        self.history.merge(changes.history);
        let mut knows_all = true;
        for (node, row) in changes.rows {
            match NodeId::new(node).and_then(|node| Some((node, record_of(node)?))) {
                Some((node, record)) => _ = self.store(node, &record, row, !is_first),
                None => knows_all = false,
            }
        }
        knows_all
    }

    /// Records which edges follow a full node, with their applied index. `elapsed_ms`: the monotonic time since the last
    /// call, or `None` without a quorum. `nodes` is sorted.
    pub(crate) fn observe(
        &mut self,
        nodes: &[(NodeId, NodeRecord)],
        following: &BTreeMap<NodeId, u64>,
        now_ms: u64,
        elapsed_ms: Option<u64>,
    ) {
        self.quorum_ms = elapsed_ms.map_or(0, |elapsed_ms| self.quorum_ms + elapsed_ms);
        self.connected = following.keys().map(|node| node.get()).collect();
        let is_member = |node: &u64| nodes.binary_search_by_key(node, |(member, _)| member.get()).is_ok();
        self.rows.retain(|node, _| is_member(node));
        self.contacts.retain(|node, _| is_member(node));
        self.arrivals.retain(|node, _| is_member(node));
        let full_nodes_first = nodes.iter().filter(|(_, record)| record.kind != NodeKind::Edge).chain(nodes);
        self.history.renew(full_nodes_first.map(|(_, record)| record.region.as_str()), now_ms);
        for (node, _) in nodes.iter().filter(|(_, record)| record.kind == NodeKind::Edge) {
            let contact =
                self.contacts.entry(node.get()).or_insert(Contact { last_ms: now_ms, ..Contact::default() });
            *contact = match following.get(node) {
                Some(index) => {
                    Contact { last_ms: now_ms, was_seen: true, applied_index: *index, counted_ms: 0 }
                }
                // The cluster's time may have been set back.
                None => Contact {
                    last_ms: contact.last_ms.min(now_ms),
                    counted_ms: contact.counted_ms + elapsed_ms.unwrap_or(0),
                    ..*contact
                },
            };
        }
    }

    /// The operator's label comes before the edge's own word.
    fn expected_absence(&self, node: NodeId, record: &NodeRecord) -> ExpectedAbsence {
        let labelled = record
            .labels
            .iter()
            .filter_map(|label| ExpectedAbsence::of_label(label)?.ok())
            .max_by_key(|absence| absence.length());
        labelled.or(self.row(node).map(|row| row.report.may_be_away)).unwrap_or_default()
    }

    pub(crate) fn state(&self, node: NodeId, record: &NodeRecord, now_ms: u64) -> EdgeState {
        let offset = self.row(node).map_or(0, |row| row.report.utc_offset_minutes);
        match self.contacts.get(&node.get()) {
            _ if self.connected.contains(&node.get()) => EdgeState::Connected,
            // It has joined or reported since the last observation.
            None if self.quorum_ms > 0 => EdgeState::Connected,
            Some(contact)
                if contact.counted_ms == 0
                    && self.quorum_ms > 0
                    && now_ms.abs_diff(contact.last_ms) < RECONNECT_MS =>
            {
                EdgeState::Connected
            }
            Some(contact)
                if !self.expected_absence(node, record).allows(contact.last_ms..now_ms, offset)
                    && self.quorum_ms.max(contact.counted_ms) >= RECONNECT_MS =>
            {
                EdgeState::Away
            }
            _ => EdgeState::Off,
        }
    }

    /// Whether an edge has had no contact for longer than a change of its full node takes.
    pub(crate) fn is_disconnected(&self, node: NodeId) -> bool {
        self.contacts.get(&node.get()).is_some_and(|contact| contact.counted_ms >= FAILOVER_MS)
    }

    /// Describes an edge, without its rollouts.
    pub(crate) fn describe(&self, node: NodeId, record: &NodeRecord, now_ms: u64) -> EdgeInfo {
        let (row, state) = (self.row(node), self.state(node, record, now_ms));
        let contact = self
            .contacts
            .get(&node.get())
            .copied()
            .unwrap_or(Contact { last_ms: now_ms, ..Contact::default() });
        let absence =
            (state == EdgeState::Away).then(|| absence_problem(now_ms.saturating_sub(contact.last_ms)));
        let reported =
            row.into_iter().flat_map(|row| reported_problems(&row.report, row.received_ms, now_ms));
        EdgeInfo {
            id: node.to_string(),
            name: record.name.as_ref().map_or_else(|| node.to_string(), ToString::to_string),
            region: record.region.to_string(),
            zone: record.zone.to_string(),
            release: record.release.clone(),
            state,
            last_contact_ms: contact.last_ms,
            applied_index: contact.applied_index,
            may_be_away: self.expected_absence(node, record),
            problems: absence.into_iter().chain(reported).collect(),
            reported_ms: row.map(|row| row.received_ms),
            report: row.map(|row| EdgeReport { rollouts: Vec::new(), ..row.report.clone() }),
        }
    }

    /// Whether the edge has asked to be removed after an absence that has now passed.
    pub(crate) fn is_due_for_removal(&self, node: NodeId, record: &NodeRecord, now_ms: u64) -> bool {
        let Some((row, contact)) = self.row(node).zip(self.contacts.get(&node.get())) else { return false };
        let Some(seconds) = row.report.remove_after_seconds else { return false };
        let seconds =
            seconds.max(self.expected_absence(node, record).length().max(MIN_REMOVE_AFTER).as_secs());
        contact.counted_ms / 1000 >= seconds
            && self.quorum_ms >= RECONNECT_MS
            && !row.report.has_undelivered_pushes()
            && self.state(node, record, now_ms) == EdgeState::Away
    }
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
