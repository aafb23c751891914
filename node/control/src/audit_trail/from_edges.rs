//! Takes the audit entries of edges. Nothing in them is trusted but what this node adds.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster_core::record::NodeRecord;
use parking_lot::Mutex;
use proto::admin::audit::{AuditEntry, EntryOrigin};
use proto::identity::NodeId;
use runtime::telemetry::audit::AuditLog;
use runtime::telemetry::audit_files::Position;
use runtime::wall_clock::now_ms;
use serde::{Deserialize, Serialize};

/// Bytes of entries that an edge sends: in one call, and in a day.
pub(super) const MAX_BATCH_BYTES: u64 = 64 << 10;
/// Maximum size of the audit entries that an edge sends in a day, in bytes. Further ones wait at the edge.
pub(super) const MAX_DAILY_BYTES: u64 = 4 << 20;
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);
/// In characters. Names of repositories have up to 256, and reasons 512.
const MAX_TEXT_LENGTH: usize = 600;

/// Entries of one of an edge's two logs, each with the position of its end.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) log: usize,
    pub(super) entries: Vec<(Position, AuditEntry)>,
}

impl Batch {
    pub(super) fn size(&self) -> u64 {
        self.entries
            .iter()
            .map(|(_, entry)| serde_json::to_vec(entry).map_or(0, |line| line.len() as u64))
            .sum()
    }
}

#[derive(Default)]
pub(super) struct Senders(Mutex<BTreeMap<NodeId, Sender>>);

/// One day of an edge.
struct Sender {
    since: Instant,
    bytes: u64,
}

impl Senders {
    /// Returns once the entries are on disk. `None`: the edge has to keep them. Blocks.
    pub(super) fn receive(
        &self,
        log: &AuditLog,
        (edge, record): (NodeId, &NodeRecord),
        batch: Batch,
    ) -> Option<()> {
        let size = batch.size();
        {
            let mut senders = self.0.lock();
            senders.retain(|_, sender| sender.since.elapsed() < DAY);
            let sender = senders.entry(edge).or_insert(Sender { since: Instant::now(), bytes: 0 });
            // The days of the edge begin at another time.
            if size > MAX_BATCH_BYTES || sender.bytes + size > 2 * MAX_DAILY_BYTES {
                return None;
            }
            sender.bytes += size;
        }
        let origin = EntryOrigin {
            node: edge.to_string(),
            site: site_name(record),
            arrived_ms: now_ms(),
            position: None,
        };
        let stamp = |((file, offset), entry): (Position, AuditEntry)| AuditEntry {
            time_ms: entry.time_ms.min(origin.arrived_ms),
            origin: Some(EntryOrigin {
                position: Some(format!("{}.{file}.{offset}", batch.log)),
                ..origin.clone()
            }),
            ..bounded(entry)
        };
        log.record_durably(&batch.entries.into_iter().map(stamp).collect::<Vec<_>>()).then_some(())
    }
}

/// Shortens texts that no honest edge writes. They would fill the tables of all readers.
fn bounded(mut entry: AuditEntry) -> AuditEntry {
    let AuditEntry {
        principal,
        source,
        action,
        resource,
        reason,
        request_id,
        robot,
        robot_id,
        pattern,
        tag,
        detail,
        digest,
        ..
    } = &mut entry;
    let optional = [robot, robot_id, pattern, tag, detail, digest].into_iter().flatten();
    for text in [principal, source, action, resource, reason, request_id].into_iter().chain(optional) {
        if let Some((end, _)) = text.char_indices().nth(MAX_TEXT_LENGTH) {
            text.replace_range(end.., "…");
        }
    }
    entry
}

pub(super) fn site_name(record: &NodeRecord) -> String {
    format!("{}/{}", record.region, record.zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overlong_texts_of_an_edge_are_shortened() {
        let sent =
            AuditEntry { reason: "ä".repeat(512), tag: Some("ä".repeat(30_000)), ..AuditEntry::default() };
        assert_eq!(bounded(sent.clone()), AuditEntry { tag: Some("ä".repeat(600) + "…"), ..sent });
    }
}
