//! Scans: StartImageScan, DescribeImageScanFindings, BatchGetRepositoryScanningConfiguration.

use std::collections::BTreeMap;

use cluster_core::record::ScanRecord;
use control::scans::on_push::{self, RepositoryScanning};
use control::scans::single_image::{self, ImageScan, ScanRefusal};
use gates::scan::{count_by_severity, counts_by_severity, status};
use proto::ecr::{Exception, Failure, Output};
use proto::finding::{Finding, Report};
use proto::name::RepositoryName;
use proto::scanning::{Frequency, ScanType};
use serde_json::{Value, json};

use super::failure::{EcrResult, display};
use super::request::EcrRequest;
use super::{enhanced, image_id, repository};

const DEFAULT_PAGE_SIZE: i64 = 100;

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
    let (repository, image) = (call.repository()?, image_id::requested(call)?);
    let started = call.run(single_image::start(call.control, &call.actor, &repository, &image)).await?;
    let digest = started.map_err(|refusal| match refusal {
        ScanRefusal::Enhanced => Failure::new(
            Exception::Validation,
            "This feature is disabled: the registry has enhanced scanning",
        ),
        ScanRefusal::Archived => {
            Failure::new(Exception::ImageArchived, "The image is archived: restore it first")
        }
        ScanRefusal::Index => {
            let text = "Scans of image lists are not supported: scan its images one by one";
            Failure::new(Exception::UnsupportedImageType, text)
        }
        ScanRefusal::TooSoon => Failure::scan_quota_exceeded(),
    })?;
    Ok(call
        .repository_output(&repository.name)
        .with("imageId", image_id::requested_output(call, &digest))
        .with("imageScanStatus", Output::new().with("status", "IN_PROGRESS")))
}

/// `DescribeImageScanFindings`.
pub(super) async fn findings(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let (repository, image) = (call.repository()?, image_id::requested(call)?);
    let name = &repository.name;
    let Some(found) =
        call.run(single_image::findings(call.control, &call.actor, &repository, &image)).await?
    else {
        return Err(Failure::scan_not_found(
            display(call.input.structure("imageId")),
            name,
            &call.registry.account,
        ));
    };
    let mut scan_status = image_status(&found.scan, found.frequency);
    let findings = found.report.iter().flat_map(|report| &report.findings);
    let left_out =
        findings.filter(|finding| finding.is_counted() && !is_listed(finding, found.scan_type)).count();
    if left_out > 0 {
        let note = format!(
            "Findings in packages of programming languages need the scan type ENHANCED: there are {left_out}."
        );
        scan_status = scan_status.with("description", format!("{} {note}", status(&found.scan).1));
    }
    let output = call
        .repository_output(name)
        .with("imageId", image_id::requested_output(call, &found.digest))
        .with("imageScanStatus", scan_status);
    let (Some(report), Some(ended)) = (&found.report, &found.scan.ended) else { return Ok(output) };
    let (page, next) = finding_page(call, name, &found, report, ended.at_ms)?;
    Ok(output
        .with("imageScanFindings", page.with_time("imageScanCompletedAt", ended.at_ms))
        .with("nextToken", next))
}

/// Basic scanning at Amazon covers only the operating system.
fn is_listed(finding: &Finding, scan_type: ScanType) -> bool {
    scan_type == ScanType::Enhanced || finding.kind.is_system_package()
}

/// Returns a page of the findings, and the token of the next one. A token is valid only for the same advisories.
fn finding_page(
    call: &EcrRequest<'_>,
    name: &RepositoryName,
    found: &ImageScan,
    report: &Report,
    scanned_ms: u64,
) -> EcrResult<(Output, Option<String>)> {
    let (digest, is_enhanced) = (&found.digest, found.scan_type == ScanType::Enhanced);
    let is_shown = |finding: &&Finding| finding.is_counted() && is_listed(finding, found.scan_type);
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
        let (tags, pushed_ms) = (found.tags.iter().map(ToString::to_string).collect(), found.pushed_ms);
        let image = enhanced::ScannedImage { call, name, digest, tags, pushed_ms, scanned_ms };
        output.with_list("enhancedFindings", part.iter().map(|finding| image.finding(finding)))
    } else {
        output.with_list("findings", part.iter().map(|finding| basic_finding(finding)))
    };
    Ok((output, (end < shown.len()).then(|| tokens.encode(&end.to_string()))))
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
    attributes.extend(finding.epss.map(|epss| ("EPSS_SCORE", epss.probability.to_string())));
    attributes.extend(finding.exploited_since.clone().map(|day| ("exploited_since", day)));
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
    let (mut configurations, mut failures) = (Vec::new(), Vec::new());
    for text in call.input.texts("repositoryNames") {
        let name: RepositoryName =
            text.parse().map_err(|error| Failure::invalid_parameter("repositoryNames", error))?;
        let found =
            call.run(on_push::of_repository(call.control, &call.actor, &call.repository_id(&name))).await?;
        let Some(RepositoryScanning { scans_on_push, frequency, filters }) = found else {
            let failure = Failure::repository_not_found(&name, &call.registry.account);
            let output =
                Output::new().with("repositoryName", text).with("failureCode", "REPOSITORY_NOT_FOUND");
            failures.push(output.with("failureReason", failure.message()));
            continue;
        };
        let filters: Vec<Value> =
            filters.iter().map(|filter| json!({ "filter": filter, "filterType": "WILDCARD" })).collect();
        let output = Output::new()
            .with("repositoryArn", repository::arn(call, &name))
            .with("repositoryName", text)
            .with("scanOnPush", scans_on_push)
            .with("scanFrequency", frequency.as_str())
            .with("appliedScanFilters", filters);
        configurations.push(output);
    }
    Ok(Output::new().with_list("scanningConfigurations", configurations).with_list("failures", failures))
}
