//! Scans: StartImageScan, DescribeImageScanFindings, BatchGetRepositoryScanningConfiguration.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_core::command::Response;
use cluster_core::command::image::{ImageCommand, ImageRefusal};
use cluster_core::record::{RegistryDocument, ScanRecord};
use cluster_core::state;
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};
use proto::finding::{Finding, Report};
use proto::name::RepositoryName;
use proto::scanning::{Frequency, ScanRules, ScanType};
use proto::settings::DocumentId;
use serde_json::{Value, json};

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;
use super::{enhanced, image, image_id, repository};
use node_core::registry::scan::{count_by_severity, counts_by_severity, status};

const DEFAULT_PAGE_SIZE: i64 = 100;
/// Minimum time between two requested scans of an image, in milliseconds.
const MIN_SCAN_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;

fn rules(call: &EcrRequest<'_>) -> EcrResult<ScanRules> {
    let reader = call.read_local()?;
    let (kind, id) = (RegistryDocument::Scanning, DocumentId::singleton());
    let stored = state::document::document(&reader, &call.registry, kind, &id).map_err(server_failure)?;
    stored
        .map_or(Ok(ScanRules::default()), |stored| ScanRules::read(&stored.text))
        .map_err(|_| Failure::server())
}

struct RequestedImage {
    name: RepositoryName,
    digest: Digest,
    /// Last scan of the image.
    scan: Option<ScanRecord>,
}

async fn requested_image(call: &EcrRequest<'_>) -> EcrResult<RequestedImage> {
    let name = call.repository()?;
    let reader = call.read_existing(&name).await?;
    let digest = image_id::requested_digest(&reader, call, &name, call.input.structure("imageId"))?;
    let scan = state::image::scan(&reader, &call.repository_id(&name), &digest).map_err(server_failure)?;
    Ok(RequestedImage { name, digest, scan })
}

fn scan_output(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    digest: &Digest,
    scan: &ScanRecord,
) -> EcrResult<Output> {
    let tag = call.input.structure("imageId").optional_text("imageTag");
    let reader = call.read_local()?;
    let frequency = state::image::frequency(&reader, &call.repository_id(name)).map_err(server_failure)?;
    Ok(call
        .repository_output(name)
        .with("imageId", image_id::output(digest, tag))
        .with("imageScanStatus", image_status(scan, frequency)))
}

/// Builds an `ImageScanStatus`. A continuous scan is active and never complete. Only ended scans have a description, as
/// in Amazon ECR.
fn image_status(scan: &ScanRecord, frequency: Frequency) -> Output {
    let (status, description) = match status(scan) {
        ("COMPLETE", description) if frequency == Frequency::Continuous => ("ACTIVE", Some(description)),
        ("IN_PROGRESS", _) => ("IN_PROGRESS", None),
        (status, description) => (status, Some(description)),
    };
    Output::new().with("status", status).with("description", description)
}

/// `StartImageScan`.
pub(super) async fn start(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let RequestedImage { name, digest, scan } = requested_image(call).await?;
    if rules(call)?.scan_type == ScanType::Enhanced && call.account_settings()?.is_strict {
        let text = "This feature is disabled: the registry has enhanced scanning";
        return Err(Failure::new(Exception::Validation, text));
    }
    let (image, is_archived) = {
        let (reader, repository) = (call.read_local()?, call.repository_id(&name));
        let image = state::image::image(&reader, &repository, &digest).map_err(server_failure)?;
        (image, state::image::is_archived(&reader, &repository, &digest).map_err(server_failure)?)
    };
    if is_archived {
        return Err(Failure::new(Exception::ImageArchived, "The image is archived: restore it first"));
    }
    if image.is_some_and(|image| !image.manifest.children.is_empty()) {
        let text = "Scans of image lists are not supported: scan its images one by one";
        return Err(Failure::new(Exception::UnsupportedImageType, text));
    }
    let now_ms = call.use_cases().metadata.applied_log_time().map_err(server_failure)?;
    let is_recent = scan.is_some_and(|scan| now_ms.saturating_sub(scan.requested_ms) < MIN_SCAN_INTERVAL_MS);
    if is_recent && call.account_settings()?.is_strict {
        return Err(Failure::scan_quota_exceeded());
    }
    let request = ImageCommand::RequestScan { repository: call.repository_id(&name), digest };
    match image::propose_change(call, request).await? {
        Response::ImageChanged => {
            let pending = ScanRecord { requested_ms: now_ms, is_pending: true, ended: None };
            scan_output(call, &name, &digest, &pending)
        }
        Response::ImageRefused(ImageRefusal::NotFound) => {
            Err(image_id::not_found(call, &name, call.input.structure("imageId")))
        }
        _ => Err(Failure::server()),
    }
}

