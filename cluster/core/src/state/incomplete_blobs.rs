//! Counts the blobs with too few copies, and how many of them are overdue or lost.

use super::blob;
use super::copies;
use super::records::StateResult;
use super::totals::Totals;
use crate::record::BlobRecord;
use crate::view::View;

/// Time that nodes get to make the copies of a new blob.
const COPY_TIMEOUT_MS: u64 = 60_000;
/// Maximum number of records that are read. The order of digests makes them a random sample.
const SAMPLE_SIZE: usize = 2000;

/// Number of blobs that have too few copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IncompleteBlobs {
    pub all: u64,
    /// Like `all`, but without blobs that will be dropped, and without those of the last minute, whose copies are still
    /// being made. An estimate if `all` is above 2000.
    pub overdue: u64,
    /// Linked blobs of which no copy is known to be left.
    pub lost: u64,
}

/// Counts the blobs with too few copies. `totals` may be slightly older than the view.
pub fn count<V: View>(view: &V, totals: &Totals, now_ms: u64) -> StateResult<IncompleteBlobs, V> {
    let is_overdue = |record: BlobRecord| {
        !record.is_unused(now_ms) && record.created_ms.saturating_add(COPY_TIMEOUT_MS) <= now_ms
    };
    let sample = copies::too_few_copies(view, None, SAMPLE_SIZE)?;
    let mut overdue = 0;
    for digest in &sample.items {
        overdue += u64::from(blob::blob(view, digest)?.is_some_and(is_overdue));
    }
    let all = totals.blobs_with_too_few_copies;
    if sample.more {
        overdue = overdue.saturating_mul(all) / SAMPLE_SIZE as u64;
    }
    Ok(IncompleteBlobs { all, overdue, lost: totals.lost_blobs })
}
