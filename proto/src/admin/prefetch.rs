//! JSON documents of prefetch rules, which copy images to nodes before clients pull them there.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::node_role::NodeKind;
use crate::daily_window::DailyWindow;
use crate::prefetch::{NodeSelector, Prefetch};

/// Request to create or replace the rule for some images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPrefetch {
    pub registry: Option<String>,
    /// Pattern, such as `team/app:v*` or `team/app@sha256:…`.
    pub images: String,
    /// Nodes that keep the images.
    #[serde(rename = "places")]
    pub nodes: NodeSelector,
    /// Daily time in which nodes fetch the images, in UTC; absent: at any time.
    pub hours: Option<DailyWindow>,
    /// Nodes ignore `hours` when this much time has passed since the request.
    pub deadline_seconds: Option<u64>,
    /// Duration of the rule, after which nodes may delete the images; absent: unlimited.
    pub keep_seconds: Option<u64>,
    /// Only report which nodes would fetch how much; do not store the rule.
    #[serde(default)]
    pub is_trial: bool,
}

/// All prefetch rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Prefetches {
    /// Sorted by the pattern of the images.
    pub rules: Vec<PrefetchInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PrefetchInfo {
    pub registry: String,
    /// Pattern, such as `team/app:v*`.
    pub images: String,
    pub rule: Prefetch,
    /// Time of the last change, milliseconds since 1970.
    pub changed_ms: u64,
}

/// Progress of the nodes that a rule selects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PrefetchProgress {
    /// Number of blobs that the matching images need now.
    pub blobs: u64,
    /// Total size of these blobs.
    pub bytes: u64,
    /// Nodes that the rule selects.
    pub nodes: Vec<NodeProgress>,
    /// Number of images that the cluster has yet to fetch from the upstream registry of a cache. `bytes` lacks them.
    #[serde(default)]
    pub upstream_images: u64,
    /// Why the cluster cannot fetch them, with the remedy.
    pub upstream_problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeProgress {
    pub id: String,
    pub kind: NodeKind,
    pub region: String,
    pub zone: String,
    /// Bytes that the node already has; absent: the node does not respond.
    pub held_bytes: Option<u64>,
}
