//! JSON documents of `/api/v1/repositories`. Times are milliseconds since 1970, sizes are bytes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{TagFilter, TagMutability};

/// Parameters of `GET /api/v1/repositories`. Repositories are listed by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RepositoryListQuery {
    pub registry: Option<String>,
    /// Only repositories whose names begin with this text.
    pub prefix: Option<String>,
    /// Only repositories whose names contain this text anywhere.
    pub contains: Option<String>,
    /// [`RepositoryList::next`] of the previous page.
    pub after: Option<String>,
    /// At most 1000; absent: 100.
    pub limit: Option<usize>,
}

/// Page of repositories. With [`RepositoryListQuery::contains`], it can have fewer than requested, or none, although
/// more follow: a search ends after 200 ms, and the next page continues it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryList {
    pub repositories: Vec<RepositoryInfo>,
    /// Value of `after` for the next page; absent: this is the last page.
    pub next: Option<String>,
}

/// Repository in a list, and the response of `POST /api/v1/repositories`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryInfo {
    pub registry: String,
    pub name: String,
    /// Number of images that can be pulled, including the images of an index.
    pub images: u64,
    /// Number of images as lists show them: an index with its platforms and attached artifacts is one. Absent: the
    /// response has too many such parts to count them all.
    #[serde(default)]
    pub whole_images: Option<u64>,
    /// Size of the layers and configurations of all images. A layer that several images share is counted once.
    pub size_bytes: u64,
    pub created_ms: u64,
    /// Time when the newest remaining image was pushed.
    pub last_push_ms: Option<u64>,
    pub tag_mutability: TagMutability,
    /// Whether images are scanned after each push, because of the repository's own setting or a pattern.
    #[serde(default)]
    pub scans_on_push: bool,
    /// Whether each blob of the repository should have copies in two regions.
    #[serde(default)]
    pub in_two_regions: bool,
    /// The repository cannot be deleted before this time. `u64::MAX`: the protection has no end.
    pub protected_until_ms: Option<u64>,
}

impl RepositoryInfo {
    /// Returns the number of images that people are told, and the words that must stand before it.
    pub fn image_count(&self) -> (&'static str, u64) {
        self.whole_images.map_or(("at most ", self.images), |count| ("", count))
    }
}

/// Body of `POST /api/v1/repositories`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRepository {
    pub registry: Option<String>,
    pub name: String,
    #[serde(default)]
    pub tag_mutability: TagMutability,
}

/// Body of `POST /api/v1/repositories/tag-mutability`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TagMutabilityRequest {
    pub registry: Option<String>,
    pub name: String,
    /// Replaces the setting with its exceptions.
    pub tag_mutability: TagMutability,
    /// Filters of the tags that get the opposite mutability, such as `v*`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exceptions: Vec<TagFilter>,
}

/// Body of `POST /api/v1/repositories/two-regions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TwoRegionsRequest {
    pub registry: Option<String>,
    pub name: String,
    /// Whether each blob of the repository should have copies in two regions.
    pub is_on: bool,
    /// Only report what would be copied.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response of `POST /api/v1/repositories/two-regions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TwoRegions {
    pub name: String,
    pub is_on: bool,
    /// Whether the cluster has nodes in a second region. If not, the copies are made after such nodes join.
    pub has_second_region: bool,
    /// Blobs of the repository that are sent to another region because of this change.
    pub blobs_to_copy: u64,
    /// Bytes of these blobs. Each blob that is pushed later is also sent once.
    pub bytes_to_copy: u64,
}

/// Parameters of `DELETE /api/v1/repositories`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepositoryDeletionQuery {
    pub registry: Option<String>,
    pub name: String,
    /// Also delete a repository that has images.
    #[serde(default)]
    pub force: bool,
    /// Delete it without moving it to the trash. If the name has no repository, delete those in the trash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub permanent: bool,
    /// Only report what would be deleted.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response of `DELETE /api/v1/repositories`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryDeletion {
    pub name: String,
    /// Number of manifests that were deleted with the repository.
    pub images: u64,
    /// See [`RepositoryInfo::whole_images`].
    #[serde(default)]
    pub whole_images: Option<u64>,
    pub freed: FreedSpace,
    /// End of the time in which the repository can be restored. Absent: it cannot.
    #[serde(default)]
    pub restorable_until_ms: Option<u64>,
}

/// Body of `POST /api/v1/repositories/undo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepositoryUndo {
    pub registry: Option<String>,
    pub name: String,
    /// Time of the deletion to undo, as a dry run reports it. Absent: the last one.
    pub deleted_ms: Option<u64>,
    /// Only report what would be restored.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryRestored {
    pub name: String,
    pub deleted_ms: u64,
    /// Number of images, platforms and attachments.
    pub manifests: u64,
    /// False: a repository of this name exists. It gets the images, and keeps its settings.
    pub is_new: bool,
    /// Tags that name other images there, and stay with these.
    pub taken_tags: Vec<String>,
}

/// The settings that belong to a repository, and not to its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OwnSettings {
    pub tag_mutability: TagMutability,
    /// Filters for the tags to which the opposite of `tag_mutability` applies.
    pub mutability_exceptions: Vec<String>,
    pub scans_on_push: bool,
    pub in_two_regions: bool,
    pub resource_tags: std::collections::BTreeMap<String, String>,
    /// Access policy, as JSON text.
    pub policy: Option<String>,
    /// As JSON text.
    pub lifecycle_policy: Option<String>,
}

/// Body of `POST /api/v1/repositories/like`. A repository that exists keeps its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepositoryLike {
    pub registry: Option<String>,
    pub name: String,
    pub source: SettingsSource,
    /// Only check the request, and report what it would do.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SettingsSource {
    /// A repository that is renamed.
    Repository { registry: Option<String>, name: String },
    /// A backup. Its lifecycle policy is paused.
    Saved(OwnSettings),
}

/// Response to [`RepositoryLike`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsTaken {
    /// False: the repository exists, and keeps its settings.
    pub is_new: bool,
    /// Rules that apply only to the former name.
    pub lost: Vec<super::rules::AppliedRule>,
    /// Rules that apply only to the new name.
    pub gained: Vec<super::rules::AppliedRule>,
    /// Job of the restored lifecycle policy.
    pub paused_job: Option<String>,
}

/// Disk space freed by a deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FreedSpace {
    /// Size of the layers and configurations that no other image needs, counted once, however many copies there are.
    /// Other repositories are considered only for callers with the right `shoal:ReadMetrics`.
    pub bytes: u64,
    /// Time by which all nodes have deleted the files. `run-now` of the job `collection` is faster, but it does not
    /// empty the trash.
    pub by_ms: u64,
}
