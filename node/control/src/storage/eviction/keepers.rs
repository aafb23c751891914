//! Finds and asks the node that keeps a blob while the bucket is in doubt, so that a full disk can evict its own copy.
//!
//! A record may name a node that is down or has lost the file. It names no copy that came from the bucket, until this
//! module records one.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use blobs::BlobCopy;
use cluster_core::command::{Command, ConfirmCopies};
use cluster_core::plan::cache::LocalCopy;
use cluster_core::plan::placement::{Candidate, PlacementNodes, homes};
use copies::holdings::HoldingsService;
use copies::service::CopyService;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::NodeId;
use tokio::time::sleep;

/// Maximum number of blobs that one search asks about.
const MAX_BLOBS: usize = 256;
/// Time until a search, or a question that has failed, is repeated.
const REPEAT_TIME: Duration = Duration::from_secs(20);
/// Copies that are recorded at the same time, and the time limit for all of them. A push may be waiting.
const MAX_CONCURRENT_RECORDS: usize = 16;
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Keepers {
    copies: CopyService,
    holdings: HoldingsService,
    /// Blobs for which a keeper was searched.
    searched: Mutex<HashMap<Digest, Instant>>,
    /// Keepers with a blob that they lacked, or with `None` if they did not reply.
    failed: Mutex<HashMap<(NodeId, Option<Digest>), Instant>>,
}

impl Keepers {
    pub(super) fn new(copies: CopyService) -> Self {
        let holdings =
            HoldingsService { holders: copies.fetches.connect().clone(), blobs: copies.blobs.clone() };
        Self { copies, holdings, searched: Mutex::default(), failed: Mutex::default() }
    }

    /// Whether the copy's keeper has lately not confirmed its own.
    pub(super) fn has_failed(&self, copy: &LocalCopy) -> bool {
        let is_recent = |key| self.failed.lock().get(&key).is_some_and(|at| at.elapsed() < REPEAT_TIME);
        copy.keeper()
            .is_some_and(|keeper| is_recent((keeper, None)) || is_recent((keeper, Some(copy.digest))))
    }

    /// Whether the copy's keeper replies that it has the blob.
    pub(super) async fn confirm(&self, copy: &LocalCopy) -> bool {
        let keeper = copy.keeper().filter(|_| !self.has_failed(copy));
        let Some((keeper, record)) = keeper.zip(copy.record.as_ref()) else { return false };
        let reply = self.holdings.held_bytes(&[keeper], &[record.to_copy(copy.digest)]).await.remove(&keeper);
        if reply.as_ref().is_some_and(|bytes| *bytes == [record.size]) {
            return true;
        }
        tracing::debug!(node.id = %keeper, digest = %copy.digest, "a cached copy stays: the other node does not confirm its own");
        let mut failed = self.failed.lock();
        failed.retain(|_, at| at.elapsed() < REPEAT_TIME);
        failed.insert((keeper, reply.map(|_| copy.digest)), Instant::now());
        false
    }

    /// Records other nodes' copies of some blobs without a keeper. The holders share them as homes would.
    pub(super) async fn search(&self, cached: &[LocalCopy], placement: &PlacementNodes) {
        let (blobs, this) = (self.take_next(cached), self.copies.own_receipt().node);
        let nodes: Vec<_> = placement.primary_region.iter().map(|candidate| candidate.node).collect();
        let (held, mut records) = (self.holdings.held_bytes(&nodes, &blobs).await, Vec::new());
        for (index, blob) in blobs.iter().enumerate() {
            let has_it =
                |other: &&Candidate| held.get(&other.node).is_some_and(|bytes| bytes[index] == blob.size);
            let holders: Vec<_> = placement.primary_region.iter().filter(has_it).cloned().collect();
            if let Some(keeper) = homes(&blob.digest, &holders, 1).pop()
                && keeper != this
            {
                records.push(self.record(keeper, *blob));
            }
        }
        stream::iter(records)
            .buffer_unordered(MAX_CONCURRENT_RECORDS)
            .take_until(sleep(RECORD_TIMEOUT))
            .count()
            .await;
    }

    /// Returns the blobs to ask about, those unused for the longest time first.
    fn take_next(&self, cached: &[LocalCopy]) -> Vec<BlobCopy> {
        let mut searched = self.searched.lock();
        searched.retain(|_, at| at.elapsed() < REPEAT_TIME);
        let is_due = |copy: &&LocalCopy| {
            copy.is_bucket_in_doubt && copy.keeper().is_none() && !searched.contains_key(&copy.digest)
        };
        let mut due: Vec<_> = cached.iter().filter(is_due).collect();
        due.sort_by_key(|copy| (copy.is_pinned, copy.last_use_ms));
        due.truncate(MAX_BLOBS);
        searched.extend(due.iter().map(|copy| (copy.digest, Instant::now())));
        due.iter().filter_map(|copy| Some(copy.record.as_ref()?.to_copy(copy.digest))).collect()
    }

    /// After a failure, a later search tries again.
    async fn record(&self, keeper: NodeId, blob: BlobCopy) {
        let Some(receipt) = self.copies.ensure_copy(keeper, &blob).await else { return };
        let BlobCopy { digest, generation, .. } = blob;
        let confirm = ConfirmCopies {
            digest,
            generation,
            added: vec![receipt],
            lost: Vec::new(),
            released: Vec::new(),
        };
        if let Err(error) = self.copies.metadata.propose(Command::ConfirmCopies(confirm)).await {
            tracing::debug!(%digest, reason = %error, "cannot record the copy of another node");
        }
    }
}
