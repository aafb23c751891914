//! JSON documents of the audit log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::grant::GrantPattern;

/// Decision on a request that changes something, or that was denied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    pub time_ms: u64,
    /// ARN of the caller, or `anonymous`. For a robot token: its user, whose policies decide.
    pub principal: String,
    /// ARN of the robot token that made the request, as events name it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub robot: Option<String>,
    /// Id of that token. Several tokens can have one name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub robot_id: Option<String>,
    /// IP address of the client. Empty for a lead.
    pub source: String,
    /// Action as policies name it, such as `ecr:PutImage`.
    pub action: String,
    /// ARN, or `*`.
    pub resource: String,
    /// Repositories that a grant, robot or setting is about, such as `arn:aws:ecr:*:000000000000:repository/team/*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Tag that the request moves, deletes or reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// Detail that the resource does not show: the admin API request, or the policy, key, token or group member
    /// concerned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// Action `shoal:ChangeSetting` only: one line for each value that the change has added, changed or dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    pub is_allowed: bool,
    /// Policy statement that decided, or the missing permission.
    pub reason: String,
    /// Request id, as in the response. One request can need several decisions.
    pub request_id: String,
    /// Pulls only: digest of the manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Only in the trail of all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<EntryOrigin>,
}

/// Where an entry was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryOrigin {
    /// Id of the node.
    pub node: String,
    /// Its region and zone, such as `eu/store-7`. Empty for a full node that was removed.
    pub site: String,
    /// Time at which a full node got the entry.
    pub arrived_ms: u64,
    /// Entries of edges: the place in the edge's own logs. An entry that arrives twice has the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
}

/// Page of audit entries, the oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// At most 1000. Can be empty although more entries follow.
    pub entries: Vec<AuditEntry>,
    /// Cursor of the next page.
    pub next: String,
    /// Whether more entries exist now.
    pub more: bool,
    /// If the caller is a lead: the teams to which the entries are limited. They have no addresses or names of policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<GrantPattern>,
}
