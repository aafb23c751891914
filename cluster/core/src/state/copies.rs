//! Copies of blobs: which nodes have confirmed one, and which blobs have too few.
//!
//! A copy counts if it is on an active full node (not an edge) whose copies are not marked as invalid. A blob should
//! have [`LayoutRecord::wanted_copies`] such copies. An index lists the blobs that have fewer, and every log entry
//! updates it for the blobs that it changes.
//!
//! When the layout changes, the number of wanted copies, or the copies that count, can change for all blobs at once.
//! One log entry cannot update so many rows. So the layout stores a cursor, after which the index may be wrong, and
//! [`recount`] corrects a limited number of blobs in each entry.
//!
//! A second index lists the blobs that must survive the loss of a region, but have no copies in a second one.
//!
//! A blob in an active bucket needs only [`BucketRecord::disk_copies`]. A third index lists those that the bucket lacks.
//!
//! The copies of a node that was removed, or that came back with an empty disk, are invalid at once. [`recount`] then
//! deletes them from the records. Until that is done, no new copies can be confirmed for the node.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::identity::NodeId;

use super::page::{Page, filtered_page, first_page, has_at_least, page};
use super::records::{StateError, StateResult, inconsistent, write};
use super::{blob, layout};
use crate::command::node::{ConfirmCopies, Receipt};
use crate::command::{CommitBlob, Response};
use crate::durability::{CopyCount, Required};
use crate::key;
use crate::record::{BlobRecord, BucketRecord, BucketState, Copies, LayoutRecord, NodeRecord, UploadQueue};
use crate::view::{View, ViewMut};

/// Maximum number of blobs that one log entry counts again.
pub const MAX_RECOUNT: usize = 4096;

/// Nodes with valid receipts, and nodes with invalid receipts.
#[derive(Default)]
struct CheckedReceipts {
    valid: BTreeMap<NodeId, NodeRecord>,
    invalid: Vec<NodeId>,
}

/// Checks receipts. A receipt is valid if its node may keep copies and wrote this one to its current disk.
fn check_receipts<V: View>(view: &V, receipts: &[Receipt]) -> StateResult<CheckedReceipts, V> {
    let mut checked = CheckedReceipts::default();
    for receipt in receipts {
        let record = layout::node(view, receipt.node)?.filter(|record| {
            record.can_keep_copies()
                && (record.disk_incarnation..=record.incarnation).contains(&receipt.incarnation)
        });
        match record {
            Some(record) if !has_invalid_copies(view, receipt.node)? => {
                checked.valid.insert(receipt.node, record);
            }
            _ => checked.invalid.push(receipt.node),
        }
    }
    Ok(checked)
}

/// Returns the nodes whose receipts a commit may record, or why the commit is refused.
pub(super) fn check_commit<V: View>(
    view: &V,
    commit: &CommitBlob,
) -> StateResult<Result<BTreeSet<NodeId>, Response>, V> {
    let layout = layout::layout(view)?.unwrap_or_default();
    let receipts = check_receipts(view, &commit.copies)?;
    if receipts.valid.is_empty() {
        return Ok(Err(Response::InvalidReceipts(receipts.invalid)));
    }
    let count = CopyCount::of(receipts.valid.values().map(NodeRecord::location));
    // The layout may have shrunk since the commit was proposed. Requiring more than it has now would refuse the commit
    // forever.
    let required = Required { copies: commit.required_copies, zones: commit.required_zones }.within(&layout);
    if !count.meets(required) {
        return Ok(Err(Response::TooFewCopies { copies: count.copies, zones: count.zones }));
    }
    Ok(Ok(receipts.valid.into_keys().collect()))
}

pub(super) fn confirm<V: ViewMut>(view: &mut V, confirm: &ConfirmCopies) -> StateResult<Response, V> {
    let record = blob::blob(view, &confirm.digest)?;
    let Some(mut record) = record.filter(|record| record.generation == confirm.generation) else {
        return Ok(Response::Unchanged);
    };
    let added = check_receipts(view, &confirm.added)?.valid.into_keys();
    let mut copies = record.copies.without(&confirm.lost).with(added);
    let wanted = wanted_on_disks(view, &copies)?;
    for node in &confirm.released {
        let remaining = copies.without(&[*node]);
        let count = count_copies(view, &remaining)?;
        let loses_region =
            record.region_loss_links > 0 && count.regions < count_copies(view, &copies)?.regions.min(2);
        if count.meets(wanted) && !loses_region {
            copies = remaining;
        }
    }
    set_copies(view, &confirm.digest, &mut record, copies)?;
    write(view, key::blob(&confirm.digest), &record);
    Ok(Response::CopiesConfirmed { copies: record.copies })
}

