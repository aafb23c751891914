//! Scrub: regularly reads every stored copy from the disk, so that damage is found while other nodes still have the
//! blob. A damaged copy is quarantined, which starts the repair.
//!
//! One pass reads all copies in the order of their names, at a limited rate. The next pass begins a week after the
//! start of the last one. The position is saved in a file, so that a restart continues there. If that file is lost or
//! invalid, the pass starts again. An operator can request an immediate pass, which has no rate limit.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use blobs::{BlobCopy, BlobError, BlobStore, Shard, StoredFile};
use cluster::Metadata;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use macros::boxed;
use parking_lot::Mutex;
use proto::digest::Digest;
use runtime::telemetry::log::error_chain;
use runtime::wall_clock::now_ms;
use serde::{Deserialize, Serialize};
use store::RegistryError;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time from the start of one pass to the start of the next, in milliseconds.
const PASS_INTERVAL_MS: u64 = 7 * 24 * 3600 * 1000;
/// Time between checks whether a pass is due.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum number of bytes that the rate limit charges for a copy, because even a small file costs a disk seek.
const MIN_COPY_COST: u64 = 64 << 10;
/// Delay with which a timer still counts as on time. Such a delay does not postpone the next step.
const TIMER_DELAY: Duration = Duration::from_millis(2);

/// Position of the current pass, and results of the last one. The times are those of the wall clock, which is precise
/// enough to start a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubPosition {
    pub passes: u64,
    /// Start of the current or last pass.
    pub began_ms: u64,
    /// End of the last pass.
    pub ended_ms: Option<u64>,
    pub is_running: bool,
    /// Whether the current pass has no rate limit.
    pub is_urgent: bool,
    /// Bytes that the current or last pass has checked.
    pub checked_bytes: u64,
    /// Damaged copies that the current or last pass has found.
    pub found: u64,
    /// Number of completed shards.
    shards: usize,
    /// Last checked copy in the first incomplete shard, as `digest.generation`.
    after: Option<String>,
}

/// State that the job shares with the admin API and the metrics.
#[derive(Default)]
pub struct ScrubState {
    position: Mutex<ScrubPosition>,
    requested: Notify,
}

impl ScrubState {
    pub fn position(&self) -> ScrubPosition {
        self.position.lock().clone()
    }

    /// Begins a pass without a rate limit, unless one is running. Replaces a running pass with a rate limit.
    pub fn request_pass(&self) -> ScrubPosition {
        let mut position = self.position.lock();
        if !(position.is_running && position.is_urgent) {
            *position = position.begin(true);
            self.requested.notify_one();
        }
        position.clone()
    }
}

impl ScrubPosition {
    fn begin(&self, is_urgent: bool) -> Self {
        let (passes, ended_ms) = (self.passes, self.ended_ms);
        Self { passes, ended_ms, began_ms: now_ms(), is_running: true, is_urgent, ..Self::default() }
    }

    fn is_due(&self, now_ms: u64) -> bool {
        // A wall clock that was set back must not delay the next pass forever.
        now_ms < self.began_ms || now_ms - self.began_ms >= PASS_INTERVAL_MS
    }
}

/// Reason why a pass was interrupted.
enum Interruption {
    /// Request for another pass, or shutdown of the node.
    Replaced,
    Failed(RegistryError),
}

impl From<RegistryError> for Interruption {
    fn from(error: RegistryError) -> Self {
        Self::Failed(error)
    }
}

pub struct Scrub {
    pub metadata: Metadata,
    pub blobs: BlobStore,
    pub progress: Arc<ScrubState>,
    /// Bytes per second. 0: only on request.
    pub rate: u64,
    /// File that holds the position.
    pub file: PathBuf,
}

