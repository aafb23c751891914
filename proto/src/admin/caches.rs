//! JSON documents of pull-through caches: repositories whose images come from an upstream registry.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::setting::ShownSetting;
use crate::cool_down::{NewImages, WhenDeleted};
use crate::digest::Digest;
use crate::recall::Reason;

/// All pull-through caches of a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Caches {
    /// Sorted by prefix.
    pub caches: Vec<CacheInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheInfo {
    /// Repositories below this name contain images of the upstream registry. `ROOT`: all repositories that no other
    /// cache covers.
    pub prefix: String,
    /// Host or URL of the upstream registry, as entered.
    pub upstream: String,
    /// Only repositories below this name are cached; absent: all.
    pub upstream_prefix: Option<String>,
    /// Name of the credential for the upstream registry; absent: pulls need no login.
    pub credential: Option<String>,
    /// Seconds for which a tag is served without asking whether it has moved; absent: as the nodes are configured.
    pub tag_ttl_seconds: Option<u64>,
    /// Patterns of names in the upstream registry. If there are any, only these repositories are fetched.
    #[serde(default)]
    pub allow: Vec<String>,
    /// Patterns of repositories that are never fetched.
    #[serde(default)]
    pub deny: Vec<String>,
    /// Seconds for which a tag keeps its image after upstream has moved it; absent: it follows at once.
    pub cool_down_seconds: Option<u64>,
    #[serde(default)]
    pub new_images: NewImages,
    #[serde(default)]
    pub when_deleted: WhenDeleted,
    pub created_ms: u64,
    /// Only for a new cache: the number of tags below its prefix that another cache has set. Unless it has adopted them,
    /// they keep their images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tags_of_other_caches: Option<u64>,
}

/// The settings of a cache, and how it differs from upstream in the repositories whose images the caller may list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShownCache {
    #[serde(flatten)]
    pub setting: ShownSetting,
    /// At most 1,000, the next release first.
    #[serde(default)]
    pub waiting: Vec<WaitingTag>,
    /// Cached tags and images that upstream has deleted. At most 1,000, the latest first.
    #[serde(default)]
    pub deleted: Vec<DeletedTag>,
    /// Number of entries that the two lists leave out.
    #[serde(default)]
    pub omitted: u64,
}

/// A tag or digest that a cool-down holds back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaitingTag {
    /// Repository in this cluster, with the tag or digest.
    pub image: String,
    /// Image that clients get; absent: they are refused.
    pub served: Option<Digest>,
    /// Image that they get next, unless upstream replaces it first.
    pub digest: Digest,
    pub first_seen_ms: u64,
    pub release_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedTag {
    /// Repository in this cluster, with the tag or digest.
    pub image: String,
    /// When the cache noticed it.
    pub since_ms: u64,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCache {
    pub registry: Option<String>,
    /// Host or URL of the upstream registry, such as `docker.io` or `http://10.0.0.7:5000`.
    pub upstream: String,
    /// See [`CacheInfo::prefix`]; absent: the host name of the upstream registry.
    pub prefix: Option<String>,
    /// User name in the upstream registry; absent: pull without a login.
    pub user: Option<String>,
    /// Password or access token of that user. For Amazon ECR, `user` and this can be an access key.
    pub password: Option<String>,
    /// See [`CacheInfo::tag_ttl_seconds`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag_ttl_seconds: Option<u64>,
    /// See [`CacheInfo::allow`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    /// See [`CacheInfo::deny`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<String>,
    /// See [`CacheInfo::cool_down_seconds`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cool_down_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_images: Option<NewImages>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when_deleted: Option<WhenDeleted>,
    /// Take over the tags that other caches have set below the prefix, so that they follow this upstream.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,
}

impl fmt::Debug for NewCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewCache").field("upstream", &self.upstream).finish_non_exhaustive()
    }
}

/// Host names under which clients know the cluster. Empty: as a mirror, it takes every registry without a cache for
/// itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostNameList {
    pub names: Vec<String>,
}

/// Request about a cache, or about an image in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CacheTarget {
    pub registry: Option<String>,
    /// Prefix of a cache, such as `docker.io`, or an image, such as `docker.io/library/alpine:latest`.
    pub target: String,
}

/// Request to compare an image with the upstream registry now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RefreshRequest {
    pub registry: Option<String>,
    /// Such as `docker.io/library/alpine:latest`.
    pub target: String,
    /// With a reason, which the audit trail gets, the newest image is served without its cool-down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_cool_down: Option<Reason>,
}

/// Result of one small request to the upstream registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheTest {
    /// Host and port of the upstream registry.
    pub upstream: String,
    /// Problem that was found, and its remedy. Absent if the cache works.
    pub problem: Option<String>,
    /// Digest of the image in the upstream registry, if the request named an image and the registry returned its
    /// digest.
    pub digest: Option<String>,
}

/// Image that was compared with the upstream registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheRefresh {
    /// Repository in this cluster, with the tag.
    pub image: String,
    /// Digest of the tag now.
    pub digest: String,
    /// Digest of the tag before; absent: the image was not in the cache.
    pub previous_digest: Option<String>,
    /// The tag is not stored yet: layers are still arriving, or no platform of the index was pulled yet.
    #[serde(default)]
    pub is_pending: bool,
    /// Present if a cool-down holds a newer image back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<WaitingTag>,
}
