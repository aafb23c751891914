//! JSON document that describes a node, for people who help its operators.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings, metrics and log of a node. Contains no passwords, keys and tokens, but names of users, repositories and
/// addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SupportReport {
    /// Id of the node that the report is about.
    pub node: String,
    /// Version of Shoal that it runs.
    pub release: String,
    /// Settings that are not defaults, by their names in the configuration file.
    pub settings: BTreeMap<String, String>,
    /// In the text format of Prometheus.
    pub metrics: String,
    /// Last lines of the log, the oldest first.
    pub log: Vec<String>,
}