impl Scrub {
    /// Runs until `stop`. Cancel-safe.
    #[boxed]
    pub async fn run(self, stop: CancellationToken) {
        self.restore().await;
        loop {
            let position = self.progress.position();
            if position.is_running || (self.rate > 0 && position.is_due(now_ms())) {
                if !position.is_running {
                    *self.progress.position.lock() = position.begin(false);
                }
                let result = stop.run_until_cancelled(self.run_pass()).await;
                self.save().await;
                match result {
                    None => return,
                    Some(Ok(()) | Err(Interruption::Replaced)) => continue,
                    Some(Err(Interruption::Failed(error))) => {
                        tracing::warn!(reason = %error_chain(&error), "scrub interrupted");
                    }
                }
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.progress.requested.notified() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Continues the pass at the saved position, to its end.
    async fn run_pass(&self) -> Result<(), Interruption> {
        let pass = self.progress.position();
        let (mut saved, mut due) = (Instant::now(), Instant::now());
        for (index, shard) in Shard::all().enumerate().skip(pass.shards) {
            for file in self.blobs.files_in(shard).await.map_err(RegistryError::from)? {
                let name = format!("{}.{}", file.digest, file.generation);
                if self.progress.position().after.is_some_and(|after| name <= after) {
                    continue;
                }
                self.check(&file, &pass, &mut due).await?;
                self.record_step(&pass, |position| position.after = Some(name))?;
                if saved.elapsed() >= SAVE_INTERVAL {
                    self.save().await;
                    saved = Instant::now();
                }
            }
            self.record_step(&pass, |position| (position.shards, position.after) = (index + 1, None))?;
        }
        self.record_step(&pass, |position| {
            (position.is_running, position.ended_ms) = (false, Some(now_ms()));
            position.passes += 1;
            tracing::info!(size_bytes = position.checked_bytes, found = position.found, "scrub pass ended");
        })
    }

    /// Records a step of a pass. Fails if another pass has replaced it.
    fn record_step(
        &self,
        pass: &ScrubPosition,
        step: impl FnOnce(&mut ScrubPosition),
    ) -> Result<(), Interruption> {
        let mut position = self.progress.position.lock();
        if position.began_ms != pass.began_ms || position.is_urgent != pass.is_urgent {
            return Err(Interruption::Replaced);
        }
        step(&mut position);
        Ok(())
    }

    /// Checks one file, if a blob record names it.
    async fn check(
        &self,
        file: &StoredFile,
        pass: &ScrubPosition,
        due: &mut Instant,
    ) -> Result<(), Interruption> {
        let Some(record) = self.record(&file.digest)?.filter(|record| record.generation == file.generation)
        else {
            return Ok(());
        };
        let copy = BlobCopy {
            digest: file.digest,
            size: record.size,
            generation: record.generation,
            pieces_root: record.pieces_root,
        };
        let mut began = Instant::now();
        let mut scrub = self.blobs.scrub(&copy).await;
        let mut minimum_cost = MIN_COPY_COST;
        loop {
            let step = match scrub {
                Ok(Some(scrub)) => scrub.check_next_chunk().await,
                Ok(None) => return Ok(()),
                Err(error) => Err(error),
            };
            let (checked, next) = match step {
                Ok(step) => step,
                Err(BlobError::Damaged) => {
                    self.progress.position.lock().found += 1;
                    return Ok(());
                }
                Err(error) => return Err(RegistryError::from(error).into()),
            };
            self.record_step(pass, |position| position.checked_bytes += checked)?;
            if !pass.is_urgent {
                *due = next_due(*due, began, checked.max(minimum_cost), self.rate);
                // A request for an immediate pass must not wait for the rate limit.
                _ = tokio::time::timeout_at(*due, self.progress.requested.notified()).await;
                began = Instant::now();
            }
            (scrub, minimum_cost) = (Ok(next), 0);
        }
    }

    fn record(&self, digest: &Digest) -> Result<Option<BlobRecord>, RegistryError> {
        Ok(state::blob::blob(&self.metadata.read_local()?, digest)?)
    }

    async fn restore(&self) {
        let saved = tokio::fs::read(&self.file).await.ok();
        if let Some(mut position) = saved.and_then(|text| serde_json::from_slice::<ScrubPosition>(&text).ok())
        {
            // The request for an urgent pass went to an earlier process.
            position.is_urgent = false;
            position.is_running &= self.rate > 0;
            let mut current = self.progress.position.lock();
            if !current.is_running {
                *current = position;
            }
        }
    }

    /// Saves the position, without a sync: after a crash, an older position works as well.
    async fn save(&self) {
        let write = async {
            let new = self.file.with_extension("new");
            tokio::fs::write(&new, serde_json::to_vec(&self.progress.position())?).await?;
            tokio::fs::rename(&new, &self.file).await
        };
        if let Err(error) = write.await {
            tracing::warn!(%error, "cannot save the position of the scrub");
        }
    }
}

/// Returns when the next step may begin, at `rate` bytes per second. The last step was due at `due`, began at `began`
/// and checked `bytes`. Its duration is part of the wait. After a slow step, later steps do not run faster to catch up.
fn next_due(due: Instant, began: Instant, bytes: u64, rate: u64) -> Instant {
    let is_on_time = began.saturating_duration_since(due) <= TIMER_DELAY;
    let start = if is_on_time { due } else { began };
    start + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_check_counts_for_the_rate_limit() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        // 1000 bytes at 10 kB/s take 100 ms, however long the check itself took.
        assert_eq!(next_due(at(0), at(0), 1000, 10_000), at(100));
        // The wait ended 1 ms late.
        assert_eq!(next_due(at(100), at(101), 1000, 10_000), at(200));
        // The step before took longer than its share.
        assert_eq!(next_due(at(100), at(350), 1000, 10_000), at(450));
    }
}
