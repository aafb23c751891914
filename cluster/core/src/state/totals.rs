//! Totals over the whole state: copies on each node, blobs that lack copies, and jobs.
//!
//! A node counts the totals once, and then adds the difference that each write makes. So reading them takes the same
//! time at any size of the state. They are not stored, because an older release would not update them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ops::ControlFlow;

use proto::admin::bucket::BlobCount;
use proto::digest::Digest;
use proto::identity::NodeId;

use super::migration::digest_of_blob;
use super::page::{Row, try_scan};
use super::records::{StateError, StateResult};
use super::{blob, job, layout};
use crate::key;
use crate::record::{BlobRecord, JobRecord};
use crate::view::{StagedView, View};

/// Maximum length of [`Totals::failed_jobs`].
const MAX_FAILED_JOBS: usize = 20;
/// Prefixes of the keys that are counted.
const PREFIXES: [&[u8]; 4] = [key::COPIES, key::TOO_FEW_COPIES, key::IN_ONE_REGION, key::JOBS];
/// Prefixes that are counted only while the cluster has a bucket. Without one, their rows add nothing.
const BUCKET_PREFIXES: [&[u8]; 2] = [key::BLOBS, key::WAITING_BLOBS];

fn prefixes(has_bucket: bool) -> impl Iterator<Item = &'static [u8]> {
    PREFIXES.into_iter().chain(BUCKET_PREFIXES.into_iter().filter(move |_| has_bucket))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Number of copies by node, without the nodes that have none.
    pub copies: BTreeMap<NodeId, u64>,
    pub blobs_with_too_few_copies: u64,
    /// Blobs that must survive the loss of a region, but have no copies in a second one.
    pub blobs_in_one_region: u64,
    /// Linked blobs of which no copy is known to be left.
    pub lost_blobs: u64,
    pub in_bucket: BlobCount,
    pub waiting_for_bucket: BlobCount,
    /// Number of jobs by kind.
    pub jobs: BTreeMap<&'static str, u64>,
    /// Names of the first jobs whose last run failed.
    pub failed_jobs: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SubtotalKey {
    Copies(NodeId),
    BlobsWithTooFewCopies,
    BlobsInOneRegion,
    LostBlobs,
    BlobsInBucket,
    BytesInBucket,
    WaitingBlobs,
    WaitingBytes,
    Jobs(&'static str),
    /// 1 while the job with this name fails. Sorted last, because there can be many.
    FailedJob(String),
}

/// Subtotals of a state, or the difference between those of two states. None of them is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtotals(BTreeMap<SubtotalKey, i64>);

impl Subtotals {
    /// Computes the subtotals of a whole state. Reads all copies and jobs, and the blobs with too few copies.
    pub fn of_state<V: View>(view: &V) -> StateResult<Self, V> {
        let mut subtotals = Self::default();
        for prefix in prefixes(layout::bucket(view)?.is_some()) {
            try_scan(
                |visit| view.scan(prefix, &key::prefix_end(prefix), visit),
                |key, value| {
                    if let Some(digest) = listed_blob(key) {
                        subtotals.add_if_lost(view, &digest, 1)?;
                    }
                    subtotals.add_row(Row::new(prefix, key, value), 1).map(ControlFlow::Continue)
                },
            )?;
        }
        Ok(subtotals)
    }

    /// Returns the difference that the staged changes make.
    pub fn of_changes<V: View>(staged: &StagedView<V>) -> StateResult<Self, V> {
        let mut difference = Self::default();
        let blobs =
            staged.changes().keys().filter_map(|key| digest_of_blob(key).or_else(|| listed_blob(key)));
        for digest in blobs.collect::<BTreeSet<_>>() {
            difference.add_if_lost(staged.base(), &digest, -1)?;
            difference.add_if_lost(staged, &digest, 1)?;
        }
        let changes = |prefix: &&[u8]| staged.changes().keys().any(|key| key.starts_with(prefix));
        let has_bucket = BUCKET_PREFIXES.iter().any(changes)
            && (changes(&key::BUCKET) || layout::bucket(staged.base())?.is_some());
        for (key, new) in staged.changes() {
            let Some(prefix) = prefixes(has_bucket).find(|prefix| key.starts_with(prefix)) else { continue };
            if let Some(old) = staged.base().get(key).map_err(StateError::View)? {
                difference.add_row(Row::new(prefix, key, &old), -1)?;
            }
            if let Some(new) = new {
                difference.add_row(Row::new(prefix, key, new), 1)?;
            }
        }
        Ok(difference)
    }

    pub fn add(&mut self, difference: Self) {
        difference.0.into_iter().for_each(|(subtotal, amount)| self.add_to(subtotal, amount));
    }

    /// Returns the totals of the state that these subtotals belong to.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for (subtotal, count) in &self.0 {
            let count = u64::try_from(*count).unwrap_or_default();
            match subtotal {
                SubtotalKey::Copies(node) => _ = totals.copies.insert(*node, count),
                SubtotalKey::BlobsWithTooFewCopies => totals.blobs_with_too_few_copies = count,
                SubtotalKey::BlobsInOneRegion => totals.blobs_in_one_region = count,
                SubtotalKey::LostBlobs => totals.lost_blobs = count,
                SubtotalKey::BlobsInBucket => totals.in_bucket.blobs = count,
                SubtotalKey::BytesInBucket => totals.in_bucket.bytes = count,
                SubtotalKey::WaitingBlobs => totals.waiting_for_bucket.blobs = count,
                SubtotalKey::WaitingBytes => totals.waiting_for_bucket.bytes = count,
                SubtotalKey::Jobs(kind) => _ = totals.jobs.insert(*kind, count),
                SubtotalKey::FailedJob(_) if totals.failed_jobs.len() == MAX_FAILED_JOBS => break,
                SubtotalKey::FailedJob(name) => totals.failed_jobs.push(name.clone()),
            }
        }
        totals
    }

    /// Adds `amount` to each subtotal that counts the row.
    fn add_row<E: Error>(&mut self, row: Row<'_>, amount: i64) -> Result<(), StateError<E>> {
        match &row.key[..1] {
            key::COPIES => {
                let node = row.id.first_chunk().and_then(|node| NodeId::new(u64::from_be_bytes(*node)));
                self.add_to(SubtotalKey::Copies(row.check(node)?), amount);
            }
            key::TOO_FEW_COPIES => self.add_to(SubtotalKey::BlobsWithTooFewCopies, amount),
            key::IN_ONE_REGION => self.add_to(SubtotalKey::BlobsInOneRegion, amount),
            key::BLOBS => {
                let record: BlobRecord = row.record()?;
                if record.copies.is_in_bucket() {
                    self.add_to(SubtotalKey::BlobsInBucket, amount);
                    self.add_to(SubtotalKey::BytesInBucket, amount * record.size.cast_signed());
                }
            }
            key::WAITING_BLOBS => {
                let size = row.check(row.value.try_into().ok().map(i64::from_be_bytes))?;
                self.add_to(SubtotalKey::WaitingBlobs, amount);
                self.add_to(SubtotalKey::WaitingBytes, amount * size);
            }
            key::JOBS => {
                let job = job::parse(row.id)?;
                self.add_to(SubtotalKey::Jobs(job.kind()), amount);
                if row.record::<JobRecord, E>()?.failures > 0 {
                    self.add_to(SubtotalKey::FailedJob(job.to_string()), amount);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// A blob counts as lost only while `copies::without_copies` lists it, so that operators can find it.
    fn add_if_lost<V: View>(&mut self, view: &V, digest: &Digest, amount: i64) -> StateResult<(), V> {
        let is_listed = view.get(&key::too_few_copies(digest)).map_err(StateError::View)?.is_some();
        if is_listed && blob::blob(view, digest)?.is_some_and(|record| record.is_lost()) {
            self.add_to(SubtotalKey::LostBlobs, amount);
        }
        Ok(())
    }

    fn add_to(&mut self, subtotal: SubtotalKey, amount: i64) {
        match self.0.entry(subtotal) {
            _ if amount == 0 => {}
            Entry::Vacant(entry) => _ = entry.insert(amount),
            Entry::Occupied(entry) if entry.get() + amount == 0 => _ = entry.remove(),
            Entry::Occupied(mut entry) => *entry.get_mut() += amount,
        }
    }
}

/// Returns the blob that a key lists as having too few copies, or `None` for other keys.
fn listed_blob(key: &[u8]) -> Option<Digest> {
    Digest::from_bytes(key.strip_prefix(key::TOO_FEW_COPIES)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Job;
    use crate::state::counting_view::CountingView;
    use crate::view::MemoryView;

    fn lifecycle(number: usize) -> Job {
        format!("lifecycle/000000000001/home/app{number:04}").parse().unwrap()
    }

    fn state_with_failed_jobs(count: usize) -> MemoryView {
        let (mut view, failed) = (MemoryView::default(), JobRecord { failures: 1, ..JobRecord::default() });
        (0..count).for_each(|number| job::put(&mut view, &lifecycle(number), &failed, &failed));
        view
    }

    #[test]
    fn jobs_are_counted_by_kind_and_the_first_failed_ones_are_named() {
        let view = state_with_failed_jobs(30);
        let mut subtotals = Subtotals::of_state(&view).unwrap();
        let mut staged = StagedView::new(&view);
        let passed = JobRecord::default();
        job::put(&mut staged, &lifecycle(0), &passed, &passed);
        job::put(&mut staged, &Job::Collection, &passed, &passed);
        job::delete(&mut staged, &lifecycle(1)).unwrap();
        subtotals.add(Subtotals::of_changes(&staged).unwrap());
        assert_eq!(subtotals, Subtotals::of_state(&staged).unwrap());
        let totals = subtotals.totals();
        assert_eq!(totals.jobs, BTreeMap::from([("collection", 1), ("lifecycle", 29)]));
        let first: Vec<String> = (2..22).map(|number| lifecycle(number).to_string()).collect();
        assert_eq!(totals.failed_jobs, first);
    }

    #[test]
    fn a_change_reads_only_its_own_row() {
        let view = CountingView::new(state_with_failed_jobs(1000));
        let mut staged = StagedView::new(&view);
        job::put(&mut staged, &lifecycle(7), &JobRecord::default(), &JobRecord::default());
        Subtotals::of_changes(&staged).unwrap();
        assert_eq!(view.take_rows(), 1);
    }
}
