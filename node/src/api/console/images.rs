//! `/repositories/NAME:TAG`, `/repositories/NAME@DIGEST`: one image, with `?view=findings` its vulnerabilities, and
//! with `?view=packages` its packages.

use ::console::frame::Section;
use ::console::pages::settings::Topic;
use ::console::pages::{
    FindingFilter, FindingsPage, ImageFacts, ImagePage, ImageRights, ListedPackage, PackagesPage,
    findings_csv,
};
use ::console::render;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use control::scans::{self, sbom};
use control::{Error, Result, gates, images, teams};
use proto::admin::images::{ImageDetails, ImageQuery, PlatformImage};
use proto::admin::scan::{SbomFormat, SbomRequest, ScanRequest, ScanResult};
use proto::ecr::OperationName as Ecr;
use serde_json::Value;

use super::image_name::ImageName;
use super::reply;
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest, image: &ImageName) -> Result<Response> {
    let (details, platform) = with_platform(request, image, request.query.get("platform")).await?;
    let (mut gate, mut scan) = (None, None);
    let mut rights = rights(request, image)?;
    let may_copy = rights.may_read_layers
        && !request.control().is_edge()
        && !details.image.archived
        && details.image.recalled.is_none();
    let repository = request.repository(&image.repository);
    rights.may_protect =
        rights.may_delete && request.actor.changing_protection().may(Ecr::BatchDeleteImage, &repository)?;
    rights.may_tag = may_copy && request.if_pushable(&image.repository)?.is_some();
    rights.may_promote = rights.may_tag
        || may_copy
            && teams::example_repository(request.control(), &request.actor, &request.registry)?.is_some();
    if rights.may_read_findings {
        // The page is useful without the gate's decision and the findings, for example while the image was never
        // scanned.
        gate = gates::check(request.control(), &request.actor, scan_request(request, image)).await.ok();
        let shown = format!("{}@{}", image.repository, platform.as_ref().unwrap_or(&details).image.digest);
        scan = scans::findings(request.control(), &request.actor, scan_request(request, &shown)).await.ok();
    }
    let name = image.to_string();
    let facts = ImageFacts {
        name: &name,
        details: &details,
        platform: platform.as_ref(),
        gate: gate.as_ref(),
        scan: scan.as_ref(),
        rights,
        address: &request.address,
        now_ms: request.now_ms(),
    };
    let page = ImagePage::new(request.frame(Section::Repositories), &facts);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn findings(request: &PageRequest, image: &ImageName) -> Result<Response> {
    let result = match scans::findings(request.control(), &request.actor, scan_request(request, image)).await
    {
        Ok(result) => Some(result),
        Err(Error::NotScanned) => None,
        Err(error) => return Err(error),
    };
    let query = &request.query;
    let filter = FindingFilter {
        text: query.get("q").trim().to_owned(),
        severity: query.get("severity").to_owned(),
        only_fixable: !query.get("fixable").is_empty(),
        start: query.get("after").parse().unwrap_or_default(),
    };
    if query.get("format") == "csv" {
        return export(request, image, result.ok_or(Error::NotScanned)?, &filter).await;
    }
    let rights = rights(request, image)?;
    let frame = request.frame(Section::Repositories);
    let page =
        FindingsPage::new(frame, &image.to_string(), result.as_ref(), filter, rights, request.now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Returns the matching findings as a file; for an index, those of all its platforms.
async fn export(
    request: &PageRequest,
    image: &ImageName,
    result: ScanResult,
    filter: &FindingFilter,
) -> Result<Response> {
    let mut reports = vec![(String::new(), result.report.filter(|_| result.images.is_empty()))];
    let mut platforms = result.images;
    platforms.retain(|platform| platform.scan.ended_ms.is_some());
    for platform in platforms {
        let name = format!("{}@{}", image.repository, platform.scan.digest);
        let result = scans::findings(request.control(), &request.actor, scan_request(request, &name)).await?;
        reports.push((platform.platform, result.report));
    }
    let findings = reports.iter().flat_map(|(platform, report)| {
        report.iter().flat_map(|report| &report.findings).map(|finding| (platform.as_str(), finding))
    });
    let text = findings_csv(findings.filter(|(_, finding)| filter.matches(finding)));
    let name = image.to_string().replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    let disposition = format!("attachment; filename=\"findings-{name}.csv\"");
    Ok((
        [(header::CONTENT_TYPE, "text/csv; charset=utf-8"), (header::CONTENT_DISPOSITION, &disposition)],
        text,
    )
        .into_response())
}

pub(super) async fn packages(request: &PageRequest, image: &ImageName) -> Result<Response> {
    let name = image.to_string();
    let details = details(request, &name).await?;
    let platform = chosen_platform(&details, request.query.get("platform"));
    let digest = platform.map_or(&details.image.digest, |platform| &platform.digest);
    let packages = match packages_of(request, &format!("{}@{digest}", image.repository)).await {
        Ok(packages) => Ok(packages),
        // The image was not scanned, or cannot be.
        Err(error @ (Error::NotFound(_) | Error::NotScanned | Error::Conflict(_))) => Err(error.to_string()),
        Err(error) => return Err(error),
    };
    let (frame, start) =
        (request.frame(Section::Repositories), request.query.get("after").parse().unwrap_or_default());
    let page = PackagesPage::new(
        frame,
        (&name, rights(request, image)?),
        (&details.images, platform),
        packages,
        start,
    );
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn packages_of(request: &PageRequest, image: &str) -> Result<Vec<ListedPackage>> {
    let query = SbomRequest {
        registry: request.registry_name(),
        image: image.to_owned(),
        format: SbomFormat::CycloneDx,
    };
    let document = sbom::show(request.control(), &request.actor, query).await?;
    Ok(document["components"].as_array().into_iter().flatten().map(listed_package).collect())
}

/// Reads a component of a CycloneDX document.
fn listed_package(component: &Value) -> ListedPackage {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut properties = component["properties"].as_array().into_iter().flatten();
    let path = properties.find(|property| property["name"] == "shoal:path");
    ListedPackage {
        name: text(&component["name"]),
        version: text(&component["version"]),
        path: path.map(|path| text(&path["value"])).unwrap_or_default(),
    }
}

pub(super) fn rights(request: &PageRequest, image: &ImageName) -> Result<ImageRights> {
    let repository = &request.repository(&image.repository);
    Ok(ImageRights {
        may_scan: request.may_change(Ecr::StartImageScan, repository)?,
        may_delete: request.may_change(Ecr::BatchDeleteImage, repository)?,
        may_recall: !request.control().is_edge() && request.may_open(Topic::Recalls)?,
        may_read: request.actor.may(Ecr::BatchGetImage, repository)?,
        may_read_findings: request.actor.may(Ecr::DescribeImageScanFindings, repository)?,
        may_read_layers: request.actor.may(Ecr::BatchGetImage, repository)?
            && request.actor.may(Ecr::GetDownloadUrlForLayer, repository)?,
        ..ImageRights::default()
    })
}

/// Reads an image, and if it is an index also its image for the `wanted` platform.
pub(super) async fn with_platform(
    request: &PageRequest,
    image: &ImageName,
    wanted: &str,
) -> Result<(ImageDetails, Option<ImageDetails>)> {
    let whole = details(request, &image.to_string()).await?;
    let platform = match chosen_platform(&whole, wanted) {
        Some(platform) => Some(details(request, &format!("{}@{}", image.repository, platform.digest)).await?),
        None => None,
    };
    Ok((whole, platform))
}

/// Reads an image, such as `team/app:v1`.
pub(super) async fn details(request: &PageRequest, image: &str) -> Result<ImageDetails> {
    let query = ImageQuery { registry: request.registry_name(), image: image.to_owned() };
    images::details::show(request.control(), &request.actor, query).await
}

fn scan_request(request: &PageRequest, image: &impl ToString) -> ScanRequest {
    ScanRequest { registry: request.registry_name(), image: image.to_string() }
}

/// Returns the image of an index for the wanted platform, or else the first one. `wanted` can also be a digest.
fn chosen_platform<'a>(index: &'a ImageDetails, wanted: &str) -> Option<&'a PlatformImage> {
    let stored = || index.images.iter().filter(|image| image.size_bytes.is_some());
    let is_wanted = |image: &&PlatformImage| image.platform == wanted || image.digest == wanted;
    stored().find(is_wanted).or_else(|| stored().next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_shows_the_chosen_platform_or_the_first() {
        let image = |platform: &str, size_bytes| PlatformImage {
            platform: platform.to_owned(),
            digest: format!("digest of {platform}"),
            size_bytes,
        };
        let mut index: ImageDetails = serde_json::from_value(serde_json::json!({
            "registry": "", "repository": "app", "digest": "", "tags": [], "media_type": "", "artifact_type": null,
            "platforms": [], "size_bytes": 0, "pushed_ms": 0, "pushed_by": null, "last_pulled_ms": null,
            "findings": null, "archived": false, "protected_until_ms": null, "images": [], "layers": [],
            "configuration": null, "attached": [], "indexes": []
        }))
        .expect("an image");
        assert_eq!(chosen_platform(&index, ""), None);
        index.images =
            vec![image("linux/s390x", None), image("linux/amd64", Some(1)), image("linux/arm64", Some(1))];
        let chosen = |wanted| chosen_platform(&index, wanted).map(|image| image.platform.as_str());
        assert_eq!(chosen("linux/arm64"), Some("linux/arm64"));
        assert_eq!(chosen("digest of linux/arm64"), Some("linux/arm64"));
        for wanted in ["", "linux/s390x", "<b>"] {
            assert_eq!(chosen(wanted), Some("linux/amd64"), "{wanted}");
        }
    }
}
