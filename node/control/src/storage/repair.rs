//! Repair: makes sure that every blob has its copies. In most rounds, a node checks the blobs with too few copies.
//! Less often it checks its own copies, and after a change of the layout it checks all blobs, unless it is an edge. It
//! then does what the plan requires of it: fetches or confirms a copy, reports a lost one, or deletes one that is no
//! longer needed. Missing or damaged copies are handled at once.
//!
//! The job can run on many nodes at once and stop at any point, because the next check finds what was not confirmed.

mod schedule;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use blobs::BlobCopy;
use cluster::Metadata;
use cluster_core::command::{Command, ConfirmCopies, Response};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::plan::repair::{self, Action, Limits, Reason, RepairInput, Step};
use cluster_core::record::{BlobRecord, NodeKind, NodeState, REPLICAS};
use cluster_core::state::{self, Page};
use copies::bucket::CurrentBucket;
use copies::service::CopyService;
use futures::StreamExt as _;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use runtime::telemetry::log::error_chain;
use store::RegistryError;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::schedule::{BlobSet, CheckResult, Role, Schedule};
use super::bucket_copy::check_object;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Blobs read from the state at once.
const PAGE_SIZE: usize = 256;
/// Blobs fetched in parallel.
const MAX_CONCURRENT_STEPS: usize = 4;
/// Longest time for which one check lets the copies of pushes go first.
const MAX_WAIT_FOR_PUSHES: Duration = Duration::from_secs(60);
/// Limits of the plan for one page.
const LIMITS: Limits = Limits { fetches: PAGE_SIZE, bytes: u64::MAX, commands: 2 * PAGE_SIZE };

/// Blobs, and the digest of the last one if more follow.
type BlobPage = (Vec<(Digest, BlobRecord)>, Option<Digest>);

pub struct Repair {
    pub metadata: Metadata,
    pub copies: CopyService,
    /// Bytes of blobs copied to this node because they must survive the loss of a region.
    pub region_loss_bytes: Arc<AtomicU64>,
}

impl Repair {
    /// Runs until `stop`. Cancel-safe.
    #[boxed]
    pub async fn run(self, stop: CancellationToken) {
        let mut schedule = Schedule::default();
        loop {
            let sets = tokio::select! {
                () = stop.cancelled() => return,
                // First reports the lost copies to the cluster, then creates the missing ones.
                () = self.copies.blobs.damage_found() => vec![BlobSet::Damaged, BlobSet::TooFewCopies],
                () = tokio::time::sleep(POLL_INTERVAL) => schedule.next_round(self.role(), self.layout_version()),
            };
            for set in sets {
                match stop.run_until_cancelled(self.check_blobs(set)).await {
                    None => return,
                    Some(Err(error)) => tracing::warn!(reason = %error_chain(&error), "cannot repair copies"),
                    Some(Ok(result)) => schedule.record(set, result),
                }
            }
        }
    }

    /// Returns the version of the layout, which rises when the homes of blobs may have changed.
    fn layout_version(&self) -> Option<u64> {
        let layout = state::node::layout(&self.metadata.read_local().ok()?).ok()?;
        layout.map(|layout| layout.version)
    }

    fn role(&self) -> Role {
        let own = self.copies.own_receipt().node;
        let record =
            self.metadata.read_local().ok().and_then(|reader| state::node::node(&reader, own).ok()?);
        match record {
            Some(record) if record.state == NodeState::Draining => Role::Draining,
            Some(record) if record.kind == NodeKind::Edge => Role::Edge,
            _ => Role::Home,
        }
    }

