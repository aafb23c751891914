//! Handles responses of a registry: pages of lists, errors, and retries while a node is busy or unreachable.

use std::thread::sleep;
use std::time::Duration;

use proto::error_cause::ErrorCause;
use proto::image_manifests::STORED_ONLY_HEADER;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use ureq::http::{Method, Response, StatusCode, header};
use ureq::{Body, SendBody};

use super::{MANIFEST_TYPES, Registry};
use crate::client::ClientError;

/// Maximum number of attempts while a node is busy or unreachable.
pub(crate) const MAX_ATTEMPTS: u32 = 5;
/// Largest page of a list in bytes. A page of referrers may be slightly larger than 4 MiB.
const MAX_PAGE_BYTES: u64 = 16 << 20;
/// Maximum number of pages of a list.
const MAX_PAGES: usize = 10_000;
/// Largest error response in bytes. It may name many blobs.
const MAX_ERROR_BYTES: u64 = 1 << 20;

/// Sleeps before the next attempt: 1 s before the first retry, then twice as long each time, at most 16 s. `retries` is
/// the number of retries so far.
pub(crate) fn sleep_before_retry(retries: u32) {
    sleep(Duration::from_secs(1 << retries.min(4)));
}

/// Returns whether a later attempt may succeed.
pub(super) fn is_busy(response: &Response<Body>) -> bool {
    matches!(response.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
}

/// Returns whether the response to a request for referrers shows that the registry has no referrers API. Some
/// registries respond to unknown paths with a web page.
pub(super) fn lacks_referrers_api(response: &Response<Body>) -> bool {
    let media_type = header_value(response, header::CONTENT_TYPE.as_str()).unwrap_or_default();
    match response.status() {
        StatusCode::BAD_REQUEST
        | StatusCode::NOT_FOUND
        | StatusCode::METHOD_NOT_ALLOWED
        | StatusCode::NOT_ACCEPTABLE
        | StatusCode::NOT_IMPLEMENTED => true,
        status => status.is_success() && media_type.starts_with("text/"),
    }
}

/// Returns the value of a header.
pub(super) fn header_value<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// Error response as in the OCI distribution-spec.
#[derive(Deserialize)]
struct Problem {
    errors: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    code: String,
    #[serde(default)]
    message: String,
}

impl Registry {
    /// Sends a request and returns the response, or `None` for 404.
    pub(super) fn request_if_exists(
        &self,
        method: &Method,
        target: &str,
    ) -> Result<Option<Response<Body>>, ClientError> {
        let headers = [("accept", MANIFEST_TYPES)];
        let mut response = self.send_with_retries(method, target, &headers, &[])?;
        let needs_get = matches!(
            response.status(),
            StatusCode::FORBIDDEN | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED
        );
        if method == Method::HEAD && needs_get {
            // Some proxies forward only GET. And the response to HEAD has no body, so it cannot tell the reason of a
            // refusal, such as a gate's condition.
            response = self.send_with_retries(&Method::GET, target, &headers, &[])?;
        }
        if response.status() == StatusCode::NOT_FOUND {
            Ok(None)
        } else {
            self.check_status(response).map(Some)
        }
    }

    /// Like [`Self::send_with_retries`], but returns an error if the status of the response is not a success.
    pub(super) fn request(
        &self,
        method: &Method,
        target: &str,
        headers: &[(&str, &str)],
        bytes: &[u8],
    ) -> Result<Response<Body>, ClientError> {
        self.check_status(self.send_with_retries(method, target, headers, bytes)?)
    }

    /// Sends a request, and repeats it while the node is busy or unreachable.
    pub(super) fn send_with_retries(
        &self,
        method: &Method,
        target: &str,
        headers: &[(&str, &str)],
        bytes: &[u8],
    ) -> Result<Response<Body>, ClientError> {
        let length = bytes.len().to_string();
        // An empty POST needs a length too. Otherwise the HTTP client sends an empty chunk, which may arrive after the
        // response was sent.
        let has_length = !bytes.is_empty() || method == Method::POST;
        let length = has_length.then_some(("content-length", length.as_str()));
        let stored_only = self.is_stored_only.then_some((STORED_ONLY_HEADER, "true"));
        let headers: Vec<_> = headers.iter().copied().chain(length).chain(stored_only).collect();
        let mut tries = 0;
        loop {
            let result = if bytes.is_empty() {
                self.client.registry_request(method, target, &headers, SendBody::none())
            } else {
                self.client.registry_request(method, target, &headers, SendBody::from_reader(&mut { bytes }))
            };
            let is_temporary = match &result {
                Ok(response) => is_busy(response),
                Err(error) => matches!(error, ClientError::Unreachable { .. }),
            };
            tries += 1;
            if !is_temporary || tries >= MAX_ATTEMPTS {
                return result;
            }
            sleep_before_retry(tries - 1);
        }
    }

    /// Reads all pages of a list. `response` is the response to the request for the first one.
    pub(super) fn pages<T: DeserializeOwned>(
        &self,
        response: Response<Body>,
        mut take: impl FnMut(T),
    ) -> Result<(), ClientError> {
        let mut response = self.check_status(response)?;
        for _ in 0..MAX_PAGES {
            let next = header_value(&response, header::LINK.as_str()).and_then(next_page);
            let page = serde_json::from_slice(&self.body(response, MAX_PAGE_BYTES)?);
            take(page.map_err(|error| self.client.unexpected_response(error.to_string()))?);
            let Some(target) = next else { return Ok(()) };
            response = self.request(&Method::GET, &target, &[], &[])?;
        }
        Err(self.client.unexpected_response("a list with too many pages"))
    }

    /// Reads a response body of at most `max_size` bytes.
    pub(super) fn body(&self, response: Response<Body>, max_size: u64) -> Result<Vec<u8>, ClientError> {
        let read = response.into_body().into_with_config().limit(max_size + 1).read_to_vec();
        read.map_err(|error| self.client.unexpected_response(error.to_string()))
    }

    /// Returns the response, or an error if its status is not a success.
    pub(super) fn check_status(&self, response: Response<Body>) -> Result<Response<Body>, ClientError> {
        if response.status().is_success() { Ok(response) } else { Err(self.response_error(response)) }
    }

    /// Turns an error response into an error.
    pub(super) fn response_error(&self, response: Response<Body>) -> ClientError {
        let status = response.status();
        let body = self.body(response, MAX_ERROR_BYTES).unwrap_or_default();
        let problem = serde_json::from_slice::<Problem>(&body).ok();
        match problem.and_then(|problem| problem.errors.into_iter().next()) {
            _ if status == StatusCode::UNAUTHORIZED => ClientError::refused("user or password is wrong"),
            Some(Entry { code, message }) => ClientError::Refused {
                message: if message.is_empty() { code } else { message },
                status: Some(status),
                cause: ErrorCause::of_response(&body),
            },
            None => self.client.unexpected_response(format!("HTTP {status}")),
        }
    }
}

/// Returns the path in `<…>; rel="next"`. Shoal and most other registries send a path, not a whole URL.
fn next_page(link: &str) -> Option<String> {
    let (target, _) = link.strip_prefix('<')?.split_once(">; rel=\"next\"")?;
    (target.starts_with('/') && !target.starts_with("//")).then(|| target.to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use proto::digest::{Algorithm, Digest};

    use super::*;
    use crate::client::Client;
    use crate::connection::Connection;
    use crate::context::Password;

    /// Starts a registry that responds to `HEAD` with `refusal`, and to other requests with 5 bytes.
    fn registry_without_head(refusal: &'static str) -> Registry {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let request: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let is_head = request.first().is_some_and(|line| line.starts_with("HEAD "));
                let (status, body) = if is_head { (refusal, "") } else { ("200 OK", "layer") };
                let headers = format!("Connection: close\r\nContent-Length: {}\r\n", body.len());
                write!(&stream, "HTTP/1.1 {status}\r\n{headers}\r\n{body}").expect("sent");
            }
        });
        let connection = Connection {
            urls: vec![url.parse().expect("a URL")],
            user: "alice".to_owned(),
            password: Password("secret".to_owned()),
            cluster_key: None,
            ca_file: None,
        };
        Registry {
            client: Client::connect(&connection).expect("a client"),
            is_stored_only: false,
            knows_routes: false,
        }
    }

    #[test]
    fn a_registry_that_refuses_head_is_asked_with_get() {
        let (name, digest) = ("app".parse().expect("a name"), Digest::of(Algorithm::Sha256, b"layer"));
        for (status, size) in [
            ("403 Forbidden", Some(5)),
            ("405 Method Not Allowed", Some(5)),
            ("501 Not Implemented", Some(5)),
            ("404 Not Found", None),
        ] {
            let found = registry_without_head(status).blob_size(&name, &digest);
            assert_eq!(found.expect("a response"), size, "{status}");
        }
    }
}
