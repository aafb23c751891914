//! JSON documents of unfinished uploads.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Unfinished uploads of layers on all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Uploads {
    /// Sorted by idle time, the longest first.
    pub uploads: Vec<OpenUpload>,
    /// Whether there are more than the response contains.
    pub more: bool,
    /// Nodes that did not respond. Their uploads are missing.
    pub silent_nodes: Vec<String>,
}

/// Unfinished upload of a layer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenUpload {
    pub id: String,
    /// ARN of the user who uploads.
    pub uploaded_by: String,
    /// `account/region/name`.
    pub repository: String,
    /// Number of received bytes.
    pub bytes: u64,
    /// Time since the last byte arrived.
    pub idle_ms: u64,
}
