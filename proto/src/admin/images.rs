//! JSON documents of `/api/v1/images`. Times are milliseconds since 1970, sizes are bytes.
//!
//! An image is named `repository:tag` or `repository@digest`. An index and its images for several platforms are treated
//! as one image. Signatures and bills of materials belong to the image to which they are attached.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::event::EventInfo;
use super::gate::GateCheck;
use super::repositories::FreedSpace;
use crate::copied::Copied;
use crate::finding::Severity;
use crate::role::Role;

/// Parameters of `GET /api/v1/images`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageListQuery {
    pub registry: Option<String>,
    pub repository: String,
    /// Only images with a tag that begins with this text.
    pub tag_prefix: Option<String>,
    /// `true`: only images with a tag. `false`: only images without one. Absent: both.
    pub tagged: Option<bool>,
    /// Also list the parts of images as separate entries: the platforms of an index, and attached artifacts.
    #[serde(default)]
    pub parts: bool,
    #[serde(default)]
    pub order: ImageOrder,
    /// [`ImageList::next`] of the previous page.
    pub after: Option<String>,
    /// At most 1000; absent: 100.
    pub limit: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ImageOrder {
    /// By time of push, the newest first.
    #[default]
    Newest,
    /// Sorts by the first tag of each image. Images without a tag are left out.
    Name,
    /// The largest first. Refused in repositories with more than 10,000 images.
    Size,
}

/// Page of images. It can have fewer images than requested, or none, although more follow, because filters read a
/// limited number of images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageList {
    pub images: Vec<ImageInfo>,
    /// Value of `after` for the next page; absent: this is the last page.
    pub next: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageInfo {
    pub digest: String,
    /// Sorted by name.
    pub tags: Vec<String>,
    #[serde(default)]
    pub role: Role,
    /// Media type of the manifest.
    pub media_type: String,
    /// Type of an artifact that is no container image, such as `application/vnd.cncf.helm.config.v1+json`.
    pub artifact_type: Option<String>,
    /// Such as `linux/arm64/v8`. Empty: unknown, as for images that were pushed to an older release.
    pub platforms: Vec<String>,
    /// Size of the layers and the configuration as stored. For an index: that of its largest image.
    pub size_bytes: u64,
    /// Time of the first push of this digest to the repository.
    pub pushed_ms: u64,
    /// Time of the first push anywhere, if the image came by a replication, an export, a bundle, a move or a restore.
    /// 0: unknown, so lifecycle rules skip the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_pushed_ms: Option<u64>,
    /// Time of the latest push, such as that of a new tag, if there were several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pushed_again_ms: Option<u64>,
    /// Time of the last push anywhere, by which lifecycle rules count. A new tag and a restore are pushes too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_pushed_ms: Option<u64>,
    /// ARN of the user who pushed the image. Absent: unknown, as for images that were pushed to an older release, or
    /// hidden from callers of another account.
    pub pushed_by: Option<String>,
    /// Updated at most once an hour.
    pub last_pulled_ms: Option<u64>,
    /// Number of findings by severity. Absent: the image was not scanned.
    pub findings: Option<BTreeMap<Severity, u32>>,
    /// `findings` may be too low: a part of the image, or a platform of an index, was not compared with advisories.
    #[serde(default)]
    pub partly_scanned: bool,
    /// Whether a signature is attached. `GET /api/v1/gates/check` says whether a trusted key made it.
    #[serde(default)]
    pub has_signature: bool,
    /// Whether a bill of materials is attached.
    #[serde(default)]
    pub has_sbom: bool,
    /// An archived image cannot be pulled until it is restored.
    pub archived: bool,
    /// In lists: whether a gate refuses pulls. Absent: the caller may not read findings, or there was no time to decide.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_by_gate: Option<bool>,
    /// Present if a recall refuses pulls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recalled: Option<super::recall::Recalled>,
    /// The image cannot be deleted before this time. `u64::MAX`: the protection has no end.
    pub protected_until_ms: Option<u64>,
}

