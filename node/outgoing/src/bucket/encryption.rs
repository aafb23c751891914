//! Satisfies a policy of S3 that denies writes without the header `x-amz-server-side-encryption`.
//!
//! The header overrides the bucket's default encryption. So it is sent only after a write without it was denied, and
//! it names that default, with its key. If the default cannot be read, nothing is guessed, and the denial stands.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::BoxFuture;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse};
use parking_lot::Mutex;
use reqwest::header::HeaderMap;
use tokio::time::Instant;

use super::connector::{ErrorResponse, FailureCause, element};
use super::error::request_failure;

const ALGORITHM_HEADER: &str = "x-amz-server-side-encryption";
const KEY_HEADER: &str = "x-amz-server-side-encryption-aws-kms-key-id";
/// Algorithm for a bucket without a default: the server manages the key.
const BASIC_ALGORITHM: &str = "AES256";
/// Time after which a change of the bucket's default takes effect.
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(60);

/// Signs and sends a request.
type Sender<'a> = dyn Fn(HttpRequest) -> BoxFuture<'a, Result<HttpResponse, HttpError>> + Sync + 'a;

#[derive(Debug)]
pub(super) struct Encryption {
    /// URL of `GetBucketEncryption`.
    url: http::Uri,
    /// Last reading of the default, as headers.
    default: Mutex<Option<(Instant, HeaderMap)>>,
    is_demanded_for_objects: AtomicBool,
    /// MinIO demands the header also in the later requests of an upload. Amazon refuses it there.
    is_demanded_for_parts: AtomicBool,
}

impl Encryption {
    pub(super) fn new(bucket_url: &str) -> Option<Self> {
        let url = format!("{bucket_url}?encryption").parse().ok()?;
        let (default, is_demanded_for_objects, is_demanded_for_parts) = Default::default();
        Some(Self { url, default, is_demanded_for_objects, is_demanded_for_parts })
    }

    pub(super) async fn write(
        &self,
        mut request: HttpRequest,
        send: &Sender<'_>,
    ) -> Result<HttpResponse, HttpError> {
        let is_part = request.uri().query().is_some_and(|query| query.contains("uploadId="));
        let is_demanded = if is_part { &self.is_demanded_for_parts } else { &self.is_demanded_for_objects };
        if is_demanded.load(Relaxed) {
            request.headers_mut().extend(self.default_headers(send).await?.unwrap_or_default());
            return send(request).await;
        }
        let denial = match send(request.clone()).await {
            Err(error) if response_of(&error).is_some_and(|response| response.code == "AccessDenied") => {
                error
            }
            result => return result,
        };
        let Some(headers) = self.default_headers(send).await? else { return Err(denial) };
        request.headers_mut().extend(headers);
        match send(request).await {
            // The server does not take the header, so the denial has another cause.
            Err(error) if error.kind() != HttpErrorKind::Request && !has_status(&error, 403) => Err(denial),
            result => result.inspect(|_| is_demanded.store(true, Relaxed)),
        }
    }

    /// Fails only for a temporary cause, so that the write is repeated.
    async fn default_headers(&self, send: &Sender<'_>) -> Result<Option<HeaderMap>, HttpError> {
        if let Some((_, headers)) =
            self.default.lock().as_ref().filter(|(at, _)| at.elapsed() < DEFAULT_MAX_AGE)
        {
            return Ok(Some(headers.clone()));
        }
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = self.url.clone();
        let headers = match send(request).await {
            Ok(response) => {
                let body = response.into_body().bytes().await?;
                let xml = String::from_utf8_lossy(&body);
                headers_for(&element(&xml, "SSEAlgorithm"), &element(&xml, "KMSMasterKeyID"))
            }
            Err(error) if has_no_default(&error) => headers_for(BASIC_ALGORITHM, ""),
            Err(error) if error.kind() == HttpErrorKind::Request => return Err(error),
            Err(_) => None,
        };
        // The operator may grant the permission at any time, so a refusal is not remembered.
        *self.default.lock() = headers.clone().map(|headers| (Instant::now(), headers));
        Ok(headers)
    }
}

