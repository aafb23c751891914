//! JSON documents of pull-through caches: repositories whose images come from an upstream registry.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
    pub created_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
}
