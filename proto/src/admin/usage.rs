//! JSON documents of usage: stored and transferred data. Days are in UTC, such as `2026-01-31`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::grant::GrantPattern;

/// Maximum number of repositories in one response.
pub const MAX_REPOSITORIES: usize = 100_000;

/// Response of `GET /api/v1/usage`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// First day of the report.
    pub from: String,
    /// Last day of the report.
    pub to: String,
    /// Totals of each repository with any usage, sorted by name.
    pub repositories: Vec<UsageRow>,
    /// Whether some repositories were left out. To see them, request one registry or fewer days.
    pub more: bool,
    /// Totals of each day.
    pub days: Vec<UsageRow>,
    /// Data that each registry stores now.
    pub registries: Vec<RegistryBytes>,
    /// Bytes sent between nodes of the same region.
    pub peer_bytes: u64,
    /// Bytes sent between nodes of different regions.
    pub other_region_bytes: u64,
    /// Size of the objects in the cluster's bucket now. Absent without a bucket, and in the report of a part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket_bytes: Option<u64>,
    /// Present: the caller is a lead, and only the repositories of these teams are included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<GrantPattern>,
}

/// Usage of one repository or of one day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsageRow {
    /// `account/region/name`, or a day.
    #[serde(rename = "of")]
    pub name: String,
    /// Stored bytes at the end of each day, summed over the days.
    pub byte_days: u64,
    /// Number of responses to clients.
    pub requests: u64,
    /// Number of these responses that sent a manifest.
    pub pulls: u64,
    /// Bytes sent to clients in private networks.
    pub near_bytes: u64,
    /// Bytes sent to other clients.
    pub outside_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryBytes {
    pub registry: String,
    /// Size of all images. A layer is counted once for each repository.
    pub bytes: u64,
    /// Size of all images. Each layer is counted once.
    pub unique_bytes: u64,
}
