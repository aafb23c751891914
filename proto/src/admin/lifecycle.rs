//! JSON documents of lifecycle plans and of the trash. All times are milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Request to plan what a lifecycle policy does to a repository, or to apply such a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LifecyclePlanRequest {
    pub registry: Option<String>,
    pub repository: String,
    /// Policy document as JSON text; absent: the policy of the repository.
    pub policy: Option<String>,
    /// Id of a plan to apply. It is refused if a new plan would differ. Absent: only make a plan.
    pub apply: Option<String>,
}

/// Plan for the images of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LifecyclePlan {
    /// Identifies the plan, to apply it later.
    pub id: String,
    /// Number of manifests in the repository. This number and the next two include platforms and attachments.
    pub images: u64,
    /// Number of images that expire, or have expired if the plan was applied.
    pub expire: u64,
    /// Number of images that are archived, or were if the plan was applied.
    pub archive: u64,
    /// Number of images that stay, but lose some of their tags.
    #[serde(default)]
    pub untag: u64,
    /// The counts without platforms and attachments.
    pub whole_images: PlannedImages,
    /// Always true.
    #[serde(default)]
    pub accepts_usage_options: bool,
    /// Number of images that were kept because they changed after the plan was made.
    pub kept: u64,
    /// Size of the blobs that the repository no longer needs when the images have left the trash.
    pub freed_bytes: u64,
    /// Decisions with reasons: first all images that change, the oldest first, then others. At most 10,000 together.
    pub decisions: Vec<ImageDecision>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageDecision {
    pub digest: String,
    pub tags: Vec<String>,
    pub pushed_ms: u64,
    /// `expire`, `archive`, `untag` or `keep`.
    pub action: String,
    /// Priority of the rule that decided; absent: no rule selects the image.
    pub rule: Option<u32>,
    /// Explanation for people.
    pub reason: String,
    /// Digest of the index or subject whose decision a platform or an attachment shares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub belongs_to: Option<String>,
}

/// Parameters of `DELETE /api/v1/trash`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrashEmptying {
    /// Only report what would be deleted.
    #[serde(default)]
    pub dry_run: bool,
}

/// What the trash of the whole cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrashContents {
    /// Without those of deleted repositories.
    pub manifests: u64,
    pub repositories: u64,
    /// Size of the blobs that nothing else needs.
    pub bytes: u64,
}

/// Deleted images that can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trash {
    /// Sorted by digest.
    pub images: Vec<TrashedImage>,
    /// Whether more follow on the next page.
    pub more: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrashedImage {
    pub digest: String,
    /// Tags that the image had.
    pub tags: Vec<String>,
    pub deleted_ms: u64,
    /// Time of its final deletion.
    pub until_ms: u64,
    /// Whether it is a platform or an attachment that was deleted with or after its image.
    #[serde(default)]
    pub is_part: bool,
}

/// Request to restore an image from the trash, or to move a tag back to an earlier image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    pub registry: Option<String>,
    pub repository: String,
    /// Image to restore from the trash, or to which `tag` moves back.
    pub digest: Option<String>,
    /// Tag to move back. Without `digest`, it moves to its previous image.
    pub tag: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restored {
    pub digest: String,
    /// Tags that name the image again. Tags that name another image now are left out.
    pub tags: Vec<String>,
    /// Digests of platforms that the index names and the repository lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_platforms: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedImages {
    pub images: u64,
    pub expire: u64,
    pub archive: u64,
}

impl LifecyclePlan {
    /// Returns the number of platforms and attachments that expire or are archived.
    pub fn other_manifests(&self) -> u64 {
        (self.expire + self.archive).saturating_sub(self.whole_images.expire + self.whole_images.archive)
    }
}