    /// Checks a set of blobs once, and carries out the steps that they need.
    async fn check_blobs(&self, set: BlobSet) -> Result<CheckResult, RegistryError> {
        let (mut after, mut result, mut successful) = (None, CheckResult::default(), 0);
        let deadline = Instant::now() + MAX_WAIT_FOR_PUSHES;
        loop {
            let (blobs, next) = self.page(set, after.as_ref())?;
            let steps = self.plan(&blobs).await?;
            result.blobs += blobs.len();
            result.steps += steps.len();
            let steps = futures::stream::iter(steps.into_iter().map(|step| self.run_step(step, deadline)));
            let mut steps = steps.buffer_unordered(MAX_CONCURRENT_STEPS);
            while let Some(is_successful) = steps.next().await {
                successful += usize::from(is_successful);
            }
            after = next;
            if after.is_none() {
                break;
            }
        }
        if successful > 0 {
            tracing::info!(steps = successful, "copies repaired");
        }
        Ok(result)
    }

    /// Returns the next blobs of a set, and the position of the next page.
    fn page(&self, set: BlobSet, after: Option<&Digest>) -> Result<BlobPage, RegistryError> {
        let reader = self.metadata.read_local()?;
        let page = match set {
            BlobSet::All => {
                let page = state::blob::blobs(&reader, after, PAGE_SIZE)?;
                let next = page.more.then(|| page.items.last().map(|(digest, _)| *digest)).flatten();
                return Ok((page.items, next));
            }
            BlobSet::TooFewCopies => state::copies::too_few_copies(&reader, after, PAGE_SIZE)?,
            BlobSet::InOneRegion => {
                let (node, nodes) = (self.copies.own_receipt().node, PlacementNodes::read(&reader)?);
                // With a bucket, the missing copy may also be that in the primary region.
                if !nodes.has_active_bucket()
                    && !nodes.other_regions.values().flatten().any(|candidate| candidate.node == node)
                {
                    return Ok((Vec::new(), None));
                }
                state::copies::in_one_region(&reader, after, PAGE_SIZE)?
            }
            BlobSet::Own => {
                state::copies::copies_on_node(&reader, self.copies.own_receipt().node, after, PAGE_SIZE)?
            }
            BlobSet::Damaged => {
                let damaged: BTreeSet<Digest> =
                    self.copies.blobs.damaged().into_iter().map(|(digest, _)| digest).collect();
                let rest = damaged.into_iter().filter(|digest| after.is_none_or(|after| digest > after));
                let mut items: Vec<Digest> = rest.take(PAGE_SIZE + 1).collect();
                let more = items.len() > PAGE_SIZE;
                items.truncate(PAGE_SIZE);
                Page { items, more }
            }
        };
        let next = page.more.then(|| page.items.last().copied()).flatten();
        let mut blobs = Vec::new();
        for digest in page.items {
            blobs.extend(state::blob::blob(&reader, &digest)?.map(|record| (digest, record)));
        }
        Ok((blobs, next))
    }

    async fn plan(&self, blobs: &[(Digest, BlobRecord)]) -> Result<Vec<Step>, RegistryError> {
        let copies: Vec<_> = blobs.iter().map(|(digest, record)| (*digest, record.generation)).collect();
        let files = self.copies.blobs.existing_copies(&copies).await?;
        let (placement, now_ms) = {
            let reader = self.metadata.read_local()?;
            (PlacementNodes::read(&reader)?, state::log_time(&reader)?)
        };
        let reachable: BTreeSet<NodeId> = self.copies.address_book.nodes();
        let node = self.copies.own_receipt().node;
        let input =
            RepairInput { node, placement: &placement, reachable: &reachable, now_ms, blobs, files: &files };
        let mut plan = repair::plan_repair(&input, LIMITS);
        if placement.has_active_bucket() && !plan.steps.is_empty() {
            plan.limit_copies_of_bucket(&input, self.room_for_bucket().await?);
        }
        if let Some(example) = plan.without_source.first() {
            let count = plan.without_source.len();
            tracing::warn!(count, %example, "some blobs have no reachable copy");
        }
        Ok(plan.steps)
    }

