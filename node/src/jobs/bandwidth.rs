//! Limits the traffic of this node to other nodes: sets the current hour's rates for blob transfers, and counts the
//! bytes to and from other regions against the monthly budget. `registry/bandwidth` has the rules.
//!
//! The used bytes are saved in a file after each thousandth of the budget, and after ten minutes at the latest. A crash
//! loses no more than that. All traffic between nodes counts, but only blob transfers are limited.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::Metadata;
use parking_lot::Mutex;
use peer::PeerKey;
use peer::exchange::{CrossRegionPolicy, PeerLocality};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use node_core::adapters::exchange::Holders;
use node_core::auth::node_key::derive_node_id;
use node_core::data_dir::write_private;
use node_core::registry::bandwidth::{BandwidthPolicy, BudgetUse, CurrentLimits};
use node_core::telemetry::log::now_ms;

/// Time between updates of the rates and of the used bytes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time until new usage is saved.
const MAX_SAVE_INTERVAL: Duration = Duration::from_secs(600);
/// The usage is saved after this fraction of the budget: one in 1000.
const SAVE_FRACTION: u64 = 1000;
/// File in the data directory that holds the usage.
const FILE_NAME: &str = "link.json";

/// State that the job shares with the admin API and the metrics.
pub(crate) struct BandwidthUsage {
    /// Configured rates and budget.
    pub(crate) policy: BandwidthPolicy,
    used: Mutex<BudgetUse>,
    metadata: Metadata,
}

impl BandwidthUsage {
    pub(crate) fn new(policy: BandwidthPolicy, metadata: Metadata) -> Arc<Self> {
        Arc::new(Self { policy, used: Mutex::default(), metadata })
    }

    /// Returns the usage of the current budget month, and the current limits.
    pub(crate) fn current(&self) -> (BudgetUse, CurrentLimits) {
        self.add(0)
    }

    fn add(&self, new_bytes: u64) -> (BudgetUse, CurrentLimits) {
        // Uses the log time as well: a machine without a clock battery starts in the past, where each start would begin
        // a new month.
        let now_ms = now_ms().max(self.metadata.applied_log_time().unwrap_or_default());
        let mut used = self.used.lock();
        *used = self.policy.add_use(*used, new_bytes, now_ms);
        (*used, self.policy.limits_at(now_ms, used.bytes))
    }
}

pub(crate) struct BandwidthLimiter {
    pub(crate) usage: Arc<BandwidthUsage>,
    pub(crate) holders: Holders,
    pub(crate) data_dir: PathBuf,
}

impl BandwidthLimiter {
    /// Runs until `stop`.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let BandwidthPolicy { rates, budget, .. } = &self.usage.policy;
        if budget.is_none() && rates.iter().all(|rates| rates.hours.is_empty()) {
            // The initial limits of the exchange never change.
            return;
        }
        if budget.is_some() {
            self.restore().await;
        }
        let (mut counted, mut saved, mut saved_at) =
            (BTreeMap::new(), self.usage.current().0, Instant::now());
        let mut wide_area = CrossRegionPolicy::Open;
        loop {
            let new_bytes = if budget.is_some() { self.new_wide_area_bytes(&mut counted) } else { 0 };
            let (used, limits) = self.usage.add(new_bytes);
            self.holders.server.bandwidth_limits().set(limits.rates, limits.wide_area);
            if limits.wide_area != wide_area {
                wide_area = limits.wide_area;
                log_change(wide_area, used);
            }
            let is_stopping = stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_none();
            let save_step = budget.map_or(u64::MAX, |budget| budget.bytes / SAVE_FRACTION);
            let is_due = used.since_ms != saved.since_ms
                || used.bytes - saved.bytes >= save_step.max(1)
                || saved_at.elapsed() >= MAX_SAVE_INTERVAL
                || is_stopping;
            if budget.is_some() && used != saved && is_due {
                self.save(used).await;
                (saved, saved_at) = (used, Instant::now());
            }
            if is_stopping {
                return;
            }
        }
    }

    /// Returns the bytes to and from nodes of other regions since the last call.
    fn new_wide_area_bytes(&self, counted: &mut BTreeMap<PeerKey, u64>) -> u64 {
        let added = self.holders.peers.moved_bytes().into_iter().map(|(key, total)| {
            let previous = counted.insert(key, total).unwrap_or(0);
            // A lower count than before means that the node left and came back.
            (key, total.checked_sub(previous).unwrap_or(total))
        });
        let is_far = |key: &PeerKey| {
            derive_node_id(key.as_bytes())
                .is_some_and(|node| self.holders.locality(node) == PeerLocality::OtherRegion)
        };
        added.filter(|(key, bytes)| *bytes > 0 && is_far(key)).map(|(_, bytes)| bytes).sum()
    }

    async fn restore(&self) {
        let text = match tokio::fs::read(self.data_dir.join(FILE_NAME)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            text => text,
        };
        match text.and_then(|text| Ok(serde_json::from_slice(&text)?)) {
            Ok(used) => *self.usage.used.lock() = used,
            Err(error) => {
                tracing::warn!(%error, "cannot read the used part of the budget; counting from zero");
            }
        }
    }

    async fn save(&self, used: BudgetUse) {
        let dir = self.data_dir.clone();
        let write = move || write_private(&dir, FILE_NAME, &serde_json::to_vec(&used)?);
        let result = tokio::task::spawn_blocking(write).await.map_err(io::Error::other);
        if let Err(error) = result.and_then(|result| result) {
            tracing::warn!(%error, "cannot save the used part of the budget");
        }
    }
}

fn log_change(wide_area: CrossRegionPolicy, used: BudgetUse) {
    let used_bytes = used.bytes;
    match wide_area {
        CrossRegionPolicy::Open => {
            tracing::info!(used_bytes, "a new month of the budget for other regions begins");
        }
        CrossRegionPolicy::Awaited => tracing::warn!(
            used_bytes,
            "four fifths of the budget for other regions are used: the rest is reserved for clients"
        ),
        CrossRegionPolicy::Closed => tracing::warn!(
            used_bytes,
            "the budget for other regions is used up: no blobs are transferred to or from them"
        ),
    }
}
