//! Copies that keep a node in the cluster: which blobs would lack a copy if the node were removed.
//!
//! A new blob has too few copies for a moment, but none of its copies is on a drained or lost node. So a removal never
//! waits for blobs that are pushed meanwhile.

use proto::digest::Digest;
use proto::identity::NodeId;

use super::page::{Page, filtered_page};
use super::records::StateResult;
use super::{blob, copies};
use crate::key;
use crate::record::BlobRecord;
use crate::view::View;

/// Maximum number of blobs with too few copies that one log entry checks. If there are more, the node is not removed.
const MAX_CHECKED: usize = 50_000;

/// Returns the next blobs after `after` that have a copy on this node and too few on active ones. Blobs that will be
/// dropped need none.
///
/// Only for drained and lost nodes, whose own copies are ignored, and only while [`copies::is_recounting`] is false.
/// Reads all blobs that have too few copies.
pub fn needed_copies<V: View>(
    view: &V,
    node: NodeId,
    now_ms: u64,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    filtered_page(view, key::TOO_FEW_COPIES, after.map(Digest::to_bytes), limit, |row| {
        let digest = row.digest()?;
        let record: Option<BlobRecord> = blob::blob(view, &digest)?;
        let is_needed = |record: &BlobRecord| record.copies.is_on(node) && !record.is_unused(now_ms);
        Ok(record.filter(is_needed).map(|_| digest))
    })
}

/// Like [`copies::copies_on_node`], without the blobs that will be dropped.
pub fn used_copies<V: View>(
    view: &V,
    node: NodeId,
    now_ms: u64,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    filtered_page(view, &key::copies(node), after.map(Digest::to_bytes), limit, |row| {
        let digest = row.digest()?;
        let record = blob::blob(view, &digest)?;
        Ok(record.filter(|record| !record.is_unused(now_ms)).map(|_| digest))
    })
}

/// Returns a blob that may need the copy on this node, under the conditions of [`needed_copies`].
pub(super) fn first_needed_copy<V: View>(
    view: &V,
    node: NodeId,
    now_ms: u64,
) -> StateResult<Option<Digest>, V> {
    let listed = copies::too_few_copies(view, None, MAX_CHECKED)?;
    if listed.more {
        return Ok(listed.items.last().copied());
    }
    Ok(needed_copies(view, node, now_ms, None, 1)?.items.first().copied())
}
