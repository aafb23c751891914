//! Third-party scanners, called through Harbor's pluggable scanner API 1.1.
//!
//! Harbor calls such a scanner an adapter. It pulls the image itself, and this node polls it for the report. The report
//! is attached to the image, so that all tools can read it. It is shown with the findings of this registry and does not
//! affect gates.

use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use outgoing::{Client, HttpResponse, Login, Method, OutgoingError, ServerReason, StatusCode, Url};
use outgoing::{
    Fault, Pacer, ServerError,
    header::{self, HeaderMap, HeaderName, HeaderValue},
};
use proto::admin::scan::{ThirdPartyReport, VulnerabilityReport};
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::integration::Scanner;
use proto::settings::DocumentId;
use serde::Deserialize;
use serde_json::{Value, json};
use store::attachments::pick_referrers;
use store::outbound::OutboundError;
use store::pull::{find_blob, read_whole};
use store::removal::delete_own_manifest;
use store::system_files::attach;
use store::{ManifestRefusal, OWN_AUTHOR, RegistryError, RegistryResult as Result, Store};

use crate::dead_letter::Retry;
use crate::job_run::error::JobError;

const METADATA_TYPE: &str = "application/vnd.scanner.adapter.metadata+json; version=1.0";
const SCAN_REQUEST_TYPE: &str = "application/vnd.scanner.adapter.scan.request+json; version=1.0";
const REPORT_TYPE: &str = "application/vnd.security.vulnerability.report; version=1.1";
/// Artifact type of an attached report. It has no parameters.
const REPORT_ARTIFACT_TYPE: &str = "application/vnd.security.vulnerability.report";
/// Annotation of an attached report with the scanner's name in this registry.
const SCANNER_ANNOTATION: &str = "vnd.shoal.scanner";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for a request with its whole response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time that a third-party scanner may take for one image.
const MAX_SCAN_TIME: Duration = Duration::from_secs(30 * 60);
/// Shortest and longest time between two polls. The adapter can request a time in between.
const POLL_INTERVAL_RANGE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Largest report of a third-party scanner, in bytes.
const MAX_REPORT_SIZE: usize = 32 << 20;
/// Largest response that is not a report, in bytes.
const MAX_RESPONSE_SIZE: usize = 64 << 10;
/// Maximum length of an adapter's error message, in characters.
const MAX_ERROR_LENGTH: usize = 300;

