//! JSON documents of events. All times are milliseconds since 1970.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::finding::Severity;

/// All kinds of events. The comments here and in [`EventInfo`] make `docs/reference/events.md`.
pub const EVENT_KINDS: [&str; 13] = [
    // A repository was created, also by a first push.
    "repository.created",
    // A repository was deleted.
    "repository.deleted",
    // A manifest has arrived, by a push or in any other way. Each platform and each signature has an event of its
    // own. The tag follows as `tag.moved`.
    "image.pushed",
    // An image was pulled. This is recorded at most once an hour for each image, and only if the registry has a
    // webhook.
    "image.pulled",
    // The first scan of an image is complete, or its findings have changed. A change of EPSS scores alone does not
    // count.
    "image.scanned",
    // A manifest was deleted, or moved to the trash.
    "image.deleted",
    // An image was archived. It cannot be pulled until it is restored.
    "image.archived",
    // An archived image can be pulled again.
    "image.restored",
    // A tag was created, or moved to another image.
    "tag.moved",
    // A tag was deleted.
    "tag.deleted",
    // Upstream has a new image under a cached tag, and a cool-down holds it back. When the tag takes the image,
    // `tag.moved` follows.
    "tag.held",
    // A recall refuses the image. Each `shoal recall add` causes this event for up to {recalls::MAX_EVENTS} images. A
    // webhook gets it whatever its `--tag` is.
    "image.recalled",
    // A recall was removed, and the image can be pulled again.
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
    /// Number of the event. It grows with time, and is the same at all nodes.
    pub id: u64,
    /// Time of the change, in milliseconds since 1970.
    pub time_ms: u64,
    /// Kind of the event, such as `tag.moved`.
    pub kind: String,
    /// Registry, as `account/region`.
    pub registry: String,
    /// Name of the repository.
    pub repository: String,
    /// Digest of the image. For `tag.moved`, it is the tag's new image. For `tag.held`, it is the image that waits.
    pub digest: Option<String>,
    /// Tag that has changed, or is held.
    pub tag: Option<String>,
    /// Digest of the image that the tag named before, if any. For `tag.held`, it is the image that clients still get.
    pub previous: Option<String>,
    /// Tags that the image has when the event is sent. Only webhooks get them, in the events of scans and recalls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Number of the scan's findings, by severity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<BTreeMap<Severity, u32>>,
    /// Reason that was given for the recall.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// End of the image's cool-down, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_ms: Option<u64>,
    /// ARN of the principal that made the change, or the name of an activity of the cluster, such as `replication`.
    /// It is empty for pulls and scans, and if the reader belongs to another account.
    pub actor: String,
    /// IP address of the client. Only callers with `shoal:ReadAudit` and webhooks without a team see it. Pulls, scans
    /// and the cluster's own changes have none. Pushes that an edge stored while it was cut off have `127.0.0.1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Registry from which a replication copied this change, as `account/region`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicated_from: Option<String>,
    /// Whether the image or the tag came back from the trash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_trash: bool,
}
