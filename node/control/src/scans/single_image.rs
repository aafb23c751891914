//! Scans by ECR's rules, which know only single images: an index is not scanned as a whole.

use std::sync::Arc;

use auth::actor::Actor;
use cluster_core::command::image::ImageIdentifier;
use cluster_core::key::RepositoryId;
use cluster_core::record::ScanRecord;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::finding::Report;
use proto::name::Tag;
use proto::scanning::{Frequency, ScanType};
use store::account_setting::AccountSettings;

use super::request_scan;
use crate::names::read_image;
use crate::{Control, Error, Result};

/// Minimum time between two requested scans of an image in a strict registry, in milliseconds.
const MIN_SCAN_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanRefusal {
    /// A strict registry with enhanced scanning takes no requests.
    Enhanced,
    Archived,
    Index,
    /// A strict registry scans an image once a day.
    TooSoon,
}

/// Requests a scan. Returns the digest of the image.
#[boxed]
pub async fn start(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<Result<Digest, ScanRefusal>> {
    let (reader, digest) = read_image(control, actor, Ecr::StartImageScan, repository, image).await?;
    let is_strict = AccountSettings::read(&reader, &repository.registry)?.is_strict;
    if is_strict && state::image::scan_rules(&reader, &repository.registry)?.scan_type == ScanType::Enhanced {
        return Ok(Err(ScanRefusal::Enhanced));
    }
    if state::image::is_archived(&reader, repository, &digest)? {
        return Ok(Err(ScanRefusal::Archived));
    }
    if state::manifest::manifest(&reader, repository, &digest)?.is_some_and(|record| record.is_index()) {
        return Ok(Err(ScanRefusal::Index));
    }
    let (last, now_ms) = (state::image::scan(&reader, repository, &digest)?, state::log_time(&reader)?);
    if is_strict && last.is_some_and(|scan| now_ms.saturating_sub(scan.requested_ms) < MIN_SCAN_INTERVAL_MS) {
        return Ok(Err(ScanRefusal::TooSoon));
    }
    drop(reader);
    request_scan(control, actor, repository, digest).await?;
    Ok(Ok(digest))
}

/// The last scan of an image.
pub struct ImageScan {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    pub pushed_ms: Option<u64>,
    pub scan: ScanRecord,
    pub scan_type: ScanType,
    pub frequency: Frequency,
    /// The findings by the current advisories. `None`: the scan has not ended, or there are no advisories.
    pub report: Option<Arc<Report>>,
}

/// `None`: no scan of the image was ever requested.
#[boxed]
pub async fn findings(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    image: &ImageIdentifier,
) -> Result<Option<ImageScan>> {
    let (reader, digest) =
        read_image(control, actor, Ecr::DescribeImageScanFindings, repository, image).await?;
    let Some(scan) = state::image::scan(&reader, repository, &digest)? else { return Ok(None) };
    let has_findings =
        !scan.is_pending && scan.ended.as_ref().is_some_and(|ended| ended.advisories_digest.is_some());
    let mut found = ImageScan {
        digest,
        tags: state::tag::tags_of_manifest(&reader, repository, &digest)?,
        pushed_ms: state::manifest::manifest(&reader, repository, &digest)?.map(|record| record.pushed_ms),
        scan,
        scan_type: state::image::scan_rules(&reader, &repository.registry)?.scan_type,
        frequency: state::image::frequency(&reader, repository)?,
        report: None,
    };
    drop(reader);
    if has_findings {
        let report = gates::scan::findings(&control.gates, repository, &digest).await?;
        found.report = report
            .map_err(|_| Error::Unavailable("the findings cannot be computed: scan the image again"))?;
    }
    Ok(Some(found))
}