/// `DescribeImageScanFindings`: returns the findings according to the current advisories.
pub(super) async fn findings(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let RequestedImage { name, digest, scan } = requested_image(call).await?;
    let Some(scan) = scan else {
        let image = image_id::display(call.input.structure("imageId"));
        return Err(Failure::scan_not_found(image, &name, &call.registry.account));
    };
    let output = scan_output(call, &name, &digest, &scan)?;
    let Some(ended) =
        scan.ended.as_ref().filter(|ended| !scan.is_pending && ended.advisories_digest.is_some())
    else {
        return Ok(output);
    };
    let report =
        match call.use_cases().findings(&call.repository_id(&name), &digest).await.map_err(server_failure)? {
            Ok(Some(report)) => report,
            Ok(None) => return Ok(output),
            Err(_) => return Err(Failure::server()),
        };
    let (found, next) = finding_page(call, &name, &digest, &report, ended.at_ms)?;
    Ok(output
        .with("imageScanFindings", found.with_time("imageScanCompletedAt", ended.at_ms))
        .with("nextToken", next))
}

/// Returns a page of the findings, and the token of the next one. A token is valid only for the same advisories.
fn finding_page(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    digest: &Digest,
    report: &Arc<Report>,
    scanned_ms: u64,
) -> EcrResult<(Output, Option<String>)> {
    let is_enhanced = rules(call)?.scan_type == ScanType::Enhanced;
    let is_shown =
        |finding: &&Finding| finding.is_counted() && (is_enhanced || finding.kind.is_system_package());
    let shown: Vec<&Finding> = report.findings.iter().filter(is_shown).collect();
    let (digest_text, data) = (digest.to_string(), report.data.to_string());
    let token_scope = [name.as_str(), &digest_text, &data];
    let tokens = call.page_tokens(&token_scope);
    let from = call.position(&tokens)?.map_or(Ok(0), |text| text.parse::<usize>());
    let from = from.map_err(|_| Failure::invalid_parameter("nextToken", "Invalid token"))?;
    let end = shown.len().min(from.saturating_add(call.limit(DEFAULT_PAGE_SIZE)));
    let part = shown.get(from..end).unwrap_or_default();
    let numbers = count_by_severity(shown.iter().map(|finding| finding.severity));
    let changed = humantime::parse_rfc3339_weak(&report.data_changed).ok();
    let changed = changed.and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    let output = Output::new()
        .with_time(
            "vulnerabilitySourceUpdatedAt",
            changed.and_then(|since| u64::try_from(since.as_millis()).ok()),
        )
        .with("findingSeverityCounts", json!(numbers));
    let output = if is_enhanced {
        let image = scanned_image(call, name, digest, scanned_ms)?;
        output.with_list("enhancedFindings", part.iter().map(|finding| image.finding(finding)))
    } else {
        output.with_list("findings", part.iter().map(|finding| basic_finding(finding)))
    };
    Ok((output, (end < shown.len()).then(|| tokens.encode(&end.to_string()))))
}

