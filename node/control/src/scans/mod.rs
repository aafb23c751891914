//! Scanned images and their findings. The repository's policies decide who may see
//! them, as in Amazon ECR.

pub mod advisories;
mod base_image;
pub mod external_scans;
pub(crate) mod job;
pub(crate) mod matching;
pub mod on_push;
pub mod readiness;
pub mod sbom;
pub mod search;
pub mod single_image;
mod updates;
pub mod vulndb;

use crate::access::delegation::ReportScope;
use crate::integrations::scanner;
use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::record::ScanRecord;
use cluster_core::state::{self, Page};
use gates::scan::{PlatformImage, counts_by_severity, images_of, index_tags, status};
use macros::boxed;
use proto::admin::scan::{PlatformScan, ScanInfo, ScanRequest, ScanResult, Scans, ThirdPartyReports};
use proto::digest::Digest;
use proto::finding::Severity;
use proto::role::Role;

use crate::error::UNEXPECTED_RESPONSE;
pub use crate::names::PageQuery;
use crate::names::{AuthorizedImage, find_image, tag_names};
use crate::{Control, Error, Result};
use base_image::base_layers;
use proto::ecr::OperationName as Ecr;
use updates::updates;

const PAGE_SIZE: usize = 500;

/// Parses the parameter `after`: the last image of the previous page, as `repository@digest`.
pub(crate) fn parse_position(text: Option<&str>) -> Result<Option<(RepositoryId, Digest)>> {
    let parse = |text: &str| {
        let (repository, digest) = text.split_once('@')?;
        Some((repository.parse().ok()?, digest.parse().ok()?))
    };
    text.map(|text| parse(text).ok_or_else(|| Error::invalid("after: use `next` of the page before")))
        .transpose()
}

/// Lists all scans of the cluster, or those of a lead's teams.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: PageQuery) -> Result<Scans> {
    // The whole list includes images of all accounts.
    let scope = ReportScope::of(control, actor, Action::ReadAudit)?;
    list_in(&control.read().await?, actor, &scope, query.after.as_deref())
}

/// Returns the next scans in `scope`, without those whose findings a policy hides from a lead. Blocks.
fn visible_scans(
    reader: &StateReader,
    actor: &Actor,
    scope: &ReportScope,
    after: Option<&(RepositoryId, Digest)>,
    limit: usize,
) -> Result<Page<(RepositoryId, Digest, ScanRecord)>> {
    let is_visible = scope.filter(actor, Ecr::DescribeImageScanFindings);
    Ok(tokio::task::block_in_place(|| state::image::scans_where(reader, after, limit, is_visible))?)
}

pub(crate) fn list_in(
    reader: &StateReader,
    actor: &Actor,
    scope: &ReportScope,
    after: Option<&str>,
) -> Result<Scans> {
    let page = visible_scans(reader, actor, scope, parse_position(after)?.as_ref(), PAGE_SIZE)?;
    let last = page.items.last().filter(|_| page.more);
    let next = last.map(|(repository, digest, _)| format!("{repository}@{digest}"));
    let scans =
        page.items.iter().map(|(repository, digest, scan)| scan_info(reader, repository, digest, Some(scan)));
    Ok(Scans { scans: scans.collect::<Result<_, _>>()?, teams: scope.teams(), next })
}

fn scan_info(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
    scan: Option<&ScanRecord>,
) -> Result<ScanInfo> {
    let tags = state::tag::tags_of_manifest(reader, repository, digest)?;
    let index_tags = index_tags(reader, repository, digest)?;
    let is_part = state::image::role(reader, repository, digest)? == Some(Role::Part);
    let part_of =
        if is_part { state::image::manifests_containing(reader, repository, digest, 1)?.pop() } else { None };
    let (status, description) = scan.map_or(("NOT_SCANNED", "Scan it with `shoal scan run`."), status);
    let ended = scan.and_then(|scan| scan.ended.as_ref());
    Ok(ScanInfo {
        registry: repository.registry.to_string(),
        repository: repository.name.to_string(),
        digest: digest.to_string(),
        tags: tag_names(&tags),
        index_tags: tag_names(&index_tags),
        part_of: part_of.map(|index| index.to_string()),
        status: status.to_owned(),
        description: description.to_owned(),
        ended_ms: ended.map(|ended| ended.at_ms),
        counts: ended.into_iter().flat_map(|ended| counts_by_severity(&ended.counts)).collect(),
    })
}

/// Returns the images to scan: the image itself, or the images of an index.
fn images_to_scan(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
) -> Result<Vec<PlatformImage>> {
    images_of(reader, repository, digest)?.map_err(Error::conflict)
}

