//! Downloads a blob. If the connection breaks, it continues where it stopped, so that a long transfer of a large blob
//! is not lost.

use std::io::{self, Read};

use ureq::BodyReader;
use ureq::http::{Method, StatusCode};

use super::{MAX_ATTEMPTS, Registry, sleep_before_retry};
use crate::client::ClientError;

/// Reader of a blob. It returns at most the expected number of bytes. Its errors contain a [`ClientError`].
pub(crate) struct Download<'a> {
    registry: &'a Registry,
    target: String,
    /// Length of the blob in bytes.
    size: u64,
    /// Number of bytes received so far.
    at: u64,
    body: Option<BodyReader<'static>>,
    /// Failed attempts since the last byte was received.
    tries: u32,
}

impl<'a> Download<'a> {
    pub(super) fn new(registry: &'a Registry, target: String, size: u64) -> Self {
        Self { registry, target, size, at: 0, body: None, tries: 0 }
    }

    /// Requests the rest of the blob.
    fn open(&self) -> Result<BodyReader<'static>, ClientError> {
        let range = format!("bytes={}-", self.at);
        // A bundle or a backup reads each blob once, and must not displace the node's cache of a bucket.
        let mut headers = vec![("cache-control", "no-store")];
        headers.extend((self.at > 0).then_some(("range", range.as_str())));
        let response = self.registry.request(&Method::GET, &self.target, &headers, &[])?;
        if self.at > 0 && response.status() != StatusCode::PARTIAL_CONTENT {
            let problem = "the whole blob instead of the requested range";
            return Err(self.registry.client.unexpected_response(problem));
        }
        Ok(response.into_body().into_reader())
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.size - self.at).unwrap_or(usize::MAX).min(buffer.len());
        if left == 0 {
            return Ok(0);
        }
        loop {
            let failure = match &mut self.body {
                // `open` already retried, so its errors are final.
                None => {
                    self.body = Some(self.open().map_err(io::Error::other)?);
                    continue;
                }
                Some(body) => match body.read(&mut buffer[..left]) {
                    Ok(0) => io::ErrorKind::UnexpectedEof.into(),
                    Ok(count) => {
                        (self.at, self.tries) = (self.at + count as u64, 0);
                        return Ok(count);
                    }
                    Err(error) => error,
                },
            };
            self.body = None;
            self.tries += 1;
            if self.tries >= MAX_ATTEMPTS {
                let error = ClientError::incomplete(&self.target, &failure.to_string());
                return Err(io::Error::other(error));
            }
            sleep_before_retry(self.tries - 1);
        }
    }
}