fn scanned_image<'a>(
    call: &'a EcrRequest<'a>,
    name: &'a RepositoryName,
    digest: &'a Digest,
    scanned_ms: u64,
) -> EcrResult<enhanced::ScannedImage<'a>> {
    let reader = call.read_local()?;
    let tags =
        state::tag::tags_of_manifest(&reader, &call.repository_id(name), digest).map_err(server_failure)?;
    let manifest =
        state::manifest::manifest(&reader, &call.repository_id(name), digest).map_err(server_failure)?;
    let tags = tags.iter().map(ToString::to_string).collect();
    let pushed_ms = manifest.map(|manifest| manifest.pushed_ms);
    Ok(enhanced::ScannedImage { call, name, digest, tags, pushed_ms, scanned_ms })
}

/// Builds an `ImageScanFinding`. Data for which Amazon ECR has no member are additional attributes.
fn basic_finding(finding: &Finding) -> Output {
    let state = json!(finding.state);
    let mut attributes = vec![
        ("package_version", finding.version.clone()),
        ("package_name", finding.package.clone()),
        ("state", state.as_str().unwrap_or_default().to_owned()),
    ];
    attributes.extend(finding.fixed_version.clone().map(|version| ("fixed_version", version)));
    if let Some(cvss) = finding.cvss.iter().find(|cvss| cvss.vector.starts_with("CVSS:3")) {
        attributes.push(("CVSS3_VECTOR", cvss.vector.clone()));
        attributes.push(("CVSS3_SCORE", cvss.score.to_string()));
    }
    let attributes =
        attributes.into_iter().map(|(key, value)| Output::new().with("key", key).with("value", value));
    Output::new()
        .with("name", finding.name.as_str())
        .with("description", finding.description.as_str())
        .with("uri", finding.references.first().map(String::as_str))
        .with("severity", finding.severity.to_string())
        .with_list("attributes", attributes)
}

/// Adds `imageScanStatus` and `imageScanFindingsSummary` to the description of an image.
pub(super) fn summary(output: Output, scan: &ScanRecord, frequency: Frequency) -> Output {
    let output = output.with("imageScanStatus", image_status(scan, frequency));
    let Some(ended) = scan.ended.as_ref().filter(|ended| ended.advisories_digest.is_some()) else {
        return output;
    };
    let numbers: BTreeMap<String, u32> =
        counts_by_severity(&ended.counts).map(|(severity, count)| (severity.to_string(), count)).collect();
    let summary = Output::new()
        .with_time("imageScanCompletedAt", ended.at_ms)
        .with("findingSeverityCounts", json!(numbers));
    output.with("imageScanFindingsSummary", summary)
}

/// `BatchGetRepositoryScanningConfiguration`: returns the scan frequency by the registry's rules, or by the
/// repository's own setting if no rule applies.
pub(super) async fn configurations(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let rules = rules(call)?;
    let reader = call.read().await?;
    let (mut configurations, mut failures) = (Vec::new(), Vec::new());
    for text in call.input.texts("repositoryNames") {
        let name: RepositoryName =
            text.parse().map_err(|error| Failure::invalid_parameter("repositoryNames", error))?;
        call.authorize(&name)?;
        let record =
            state::repository::repository(&reader, &call.repository_id(&name)).map_err(server_failure)?;
        let Some(record) = record else {
            let failure = Failure::repository_not_found(&name, &call.registry.account);
            let output =
                Output::new().with("repositoryName", text).with("failureCode", "REPOSITORY_NOT_FOUND");
            failures.push(output.with("failureReason", failure.message()));
            continue;
        };
        let (frequency, filters) = rules.frequency(&name, record.settings.scans_on_push);
        let filters: Vec<Value> =
            filters.iter().map(|filter| json!({ "filter": filter, "filterType": "WILDCARD" })).collect();
        let output = Output::new()
            .with("repositoryArn", repository::arn(call, &name))
            .with("repositoryName", text)
            .with("scanOnPush", record.settings.scans_on_push)
            .with("scanFrequency", frequency.as_str())
            .with("appliedScanFilters", filters);
        configurations.push(output);
    }
    Ok(Output::new().with_list("scanningConfigurations", configurations).with_list("failures", failures))
}
