//! JSON documents of the audit trail of all nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::audit::AuditEntry;
use crate::grant::GrantPattern;

/// Largest value of [`TrailQuery::last`].
pub const MAX_LAST: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TrailQuery {
    /// Returns this many of the newest entries, at most 10,000. Absent: all, in pages from old to new.
    pub last: Option<usize>,
    /// Value of `next` in the previous answer: returns the entries that have arrived after it.
    pub next: Option<String>,
    /// Entries before this time are left out.
    pub since_ms: u64,
    /// Includes pulls.
    pub pulls: bool,
    /// Only denied requests.
    pub denied: bool,
    /// Only requests of this user and its robot tokens, or of this robot token, by ARN.
    pub principal: Option<String>,
    /// Only entries with this text, in any case.
    pub text: Option<String>,
    /// Only the entries of full nodes that do not respond or were removed.
    pub lost_nodes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditTrail {
    /// By arrival, the newest first.
    pub entries: Vec<AuditEntry>,
    pub missing: Vec<Gap>,
    /// Cursor for later entries.
    pub next: String,
    /// Whether later entries exist now.
    pub more: bool,
    /// If the caller is a lead: the teams to which the entries are limited. They have no addresses or names of policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<GrantPattern>,
}

/// Entries that an answer may lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Gap {
    /// `silent-node`, `removed-node`, `edges-behind`, `dropped`, `oldest-kept`, `search-cut` or `other-nodes`.
    pub kind: String,
    /// Ids of the nodes concerned, at most 100.
    pub nodes: Vec<String>,
    /// Time at which the gap begins; for `oldest-kept`, at which it ends.
    pub time_ms: Option<u64>,
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PullsQuery {
    pub registry: Option<String>,
    /// Such as `shop/till:v2`. A digest also works after the image was deleted.
    pub image: String,
    /// Pulls before this time are left out.
    #[serde(default)]
    pub since_ms: u64,
}

/// Who pulled an image or one of its platforms.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImagePulls {
    pub digest: String,
    /// The latest first.
    pub pullers: Vec<Puller>,
    pub missing: Vec<Gap>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Puller {
    /// ARN of the user or robot token, or `anonymous`.
    pub caller: String,
    pub address: String,
    /// Region and zone of the node that served the pulls.
    pub site: String,
    pub first_ms: u64,
    /// Exact to an hour.
    pub last_ms: u64,
}
