//! `/scanner/api/v1/`: scans images of other registries, by Harbor's pluggable scanner API 1.1. Only for callers that
//! may start scans in the default registry.
//!
//! Scans are kept only in the memory of the node that received the request. After a restart, or at another node, the
//! client has to start them again.

use std::sync::Arc;

use axum::Json;
use axum::extract::Path;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use outgoing::{RegistryClient, Url};
use proto::admin::scan::{ScannerProgram, Vulnerability, VulnerabilityReport};
use proto::digest::Digest;
use proto::finding::{Finding, Report, Severity};
use proto::name::RepositoryName;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::external_scans::ScanState;
use super::problem::{AdminError, AdminResult};
use super::random::random;
use super::request::{AdminRequest, JsonBody};
use node_core::telemetry::log::error_chain;

const METADATA_MEDIA_TYPE: &str = "application/vnd.scanner.adapter.metadata+json; version=1.0";
const ACCEPTED_MEDIA_TYPE: &str = "application/vnd.scanner.adapter.scan.response+json; version=1.0";
const REPORT_MEDIA_TYPE: &str = "application/vnd.security.vulnerability.report; version=1.1";
const ERROR_MEDIA_TYPE: &str = "application/vnd.scanner.adapter.error; version=1.0";
/// Seconds after which the client should request the report again.
const REFRESH_SECONDS: &str = "2";

/// Scan request of Harbor. Other JSON members are ignored.
#[derive(Deserialize)]
pub(super) struct ScanRequest {
    registry: SourceRegistry,
    artifact: Artifact,
}

#[derive(Deserialize)]
struct SourceRegistry {
    url: String,
    #[serde(default)]
    authorization: String,
    /// Ignores other JSON members. Without this field, serde would also accept an array in place of the object.
    #[serde(flatten)]
    _others: IgnoredAny,
}

#[derive(Deserialize)]
struct Artifact {
    repository: String,
    digest: String,
    /// As in [`SourceRegistry`].
    #[serde(flatten)]
    _others: IgnoredAny,
}

async fn authorize(admin: &AdminRequest) -> AdminResult<()> {
    admin.authorize_registry(None, "ecr:StartImageScan").await.map(drop)
}

fn json_response(status: StatusCode, media_type: &'static str, body: &impl serde::Serialize) -> Response {
    (status, [(header::CONTENT_TYPE, media_type)], Json(body)).into_response()
}

/// `GET /scanner/api/v1/metadata`.
pub(super) async fn metadata(admin: AdminRequest) -> AdminResult<Response> {
    authorize(&admin).await?;
    let data = admin.registry.advisories().await.ok().flatten();
    let consumed = [
        "application/vnd.oci.image.manifest.v1+json",
        "application/vnd.docker.distribution.manifest.v2+json",
    ];
    let body = json!({
        "scanner": program(),
        "capabilities": [{
            "type": "vulnerability",
            "consumes_mime_types": consumed,
            "produces_mime_types": [REPORT_MEDIA_TYPE],
        }],
        "properties": {
            "harbor.scanner-adapter/scanner-type": "os-package-vulnerability",
            "harbor.scanner-adapter/vulnerability-database-updated-at": data.map(|data| data.changed().to_owned()),
        },
    });
    Ok(json_response(StatusCode::OK, METADATA_MEDIA_TYPE, &body))
}

fn program() -> ScannerProgram {
    let name = "Shoal".to_owned();
    ScannerProgram { vendor: name.clone(), name, version: env!("CARGO_PKG_VERSION").to_owned() }
}

/// `POST /scanner/api/v1/scan`.
pub(super) async fn scan(admin: AdminRequest, request: JsonBody<ScanRequest>) -> AdminResult<Response> {
    authorize(&admin).await?;
    let Json(ScanRequest { registry, artifact }) = request?;
    let name: RepositoryName = artifact.repository.parse().map_err(AdminError::invalid)?;
    let digest: Digest = artifact.digest.parse().map_err(AdminError::invalid)?;
    let url: Url = registry.url.parse().map_err(AdminError::invalid)?;
    let client = admin.registry.outbound.client().map_err(AdminError::invalid)?.clone();
    let remote = RegistryClient::for_repository(client, url, &name, &registry.authorization);
    let id = format!("{:032x}", u128::from_be_bytes(random()?));
    if !admin.external_scans.begin(&id) {
        return Err(AdminError::Unavailable("too many images of other registries are being scanned"));
    }
    let (registry, scans, scan_id) = (admin.registry.clone(), admin.external_scans.clone(), id.clone());
    admin.tasks.spawn(async move {
        let state = match registry.remote_findings(&remote, &name, digest).await {
            Ok(Ok(Some(report))) => ScanState::Done(Arc::new(harbor_report(&report))),
            Ok(Ok(None)) => ScanState::Failed(
                "there are no advisories: import them with `shoal vulndb import`".to_owned(),
            ),
            Ok(Err(refusal)) => ScanState::Failed(refusal.to_string()),
            Err(error) => ScanState::Failed(error_chain(&error)),
        };
        scans.end(&scan_id, state);
    });
    Ok(json_response(StatusCode::ACCEPTED, ACCEPTED_MEDIA_TYPE, &json!({ "id": id })))
}

/// `GET /scanner/api/v1/scan/{id}/report`.
pub(super) async fn report(admin: AdminRequest, Path(id): Path<String>) -> AdminResult<Response> {
    authorize(&admin).await?;
    match admin.external_scans.find(&id) {
        None => Err(AdminError::NotFound("there is no such scan")),
        Some(ScanState::Running) => {
            let headers = [(HeaderName::from_static("refresh-after"), REFRESH_SECONDS)];
            Ok((StatusCode::FOUND, headers).into_response())
        }
        Some(ScanState::Done(report)) => Ok(json_response(StatusCode::OK, REPORT_MEDIA_TYPE, &*report)),
        Some(ScanState::Failed(message)) => {
            let body = json!({ "error": { "message": message } });
            Ok(json_response(StatusCode::INTERNAL_SERVER_ERROR, ERROR_MEDIA_TYPE, &body))
        }
    }
}

fn harbor_report(report: &Report) -> VulnerabilityReport {
    let vulnerability = |finding: &Finding| Vulnerability {
        id: finding.name.clone(),
        package: finding.package.clone(),
        version: finding.version.clone(),
        fix_version: finding.fixed_version.clone(),
        severity: match finding.severity {
            Severity::Undefined => "Unknown",
            Severity::Informational => "Negligible",
            Severity::Low => "Low",
            Severity::Medium => "Medium",
            Severity::High => "High",
            Severity::Critical => "Critical",
        }
        .to_owned(),
        description: Some(finding.description.clone()),
        links: Some(finding.references.clone()),
    };
    let counted = report.findings.iter().filter(|finding| finding.is_counted());
    VulnerabilityReport {
        generated_at: Some(humantime::format_rfc3339_seconds(std::time::SystemTime::now()).to_string()),
        scanner: Some(program()),
        vulnerabilities: Some(counted.map(vulnerability).collect()),
    }
}
