//! JSON documents of recalls. All times are milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::audit_trail::{Gap, Puller};
use crate::digest::Digest;
use crate::recall::Reason;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRecall {
    /// Registry in which a tag is looked up. The recall covers all registries.
    pub registry: Option<String>,
    /// An image, such as `team/app:v1`, or the whole digest of a manifest or a layer.
    pub target: String,
    pub reason: Reason,
    /// The digest that a dry run has returned. It is recalled even if the tag has moved since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// Only returns the report.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecallList {
    /// The newest first.
    pub recalls: Vec<RecallInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecallInfo {
    pub digest: Digest,
    pub reason: String,
    /// Name by which the digest was chosen.
    pub image: Option<String>,
    /// ARN of the operator.
    pub by: String,
    /// 0 in a dry run.
    pub created_ms: u64,
}

/// The recall that keeps clients from getting an image or a layer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("recalled: {reason} (recall of {digest})")]
pub struct Recalled {
    /// The digest that was recalled: the image's own, that of its index, or that of something that it contains.
    pub digest: Digest,
    pub reason: String,
}

/// A recall, with what it affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecallReport {
    #[serde(flatten)]
    pub recall: RecallInfo,
    /// Number of platforms, if the digest is that of an index.
    pub platforms: usize,
    /// Number of repositories with an affected image.
    pub repositories: usize,
    /// The images that it refuses. An index stands for its platforms.
    pub images: Vec<AffectedImage>,
    /// Images that have all layers of a recalled image, and that this recall does not refuse.
    pub built_on: Vec<AffectedImage>,
    /// Layers of a recalled image that only it and the images in `built_on` have. Recalling one stops those, too.
    pub own_layers: Vec<Digest>,
    /// Copies that exports have sent to other registries. Nothing deletes them.
    pub exported: Vec<String>,
    /// Callers that pulled an affected image, the latest first.
    pub pullers: Vec<Puller>,
    /// Reasons why `pullers` may be incomplete.
    pub missing: Vec<Gap>,
    /// Absent in a dry run.
    pub reach: Option<RecallReach>,
    pub warnings: Vec<String>,
    /// Next steps for the operator.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AffectedImage {
    /// `account/region`; absent: the default registry.
    pub registry: Option<String>,
    pub repository: String,
    pub digest: Digest,
    /// At most 100.
    pub tags: Vec<String>,
    pub in_trash: bool,
}

impl std::fmt::Display for AffectedImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.tags.as_slice() {
            [] => write!(f, "{}@{}", self.repository, self.digest)?,
            tags => write!(f, "{}:{}", self.repository, tags.join(","))?,
        }
        self.registry.iter().try_for_each(|registry| write!(f, " in {registry}"))?;
        if self.in_trash { f.write_str(" (in the trash)") } else { Ok(()) }
    }
}

/// The nodes that have applied a recall, or its removal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecallReach {
    pub full_nodes: usize,
    pub edges: usize,
    /// Names of the nodes and edges that have not confirmed it.
    pub not_yet: Vec<String>,
}
