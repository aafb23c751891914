//! JSON documents of imports from other registries. All times are milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::job::JobInfo;
use crate::import::{Import, SourceKind};

/// Request to create, replace or preview an import.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewImport {
    pub registry: Option<String>,
    pub name: String,
    pub settings: Import,
    /// With `password`, a login for the source, instead of `settings.credential`. It is deleted with the import.
    pub user: Option<String>,
    pub password: Option<String>,
    /// Host of the source's token server, if it is not the source's own.
    pub realm: Option<String>,
    /// Amazon ECR only: the session token of a temporary access key in `user` and `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Amazon ECR only: each node logs in with the role of its machine or pod. Needs `shoal:ManageCluster`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub machine_role: bool,
    /// Previews only: `next` of the previous page.
    pub after: Option<String>,
}

/// Names an import or an export, for requests whose response has several pages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PageRequest {
    pub registry: Option<String>,
    pub name: String,
    /// `next` of the previous page.
    pub after: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Imports {
    /// Sorted by name.
    pub imports: Vec<ImportInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImportInfo {
    pub name: String,
    pub settings: Import,
    /// The pass that is running, or was interrupted.
    pub pass: Option<Pass>,
    /// The last pass that reached the end of the source.
    pub last_pass: Option<Pass>,
    pub job: JobInfo,
    /// The cluster's time at the request. A pass that the request has started begins at this time or later.
    pub now_ms: u64,
    /// Advice about the source. Only the response that sets the import has it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// One comparison of all selected repositories with the source, which copies what is missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pass {
    pub source: SourceKind,
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    /// Selected repositories of the source.
    pub repositories: u64,
    pub repositories_done: u64,
    /// The last repository that is done, in the order of names.
    pub after: Option<String>,
    #[serde(flatten)]
    pub counts: PassCounts,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PassCounts {
    /// Selected images of the source.
    pub images: u64,
    /// Manifests that were stored, or got another tag.
    pub stored: u64,
    /// Blobs that were downloaded, and their size.
    pub blobs: u64,
    pub bytes: u64,
    /// Images and repositories that could not be copied.
    pub refused: u64,
    /// Tags that were deleted because the source no longer has them.
    pub deleted: u64,
    /// Tags that the source has moved or deleted, and that stay as they are here.
    #[serde(default)]
    pub not_followed: u64,
}

impl std::ops::AddAssign for PassCounts {
    fn add_assign(&mut self, other: Self) {
        self.images += other.images;
        self.stored += other.stored;
        self.blobs += other.blobs;
        self.bytes += other.bytes;
        self.refused += other.refused;
        self.deleted += other.deleted;
        self.not_followed += other.not_followed;
    }
}

/// A repository, image or setting, with a remark about it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Remark {
    /// Such as `team/app:v1`.
    pub item: String,
    pub reason: String,
}

impl Remark {
    pub fn new(item: impl ToString, reason: impl ToString) -> Self {
        Self { item: item.to_string(), reason: reason.to_string() }
    }
}

/// Images that the last pass over their repository could not copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RefusedImages {
    /// Up to 100 for each repository, and 10,000 in all.
    pub refused: Vec<Remark>,
    /// Number of those that are left out.
    pub more: u64,
}

/// One page of a comparison between this registry and another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verification {
    pub repositories: u64,
    pub images: u64,
    /// Images that are missing or differ, or could not be compared.
    pub differences: Vec<Remark>,
    /// Imports only: images and tags that differ because they were pushed or deleted in this registry.
    pub changed_here: Vec<Remark>,
    /// Imports only: repositories and platforms that the source has named, and then reports as empty or missing.
    #[serde(default)]
    pub not_in_source: Vec<Remark>,
    /// Absent on the last page.
    pub next: Option<String>,
}

/// One page of what an import would copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImportPreview {
    pub source: SourceKind,
    pub repositories: Vec<RepositoryPreview>,
    /// Images that would not be copied.
    pub refused: Vec<Remark>,
    /// Number of repositories, and bytes, that the quotas of the registry still allow. Absent: unlimited.
    pub free_repositories: Option<u64>,
    pub free_bytes: Option<u64>,
    pub notes: Vec<String>,
    /// Absent on the last page.
    pub next: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryPreview {
    /// Name in this registry.
    pub name: String,
    pub is_new: bool,
    pub images: u64,
    /// Upper bound: a source that states sizes counts a layer in each image that has it.
    pub bytes: u64,
    /// Images that `bytes` leaves out, because the source may count the download of a manifest as a pull.
    #[serde(default)]
    pub unmeasured: u64,
}

/// Request to translate the policies of an import's source.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyImport {
    pub registry: Option<String>,
    pub name: String,
    /// Whether the translations are also stored.
    #[serde(default)]
    pub apply: bool,
    /// Whether settings that an earlier request has stored, and that were removed here since, are stored again. Also
    /// whether the lifecycle policies of another Shoal are stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// Text of zot's configuration file.
    pub zot_config: Option<String>,
    /// Lines of the form `USER:BCRYPT_HASH`.
    pub htpasswd: Option<String>,
    /// Lines of the form `NAME:SECRET`.
    pub logins: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyReport {
    pub translated: Vec<Translated>,
    /// Settings of the source without an equivalent, and what to check by hand.
    pub skipped: Vec<Remark>,
    /// Effects that the translations have here, but not in the source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Translated {
    /// `lifecycle`, `policy`, `mutability`, `gate`, `cache`, `user`, `robot` or `grant`.
    pub kind: String,
    /// Repository, pattern or principal that the setting is for.
    pub item: String,
    /// The setting in words.
    pub summary: String,
    /// Text of a policy.
    pub document: Option<String>,
    /// Whether this registry has such a setting already. That one stays.
    pub exists: bool,
    /// Reason why it could not be stored.
    pub failure: Option<String>,
}