#[derive(Debug, thiserror::Error)]
pub(crate) enum AdapterError {
    #[error("the scanner {} with status {status}{reason}", if *.fault == Fault::BadRequest { "refused the image" } else { "responded" })]
    Status { status: StatusCode, fault: Fault, reason: ServerReason },
    #[error("the scanner could not scan the image: {0}")]
    Failed(String),
    #[error("the scanner did not finish the image within {} minutes", MAX_SCAN_TIME.as_secs() / 60)]
    TooLong,
    #[error("the scanner sent an invalid response: {0}")]
    InvalidResponse(&'static str),
    #[error("the repository does not accept the scanner's report")]
    ReportRefused(#[from] ManifestRefusal),
    #[error(transparent)]
    Outgoing(#[from] OutgoingError),
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

impl From<AdapterError> for JobError {
    fn from(error: AdapterError) -> Self {
        Self::Integration(error.into())
    }
}

impl ServerError for AdapterError {
    fn fault(&self) -> Fault {
        match self {
            Self::Status { fault, .. } => *fault,
            Self::Outgoing(error) => error.fault(),
            Self::Failed(_) => Fault::Failed,
            Self::TooLong | Self::InvalidResponse(_) => Fault::Unusable,
            Self::ReportRefused(_) | Self::Outbound(_) | Self::Registry(_) => Fault::Local,
        }
    }
}

impl AdapterError {
    /// Returns when the image is tried again. `None`: the next images would fail too.
    pub(crate) fn retry(&self) -> Option<Retry> {
        match self {
            Self::ReportRefused(_) | Self::Registry(RegistryError::OverQuota(_)) => Some(Retry::Soon),
            error => Retry::after(error.fault()),
        }
    }
}

/// A configured third-party scanner.
pub(crate) struct Adapter {
    pub(crate) scanner: Scanner,
    client: Client,
    login: Option<Login>,
}

impl Adapter {
    /// Reads the scanner's current settings. `None`: it was deleted.
    pub(crate) async fn find(
        store: &Store,
        registry_id: &RegistryId,
        name: &DocumentId,
    ) -> Result<Option<Self>, OutboundError> {
        let found = store.document(registry_id, RegistryDocument::Scanner, name)?;
        let Some(found) = found else { return Ok(None) };
        let scanner: Scanner = serde_json::from_str(&found.text).map_err(|_| OutboundError::Settings)?;
        let url: Url = scanner.url.parse().map_err(|_| OutboundError::Settings)?;
        let login = match &scanner.credential {
            None => None,
            Some(name) => {
                let id = name.parse().map_err(|_| OutboundError::Settings)?;
                Some(store.outbound().login(store, registry_id, &url, &id).await?.0)
            }
        };
        let basic = login.as_ref().map(Login::basic);
        let client =
            store.outbound().client()?.for_server(&url, [url.path()].into_iter().chain(basic.as_deref()));
        Ok(Some(Self { scanner, client: client.with_post_timeout(REQUEST_TIMEOUT), login }))
    }

    pub(crate) fn pacer(&self) -> &Pacer {
        self.client.pacer()
    }

    /// Whether the scanner responds, accepts the credential and reports vulnerabilities.
    pub(crate) async fn ping(&self) -> Result<(), AdapterError> {
        let response = self
            .send(&self.client, Method::GET, "metadata", (header::ACCEPT, METADATA_TYPE), String::new())
            .await?;
        let text = check_status(response).await?.read(MAX_RESPONSE_SIZE, RESPONSE_TIMEOUT).await?;
        let metadata: Value =
            serde_json::from_slice(&text).map_err(|_| AdapterError::InvalidResponse("not JSON"))?;
        let kinds = metadata["capabilities"].as_array().into_iter().flatten();
        let mut produced = kinds.flat_map(|kind| kind["produces_mime_types"].as_array()).flatten();
        let has_reports =
            produced.any(|kind| kind.as_str().is_some_and(|kind| kind.starts_with(REPORT_ARTIFACT_TYPE)));
        let unsupported = AdapterError::InvalidResponse("no support for vulnerabilities");
        if has_reports { Ok(()) } else { Err(unsupported) }
    }

    async fn send(
        &self,
        client: &Client,
        method: Method,
        path: &str,
        (name, value): (HeaderName, &'static str),
        body: String,
    ) -> Result<HttpResponse, AdapterError> {
        let url = format!("{}/api/v1/{path}", self.scanner.url.trim_end_matches('/'));
        let url: Url = url.parse().map_err(|_| OutboundError::Settings)?;
        let mut headers = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
        let authorization = self.login.as_ref().and_then(|login| login.basic().parse::<HeaderValue>().ok());
        headers.extend(authorization.map(|value| (header::AUTHORIZATION, value)));
        // Redirects are not followed: in this API, 302 means that the report is not ready.
        Ok(client.upload(method, &url, headers, body).await?)
    }

    /// Lets the adapter scan an image, and returns the report unchanged. The adapter pulls the image with the bearer
    /// token `token`. If the future is dropped, the adapter still finishes the scan.
    pub(crate) async fn scan(
        &self,
        image: (&RepositoryId, &Digest, &str),
        token: &str,
    ) -> Result<Bytes, AdapterError> {
        let client = self.client.clone().patient();
        client.pacer().ask(&image.0.to_string(), self.request_report(&client, image, token)).await
    }

    async fn request_report(
        &self,
        client: &Client,
        (repository, digest, media_type): (&RepositoryId, &Digest, &str),
        token: &str,
    ) -> Result<Bytes, AdapterError> {
        let request = json!({
            "registry": { "url": self.scanner.registry, "authorization": format!("Bearer {token}") },
            "artifact": { "repository": repository.name.as_str(), "digest": digest, "mime_type": media_type },
            "enabled_capabilities": [{ "type": "vulnerability", "produces_mime_types": [REPORT_TYPE] }],
        });
        let kind = (header::CONTENT_TYPE, SCAN_REQUEST_TYPE);
        let accepted = self.send(client, Method::POST, "scan", kind, request.to_string()).await?;
        let accepted = check_status(accepted).await?.read(MAX_RESPONSE_SIZE, RESPONSE_TIMEOUT).await?;
        let path = format!("scan/{}/report", parse_scan_id(&accepted)?);
        let began = Instant::now();
        loop {
            let response =
                self.send(client, Method::GET, &path, (header::ACCEPT, REPORT_TYPE), String::new()).await?;
            match response.status() {
                StatusCode::OK => {
                    return check_report(response.read(MAX_REPORT_SIZE, RESPONSE_TIMEOUT).await?);
                }
                StatusCode::FOUND if began.elapsed() > MAX_SCAN_TIME => return Err(AdapterError::TooLong),
                StatusCode::FOUND => {
                    let requested = response.header("refresh-after").and_then(|text| text.parse().ok());
                    let (shortest, longest) = POLL_INTERVAL_RANGE;
                    let interval = requested.map_or(shortest, Duration::from_secs).clamp(shortest, longest);
                    tokio::time::sleep(interval).await;
                }
                StatusCode::INTERNAL_SERVER_ERROR => return Err(scan_error(response).await),
                _ => {
                    let error = check_status(response).await.err();
                    return Err(error.unwrap_or(AdapterError::InvalidResponse("no report")));
                }
            }
        }
    }
}

async fn check_status(response: HttpResponse) -> Result<HttpResponse, AdapterError> {
    let Some(fault) = response.fault().map(Fault::at_shared_url) else { return Ok(response) };
    Err(AdapterError::Status { status: response.status(), fault, reason: ServerReason::read(response).await })
}

/// Returns the id of an accepted scan. It becomes part of a path, so only safe characters are allowed.
fn parse_scan_id(accepted: &[u8]) -> Result<String, AdapterError> {
    #[derive(Deserialize)]
    struct Accepted {
        id: String,
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let accepted = serde_json::from_slice::<Accepted>(accepted).ok().map(|accepted| accepted.id);
    let id = accepted.filter(|id| (1..=200).contains(&id.len()) && id.bytes().all(is_plain));
    id.ok_or(AdapterError::InvalidResponse("the scan has no valid id"))
}

/// Returns the text if it is a valid report.
fn check_report(text: Bytes) -> Result<Bytes, AdapterError> {
    match serde_json::from_slice::<VulnerabilityReport>(&text) {
        Ok(_) => Ok(text),
        Err(_) => Err(AdapterError::InvalidResponse("not a vulnerability report")),
    }
}

async fn scan_error(response: HttpResponse) -> AdapterError {
    let text = response.read(MAX_RESPONSE_SIZE, RESPONSE_TIMEOUT).await.unwrap_or_default();
    let document: Value = serde_json::from_slice(&text).unwrap_or_default();
    let message = document["error"]["message"].as_str().unwrap_or("the scanner gave no reason");
    AdapterError::Failed(message.chars().filter(|sign| !sign.is_control()).take(MAX_ERROR_LENGTH).collect())
}

/// Returns the attached reports of third-party scanners, with the scanners' names.
fn attached_reports(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<Vec<(Digest, String)>> {
    pick_referrers(&store.metadata().read_local()?, repository, image, |digest, mut row| {
        let is_report = row.artifact_type.as_deref() == Some(REPORT_ARTIFACT_TYPE);
        row.annotations.remove(SCANNER_ANNOTATION).filter(|_| is_report).map(|scanner| (digest, scanner))
    })
}

/// Attaches a scanner's report to an image, and deletes the earlier report of this scanner. A crash can leave both.
pub(crate) async fn attach_report(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
    scanner: &DocumentId,
    report: Bytes,
) -> Result<(), AdapterError> {
    let old = attached_reports(store, repository, image)?;
    let annotation = Some((SCANNER_ANNOTATION, scanner.as_str()));
    let by = OWN_AUTHOR.into();
    let new = attach(store, repository, image, REPORT_ARTIFACT_TYPE, annotation, report, &by).await??;
    for (digest, _) in old.into_iter().filter(|(digest, name)| name == scanner.as_str() && *digest != new) {
        delete_own_manifest(store, repository, digest).await?;
    }
    Ok(())
}

/// Returns the reports of third-party scanners about an image. Unreadable ones are left out.
pub(crate) async fn third_party_reports(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<Vec<ThirdPartyReport>> {
    let mut reports = Vec::new();
    for (digest, scanner) in attached_reports(store, repository, image)? {
        let record = state::manifest::manifest(&store.metadata().read_local()?, repository, &digest)?;
        let config = Digest::of(Algorithm::Sha256, b"{}");
        let mut blobs = record.iter().flat_map(|record| &record.blobs);
        let Some(blob) = blobs.find(|blob| **blob != config) else { continue };
        let size = find_blob(store, repository, blob).await?.map(|(copy, _)| copy.size);
        if size.is_none_or(|size| size > MAX_REPORT_SIZE as u64) {
            continue;
        }
        let read = read_whole(store, repository, blob).await?;
        let report = read.and_then(|text| serde_json::from_slice(&text).ok());
        reports.extend(report.map(|report| ThirdPartyReport { scanner, report }));
    }
    Ok(reports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_would_lead_elsewhere_is_none() {
        assert_eq!(parse_scan_id(br#"{"id":"3fa85f64-5717","x":1}"#).ok().as_deref(), Some("3fa85f64-5717"));
        let long = format!(r#"{{"id":"{}"}}"#, "a".repeat(201));
        for text in [r#"{"id":""}"#, r#"{"id":"../../x"}"#, r#"{"id":"a/b"}"#, r#"{"id":7}"#, "", &long] {
            assert!(parse_scan_id(text.as_bytes()).is_err(), "{text}");
        }
    }
}
