//! Records which leaves this node recently sent, and which nodes requested them. Only used as hints; losing an entry
//! only costs speed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;
use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use tokio::time::Instant;

use super::super::codec::{HolderStatus, MAX_REQUESTERS, PieceRequest};
use super::super::piece_layout::{LeafSet, PieceLayout};

/// Maximum number of blobs with an entry.
const BLOB_CAPACITY: usize = 128;

/// How long a request and a sent leaf are remembered.
const RETENTION: Duration = Duration::from_secs(60);

/// Number of running responses at which a node counts as busy and refuses the requests that [`was_already_sent`]
/// selects. On a busy link each leaf is then sent once instead of twice, and a few nodes never occupy all slots.
pub(in crate::exchange) const BUSY_RESPONSES: usize = 2;

/// Whether a busy node should refuse this request, because it already sent the requested leaf to another node and still
/// has leaves that it sent to nobody. So the first holder sends each leaf once before it sends any leaf twice.
///
/// Partial copies never refuse: their leaves came from other nodes, which serve them too. The blob's only requester
/// is never refused: if it requests a leaf again, its connection has failed.
pub(in crate::exchange) fn was_already_sent(
    status: &HolderStatus,
    part: &PieceRequest,
    requester: NodeId,
) -> bool {
    let has_unsent = status.leaves.is_none() && !status.sent.is_full();
    let has_others = status.requesters.iter().any(|other| *other != requester);
    has_unsent && has_others && matches!(part, PieceRequest::Leaves(leaves) if status.sent.has(leaves.start))
}

#[derive(Default)]
pub(super) struct RecentlySent(Mutex<BTreeMap<(Digest, UploadId), Entry>>);

struct Entry {
    used: Instant,
    sent: LeafSet,
    requesters: VecDeque<(NodeId, Instant)>,
}

impl RecentlySent {
    /// Returns the status for a response header; `leaves` are those that the copy has.
    pub(super) fn status(&self, blob: &BlobCopy, leaves: Option<LeafSet>) -> HolderStatus {
        let now = Instant::now();
        let entries = self.0.lock();
        let entry = entries.get(&(blob.digest, blob.generation));
        let recent = entry.filter(|entry| now - entry.used < RETENTION);
        let sent = recent
            .map_or_else(|| LeafSet::none(PieceLayout::of(blob.size).leaves()), |entry| entry.sent.clone());
        let requesters = entry.into_iter().flat_map(|entry| &entry.requesters);
        let requesters = requesters.filter(|(_, at)| now - *at < RETENTION).map(|(node, _)| *node).collect();
        HolderStatus { leaves, sent, requesters }
    }

    /// Records that `node` requested the blob.
    pub(super) fn record_request(&self, blob: &BlobCopy, node: NodeId) {
        let now = Instant::now();
        self.update_entry(blob, |entry| {
            entry.requesters.retain(|(other, at)| *other != node && now - *at < RETENTION);
            entry.requesters.push_back((node, now));
            if entry.requesters.len() > MAX_REQUESTERS {
                entry.requesters.pop_front();
            }
        });
    }

    /// Records that these leaves are being sent.
    pub(super) fn record_sent(&self, blob: &BlobCopy, leaves: Range<u64>) {
        self.update_entry(blob, |entry| leaves.for_each(|leaf| _ = entry.sent.insert(leaf)));
    }

    /// Reverts [`RecentlySent::record_sent`] after a failure.
    pub(super) fn revert_sent(&self, blob: &BlobCopy, leaves: Range<u64>) {
        self.update_entry(blob, |entry| leaves.for_each(|leaf| entry.sent.remove(leaf)));
    }

    fn update_entry(&self, blob: &BlobCopy, change: impl FnOnce(&mut Entry)) {
        let now = Instant::now();
        let key = (blob.digest, blob.generation);
        let leaves = PieceLayout::of(blob.size).leaves();
        let mut entries = self.0.lock();
        if !entries.contains_key(&key) && entries.len() >= BLOB_CAPACITY {
            let oldest = entries.iter().min_by_key(|(_, entry)| entry.used).map(|(key, _)| *key);
            oldest.map(|oldest| entries.remove(&oldest));
        }
        let new_entry = || Entry { used: now, sent: LeafSet::none(leaves), requesters: VecDeque::new() };
        let entry = entries.entry(key).or_insert_with(new_entry);
        if entry.sent.blob_leaves() != leaves || now - entry.used >= RETENTION {
            entry.sent = LeafSet::none(leaves);
        }
        entry.used = now;
        change(entry);
    }
}
