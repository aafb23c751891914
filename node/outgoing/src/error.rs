//! Errors of requests to any server.

use std::error::Error;

use crate::fault::Fault;
use crate::pace::Pause;
use crate::proxies::ProxyError;
use crate::resolver::PrivateHost;

/// Maximum number of redirects that one request follows.
pub(crate) const MAX_REDIRECTS: usize = 5;

/// Error of a request to another server.
pub trait ServerError: Error + From<OutgoingError> {
    fn fault(&self) -> Fault;
}

/// Reason why a request failed or its response is incomplete.
#[derive(Debug, thiserror::Error)]
pub enum OutgoingError {
    #[error("cannot connect to {0}: {reason}", reason = PrivateHost)]
    PrivateNetwork(String),
    /// Scheme other than HTTP's, or redirect from HTTPS to HTTP.
    #[error("cannot connect to {0}: {1}")]
    Forbidden(String, &'static str),
    #[error("the connection to the server failed")]
    Unreachable(#[source] reqwest::Error),
    #[error("the proxy that HTTPS_PROXY or HTTP_PROXY names did not connect to the server")]
    ProxyFailed(#[source] reqwest::Error),
    #[error(transparent)]
    InvalidProxy(#[from] ProxyError),
    #[error("the authority's file has no valid certificate (PEM)")]
    NoCertificate,
    #[error("the server redirects more than {MAX_REDIRECTS} times")]
    TooManyRedirects,
    /// Response body larger than the caller's limit, in bytes.
    #[error("the response has more than {0} bytes")]
    TooLarge(usize),
    /// Response below 1 KiB/s, or not complete within its time limit.
    #[error("the response is too slow")]
    TooSlow,
    /// No request was sent.
    #[error(transparent)]
    Paused(Pause),
}

impl From<reqwest::Error> for OutgoingError {
    /// Removes the URL from the error, because it may contain a secret.
    fn from(error: reqwest::Error) -> Self {
        Self::Unreachable(error.without_url())
    }
}

impl ServerError for OutgoingError {
    fn fault(&self) -> Fault {
        match self {
            Self::Paused(pause) => pause.fault,
            Self::TooLarge(_) => Fault::Unusable,
            Self::InvalidProxy(_) | Self::NoCertificate => Fault::Local,
            Self::TooManyRedirects => Fault::Failed,
            Self::PrivateNetwork(_)
            | Self::Forbidden(..)
            | Self::Unreachable(_)
            | Self::ProxyFailed(_)
            | Self::TooSlow => Fault::Down,
        }
    }
}
