//! JSON documents of an edge's outbox: pushes that the edge accepted while it could not reach the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pushes that wait for delivery to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outbox {
    /// Maximum size of the outbox.
    pub limit_bytes: u64,
    /// Current size of the outbox.
    pub bytes: u64,
    /// Reason why delivery is blocked now, if pushes are waiting.
    pub problem: Option<String>,
    /// The oldest first.
    pub pushes: Vec<OutboxPush>,
}

/// Manifest that was pushed to the edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutboxPush {
    /// Number of the push; it grows with time.
    pub id: u64,
    /// `account/region/name`.
    pub repository: String,
    /// Tag of the push, if it had one.
    pub tag: Option<String>,
    pub digest: String,
    /// Digest that the tag named on the edge before the push.
    pub base: Option<String>,
    /// ARN of the user who pushed it.
    pub pushed_by: String,
    pub pushed_ms: u64,
    /// Reason why the cluster refused the push. A person must then retry or remove it. Absent: it still waits for
    /// delivery.
    pub refused: Option<String>,
}

/// Request to deliver a refused push again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetryRequest {
    /// Move the tag even if it was changed in the cluster meanwhile.
    pub force: bool,
}
