//! `/scanner/api/v1/`: Harbor's pluggable scanner API 1.1.

use axum::Json;
use axum::extract::Path;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use control::scans::external_scans::{self, ExternalImage, ScanState, program};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::problem::AdminResult;
use super::request::{AdminRequest, JsonBody, document};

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

fn json_response(status: StatusCode, media_type: &'static str, body: &impl serde::Serialize) -> Response {
    (status, [(header::CONTENT_TYPE, media_type)], Json(body)).into_response()
}

/// `GET /scanner/api/v1/metadata`.
pub(super) async fn metadata(admin: AdminRequest) -> AdminResult<Response> {
    let changed = external_scans::advisories_changed(&admin.control, &admin.actor().await?).await?;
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
            "harbor.scanner-adapter/vulnerability-database-updated-at": changed,
        },
    });
    Ok(json_response(StatusCode::OK, METADATA_MEDIA_TYPE, &body))
}

/// `POST /scanner/api/v1/scan`.
pub(super) async fn scan(admin: AdminRequest, request: JsonBody<ScanRequest>) -> AdminResult<Response> {
    let actor = admin.actor().await?;
    let ScanRequest { registry, artifact } = document(request)?;
    let image = ExternalImage {
        url: registry.url,
        authorization: registry.authorization,
        repository: artifact.repository,
        digest: artifact.digest,
    };
    let id = external_scans::start(&admin.control, &actor, &admin.external_scans, image)?;
    Ok(json_response(StatusCode::ACCEPTED, ACCEPTED_MEDIA_TYPE, &json!({ "id": id })))
}

/// `GET /scanner/api/v1/scan/{id}/report`.
pub(super) async fn report(admin: AdminRequest, Path(id): Path<String>) -> AdminResult<Response> {
    match external_scans::find(&admin.control, &admin.actor().await?, &admin.external_scans, &id)? {
        ScanState::Running => {
            let headers = [(HeaderName::from_static("refresh-after"), REFRESH_SECONDS)];
            Ok((StatusCode::FOUND, headers).into_response())
        }
        ScanState::Done(report) => Ok(json_response(StatusCode::OK, REPORT_MEDIA_TYPE, &*report)),
        ScanState::Failed(message) => {
            let body = json!({ "error": { "message": message } });
            Ok(json_response(StatusCode::INTERNAL_SERVER_ERROR, ERROR_MEDIA_TYPE, &body))
        }
    }
}
