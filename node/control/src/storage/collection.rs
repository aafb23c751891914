//! Garbage collection: removes links to blobs that no manifest needs, and drops blobs without links.
//!
//! The job locks nothing. It finds unused content in a past state, and each command is checked again when it is
//! applied. Each node deletes its files after it has applied the drop (`dropped_files`).
//!
//! # When a blob is dropped
//!
//! A layer is needed from its upload, mount or `HEAD` until the manifest of the same push names it. A slow push of many
//! layers may take a day, and its uploads may be resumed. So the blob keeps its link for that time, which is its lease
//! (`state::blob::LEASE_MS`). If an image is deleted after its leases have ended, the next run frees its space.
//! Removing the last link starts no further lease: without a link, no client learns that the blob exists, so no push
//! can depend on it. The blob only stays until its upload can no longer be committed.
//!
//! An urgent run (`early`) also drops blobs before their leases end, if no push can need them.

mod early;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use blobs::BlobCopy;
use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state::collection::{
    SweepStep, UnusedLink, expired_repositories, expired_trash, unused_blobs, unused_links,
};
use cluster_core::state::rewind::MIN_REWIND_MS;
use cluster_core::state::{self, StateResult};
use copies::holdings::HoldingsService;
use gates::scan::layer::{delete_layer_inventory, is_layer_scanned};
use proto::digest::Digest;
use proto::upload::UploadId;
use runtime::wall_clock::now_ms;
use store::{Store, propose_all};

use crate::job_run::clock::SteadyClock;
use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};

/// Idle time after each batch, as a multiple of the time that the batch took. Pushes share the log and the disks.
pub(crate) const IDLE_FACTOR: u32 = 3;
/// Commands proposed together. A push that arrives in between waits for all of them.
const BATCH_SIZE: usize = 32;
/// Rows read from the state at once.
const PAGE_SIZE: usize = 10_000;

/// Finds unused content. Takes the state, the key to continue from, the number of rows and the time.
type Find<T> = fn(&StateReader, Option<Vec<u8>>, usize, u64) -> StateResult<SweepStep<T>, StateReader>;

/// One run of the garbage collection.
pub(crate) struct GarbageCollection<'a> {
    pub(crate) store: &'a Store,
    pub(crate) holdings: &'a HoldingsService,
    /// Second clock that must confirm the end of a lease. `None`: a person started the run, and vouches for the clocks.
    pub(crate) clock: Option<SteadyClock>,
    pub(crate) progress: &'a JobProgress,
}

fn release_link(link: &UnusedLink) -> Command {
    let UnusedLink { repository, digest, lease_until_ms } = link.clone();
    ImageCommand::ReleaseLink { repository, digest, lease_until_ms }.into()
}

