//! Helpers for responses.

use std::fmt::Display;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use proto::digest::Digest;

use super::conditions;
use super::error::OciResult;
use super::query::target;
use super::request::OciState;
use crate::api::observe::observe;

/// Digest of the content in a response (OCI distribution-spec, "Pulling manifests").
pub(super) const CONTENT_DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");
pub(super) const BLOB_MEDIA_TYPE: &str = "application/octet-stream";
const API_VERSION: HeaderName = HeaderName::from_static("docker-distribution-api-version");

/// Runs `work`, logs and counts it, and adds the headers that every response has.
pub(super) async fn respond(
    api: &OciState,
    parts: &Parts,
    operation: &'static str,
    path: &str,
    work: impl Future<Output = OciResult>,
) -> Response {
    let work = async { with_common_headers(work.await.unwrap_or_else(IntoResponse::into_response)) };
    observe(&api.metrics, parts, operation, path, work).await
}

pub(super) fn empty(status: StatusCode) -> Response {
    if status == StatusCode::NO_CONTENT {
        return status.into_response();
    }
    (status, [(header::CONTENT_LENGTH, "0")]).into_response()
}

pub(super) fn json(status: StatusCode, text: String) -> Response {
    document(status, "application/json", text)
}

/// Creates a response with a document of this media type.
pub(super) fn document(status: StatusCode, media_type: &'static str, text: String) -> Response {
    (status, [(header::CONTENT_TYPE, media_type)], text).into_response()
}

/// Adds a header, unless `value` is no valid header value.
pub(super) fn append_header(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().append(name, value);
    }
}

/// Adds a warning in the only form that the OCI distribution-spec allows: code 299, no agent, no date.
pub(super) fn warn(response: &mut Response, text: impl Display) {
    append_header(response, header::WARNING, &format!("299 - \"{text}\""));
}

/// Marks a response that may be out of date. `age`: time since the content was last confirmed, if it is known. The
/// header has it in seconds (RFC 9111 §5.1). A cache and an edge may both mark a response, and the greater age counts.
pub(super) fn mark_stale(response: &mut Response, age: Option<Duration>) {
    let (headers, warning) = (response.headers_mut(), HeaderValue::from_static("299 - \"stale\""));
    if !headers.get_all(header::WARNING).iter().any(|other| *other == warning) {
        headers.append(header::WARNING, warning);
    }
    let marked: Option<u64> = headers.get(header::AGE).and_then(|age| age.to_str().ok()?.parse().ok());
    if let Some(seconds) = marked.max(age.map(|age| age.as_secs())) {
        headers.insert(header::AGE, seconds.into());
    }
}

/// Adds the link to the next page of a list.
pub(super) fn link_next_page(response: &mut Response, path: &str, parameters: &[(&str, &str)]) {
    append_header(response, header::LINK, &format!("<{}>; rel=\"next\"", target(path, parameters)));
}

/// Creates a 201 response for content with `digest` at `location`.
pub(super) fn created(location: &str, digest: &Digest) -> Response {
    let mut response = empty(StatusCode::CREATED);
    append_header(&mut response, header::LOCATION, location);
    append_header(&mut response, CONTENT_DIGEST, &digest.to_string());
    response
}

/// Adds the headers that every response has.
fn with_common_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(API_VERSION, HeaderValue::from_static("registry/2.0"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

pub(super) fn set_digest_headers(response: &mut Response, digest: &Digest) {
    let etag = conditions::etag(digest);
    append_header(response, CONTENT_DIGEST, etag.trim_matches('"'));
    append_header(response, header::ETAG, &etag);
}

/// Sets the headers that every response about a blob has.
pub(super) fn set_blob_headers(response: &mut Response, digest: &Digest) {
    set_digest_headers(response, digest);
    let headers = response.headers_mut();
    // Browsers must not treat pushed content as a page of the registry.
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; sandbox"));
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    let forever = HeaderValue::from_static("private, max-age=31536000, immutable");
    headers.insert(header::CACHE_CONTROL, forever);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_has_one_stale_warning_and_its_greatest_age() {
        let mut response = empty(StatusCode::OK);
        warn(&mut response, "unsigned");
        for seconds in [Some(5), Some(60), None, Some(7)] {
            mark_stale(&mut response, seconds.map(Duration::from_secs));
        }
        let values = |name| Vec::from_iter(response.headers().get_all(name));
        assert_eq!(values(header::WARNING), ["299 - \"unsigned\"", "299 - \"stale\""]);
        assert_eq!(values(header::AGE), ["60"]);
    }
}
