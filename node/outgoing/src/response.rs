//! Reads the response of another server, within limits for its size and time.

use std::time::{Duration, Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use macros::boxed;
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Body, StatusCode, Url};

use crate::error::OutgoingError;
use crate::fault::Fault;
use crate::retry_after::parse_retry_after;

/// A response that takes longer than this must arrive at [`MIN_BYTES_PER_SECOND`] or more on average.
const RATE_CHECK_DELAY: Duration = Duration::from_secs(60);
/// Average rate below which a long response is too slow.
const MIN_BYTES_PER_SECOND: u64 = 1024;

/// HTTP response whose body is not read yet.
#[derive(Debug)]
pub struct HttpResponse {
    response: reqwest::Response,
    started: Instant,
    received: u64,
    /// Number of bytes that [`Self::next`] still has to skip.
    skipped: u64,
}

impl HttpResponse {
    pub(crate) fn new(response: reqwest::Response) -> Self {
        Self { response, started: Instant::now(), received: 0, skipped: 0 }
    }

    pub(crate) fn into_http(self) -> http::Response<Body> {
        self.response.into()
    }

    pub fn status(&self) -> StatusCode {
        self.response.status()
    }

    pub fn headers(&self) -> &HeaderMap {
        self.response.headers()
    }

    /// Returns the first value of a header, if it is readable text.
    pub fn header(&self, name: impl header::AsHeaderName) -> Option<&str> {
        self.response.headers().get(name).and_then(|value: &HeaderValue| value.to_str().ok())
    }

    /// Returns the meaning of the status, unless it is a success.
    pub fn fault(&self) -> Option<Fault> {
        (!self.status().is_success()).then(|| Fault::of_status(self.status(), self.retry_after()))
    }

    /// Returns the time for which the server asks to get no further request.
    pub fn retry_after(&self) -> Option<Duration> {
        parse_retry_after(self.header(header::RETRY_AFTER)?, SystemTime::now())
    }

    /// Returns all values of a header that are readable text, joined by commas (RFC 9110 §5.3).
    pub(crate) fn joined_header(&self, name: impl header::AsHeaderName) -> String {
        let values = self.response.headers().get_all(name).iter().filter_map(|value| value.to_str().ok());
        values.collect::<Vec<_>>().join(", ")
    }

    /// Returns the URL of the response, after redirects.
    pub fn url(&self) -> &Url {
        self.response.url()
    }

    /// Lets [`Self::next`] leave out the first `count` bytes.
    pub(crate) fn skip(&mut self, count: u64) {
        self.skipped = count;
    }

    /// Returns the next bytes, or `None` at the end. Returns empty bytes while [`Self::skip`] leaves out the start of
    /// the body. Cancel-safe.
    ///
    /// # Errors
    /// [`OutgoingError::TooSlow`], and connection errors.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<Bytes>, OutgoingError> {
        let chunk = self.response.chunk().await?;
        self.received += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        let since = self.started.elapsed();
        if chunk.is_some()
            && since > RATE_CHECK_DELAY
            && self.received / since.as_secs() < MIN_BYTES_PER_SECOND
        {
            return Err(OutgoingError::TooSlow);
        }
        Ok(chunk.map(|mut chunk| {
            let skipped = chunk.len().min(usize::try_from(self.skipped).unwrap_or(usize::MAX));
            self.skipped -= skipped as u64;
            chunk.split_off(skipped)
        }))
    }

    /// Reads the whole body, within a limit for its bytes and for the time.
    ///
    /// # Errors
    /// [`OutgoingError::TooLarge`], [`OutgoingError::TooSlow`], and connection errors.
    #[boxed]
    pub async fn read(mut self, max_size: usize, timeout: Duration) -> Result<Bytes, OutgoingError> {
        let all = async {
            let mut body = BytesMut::new();
            while let Some(chunk) = self.response.chunk().await? {
                if body.len() + chunk.len() > max_size {
                    return Err(OutgoingError::TooLarge(max_size));
                }
                body.extend_from_slice(&chunk);
            }
            Ok(body.freeze())
        };
        tokio::time::timeout(timeout, all).await.unwrap_or(Err(OutgoingError::TooSlow))
    }
}