/// Sets the copies in `record`, which the caller writes, and updates the indexes.
pub(super) fn set_copies<V: ViewMut>(
    view: &mut V,
    digest: &Digest,
    record: &mut BlobRecord,
    copies: Copies,
) -> StateResult<(), V> {
    for removed in record.copies.nodes().filter(|node| !copies.is_on(*node)) {
        view.delete(key::copy(removed, digest));
    }
    for added in copies.nodes().filter(|node| !record.copies.is_on(*node)) {
        view.put(key::copy(added, digest), Vec::new());
    }
    let is_new = record.copies.are_all_lost() || record.copies.is_in_bucket();
    let has_too_few = has_too_few(view, &copies)?;
    record.copies = copies;
    if let Some(BucketRecord { state, .. }) = layout::bucket(view)? {
        if state == BucketState::Lost || state == BucketState::Draining && !has_too_few {
            record.copies = record.copies.clone().with_bucket(false);
        }
        let waits = state == BucketState::Active && !record.copies.is_in_bucket();
        let queue = if is_new { UploadQueue::New } else { UploadQueue::Existing };
        set_waiting(view, digest, record.size, waits.then_some(queue))?;
    }
    set_listed(view, key::too_few_copies(digest), has_too_few)?;
    update_region_index(view, digest, record)
}

/// Adds a blob to `queue` unless it is in one already. `None`: takes it from its queue.
fn set_waiting<V: ViewMut>(
    view: &mut V,
    digest: &Digest,
    size: u64,
    queue: Option<UploadQueue>,
) -> StateResult<(), V> {
    for key in UploadQueue::ALL.map(|queue| key::waiting_blob(queue, digest)) {
        if view.get(&key).map_err(StateError::View)?.is_some() {
            return set_listed(view, key, queue.is_some());
        }
    }
    if let Some(queue) = queue {
        view.put(key::waiting_blob(queue, digest), size.to_be_bytes().to_vec());
    }
    Ok(())
}

/// Updates the index of the blobs that need a copy in a second region.
pub(super) fn update_region_index<V: ViewMut>(
    view: &mut V,
    digest: &Digest,
    record: &BlobRecord,
) -> StateResult<(), V> {
    let is_in_one_region = record.region_loss_links > 0 && count_copies(view, &record.copies)?.regions < 2;
    set_listed(view, key::in_one_region(digest), is_in_one_region)
}

/// Adds a row to an index or deletes it. Writes nothing if the index is already correct.
fn set_listed<V: ViewMut>(view: &mut V, key: Vec<u8>, should_be_listed: bool) -> StateResult<(), V> {
    let is_listed = view.get(&key).map_err(StateError::View)?.is_some();
    match (should_be_listed, is_listed) {
        (true, false) => view.put(key, Vec::new()),
        (false, true) => view.delete(key),
        _ => {}
    }
    Ok(())
}

/// Deletes a blob's rows from the indexes. Called before its record is deleted.
pub(super) fn delete_index_rows(view: &mut impl ViewMut, digest: &Digest, record: &BlobRecord) {
    record.copies.nodes().for_each(|node| view.delete(key::copy(node, digest)));
    view.delete(key::too_few_copies(digest));
    view.delete(key::in_one_region(digest));
    UploadQueue::ALL.into_iter().for_each(|queue| view.delete(key::waiting_blob(queue, digest)));
}

/// See [`BucketRecord::disk_copies_for`].
fn beside_bucket<V: View>(view: &V, copies: &Copies) -> StateResult<Option<u32>, V> {
    if !copies.is_in_bucket() {
        return Ok(None);
    }
    Ok(layout::bucket(view)?.and_then(|bucket| bucket.disk_copies_for(copies)))
}

fn wanted_on_disks<V: View>(view: &V, copies: &Copies) -> StateResult<Required, V> {
    let layout = layout::layout(view)?.unwrap_or_default();
    let most = beside_bucket(view, copies)?.unwrap_or(u32::MAX);
    Ok(Required { copies: layout.wanted_copies().min(most), zones: layout.wanted_zones().min(most) })
}

/// Whether a push of a blob with these copies may be acknowledged.
pub fn is_safe<V: View>(view: &V, copies: &Copies) -> StateResult<bool, V> {
    let required = Required::at_push(&layout::layout(view)?.unwrap_or_default());
    Ok(beside_bucket(view, copies)?.is_some() || count_copies(view, copies)?.meets(required))
}

/// Whether a blob with these copies belongs into the index of [`too_few_copies`].
pub fn has_too_few<V: View>(view: &V, copies: &Copies) -> StateResult<bool, V> {
    Ok(count_copies(view, copies)?.copies < wanted_on_disks(view, copies)?.copies)
}

/// Counts the copies on active full nodes, except invalid ones.
pub fn count_copies<V: View>(view: &V, copies: &Copies) -> StateResult<CopyCount, V> {
    let mut counted = Vec::new();
    for node in copies.nodes() {
        if let Some(record) = layout::node(view, node)?.filter(layout::may_be_home)
            && !has_invalid_copies(view, node)?
        {
            counted.push(record);
        }
    }
    Ok(CopyCount::of(counted.iter().map(NodeRecord::location)))
}

