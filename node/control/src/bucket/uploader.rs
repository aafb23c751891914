//! Starts the uploads of those blobs in one queue that are this node's to upload.
//!
//! If nodes disagree on that, two write the same bytes to the same object.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use blobs::BlobCopy;
use cluster_core::plan::bucket::{Hindrance, uploader};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::UploadQueue;
use cluster_core::state;
use copies::bucket::CurrentBucket;
use macros::boxed;
use outgoing::Bucket;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::NodeId;
use runtime::telemetry::log::error_chain;
use store::Store;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::upload::Upload;
use crate::job_run::error::JobError;

const MAX_CONCURRENT_UPLOADS: usize = 16;
const PAGE_SIZE: usize = 256;
/// Pause between two passes over the queue. It grows for each blob that was not this node's to upload.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_PER_SKIPPED_BLOB: Duration = Duration::from_micros(100);
/// Pause while there is no bucket to write to, and after a failure. Also the longest wait for a change of the state.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// Longest time until a blob is tried again: to upload it, and to find the object of a lost one.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
const MAX_SEARCH_DELAY: Duration = Duration::from_secs(24 * 3600);

/// Returns the nodes that should not upload.
pub type HinderedNodes = Arc<dyn Fn() -> BTreeMap<NodeId, Hindrance> + Send + Sync>;

/// A blob, and whether this node has a copy of it.
type Work = (Digest, bool);

pub struct Uploader {
    store: Store,
    queue: UploadQueue,
    hindered: HinderedNodes,
    tasks: JoinSet<(Work, bool)>,
    running: HashSet<Digest>,
    /// End of the last attempt, and the time from there to the next. Emptied when the bucket has a new version.
    retries: HashMap<Work, (Instant, Duration)>,
    version: u64,
    /// Client whose memory the uploads of this queue share.
    client: Option<Bucket>,
    /// Time at which `--rate` allows further bytes.
    paid_until: Arc<Mutex<Instant>>,
}

impl Uploader {
    pub fn new(store: Store, queue: UploadQueue, hindered: HinderedNodes) -> Self {
        let (tasks, running, retries) = Default::default();
        let paid_until = Arc::new(Mutex::new(Instant::now()));
        Self { store, queue, hindered, tasks, running, retries, version: 0, client: None, paid_until }
    }

    /// Runs until `stop`.
    #[boxed]
    pub async fn run(self, stop: CancellationToken) {
        let (mut changes, mut uploader) = (self.store.metadata().changes(), self);
        let passes = async {
            loop {
                let pause = uploader.pass().await.unwrap_or_else(|error| {
                    tracing::debug!(reason = %error_chain(&error), "cannot upload to the bucket");
                    LONG_PAUSE
                });
                sleep(pause).await;
                if uploader.store.copies().bucket().exists() {
                    _ = timeout(LONG_PAUSE, changes.next()).await;
                } else {
                    changes.next().await;
                }
            }
        };
        stop.run_until_cancelled(passes).await;
    }

    /// Starts the uploads of one pass over the queue, and returns the pause after it.
    async fn pass(&mut self) -> Result<Duration, JobError> {
        let current = CurrentBucket::read(&self.store.metadata().read_local()?)?;
        let may_write = current.as_ref().is_some_and(|current| current.is_own);
        let version =
            current.filter(|current| current.record.is_active()).map_or(0, |current| current.record.version);
        if version != self.version {
            // The confirmations of running uploads would be ignored.
            *self = Self { version, ..Self::new(self.store.clone(), self.queue, self.hindered.clone()) };
        }
        if version == 0 || !self.finish_uploads(usize::MAX).await {
            return Ok(LONG_PAUSE);
        }
        self.retries.retain(|_, (ended, delay)| ended.elapsed() < *delay * 2 + MAX_RETRY_DELAY);
        let (mut after, mut pause) = (None, MIN_PAUSE);
        loop {
            let page = state::bucket::waiting(
                &self.store.metadata().read_local()?,
                self.queue,
                after.as_ref(),
                PAGE_SIZE,
            )?;
            let mut own = self.own_blobs(&page.items)?;
            // A restored cluster only looks for the objects of lost blobs.
            own.retain(|(_, is_here)| may_write || !is_here);
            pause += PAUSE_PER_SKIPPED_BLOB * (page.items.len() - own.len()) as u32;
            for (copy, is_here) in own {
                if !self.finish_uploads(MAX_CONCURRENT_UPLOADS - 1).await
                    || !self.start(copy, is_here).await?
                {
                    return Ok(LONG_PAUSE);
                }
            }
            after = page.items.last().copied();
            if !page.more {
                return Ok(pause);
            }
            tokio::task::yield_now().await;
        }
    }

