//! Matches scanned images with newer advisories, without reading their layers again.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cluster_core::command::image::{ImageCommand, RecordScan};
use cluster_core::key::RepositoryId;
use cluster_core::record::{EndedScan, ScanState};
use cluster_core::state;
use futures::StreamExt as _;
use gates::Gates;
use gates::scan::AdvisoryChanges;
use gates::scan::advisory_store::advisories;
use gates::scan::rescan::{advisory_changes, update_unaffected_scan};
use proto::digest::Digest;
use store::{RegistryError, Store};

use crate::job_run::error::JobError;
use crate::job_run::progress::{JobProgress, JobResult};
use crate::scans::job::scan_result;

/// Scans read from the state at once.
const PAGE_SIZE: usize = 500;
/// Images whose packages are in memory at the same time.
const MAX_CONCURRENT_IMAGES: usize = 4;
/// Results that wait for their commit at the same time. They share log entries and the waits for the disks.
const MAX_CONCURRENT_COMMITS: usize = 128;
/// Longest run, so that other jobs get their turn. The next run skips images that are done.
const MAX_RUN_TIME: Duration = Duration::from_secs(30);

/// Matches all scanned images with the current advisories.
pub(crate) async fn match_all(gates: &Gates, progress: &JobProgress) -> Result<JobResult, JobError> {
    let Some(data) = advisories(gates).await? else {
        return Ok(JobResult::complete("there are no advisories"));
    };
    let changes = advisory_changes(gates).await?;
    let (data, started, mut after, mut failed) = (data.digest(), Instant::now(), None, None);
    loop {
        let (reader, from) = (gates.store().metadata().read_local()?, after);
        let list = move || state::image::scans(&reader, from.as_ref(), PAGE_SIZE);
        let page = tokio::task::spawn_blocking(list).await.map_err(|_| RegistryError::Unexpected)??;
        after = page.items.last().map(|(repository, digest, _)| (repository.clone(), *digest));
        let is_outdated = |scan: &EndedScan| {
            // A failed scan, or one of an unsupported image, has no packages to match.
            let has_packages = scan.state == ScanState::Complete || scan.advisories_digest.is_some();
            has_packages && scan.advisories_digest != Some(data)
        };
        let matches = page.items.into_iter().filter_map(|(repository, digest, scan)| {
            let ended = scan.ended.filter(|ended| !scan.is_pending && is_outdated(ended))?;
            Some(match_image(gates, changes.as_ref(), repository, digest, ended))
        });
        let mut matches = futures::stream::iter(matches.collect::<Vec<_>>())
            .buffer_unordered(MAX_CONCURRENT_IMAGES)
            .map(|matched| commit(gates.store(), matched))
            .buffer_unordered(MAX_CONCURRENT_COMMITS);
        while let Some(result) = matches.next().await {
            match result {
                Ok(()) => {
                    progress.done.fetch_add(1, Relaxed);
                }
                // One image that cannot be read must not hold up the others.
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        let is_complete = !page.more;
        if is_complete || started.elapsed() > MAX_RUN_TIME {
            let summary = format!("{} images compared with {data}", progress.done.load(Relaxed));
            return match failed {
                Some(error) if is_complete => Err(error),
                _ => Ok(JobResult { is_complete, summary }),
            };
        }
    }
}

async fn match_image(
    gates: &Gates,
    changes: Option<&AdvisoryChanges>,
    repository: RepositoryId,
    digest: Digest,
    scan: EndedScan,
) -> Result<RecordScan, JobError> {
    let updated = match changes {
        Some(changes) => update_unaffected_scan(gates, &repository, &digest, &scan, changes).await?,
        None => None,
    };
    let scan = match updated {
        Some(scan) => scan,
        None => scan_result(gates, &repository, &digest).await?,
    };
    Ok(RecordScan { repository, digest, scan })
}

async fn commit(store: &Store, matched: Result<RecordScan, JobError>) -> Result<(), JobError> {
    store.metadata().propose(ImageCommand::RecordScan(matched?).into()).await?;
    Ok(())
}
