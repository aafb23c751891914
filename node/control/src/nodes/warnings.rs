//! Warns in the log before this node stops working for clients: when its disk is nearly full, and when its certificate
//! expires soon. The metrics have the same facts.

use std::sync::Arc;
use std::time::Duration;

use blobs::{BlobStore, VolumeSpace};
use macros::boxed;
use node_core::http::tls::Certificate;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::wall_clock::now_ms;

const POLL_INTERVAL: Duration = Duration::from_secs(60);
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// A certificate with fewer days left causes a warning. Tools such as certbot renew it weeks before it expires.
const MIN_CERTIFICATE_DAYS: u64 = 5;

pub struct Warnings {
    blobs: BlobStore,
    /// `None`: this node has no certificate file.
    certificate: Option<Arc<Certificate>>,
    was_nearly_full: bool,
    known_days: Option<u64>,
}

impl PeriodicTask for Warnings {
    const NAME: &'static str = "warnings";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;
    const STARTS_AT_ONCE: bool = true;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    /// Logs only changes, so an expiring certificate causes one line a day.
    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let is_nearly_full = self.is_disk_nearly_full().await;
        match (self.was_nearly_full, is_nearly_full) {
            (false, true) => tracing::warn!(
                "the disk of this node is nearly full: free space with `shoal gc run --now`, or add a node"
            ),
            (true, false) => tracing::info!("the disk of this node has enough space again"),
            _ => {}
        }
        self.was_nearly_full = is_nearly_full;
        let expires_ms = self.certificate.as_deref().and_then(Certificate::expires_ms);
        let days = expires_ms.and_then(|expires_ms| few_days_left(expires_ms, now_ms()));
        match days {
            _ if days == self.known_days => {}
            Some(0) => tracing::error!(
                "the certificate of this node expires today or has expired: clients refuse it, so replace the file \
                 of --tls-cert"
            ),
            Some(days) => tracing::warn!(
                days,
                "the certificate of this node expires in a few days: replace the file of --tls-cert"
            ),
            None => tracing::info!("the certificate of this node is valid for long again"),
        }
        self.known_days = days;
        Ok(())
    }
}

impl Warnings {
    pub fn new(blobs: BlobStore, certificate: Option<Arc<Certificate>>) -> Self {
        Self { blobs, certificate, was_nearly_full: false, known_days: None }
    }

    /// Whether the disk is nearly full, even if the space of cached copies is counted as free. `false` if the disk does
    /// not respond, which the readiness job logs.
    async fn is_disk_nearly_full(&self) -> bool {
        let (space, free) = (self.blobs.volume_space().await, self.blobs.available_bytes().await);
        matches!((space, free), (Ok(space), Ok(free)) if VolumeSpace { free, ..space }.is_nearly_full())
    }
}

/// Returns the number of whole days until a certificate expires. `None`: at least [`MIN_CERTIFICATE_DAYS`] are left.
fn few_days_left(expires_ms: u64, now_ms: u64) -> Option<u64> {
    let days = expires_ms.saturating_sub(now_ms) / DAY_MS;
    (days < MIN_CERTIFICATE_DAYS).then_some(days)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_a_problem_only_in_its_last_days() {
        assert_eq!(few_days_left(9 * DAY_MS, 4 * DAY_MS), None);
        assert_eq!(few_days_left(9 * DAY_MS, 4 * DAY_MS + 1), Some(4));
        assert_eq!(few_days_left(9 * DAY_MS, 9 * DAY_MS - 1), Some(0));
        assert_eq!(few_days_left(9 * DAY_MS, 20 * DAY_MS), Some(0));
    }
}
