//! The janitor: removes idle uploads, and files that no record names.
//!
//! A file without a record belongs to an upload that crashed or is about to commit, or to a dropped generation. The
//! janitor notes the log time at which it first saw the file. It deletes the file once an applied entry is later than
//! that by more than the staging time: the deadline of any commit that could still name the file has then passed. If a
//! record cannot be read, the file stays. Files in the outbox of an edge stay too.

use std::collections::HashMap;
use std::time::Duration;

use blobs::{BlobStore, Shard, StoredFile};
use cluster::Metadata;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::telemetry::log::error_chain;
use store::outbox::Outbox;
use store::{RegistryError, STAGING_MS, Store};

/// Time after which an upload that no client continues is removed.
const UPLOAD_IDLE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Time between checks of the uploads.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// One in this many upload checks also scans all files.
const FILE_SCAN_EVERY: u32 = 60;
/// Maximum number of remembered files without a record. Further ones wait for the next scan.
const MAX_REMEMBERED: usize = 100_000;

pub struct Janitor {
    node: NodeId,
    metadata: Metadata,
    blobs: BlobStore,
    outbox: Option<Outbox>,
    /// Files without a record, and the log time at which each was first seen.
    orphans: HashMap<(Digest, UploadId), u64>,
    round: u32,
}

impl PeriodicTask for Janitor {
    const NAME: &'static str = "janitor";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        // Log time advances with entries only. Commits and leases need it to be roughly right. It is enough if the
        // leader advances it.
        let is_leader = self.metadata.leader() == Some(self.node);
        if is_leader && let Err(error) = self.metadata.tick().await {
            tracing::warn!(reason = %error_chain(&error), "cannot advance the log time");
        }
        let expired = self.blobs.expire_uploads(UPLOAD_IDLE_TIMEOUT);
        match self.blobs.expire_incoming(UPLOAD_IDLE_TIMEOUT).await {
            Ok(0) => {}
            Ok(expired) => tracing::info!(expired, "idle incoming copies removed"),
            Err(error) => tracing::warn!(reason = %error_chain(&error), "cannot check incoming copies"),
        }
        if expired > 0 {
            tracing::info!(expired, "idle uploads removed");
        }
        let round = self.round;
        self.round = round.wrapping_add(1);
        match round % FILE_SCAN_EVERY {
            0 => Ok(self.scan_files().await?),
            _ => Ok(self.check_orphans().await?),
        }
    }
}

impl Janitor {
    pub fn new(node: NodeId, store: &Store) -> Self {
        let (metadata, blobs) = (store.metadata().clone(), store.blobs().clone());
        Self { node, metadata, blobs, outbox: store.outbox().cloned(), orphans: HashMap::new(), round: 0 }
    }

    async fn scan_files(&mut self) -> Result<(), RegistryError> {
        let mut orphans = HashMap::new();
        for shard in Shard::all() {
            let files = self.blobs.files_in(shard).await?;
            // Reads the log time after the listing: each listed file was staged before `now`, so the deadline of its
            // commit is at most `now` plus the staging time.
            let now = self.metadata.applied_log_time()?;
            for StoredFile { digest, generation, .. } in files {
                let first_seen = self.orphans.get(&(digest, generation)).map_or(now, |seen| now.min(*seen));
                if self.is_still_orphan(&digest, generation, first_seen, now).await?
                    && orphans.len() < MAX_REMEMBERED
                {
                    orphans.insert((digest, generation), first_seen);
                }
            }
        }
        self.orphans = orphans;
        self.delete_quarantined().await
    }

    /// Deletes quarantined copies that no record names any more, and those that this node need not keep because other
    /// nodes have the blob. The last copies of a blob stay, so that parts of it can be saved by hand.
    async fn delete_quarantined(&self) -> Result<(), RegistryError> {
        for (digest, generation) in self.blobs.damaged() {
            if self.is_in_outbox(&digest, generation) {
                continue;
            }
            let record = state::blob::blob(&self.metadata.read_local()?, &digest)?;
            let is_needed = |record: &BlobRecord| {
                record.generation == generation
                    && (record.copies.are_all_lost() || record.copies.is_on(self.node))
            };
            if !record.as_ref().is_some_and(is_needed) {
                // A good copy may have replaced the damaged one since the record was read.
                self.blobs.forget_damage(&digest, generation).await?;
            }
        }
        Ok(())
    }

    /// Deletes files that had no record at the last scan, once their staging time is over.
    async fn check_orphans(&mut self) -> Result<(), RegistryError> {
        let now = self.metadata.applied_log_time()?;
        for ((digest, generation), first_seen) in self.orphans.clone() {
            if is_staging_over(first_seen, now)
                && !self.is_still_orphan(&digest, generation, first_seen, now).await?
            {
                self.orphans.remove(&(digest, generation));
            }
        }
        Ok(())
    }

    fn is_in_outbox(&self, digest: &Digest, generation: UploadId) -> bool {
        self.outbox.as_ref().is_some_and(|outbox| outbox.has_copy(digest, generation))
    }

    /// Checks a file that had no record at log time `first_seen`. Deletes it if its staging time is over. Returns
    /// whether it still has no record and stays.
    async fn is_still_orphan(
        &self,
        digest: &Digest,
        generation: UploadId,
        first_seen: u64,
        now: u64,
    ) -> Result<bool, RegistryError> {
        let record = state::blob::blob(&self.metadata.read_local()?, digest)?;
        if self.is_in_outbox(digest, generation)
            || record.is_some_and(|record| record.generation == generation)
        {
            return Ok(false);
        }
        if !is_staging_over(first_seen, now) {
            return Ok(true);
        }
        self.blobs.remove(digest, generation).await?;
        tracing::info!(%digest, %generation, "file without a record removed");
        Ok(false)
    }
}

/// Returns whether all uploads that began before log time `first_seen` can no longer be committed.
fn is_staging_over(first_seen: u64, now: u64) -> bool {
    now > first_seen.saturating_add(STAGING_MS)
}
