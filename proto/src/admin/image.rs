//! JSON documents for copying images and protecting them from deletion.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Request to copy or move an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageCopyRequest {
    pub registry: Option<String>,
    /// `repository:tag` or `repository@digest`.
    pub from: String,
    /// `account/region`; absent: the default registry.
    pub to_registry: Option<String>,
    /// `repository` or `repository:tag`.
    pub to: String,
    /// Move the image: delete the source after copying.
    #[serde(default)]
    pub removes: bool,
}

/// Request to protect an image or a repository from deletion, or to end the protection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProtectionRequest {
    pub registry: Option<String>,
    /// `repository:tag` or `repository@digest`: an image. A tag stands for the image that it names now. `repository`:
    /// the repository itself; its images can still be deleted.
    pub target: String,
    /// Duration of the protection. 0: end the protection now. Absent: protect until a later request ends it.
    pub days: Option<u32>,
}

/// Protection of an image or a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Protection {
    /// `repository@digest`, or the repository.
    pub target: String,
    /// End of the protection in log time, milliseconds since 1970. Absent: it has no end, or the request ended it.
    pub until_ms: Option<u64>,
    /// The named tag, which neither moves nor goes now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// Digests of the image's platforms that the repository lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_platforms: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageCopied {
    /// Repository and tag of the copy.
    pub image: String,
    pub digest: String,
    /// Digests of attachments that the copy lacks: they are recalled, or could not be fetched from upstream.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
    /// The source is a cached tag whose image upstream has not confirmed, so it may be out of date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
}
