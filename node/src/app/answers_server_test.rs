//! A server that stands in for a registry, a receiver, a scanner, a source of advisories, a provider and a bucket.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use serde_json::json;
use tokio::sync::{Notify, watch};

use super::{Answer, CONFIG, MANIFEST_TYPE, manifest};

const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The item of each request that has completed one.
    pub(super) served: Vec<&'static str>,
    pub(super) refused: usize,
    /// Whether a request was repeated before its `Retry-After`.
    pub(super) is_early: bool,
    limited: Option<(String, Instant)>,
    objects: BTreeMap<String, Bytes>,
}

#[derive(Clone)]
pub(super) struct Other {
    pub(super) url: String,
    pub(super) seen: Arc<Mutex<Seen>>,
    /// Until it is set, the root works, and requests about items wait.
    pub(super) answer: watch::Sender<Option<Answer>>,
    pub(super) asked_for_item: Arc<Notify>,
}

impl Other {
    pub(super) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let other = Self {
            url,
            seen: Arc::default(),
            answer: watch::Sender::new(None),
            asked_for_item: Arc::default(),
        };
        let shared = other.clone();
        let respond = move |method, uri, headers, body| shared.clone().respond(method, uri, headers, body);
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        other
    }

    async fn respond(self, method: Method, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
        let request = format!("{method} {uri} {}", String::from_utf8_lossy(&body));
        let item = ["one", "two"].into_iter().find(|item| request.contains(&format!("item-{item}")));
        if item.is_some() {
            self.asked_for_item.notify_one();
        }
        let answer = *self
            .answer
            .subscribe()
            .wait_for(|answer| item.is_none() || answer.is_some())
            .await
            .expect("open");
        let (mut seen, line) = (self.seen.lock().expect("a lock"), format!("{method} {uri} {item:?}"));
        seen.is_early |=
            seen.limited.as_ref().is_some_and(|(limited, at)| *limited == line && at.elapsed() < RETRY_AFTER);
        let refusal = match answer {
            Some(Answer::Broken) if item == Some("one") => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
            Some(Answer::Down) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            Some(Answer::Login) => {
                (StatusCode::UNAUTHORIZED, [("www-authenticate", "Basic")]).into_response()
            }
            Some(Answer::Slow) if item.is_some() && seen.limited.is_none() => {
                seen.limited = Some((line, Instant::now()));
                (StatusCode::TOO_MANY_REQUESTS, [("retry-after", RETRY_AFTER.as_secs())]).into_response()
            }
            _ => {
                let (response, is_last) = match uri.path().strip_prefix("/images") {
                    Some(key) => (as_bucket(&mut seen.objects, &method, key, &uri, &headers, body), true),
                    None => as_service(&method, uri.path()),
                };
                seen.served.extend(item.filter(|_| is_last));
                return response;
            }
        };
        seen.refused += 1;
        refusal
    }
}

/// Also returns whether the request completes its item.
fn as_service(method: &Method, path: &str) -> (Response, bool) {
    let with_type = |body| ([("content-type", MANIFEST_TYPE)], body).into_response();
    let is_export = path.starts_with("/v2/export/");
    match (method.as_str(), path) {
        ("PUT", _) => (StatusCode::CREATED.into_response(), true),
        (_, "/v2/") => (().into_response(), false),
        (_, path) if path.contains("/blobs/") => (CONFIG.into_response(), !is_export),
        (_, path) if path.ends_with("/tags/list") => (r#"{"tags":["v1"]}"#.into_response(), false),
        (_, path) if path.contains("/manifests/") && !is_export && !path.contains("/sha256-") => {
            (with_type(manifest(path.split('/').nth(2).unwrap_or_default(), &[])), false)
        }
        (_, path) if path.starts_with("/v2/") => (StatusCode::NOT_FOUND.into_response(), false),
        (_, path) if path.starts_with("/osv") => (StatusCode::NOT_FOUND.into_response(), false),
        _ => {
            let exploited = json!([{ "cveID": "CVE-2024-0001", "dateAdded": "2024-01-02" }]);
            let for_all = json!({
                "id": "1", "id_token": "a", "access_token": "b", "catalogVersion": "2024.01.02",
                "dateReleased": "2024-01-02T00:00:00Z", "count": 1, "vulnerabilities": if path.ends_with("report") { json!([]) } else { exploited },
            });
            (for_all.to_string().into_response(), true)
        }
    }
}

fn as_bucket(
    objects: &mut BTreeMap<String, Bytes>,
    method: &Method,
    key: &str,
    uri: &Uri,
    headers: &HeaderMap,
    body: Bytes,
) -> Response {
    let tags = [("etag", "\"1\""), ("last-modified", "Fri, 01 Jan 2027 00:00:00 GMT")];
    let query = uri.query().unwrap_or_default();
    match (method.as_str(), objects.get(key).cloned()) {
        _ if query.contains("list-type") => "<ListBucketResult></ListBucketResult>".into_response(),
        ("POST", _) => {
            "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"
                .into_response()
        }
        ("PUT" | "DELETE", _) => {
            objects.extend((method == Method::PUT && query.is_empty()).then(|| (key.to_owned(), body)));
            tags.into_response()
        }
        (_, None) => (StatusCode::NOT_FOUND, "<Error><Code>NoSuchKey</Code></Error>").into_response(),
        (_, Some(object)) => {
            let range = headers
                .get("range")
                .and_then(|range| range.to_str().ok()?.strip_prefix("bytes=")?.split_once('-'));
            let Some((first, last)) = range else { return (tags, object).into_response() };
            let [first, last] = [first, last].map(|number| number.parse::<usize>().expect("a number"));
            let range = [("content-range", format!("bytes {first}-{last}/{}", object.len()))];
            (StatusCode::PARTIAL_CONTENT, tags, range, object.slice(first..=last)).into_response()
        }
    }
}