impl ImageInfo {
    pub fn pushes(&self) -> Copied {
        Copied {
            first_push_ms: self.first_pushed_ms.unwrap_or(self.pushed_ms),
            last_push_ms: self.last_pushed_ms.or(self.pushed_again_ms).unwrap_or(self.pushed_ms),
        }
    }
}

/// Sorts images by their last pushes, the newest first.
pub fn sort_by_latest_push(images: &mut [ImageInfo]) {
    images.sort_by_key(|image| std::cmp::Reverse(image.pushes().last_push_ms));
}

/// Parameters of `GET /api/v1/images/show`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageQuery {
    pub registry: Option<String>,
    pub image: String,
}

/// Response of `GET /api/v1/images/show`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageDetails {
    pub registry: String,
    pub repository: String,
    #[serde(flatten)]
    pub image: ImageInfo,
    /// Images of an index, one for each platform. Empty for a single image.
    pub images: Vec<PlatformImage>,
    /// The lowest layer first. Empty for an index.
    pub layers: Vec<LayerInfo>,
    /// Absent for an index, for artifacts that are not container images, and while no node with a copy can be reached.
    pub configuration: Option<ImageConfiguration>,
    /// At most 100 signatures, bills of materials and other artifacts that refer to the image.
    pub attached: Vec<AttachedArtifact>,
    /// Digests of at most 100 indexes that name this image. It cannot be deleted before them.
    pub indexes: Vec<String>,
    /// Who brought the image: `push`, `cluster`, `replica:ACCOUNT/REGION`, `import:NAME` or `cache:HOST/REPOSITORY`. Older
    /// images may lack the name. Hidden from callers of another account, like the next field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Why no lifecycle rule deletes the image now, or, if it is cached, no eviction.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_because: Vec<String>,
    /// Only for Helm charts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chart: Option<HelmChart>,
    #[serde(default)]
    pub about: AboutImage,
}

/// What the pusher says about an image in its annotations, its labels or the metadata of a chart. The texts are not
/// checked, but cut after 1,000 characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AboutImage {
    pub description: Option<String>,
    /// Place of the source code, usually a URL.
    pub source: Option<String>,
    /// Usually an SPDX expression.
    pub license: Option<String>,
    /// Revision of the source code, such as a Git commit.
    pub revision: Option<String>,
}

/// An image that was pushed or tagged lately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentPush {
    pub event: EventInfo,
    pub image: ImageInfo,
    /// `None`: the caller may not read findings, or there was no time to decide.
    pub gate: Option<GateCheck>,
}

/// The latest pushes that concern one person, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentPushes {
    pub own: Vec<RecentPush>,
    /// Pushes to repositories to which the person may push too.
    pub of_others: Vec<RecentPush>,
    /// Older pushes were not searched. `None`: all events that are kept were.
    pub since_ms: Option<u64>,
}

/// Texts of a Helm chart. They are not checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HelmChart {
    pub name: String,
    pub version: String,
    pub app_version: Option<String>,
    pub description: Option<String>,
    /// Text of `values.yaml`. Absent: the chart has none, or it is too large.
    pub values: Option<String>,
}

/// Image of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlatformImage {
    /// Such as `linux/arm64/v8`; empty if the index does not name the platform.
    pub platform: String,
    pub digest: String,
    /// Absent: the image is not in the repository.
    pub size_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LayerInfo {
    pub digest: String,
    pub media_type: String,
    pub size_bytes: u64,
    /// Build step that created the layer, as recorded by the builder.
    pub created_by: Option<String>,
}

/// Default settings for containers, as recorded by the builder. The text is not checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageConfiguration {
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    pub working_directory: Option<String>,
    pub user: Option<String>,
    /// Such as `8080/tcp`.
    pub ports: Vec<String>,
    pub volumes: Vec<String>,
    /// `NAME=value`.
    pub environment: Vec<String>,
    pub labels: BTreeMap<String, String>,
    /// RFC 3339.
    pub created: Option<String>,
}

/// Artifact that refers to an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttachedArtifact {
    pub digest: String,
    /// Such as `application/spdx+json`.
    pub artifact_type: Option<String>,
}