fn headers_for(algorithm: &str, key: &str) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    headers.insert(ALGORITHM_HEADER, algorithm.parse().ok().filter(|_| !algorithm.is_empty())?);
    if !key.is_empty() {
        headers.insert(KEY_HEADER, key.parse().ok()?);
    }
    Some(headers)
}

fn has_no_default(error: &HttpError) -> bool {
    response_of(error).is_some_and(|response| {
        matches!(&*response.code, "ServerSideEncryptionConfigurationNotFoundError" | "NotImplemented")
    })
}

fn has_status(error: &HttpError, status: u16) -> bool {
    response_of(error).is_some_and(|response| response.status == status)
}

fn response_of(error: &HttpError) -> Option<&ErrorResponse> {
    match &request_failure(error)?.cause {
        FailureCause::Response(response) => Some(response),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::connector::RequestFailure;
    use super::*;

    const KMS: &str = "<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>key/1</KMSMasterKeyID>";

    fn refusal(status: u16, code: &str) -> HttpError {
        let (status, code) = (status.try_into().expect("a status"), code.to_owned());
        let cause = FailureCause::Response(ErrorResponse { status, code, ..Default::default() });
        HttpError::new(HttpErrorKind::Unknown, RequestFailure { is_for_role: false, cause })
    }

    /// Writes to a bucket that acts as Amazon's does, with a policy that demands any encryption for `/demands`. Returns
    /// each request's path and encryption, and whether the last write was accepted.
    async fn requests(default: Result<&str, (u16, &str)>, paths: &[&str]) -> (Vec<String>, bool) {
        let (encryption, seen) = (Encryption::new("/").expect("a URL"), Mutex::new(Vec::new()));
        let respond = |request: HttpRequest| {
            let value = |name| request.headers().get(name).map_or("", |value| value.to_str().expect("text"));
            let (path, algorithm) = (request.uri().to_string(), value(ALGORITHM_HEADER));
            seen.lock().push(format!("{path} {algorithm} {}", value(KEY_HEADER)).trim().to_owned());
            let body = match (&*path, algorithm) {
                ("/?encryption", _) => default.map_err(|(status, code)| refusal(status, code))?,
                ("/demands", "") => return Err(refusal(403, "AccessDenied")),
                _ => "",
            };
            Ok(HttpResponse::new(body.to_owned().into()))
        };
        let mut is_accepted = false;
        for path in paths {
            let request = http::Request::put(*path).body(HttpRequestBody::empty()).expect("a request");
            let send = |request| Box::pin(std::future::ready(respond(request))) as BoxFuture<'_, _>;
            is_accepted = encryption.write(request, &send).await.is_ok();
        }
        (seen.into_inner(), is_accepted)
    }

    #[tokio::test]
    async fn the_header_is_sent_only_after_a_denial_and_names_the_default() {
        assert_eq!(requests(Ok(KMS), &["/open"]).await.0, ["/open"]);
        let (seen, is_accepted) = requests(Ok(KMS), &["/demands", "/demands", "/part?uploadId=1"]).await;
        let encrypted = "/demands aws:kms key/1";
        assert_eq!(seen, ["/demands", "/?encryption", encrypted, encrypted, "/part?uploadId=1"]);
        assert!(is_accepted);
        let no_default = Err((404, "ServerSideEncryptionConfigurationNotFoundError"));
        assert_eq!(requests(no_default, &["/demands"]).await.0[2], "/demands AES256");
    }

    #[tokio::test]
    async fn an_unknown_default_is_never_overridden() {
        for default in [Err((403, "AccessDenied")), Err((404, "")), Ok("<html>Log in</html>")] {
            let (seen, is_accepted) = requests(default, &["/demands"]).await;
            assert!(seen == ["/demands", "/?encryption"] && !is_accepted, "{default:?}: {seen:?}");
        }
    }
}
