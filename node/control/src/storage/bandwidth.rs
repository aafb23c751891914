//! Limits the traffic of this node to other nodes: sets the current hour's rates for blob transfers, and counts the
//! bytes to and from other regions against the monthly budget. `store::bandwidth` has the rules.
//!
//! The used bytes are saved in a file after each thousandth of the budget, and after ten minutes at the latest. A crash
//! loses no more than that. All traffic between nodes counts, but only blob transfers are limited.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster::Metadata;
use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state;
use copies::exchange::Holders;
use macros::boxed;
use member::node_key::derive_node_id;
use parking_lot::Mutex;
use peer::PeerKey;
use peer::exchange::{CrossRegionPolicy, PeerLocality};
use runtime::data_dir::write_private;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::wall_clock::now_ms;
use store::bandwidth::{BandwidthPolicy, BudgetUse, CurrentLimits};
use tokio::time::Instant;

/// Time between updates of the rates and of the used bytes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time until new usage is saved.
const MAX_SAVE_INTERVAL: Duration = Duration::from_secs(600);
/// The usage is saved after this fraction of the budget: one in 1000.
const SAVE_FRACTION: u64 = 1000;
/// File in the data directory that holds the usage.
const FILE_NAME: &str = "link.json";

/// State that the job shares with the admin API and the metrics.
pub struct BandwidthUsage {
    /// Configured rates and budget.
    pub policy: BandwidthPolicy,
    used: Mutex<BudgetUse>,
    metadata: Metadata,
}

impl BandwidthUsage {
    pub fn new(policy: BandwidthPolicy, metadata: Metadata) -> Arc<Self> {
        Arc::new(Self { policy, used: Mutex::default(), metadata })
    }

    /// Returns the usage of the current budget month, and the current limits.
    pub fn current(&self) -> (BudgetUse, CurrentLimits) {
        self.add(0)
    }

    /// Describes the settings that limit nothing.
    pub fn warnings(&self, holders: &Holders) -> Vec<String> {
        let nodes = self
            .metadata
            .read_local()
            .ok()
            .and_then(|reader| state::node::nodes(&reader).ok())
            .unwrap_or_default();
        let this = holders.address_book.this_node();
        let Some((_, own)) = nodes.iter().find(|(node, _)| *node == this) else { return Vec::new() };
        // An edge gets next to nothing from the edges of other regions.
        let is_used = |other: &NodeRecord| {
            other.region == own.region || [own.kind, other.kind].contains(&NodeKind::Full)
        };
        let others = nodes.iter().filter(|(node, record)| *node != this && is_used(record));
        self.policy.unused_limits(&others.map(|(node, _)| holders.locality(*node)).collect())
    }

    fn restore(&self, data_dir: &Path) {
        let text = match std::fs::read(data_dir.join(FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            text => text,
        };
        match text.and_then(|text| Ok(serde_json::from_slice(&text)?)) {
            Ok(used) => *self.used.lock() = used,
            Err(error) => {
                tracing::warn!(%error, "cannot read the used part of the budget; counting from zero");
            }
        }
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

pub struct BandwidthLimiter {
    usage: Arc<BandwidthUsage>,
    holders: Holders,
    data_dir: PathBuf,
    /// Bytes to and from each node that are part of `usage`.
    counted: BTreeMap<PeerKey, u64>,
    /// Usage in the file, and when it was written.
    saved: (BudgetUse, Instant),
    wide_area: CrossRegionPolicy,
}

impl PeriodicTask for BandwidthLimiter {
    const NAME: &'static str = "bandwidth";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;
    const STARTS_AT_ONCE: bool = true;
    /// Two writes of the file must not overlap.
    const IS_CANCEL_SAFE: bool = false;

    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let budget = self.usage.policy.budget;
        let new_bytes = if budget.is_some() { self.new_wide_area_bytes() } else { 0 };
        let (used, limits) = self.usage.add(new_bytes);
        self.holders.server.bandwidth_limits().set(limits.rates, limits.wide_area);
        if limits.wide_area != self.wide_area {
            self.wide_area = limits.wide_area;
            log_change(limits.wide_area, used);
        }
        let (saved, saved_at) = self.saved;
        let save_step = budget.map_or(u64::MAX, |budget| budget.bytes / SAVE_FRACTION);
        if used.since_ms != saved.since_ms
            || used.bytes - saved.bytes >= save_step.max(1)
            || saved_at.elapsed() >= MAX_SAVE_INTERVAL
        {
            self.save(used).await;
        }
        Ok(())
    }

    /// Without a budget and hours, the initial limits of the exchange never change.
    fn is_done(&self) -> bool {
        let BandwidthPolicy { rates, budget, .. } = &self.usage.policy;
        budget.is_none() && rates.iter().all(|rates| rates.hours.is_empty())
    }

    #[boxed]
    async fn on_stop(&mut self) {
        self.save(self.usage.current().0).await;
    }
}

impl BandwidthLimiter {
    /// Continues with the usage that an earlier process saved. Blocks.
    pub fn new(usage: Arc<BandwidthUsage>, holders: Holders, data_dir: PathBuf) -> Self {
        if usage.policy.budget.is_some() {
            usage.restore(&data_dir);
        }
        for warning in usage.warnings(&holders) {
            tracing::warn!("{warning}");
        }
        let saved = (usage.current().0, Instant::now());
        Self { usage, holders, data_dir, counted: BTreeMap::new(), saved, wide_area: CrossRegionPolicy::Open }
    }

    /// Returns the bytes to and from nodes of other regions since the last call.
    fn new_wide_area_bytes(&mut self) -> u64 {
        let added = self.holders.peers.moved_bytes().into_iter().map(|(key, total)| {
            let previous = self.counted.insert(key, total).unwrap_or(0);
            // A lower count than before means that the node left and came back.
            (key, total.checked_sub(previous).unwrap_or(total))
        });
        let is_far = |key: &PeerKey| {
            derive_node_id(key.as_bytes())
                .is_some_and(|node| self.holders.locality(node) == PeerLocality::OtherRegion)
        };
        added.filter(|(key, bytes)| *bytes > 0 && is_far(key)).map(|(_, bytes)| bytes).sum()
    }

    async fn save(&mut self, used: BudgetUse) {
        if self.usage.policy.budget.is_none() || used == self.saved.0 {
            return;
        }
        self.saved = (used, Instant::now());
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
