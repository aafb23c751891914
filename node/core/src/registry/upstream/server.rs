//! Sends requests to an upstream registry through a circuit breaker, for one registry of this cluster.

use std::time::Instant;

use outgoing::{RegistryClient, RemoteError};

use super::UpstreamError;
use super::circuit_breaker::{CircuitBreaker, OutageChange};
use crate::telemetry::log::error_chain;

/// Upstream registry. Clones share the tokens and the circuit breaker.
#[derive(Clone)]
pub(super) struct Server {
    /// Client that also keeps the registry's access tokens.
    pub(super) remote: RegistryClient,
    breaker: CircuitBreaker,
}

impl Server {
    pub(super) fn new(remote: RegistryClient) -> Self {
        Self { remote, breaker: CircuitBreaker::default() }
    }

    /// Sends a request, unless requests are paused.
    pub(super) async fn request<T>(
        &self,
        request: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, UpstreamError> {
        let host = self.remote.host();
        if let Some(pause) = self.breaker.remaining_pause(Instant::now()) {
            return Err(UpstreamError::Paused { host, pause });
        }
        let outcome = request.await;
        self.record(&outcome);
        outcome.map_err(|source| match (source, self.breaker.remaining_pause(Instant::now())) {
            // Clients learn how long this node pauses.
            (RemoteError::RateLimited(None), Some(pause)) => UpstreamError::Paused { host, pause },
            (source, _) => UpstreamError::Remote { host, source },
        })
    }

    /// Records the result of a request. Logs when an outage begins and when it ends.
    pub(super) fn record<T>(&self, outcome: &Result<T, RemoteError>) {
        let (change, host) = (self.breaker.record(outcome, Instant::now()), self.remote.host());
        match (change, outcome) {
            (Some(OutageChange::Began), Err(error)) => {
                let reason = error_chain(error);
                tracing::warn!(
                    host,
                    reason,
                    "an upstream registry does not respond: serving cached images, which may be out of date"
                );
            }
            (Some(OutageChange::Ended), _) => tracing::info!(host, "the upstream registry responds again"),
            _ => {}
        }
    }
}