    /// A restored cluster that only reads its bucket may be a rehearsal, and downloads only what is pulled.
    async fn room_for_bucket(&self) -> Result<u64, RegistryError> {
        let is_own = CurrentBucket::read(&self.metadata.read_local()?)?.is_some_and(|bucket| bucket.is_own);
        let (space, available) =
            (self.copies.blobs.volume_space().await?, self.copies.blobs.available_bytes().await?);
        let bucket_bytes = self.metadata.totals()?.in_bucket.bytes;
        Ok(if is_own { repair::room_for_bucket(space.size, available, bucket_bytes) } else { 0 })
    }

    /// Carries out one step. Returns true if it changed something. Until `deadline`, a fetch makes way for pushes.
    async fn run_step(&self, step: Step, deadline: Instant) -> bool {
        let Step { digest, generation, action, reason } = step;
        let own = self.copies.own_receipt();
        let (added, lost) = match action {
            Action::Fetch { size, pieces_root, .. } => {
                let copy = BlobCopy { digest, size, generation, pieces_root };
                self.copies.pushes.make_way(deadline).await;
                if let Err(error) = self.copies.fetch(&copy, bytes::Bytes::new()).await {
                    let why = error_chain(&error);
                    tracing::warn!(%digest, %reason, why, "cannot copy a blob to this node");
                    return false;
                }
                if reason == Reason::SecondRegionHome {
                    self.region_loss_bytes.fetch_add(size, Ordering::Relaxed);
                }
                (vec![own], Vec::new())
            }
            Action::Confirm => (vec![own], Vec::new()),
            Action::ReportLost => {
                tracing::warn!(%digest, %reason, "copy reported as lost");
                (Vec::new(), vec![own.node])
            }
            Action::Release { to } => return self.release_copy(digest, generation, &to).await,
        };
        let confirm = ConfirmCopies { digest, generation, added, lost, released: Vec::new() };
        match self.metadata.propose(Command::ConfirmCopies(confirm)).await {
            Ok(Response::CopiesConfirmed { copies }) if copies.are_all_lost() => {
                tracing::error!(
                    %digest,
                    "no good copy of the blob is left: pulls of it return 503 until it is pushed again"
                );
                true
            }
            result => result.is_ok(),
        }
    }

    /// Deletes the copy of this node if every home has a copy. Asks the homes first, because the blob's record does not
    /// show that a disk was lost. Deletes the file only after this node has applied the entry that releases the copy.
    async fn release_copy(&self, digest: Digest, generation: UploadId, homes: &[NodeId]) -> bool {
        let Ok(Some(record)) = self.record(&digest) else { return false };
        let (copy, bucket) = (BlobCopy { generation, ..record.to_copy(digest) }, self.copies.bucket());
        // Another node would begin the running upload anew.
        if bucket.uses.is_held(&digest) {
            return false;
        }
        if record.copies.is_in_bucket()
            && homes.len() < REPLICAS as usize
            && check_object(bucket, copy).await.is_err()
        {
            return false;
        }
        for home in homes {
            if self.copies.ensure_copy(*home, &copy).await.is_none() {
                return false;
            }
        }
        let own = self.copies.own_receipt().node;
        let released = vec![own];
        let confirm = ConfirmCopies { digest, generation, added: Vec::new(), lost: Vec::new(), released };
        if self.metadata.propose(Command::ConfirmCopies(confirm)).await.is_err() {
            return false;
        }
        let is_current = self.metadata.read().await.is_ok();
        let is_still_holder =
            |record: &BlobRecord| record.generation == generation && record.copies.is_on(own);
        match self.record(&digest) {
            Ok(record) if is_current && !record.as_ref().is_some_and(is_still_holder) => {
                self.copies.blobs.remove(&digest, generation).await.is_ok()
            }
            _ => false,
        }
    }

    fn record(&self, digest: &Digest) -> Result<Option<BlobRecord>, RegistryError> {
        Ok(state::blob::blob(&self.metadata.read_local()?, digest)?)
    }
}