/// Returns the image itself, or the only image of an index.
pub(crate) fn only_image(reader: &StateReader, repository: &RepositoryId, digest: &Digest) -> Result<Digest> {
    match &images_to_scan(reader, repository, digest)?[..] {
        [image] => Ok(image.digest),
        images => Err(Error::Conflict(format!(
            "this is an index of {} images: choose one by its digest, which `shoal scan show` lists",
            images.len()
        ))),
    }
}

/// Returns the scan of each of `images`. Fails if no scan was ever requested for any of them.
fn requested_scans(
    reader: &StateReader,
    repository: &RepositoryId,
    images: &[PlatformImage],
) -> Result<Vec<PlatformScan>> {
    let (mut scans, mut is_requested) = (Vec::new(), false);
    for PlatformImage { platform, digest } in images {
        let scan = state::image::scan(reader, repository, digest)?;
        is_requested |= scan.is_some();
        let scan = scan_info(reader, repository, digest, scan.as_ref())?;
        scans.push(PlatformScan { platform: platform.clone(), scan });
    }
    if is_requested { Ok(scans) } else { Err(Error::NotScanned) }
}

/// Returns the scan that is the furthest from completion. If all are complete, returns the one with the most severe
/// findings.
fn worst_scan(scans: &[PlatformScan]) -> Option<&ScanInfo> {
    let severe = |scan: &ScanInfo| {
        let levels = [Severity::Critical, Severity::High, Severity::Medium, Severity::Low];
        levels.map(|severity| scan.counts.get(&severity).copied().unwrap_or_default())
    };
    let rank = |scan: &ScanInfo| (scan.status == "IN_PROGRESS", scan.status != "COMPLETE", severe(scan));
    scans.iter().map(|scan| &scan.scan).max_by_key(|scan| rank(scan))
}

/// Returns the worst of `scans`, with the digest and tags of the requested image or index.
fn combined_scan(
    reader: &StateReader,
    (repository, digest): (&RepositoryId, &Digest),
    scans: &[PlatformScan],
) -> Result<ScanInfo> {
    let worst = worst_scan(scans).ok_or(Error::Unavailable("there is no scan"))?.clone();
    let index = scan_info(reader, repository, digest, None)?;
    Ok(ScanInfo {
        digest: index.digest,
        tags: index.tags,
        index_tags: index.index_tags,
        part_of: index.part_of,
        ..worst
    })
}

/// Scans an image, or all images of an index. Repeats earlier scans.
#[boxed]
pub async fn start(control: &Control, actor: &Actor, request: ScanRequest) -> Result<ScanInfo> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::StartImageScan, request.registry.as_deref(), &request.image).await?;
    let images = images_to_scan(&control.metadata.read().await?, &repository, &digest)?;
    for image in &images {
        request_scan(control, actor, &repository, image.digest).await?;
    }
    let reader = control.metadata.read().await?;
    let scans = requested_scans(&reader, &repository, &images)?;
    combined_scan(&reader, (&repository, &digest), &scans)
}

/// Returns an image's findings according to the current advisories.
#[boxed]
pub async fn findings(control: &Control, actor: &Actor, query: ScanRequest) -> Result<ScanResult> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::DescribeImageScanFindings, query.registry.as_deref(), &query.image)
            .await?;
    let (images, scans, scan) = {
        let reader = control.read().await?;
        let images = images_to_scan(&reader, &repository, &digest)?;
        let scans = requested_scans(&reader, &repository, &images)?;
        let scan = combined_scan(&reader, (&repository, &digest), &scans)?;
        (images, scans, scan)
    };
    let (mut report, mut layers) = (None, Vec::new());
    if let [image] = &images[..]
        && scan.status != "IN_PROGRESS"
    {
        let findings = gates::scan::findings(&control.gates, &repository, &image.digest).await?;
        report = findings.map_err(Error::conflict)?;
        layers = base_layers(control, &repository, &image.digest).await?;
    }
    let is_index = images.iter().any(|image| image.digest != digest);
    let images = if is_index { scans } else { Vec::new() };
    Ok(ScanResult {
        scan,
        updates: report.as_ref().map(|report| updates(&report.findings, &layers)).unwrap_or_default(),
        report: report.map(|report| (*report).clone()),
        images,
        base_layers: layers,
    })
}

/// Returns the reports of external scanners.
#[boxed]
pub async fn external_reports(
    control: &Control,
    actor: &Actor,
    query: ScanRequest,
) -> Result<ThirdPartyReports> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::DescribeImageScanFindings, query.registry.as_deref(), &query.image)
            .await?;
    let digest = only_image(&control.metadata.read_local()?, &repository, &digest)?;
    let reports = scanner::third_party_reports(&control.store, &repository, &digest).await?;
    Ok(ThirdPartyReports { reports })
}

async fn request_scan(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    digest: Digest,
) -> Result<()> {
    let command = ImageCommand::RequestScan { repository: repository.clone(), digest };
    control.change_image(actor, command).await?.map_err(|_| UNEXPECTED_RESPONSE)
}
