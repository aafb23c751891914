//! JSON documents about how far an image has reached the sites that prefetch it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::size;

/// Why a node lacks a part of an image, from the most harmless reason to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Delay {
    #[default]
    Fetching,
    Window,
    Off,
    NoAnswer,
    Away,
    Budget,
    Disk,
    /// Also the reasons of newer releases.
    #[serde(other)]
    Failure,
}

impl Delay {
    pub fn words(self) -> &'static str {
        match self {
            Self::Fetching => "fetching",
            Self::Window => "waiting for the window",
            Self::Off => "off",
            Self::NoAnswer => "not answering",
            Self::Away => "away",
            Self::Budget => "budget used",
            Self::Disk => "disk full",
            Self::Failure => "failing",
        }
    }
}

/// Bytes that edges have received for an image, without the blobs that they had before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RolloutCost {
    /// Bytes from other edges.
    pub peer_bytes: u64,
    /// Bytes from full nodes.
    pub cluster_bytes: u64,
    pub saved_by_deltas: u64,
}

impl RolloutCost {
    pub fn plus(self, other: Self) -> Self {
        Self {
            peer_bytes: self.peer_bytes.saturating_add(other.peer_bytes),
            cluster_bytes: self.cluster_bytes.saturating_add(other.cluster_bytes),
            saved_by_deltas: self.saved_by_deltas.saturating_add(other.saved_by_deltas),
        }
    }

    pub fn received_bytes(self) -> u64 {
        self.peer_bytes.saturating_add(self.cluster_bytes)
    }

    pub fn describe(self) -> String {
        let [all, peers, cluster, saved] =
            [self.received_bytes(), self.peer_bytes, self.cluster_bytes, self.saved_by_deltas]
                .map(size::format);
        format!("received {all}: {peers} from peers, {cluster} from the cluster; deltas saved {saved}")
    }
}

/// One image at one edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RolloutReport {
    /// Hash of the digests of all its blobs.
    pub fingerprint: u64,
    pub missing_bytes: u64,
    /// Absent: the edge has the whole image.
    pub delay: Option<Delay>,
    pub cost: RolloutCost,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutQuery {
    pub registry: Option<String>,
    /// Such as `shop/till:v2` or `shop/till@sha256:…`.
    pub image: String,
    /// Leaves out the edges that are off or away.
    #[serde(default)]
    pub connected_only: bool,
}

/// A site is a zone of a region. It is complete when all its nodes that a rule selects have the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    pub registry: String,
    pub image: String,
    /// Absent: a cache has yet to fetch the image.
    pub digest: Option<String>,
    /// Whether a cache is still fetching platforms or layers. Until then, no site is complete.
    pub awaits_cache: bool,
    /// Whether a gate refuses pulls of the image. Absent in lists, and if there was no time to decide.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_by_gate: Option<bool>,
    pub sites: u64,
    pub complete_sites: u64,
    /// Number of the other sites, by their worst reason.
    pub delays: BTreeMap<Delay, u64>,
    /// These sites, the worst first. Empty without `shoal:ReadMetrics`.
    pub unfinished: Vec<UnfinishedSite>,
    /// Selected edges that are left out because they are limited to other repositories.
    pub limited_edges: u64,
    /// Selected edges that `connected_only` leaves out.
    pub disconnected_edges: u64,
    pub cost: RolloutCost,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnfinishedSite {
    pub region: String,
    pub zone: String,
    /// Id of the node with the worst reason.
    pub node: String,
    pub delay: Delay,
    /// Bytes that this node lacks, if it has told.
    pub missing_bytes: Option<u64>,
}

impl Rollout {
    /// Says what the counts leave out.
    pub fn notes(&self) -> Vec<String> {
        let notes = [
            (self.refused_by_gate == Some(true))
                .then(|| "a gate refuses pulls of this image: see `shoal gate check`".to_owned()),
            self.awaits_cache
                .then(|| "the cache is still fetching the image from its upstream registry".to_owned()),
            (self.limited_edges > 0).then(|| {
                format!(
                    "edges left out because they are limited to other repositories: {}",
                    self.limited_edges
                )
            }),
            (self.disconnected_edges > 0).then(|| {
                format!("edges left out because they are not connected: {}", self.disconnected_edges)
            }),
        ];
        notes.into_iter().flatten().collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rollouts {
    /// The newest images of all rules, the newest first.
    pub rollouts: Vec<Rollout>,
}
