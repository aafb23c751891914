//! The settings of a pull-through cache, as they are stored. [`crate::upstream`] applies them to a repository.

use serde::{Deserialize, Serialize};

use crate::cool_down::{CoolDown, NewImages, WhenDeleted};

/// The input of ECR's `CreatePullThroughCacheRule` without the prefix, and Shoal's own members. ECR's API may set a text
/// to be empty, which means the same as none.
///
/// The fields are in the order of their names in JSON, which is that of all stored rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CacheRule {
    /// Patterns of names in the upstream registry. Empty: all are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_repositories: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cool_down_seconds: Option<u64>,
    /// See [`CoolDown::start_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cool_down_start_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential_arn: Option<String>,
    /// Only returned to clients of ECR's API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub custom_role_arn: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub denied_repositories: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_images: Option<NewImages>,
    /// See [`crate::upstream::Upstream::tag_ttl`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag_ttl_seconds: Option<u64>,
    /// ECR's name of the registry, such as `docker-hub`, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upstream_registry: Option<String>,
    /// As it was given: perhaps only a host.
    pub upstream_registry_url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upstream_repository_prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when_deleted: Option<WhenDeleted>,
}

impl CacheRule {
    /// Returns the ARN of the credential for the upstream registry.
    pub fn credential(&self) -> Option<&str> {
        self.credential_arn.as_deref().filter(|arn| !arn.is_empty())
    }

    pub fn cool_down(&self) -> Option<CoolDown> {
        self.cool_down_seconds.map(|seconds| CoolDown {
            length_ms: seconds.saturating_mul(1000),
            start_ms: self.cool_down_start_ms.unwrap_or(0),
            new_images: self.new_images.unwrap_or_default(),
        })
    }

    /// Whether the cache deletes what upstream has deleted.
    pub fn follows_deletions(&self) -> bool {
        self.when_deleted == Some(WhenDeleted::Delete)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_rule_is_written_with_the_same_bytes() {
        let full = concat!(
            r#"{"allowedRepositories":["a/*"],"coolDownSeconds":3600,"coolDownStartMs":5,"credentialArn":"","#,
            r#""customRoleArn":"arn","deniedRepositories":["a/b"],"newImages":"serve","tagTtlSeconds":0,"#,
            r#""upstreamRegistry":"quay","upstreamRegistryUrl":"quay.io","upstreamRepositoryPrefix":"ROOT","#,
            r#""whenDeleted":"keep"}"#,
        );
        for text in [full, r#"{"upstreamRegistryUrl":"quay.io"}"#] {
            let rule: CacheRule = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&rule).unwrap(), text);
        }
    }
}
