//! JSON documents of events. All times are milliseconds since 1970.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::finding::Severity;

/// All kinds of events. Pulls are recorded only if a webhook subscribes to them.
pub const EVENT_KINDS: [&str; 13] = [
    "repository.created",
    "repository.deleted",
    "image.pushed",
    "image.pulled",
    "image.scanned",
    "image.deleted",
    "image.archived",
    "image.restored",
    "tag.moved",
    "tag.deleted",
    "tag.held",
    "image.recalled",
    "recall.removed",
];

/// Page of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Events {
    /// The oldest first; with the parameter `last`, the newest first.
    pub events: Vec<EventInfo>,
    /// Cursor: the next page begins after this event number. With the parameter `last`, it is the value of `before` for
    /// the next page, or 0 if there are no older events.
    pub next: u64,
    /// Whether events after the requested number were deleted already, so that the reader has missed some.
    pub missed: bool,
}

/// A change in a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventInfo {
    /// Number of the event; it grows with time.
    pub id: u64,
    pub time_ms: u64,
    /// One of [`EVENT_KINDS`].
    pub kind: String,
    pub registry: String,
    pub repository: String,
    /// Digest of the image. For a tag event: the image that the tag names now; for `tag.held`, upstream.
    pub digest: Option<String>,
    pub tag: Option<String>,
    /// Digest of the image that the tag named before.
    pub previous: Option<String>,
    /// Tags of the image when the event of a scan or a recall is sent to a webhook. Empty for all other events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Scan events only: number of findings by severity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<BTreeMap<Severity, u32>>,
    /// Only for `image.recalled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Only for `tag.held`: when the cool-down of the image ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_ms: Option<u64>,
    /// ARN of the principal that made the change, or the name of the cluster's own activity. Empty if the reader
    /// belongs to another account.
    pub actor: String,
    /// IP address of the client, as in the audit log. Only for callers that may read that log, and for webhooks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// `account/region` from which replication copied this change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicated_from: Option<String>,
}
