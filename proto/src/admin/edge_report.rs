//! What an edge reports about itself. All values are absolute, so a lost report does no harm.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rollout::RolloutReport;
use crate::absence::ExpectedAbsence;
use crate::deltas::DeltaSavings;
use crate::disk_usage::DiskUsage;

/// Maximum number of images in a report.
pub const MAX_ROLLOUTS: usize = 32;
/// Maximum length of a text, in characters.
const MAX_TEXT_LENGTH: usize = 200;
/// The start of the year 3000. Programs cannot show much later times.
pub const MAX_TIME_MS: u64 = 32_503_680_000_000;

/// Nobody has checked these values. Full nodes report only `traffic`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EdgeReport {
    /// Bytes that can still be stored, also in place of cached copies.
    pub free_bytes: Option<u64>,
    pub disk_usage: Option<DiskUsage>,
    /// Time at which the disk will be full at the rate of the last day.
    pub disk_full_ms: Option<u64>,
    /// The disk is full or has failed.
    pub cannot_store: bool,
    pub certificate_expires_ms: Option<u64>,
    pub certificate_lacks_issuer: bool,
    /// Why the edge gets no new certificate.
    pub certificate_failure: Option<String>,
    /// Seconds by which its clock is ahead of the cluster's time. Negative if it is behind.
    pub clock_seconds_ahead: Option<i64>,
    /// Number of full nodes to which UDP or TCP does not work.
    pub network_faults: u64,
    /// Its limit of open files, if it has come close to it.
    pub exhausted_file_limit: Option<u64>,
    pub deltas: DeltaSavings,
    /// Size of the cached blobs.
    pub cache_bytes: u64,
    /// Pushes that wait for delivery, and those that the cluster has refused.
    pub outbox_waiting: u64,
    pub outbox_refused: u64,
    /// Time for which the oldest push has waited although the edge had contact.
    pub outbox_stuck_seconds: u64,
    /// Monthly budget, and its used part.
    pub budget_bytes: Option<u64>,
    pub budget_used_bytes: u64,
    pub may_be_away: ExpectedAbsence,
    pub utc_offset_minutes: i16,
    pub remove_after_seconds: Option<u64>,
    /// The newest images that its prefetch rules select, the newest first. Empty in lists of edges.
    pub rollouts: Vec<RolloutReport>,
    /// Present if there are further images: the push time of the newest of them.
    pub unlisted_until_ms: Option<u64>,
    pub traffic: ByteCounts,
    /// Present if audit entries are overdue: the time of the oldest.
    pub audit_behind_ms: Option<u64>,
    /// Lower bound of the audit entries that were lost before they were sent.
    pub audit_dropped: u64,
}

impl EdgeReport {
    /// Cuts lists, texts and times to their limits.
    pub fn bounded(mut self) -> Self {
        self.rollouts.truncate(MAX_ROLLOUTS);
        self.certificate_failure = self.certificate_failure.as_deref().map(bounded_text);
        for time_ms in [&mut self.disk_full_ms, &mut self.certificate_expires_ms, &mut self.audit_behind_ms]
            .into_iter()
            .flatten()
        {
            *time_ms = MAX_TIME_MS.min(*time_ms);
        }
        self
    }

    pub fn has_undelivered_pushes(&self) -> bool {
        self.outbox_waiting > 0 || self.outbox_refused > 0
    }
}

fn bounded_text(text: &str) -> String {
    text.chars().take(MAX_TEXT_LENGTH).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Bytes of blobs, by their source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ByteCounts {
    /// Served to clients from the node's own disk.
    pub disk: u64,
    /// Received from nodes of the same zone.
    pub site: u64,
    /// Received from other zones of the region.
    pub region: u64,
    pub other_regions: u64,
    /// Received from the registries behind caches.
    pub upstream: u64,
    /// The part of the received bytes that an edge got from other edges.
    pub saved_by_peers: u64,
    /// Bytes that deltas have rebuilt, less their own size.
    pub saved_by_deltas: u64,
}

impl ByteCounts {
    /// Combines each count with its counterpart.
    pub fn zip(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            disk: combine(self.disk, other.disk),
            site: combine(self.site, other.site),
            region: combine(self.region, other.region),
            other_regions: combine(self.other_regions, other.other_regions),
            upstream: combine(self.upstream, other.upstream),
            saved_by_peers: combine(self.saved_by_peers, other.saved_by_peers),
            saved_by_deltas: combine(self.saved_by_deltas, other.saved_by_deltas),
        }
    }

    pub fn plus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    /// Returns the counts that do not overlap, with their names in metrics.
    pub fn by_source(self) -> [(&'static str, u64); 5] {
        [
            ("disk", self.disk),
            ("site", self.site),
            ("region", self.region),
            ("other_regions", self.other_regions),
            ("upstream", self.upstream),
        ]
    }
}