    fn own_blobs(&self, digests: &[Digest]) -> Result<Vec<(BlobCopy, bool)>, JobError> {
        let mut own = Vec::new();
        if digests.is_empty() {
            return Ok(own);
        }
        let (reader, this) = (self.store.metadata().read_local()?, self.store.copies().own_receipt().node);
        let (placement, hindered) = (PlacementNodes::read(&reader)?, (self.hindered)());
        for digest in digests.iter().filter(|digest| !self.running.contains(digest)) {
            let Some(record) = state::blob::blob(&reader, digest)? else { continue };
            let is_here = record.copies.is_on(this);
            let is_due =
                self.retries.get(&(*digest, is_here)).is_none_or(|(ended, delay)| ended.elapsed() >= *delay);
            if is_due
                && !record.copies.is_in_bucket()
                && uploader(digest, &record, &placement, &hindered) == Some(this)
            {
                own.push((record.to_copy(*digest), is_here));
            }
        }
        Ok(own)
    }

    /// Waits until at most `limit` uploads run. Returns false if one has failed, or the bucket was changed.
    async fn finish_uploads(&mut self, limit: usize) -> bool {
        let mut may_go_on = true;
        loop {
            let ended = match self.tasks.len() > limit {
                true => timeout(LONG_PAUSE, self.tasks.join_next()).await,
                false => Ok(self.tasks.try_join_next()),
            };
            let (work @ (digest, is_here), has_succeeded) = match ended {
                Ok(Some(Ok(result))) => result,
                Ok(Some(Err(error))) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Ok(_) => return may_go_on,
                Err(_) if self.is_current() => continue,
                Err(_) => return false,
            };
            self.running.remove(&digest);
            let delay = self.retries.remove(&work).map_or(LONG_PAUSE, |(_, delay)| delay * 2);
            if !has_succeeded {
                let max = if is_here { MAX_RETRY_DELAY } else { MAX_SEARCH_DELAY };
                self.retries.insert(work, (Instant::now(), delay.min(max)));
                may_go_on &= !is_here;
            }
        }
    }

    fn is_current(&self) -> bool {
        let record =
            self.store.metadata().read_local().ok().and_then(|reader| state::bucket::bucket(&reader).ok()?);
        record.is_some_and(|record| record.is_active() && record.version == self.version)
    }

    /// Returns false if the bucket was changed.
    async fn start(&mut self, copy: BlobCopy, is_here: bool) -> Result<bool, JobError> {
        let mut bucket = self.store.copies().bucket().clone().connect().await?;
        if !self.is_current() {
            return Ok(false);
        }
        bucket.check_owner().await?;
        bucket.client = bucket.client.with_memory_of(self.client.as_ref());
        self.client = Some(bucket.client.clone());
        let is_existing = self.queue == UploadQueue::Existing;
        let upload = Upload {
            store: self.store.clone(),
            rate: bucket
                .current
                .stored
                .settings
                .rate
                .filter(|_| is_existing)
                .map(|rate| (rate, self.paid_until.clone())),
            may_exist: is_existing || self.retries.contains_key(&(copy.digest, is_here)),
            bucket,
            copy,
        };
        self.running.insert(copy.digest);
        self.tasks.spawn(async move { ((copy.digest, is_here), upload.run(is_here).await) });
        Ok(true)
    }
}