impl GarbageCollection<'_> {
    pub(crate) async fn run(&self, is_urgent: bool) -> Result<JobResult, JobError> {
        // Even the person who starts a run may not know of this.
        let is_time_ahead = self.store.clock().now_ms() > now_ms() + MIN_REWIND_MS;
        // The order matters: each step leaves more unused content for the next one.
        let images = if is_time_ahead { 0 } else { self.empty_trash().await? };
        let mut links = self.unlink().await?;
        let mut note = String::new();
        if is_urgent {
            let released;
            (released, note) = self.release_early().await?;
            links += released;
        }
        let dropped = self.drop_blobs().await?;
        if is_urgent {
            note += &self.wait_for_files(&dropped).await?;
        }
        if is_time_ahead {
            note += "; the trash stays while the cluster's time is ahead: see `shoal time show`";
        }
        let [blobs, bytes] =
            [&self.progress.done, &self.progress.freed_bytes].map(|count| count.load(Relaxed));
        Ok(JobResult::complete(format!(
            "{blobs} blobs of {} dropped, {links} links removed, {images} images out of the trash{note}",
            proto::size::format(bytes)
        )))
    }

    /// Removes expired images and repositories from the trash, and returns the number of those images.
    async fn empty_trash(&self) -> Result<u64, JobError> {
        let mut from = None;
        loop {
            let page = self.read_page(expired_repositories, from)?;
            for (id, created_ms) in page.unused {
                store::repository_steps::drop_deleted(self.store, &id, created_ms).await?;
            }
            from = page.next;
            if from.is_none() {
                break;
            }
        }
        let mut images = 0;
        let delete = |(repository, digest): &(RepositoryId, Digest)| {
            ImageCommand::DeleteExpiredTrash { repository: repository.clone(), digest: *digest }.into()
        };
        self.sweep(expired_trash, delete, |_, response| images += u64::from(response == Response::Dropped))
            .await?;
        Ok(images)
    }

    /// Removes unused links whose leases have ended, and returns their number.
    async fn unlink(&self) -> Result<u64, JobError> {
        let mut links = 0;
        self.sweep(unused_links, release_link, |_, response| {
            links += u64::from(response == Response::Unlinked)
        })
        .await?;
        Ok(links)
    }

    /// Drops blobs without links, and returns them.
    async fn drop_blobs(&self) -> Result<Vec<BlobCopy>, JobError> {
        let drop = |(digest, generation, _): &(Digest, UploadId, u64)| Command::DropBlob {
            digest: *digest,
            generation: *generation,
        };
        let total = self.count_unused_blobs()?;
        if total == 0 {
            return Ok(Vec::new());
        }
        self.progress.total.store(total, Relaxed);
        let (mut dropped, mut scanned_layers) = (Vec::new(), Vec::new());
        self.sweep(unused_blobs, drop, |(digest, generation, size), response| {
            if response == Response::Dropped {
                self.progress.done.fetch_add(1, Relaxed);
                self.progress.freed_bytes.fetch_add(*size, Relaxed);
                scanned_layers.extend(is_layer_scanned(self.store, digest).then_some(*digest));
                early::record_dropped(&mut dropped, (*digest, *generation, *size));
            }
        })
        .await?;
        for layer in scanned_layers {
            delete_layer_inventory(self.store, &layer).await?;
        }
        Ok(dropped)
    }

    /// Counts the blobs that can be dropped, so that the job can report its progress.
    fn count_unused_blobs(&self) -> Result<u64, JobError> {
        let (mut from, mut count) = (None, 0);
        loop {
            let page = self.read_page(unused_blobs, from)?;
            count += page.unused.len() as u64;
            match page.next {
                None => return Ok(count),
                next => from = next,
            }
        }
    }

    /// Returns the unused content among the next rows after `from`.
    fn read_page<T>(&self, find: Find<T>, from: Option<Vec<u8>>) -> Result<SweepStep<T>, JobError> {
        let reader = self.store.metadata().read_local()?;
        let log_ms = state::log_time(&reader)?;
        let now_ms = self.clock.map_or(log_ms, |clock| clock.now_ms().min(log_ms));
        Ok(tokio::task::block_in_place(|| find(&reader, from, PAGE_SIZE, now_ms))?)
    }

    /// Proposes `command` for everything that `find` returns, in batches, and calls `on_response` with each response.
    async fn sweep<T>(
        &self,
        find: Find<T>,
        command: impl Fn(&T) -> Command,
        mut on_response: impl FnMut(&T, Response),
    ) -> Result<(), JobError> {
        let metadata = self.store.metadata();
        let mut from = None;
        loop {
            let page = self.read_page(find, from)?;
            for batch in page.unused.chunks(BATCH_SIZE) {
                let batch_started = Instant::now();
                let responses = propose_all(metadata, batch.iter().map(&command)).await?;
                batch.iter().zip(responses).for_each(|(unused, response)| on_response(unused, response));
                tokio::time::sleep(batch_started.elapsed() * IDLE_FACTOR).await;
            }
            match page.next {
                None => return Ok(()),
                next => from = next,
            }
        }
    }
}