/// Purpose of an attached artifact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum ArtifactKind {
    #[display("SBOM")]
    Sbom,
    #[display("VEX statement")]
    Vex,
    #[display("attestation")]
    Attestation,
    #[display("signature")]
    Signature,
}

impl ArtifactKind {
    /// Tells the purpose from the type of an artifact.
    pub fn of(artifact_type: &str) -> Option<Self> {
        let kinds = [
            ("spdx", Self::Sbom),
            ("cyclonedx", Self::Sbom),
            ("openvex", Self::Vex),
            ("in-toto", Self::Attestation),
            ("sigstore", Self::Signature),
            ("cosign", Self::Signature),
            ("notary", Self::Signature),
        ];
        kinds.into_iter().find(|(part, _)| artifact_type.contains(part)).map(|(_, kind)| kind)
    }
}

/// Parameters of `DELETE /api/v1/images`. If `image` names a tag, the tag is deleted, and with its last tag the image.
/// If it names a digest, the image is deleted with all its tags. Images of an index and attached artifacts are deleted
/// too, unless they have tags or another image needs them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageDeletionQuery {
    pub registry: Option<String>,
    pub image: String,
    /// Digest that `image` must name now; otherwise nothing is deleted. Absent: any.
    pub current: Option<String>,
    /// Delete the image without moving it to the trash. It cannot be restored, and its space is freed earlier.
    #[serde(default)]
    pub permanent: bool,
    /// Only report what would be deleted.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response of `DELETE /api/v1/images`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageDeletion {
    pub repository: String,
    pub digest: String,
    pub removed_tags: Vec<String>,
    /// Tags that the image still has. If there are any, only `removed_tags` were deleted.
    pub remaining_tags: Vec<String>,
    /// Digests of all manifests that were deleted: the image, its platforms and attached artifacts.
    pub deleted: Vec<String>,
    /// Whether a lifecycle rule had deleted the immutable tag already, so that only its name is freed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_reserved: bool,
    /// End of the time in which the image can be restored from the trash. Absent: it cannot be restored, or it was not
    /// deleted.
    pub restorable_until_ms: Option<u64>,
    pub freed: FreedSpace,
}

impl ImageDeletion {
    /// Whether only a tag goes: its image has other tags, or an index contains it.
    pub fn is_of_tag(&self) -> bool {
        !self.remaining_tags.is_empty() || self.deleted.is_empty()
    }
}

/// Parameters of `GET /api/v1/images/history`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageHistoryQuery {
    pub registry: Option<String>,
    pub repository: String,
    /// Only changes of this tag.
    pub tag: Option<String>,
    /// [`ImageHistory::next`] of the previous page.
    pub before: Option<u64>,
    /// At most 1000; absent: 100.
    pub limit: Option<usize>,
    /// Whether a push is one change, without those of its platforms and signatures.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole_images: bool,
}

/// Page of changes, the newest first. It can have fewer than requested, or none, although more follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageHistory {
    pub changes: Vec<ImageChange>,
    /// Value of `before` for the next page; absent: no older change is kept.
    pub next: Option<u64>,
}

/// A tag that moved or was deleted, or an image that was pushed, deleted, archived or restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageChange {
    #[serde(flatten)]
    pub event: EventInfo,
    /// End of the time in which a deleted image can be restored from the trash.
    pub restorable_until_ms: Option<u64>,
}

/// Body of `POST /api/v1/images/undo`. The response is [`super::lifecycle::Restored`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UndoRequest {
    pub registry: Option<String>,
    /// `repository:tag`: restore the image that the tag named before its last move or deletion. `repository@digest`:
    /// restore the deleted image, with those of its tags that name no other image now.
    pub image: String,
    /// Digest of the earlier image that the tag shall name. Absent: the image before its last change.
    pub to: Option<String>,
    /// Digest that the tag must name now, or an empty text if the tag must not exist; otherwise nothing changes.
    /// Absent: any.
    pub current: Option<String>,
}