fn has_invalid_copies<V: View>(view: &V, node: NodeId) -> StateResult<bool, V> {
    Ok(view.get(&key::invalid_copies(node)).map_err(StateError::View)?.is_some())
}

/// Marks all copies as invalid that the node has confirmed so far.
pub(super) fn invalidate_copies<V: ViewMut>(view: &mut V, node: NodeId) -> StateResult<(), V> {
    if !copies_on_node(view, node, None, 1)?.items.is_empty() {
        view.put(key::invalid_copies(node), Vec::new());
    }
    Ok(())
}

/// Counts up to `limit` blobs again: first those with invalid copies, then those that a change of the layout may
/// affect.
pub(super) fn recount<V: ViewMut>(view: &mut V, limit: u32) -> StateResult<Response, V> {
    let limit = usize::try_from(limit).unwrap_or(MAX_RECOUNT).clamp(1, MAX_RECOUNT);
    let nodes_with_invalid_copies = first_page(view, key::INVALID_COPIES, 1, |row| row.node())?;
    if let Some(node) = nodes_with_invalid_copies.items.first() {
        delete_invalid_copies(view, *node, limit)?;
    } else if let Some(mut layout) = layout::layout(view)?
        && let Some(from) = layout.recount_from.take()
    {
        layout.recount_from = recount_blobs(view, &from, limit)?;
        write(view, key::LAYOUT.to_vec(), &layout);
    }
    Ok(Response::Recounted { is_done: !is_recounting(view)? })
}

/// Deletes invalid copies of a node from the blobs' records.
fn delete_invalid_copies<V: ViewMut>(view: &mut V, node: NodeId, limit: usize) -> StateResult<(), V> {
    let digests = copies_on_node(view, node, None, limit)?;
    for digest in &digests.items {
        let Some(mut record) = blob::blob(view, digest)? else {
            return Err(inconsistent(key::copy(node, digest), "a copied blob has no record"));
        };
        let copies = record.copies.without(&[node]);
        set_copies(view, digest, &mut record, copies)?;
        write(view, key::blob(digest), &record);
    }
    if !digests.more {
        view.delete(key::invalid_copies(node));
    }
    Ok(())
}

/// Counts the copies of the blobs after `from` again. If more blobs follow, returns where to continue.
fn recount_blobs<V: ViewMut>(view: &mut V, from: &[u8], limit: usize) -> StateResult<Option<Vec<u8>>, V> {
    let blobs = blob::blobs(view, Digest::from_bytes(from).as_ref(), limit)?;
    let last = blobs.items.last().map(|(digest, _)| digest.to_bytes());
    for (digest, mut record) in blobs.items {
        let copies = record.copies.clone();
        set_copies(view, &digest, &mut record, copies.clone())?;
        if record.copies != copies {
            write(view, key::blob(&digest), &record);
        }
    }
    Ok(last.filter(|_| blobs.more))
}

/// Returns whether nodes have changed, so that [`too_few_copies`] may still miss blobs or list too many.
pub fn is_recounting<V: View>(view: &V) -> StateResult<bool, V> {
    let layout: Option<LayoutRecord> = layout::layout(view)?;
    Ok(has_at_least(view, key::INVALID_COPIES, 1)?
        || layout.is_some_and(|layout| layout.recount_from.is_some()))
}

/// Returns the next blobs after `after` that have too few copies, in the byte order of their digests.
pub fn too_few_copies<V: View>(
    view: &V,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    page(view, key::TOO_FEW_COPIES, after.map(Digest::to_bytes), limit, |row| row.digest())
}

/// Returns the next blobs after `after` that must survive the loss of a region, but have no copies in a second one.
pub fn in_one_region<V: View>(
    view: &V,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    page(view, key::IN_ONE_REGION, after.map(Digest::to_bytes), limit, |row| row.digest())
}

/// Returns the next linked blobs after `after` of which no copy is known to be left, in the byte order of their
/// digests. Reads all blobs that have too few copies.
pub fn without_copies<V: View>(
    view: &V,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<(Digest, BlobRecord)>, V> {
    filtered_page(view, key::TOO_FEW_COPIES, after.map(Digest::to_bytes), limit, |row| {
        let digest = row.digest()?;
        let record = blob::blob(view, &digest)?;
        let lost = record.filter(BlobRecord::is_lost);
        Ok(lost.map(|record| (digest, record)))
    })
}

/// Returns the next blobs after `after` whose records name a copy on this node.
pub fn copies_on_node<V: View>(
    view: &V,
    node: NodeId,
    after: Option<&Digest>,
    limit: usize,
) -> StateResult<Page<Digest>, V> {
    page(view, &key::copies(node), after.map(Digest::to_bytes), limit, |row| row.digest())
}

#[cfg(test)]
#[path = "copies_test.rs"]
mod tests;
