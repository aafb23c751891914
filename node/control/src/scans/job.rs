//! Scans an image: reads the layers that no scan has read before, and counts the known vulnerabilities.

use cluster_core::command::image::{ImageCommand, RecordScan};
use cluster_core::key::RepositoryId;
use cluster_core::record::{EndedScan, Job, ScanState};
use cluster_core::state;
use gates::Gates;
use gates::scan::{ScanError, findings, summarize};
use proto::digest::Digest;
use runtime::telemetry::log::error_chain;

use super::vulndb::needs;
use crate::dead_letter::{DeadLetters, Retry};
use crate::job_run::error::JobError;
use crate::job_run::progress::JobResult;

/// Number of failed runs after which the scan is recorded as failed, because the image itself may cause the failures.
const MAX_ATTEMPTS: u32 = 5;

/// Scans the image and stores the result. After an error, the job tries again.
pub(crate) async fn scan(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<JobResult, JobError> {
    let job = Job::Scan(repository.clone(), *digest);
    let failures =
        state::job::job(&gates.store().metadata().read_local()?, &job)?.map_or(0, |job| job.failures);
    let mut retry = None;
    let scan = if failures >= MAX_ATTEMPTS {
        retry = Some(Retry::ByHand);
        EndedScan::without_findings(
            ScanState::Failed,
            "the scan was interrupted too often, possibly because of this image".to_owned(),
        )
    } else {
        match scan_when_ready(gates, repository, digest).await {
            Ok(Some(scan)) => scan,
            Ok(None) => {
                return Ok(JobResult { is_complete: false, summary: "waits for advisories".to_owned() });
            }
            Err(error) if failures + 1 < MAX_ATTEMPTS => return Err(error),
            Err(error) => {
                retry = Some(Retry::Rarely);
                EndedScan::without_findings(ScanState::Failed, error_chain(&error))
            }
        }
    };
    let summary = match scan.reason.as_str() {
        "" => match scan.counts.iter().sum::<u32>() {
            1 => "1 finding".to_owned(),
            count => format!("{count} findings"),
        },
        reason => reason.to_owned(),
    };
    let letters = DeadLetters { store: gates.store(), job: &job };
    letters
        .settle(letters.image_event(repository, *digest), retry.map(|retry| (retry, summary.clone())))
        .await?;
    let advisories = scan.advisories_digest;
    let command = RecordScan { repository: repository.clone(), digest: *digest, scan };
    gates.store().metadata().propose(ImageCommand::RecordScan(command).into()).await?;
    // A concurrent import of advisories may have skipped this image, because it had no result yet. So the job runs
    // again if the advisories have changed.
    gates.store().metadata().wait_until_current().await?;
    let current = gates::scan::advisory_store::advisories(gates).await?.map(|data| data.digest());
    let is_complete = failures >= MAX_ATTEMPTS || advisories.is_none() || advisories == current;
    Ok(JobResult { is_complete, summary })
}

/// Like [`scan_result`]. `None`: advisories that the image needs are still being downloaded.
async fn scan_when_ready(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Option<EndedScan>, JobError> {
    let permit = gates.scan_permit().await;
    let ecosystems = needs::of_image(gates, repository, digest).await?;
    drop(permit);
    if !needs::wait_for(gates, ecosystems).await? {
        return Ok(None);
    }
    let _permit = gates.scan_permit().await;
    scan_result(gates, repository, digest).await.map(Some)
}

/// Returns the scan result with the current advisories.
pub(crate) async fn scan_result(
    gates: &Gates,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<EndedScan, JobError> {
    match findings(gates, repository, digest).await? {
        Ok(Some(report)) => {
            let mut scan = summarize(&report);
            if let Some(name) = needs::failed_download(gates, &report.coverage).await? {
                let reason = format!(
                    "The advisories for {name} cannot be downloaded: `shoal vulndb status` says why."
                );
                (scan.state, scan.reason) = (ScanState::Failed, reason);
            }
            Ok(scan)
        }
        Ok(None) => Ok(EndedScan::without_findings(ScanState::Complete, String::new())),
        // The layer may become readable again.
        Err(error @ ScanError::LayerLost(_)) => Err(JobError::Scan(error)),
        Err(error @ ScanError::TooLarge) => {
            Ok(EndedScan::without_findings(ScanState::Limited, error.to_string()))
        }
        Err(error) => Ok(EndedScan::without_findings(ScanState::Unsupported, error.to_string())),
    }
}
