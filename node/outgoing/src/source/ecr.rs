//! Amazon ECR: repositories, images and policies, from its API.

use std::collections::HashSet;
use std::time::Duration;

use macros::boxed;
use proto::digest::Digest;
use proto::import::{LastPull, SourceTimes};
use proto::name::RepositoryName;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{SourceClient, SourceImage, append};
use crate::ecr_token::ecr_endpoint;
use crate::pages::{ENDLESS, MAX_PAGES};
use crate::remote::{Denial, RemoteError, is_schema_1};

const PAGE_SIZE: u32 = 1000;
const NO_ACCESS_KEY: RemoteError = RemoteError::Denied(Denial::WithRemedy(
    "its API needs an access key: give the key's id as --upstream-user, and its secret as the password",
));

#[derive(Clone, Debug, Deserialize)]
pub struct Repository {
    #[serde(rename = "repositoryName")]
    pub name: String,
    #[serde(rename = "imageTagMutability")]
    pub mutability: Option<String>,
    #[serde(rename = "imageTagMutabilityExclusionFilters", default)]
    pub exclusions: Vec<Exclusion>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Exclusion {
    pub filter: String,
}

/// Times are seconds since 1970.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ImageDetail {
    image_digest: Digest,
    #[serde(default)]
    image_tags: Vec<String>,
    image_size_in_bytes: Option<u64>,
    image_manifest_media_type: Option<String>,
    image_pushed_at: Option<f64>,
    last_recorded_pull_time: Option<f64>,
}

impl SourceClient {
    pub(super) fn has_ecr_api(&self) -> bool {
        self.registry.ecr_region.is_some() || self.ecr_account().is_some()
    }

    /// Returns the account in the host name of one of Amazon's registries.
    fn ecr_account(&self) -> Option<&str> {
        self.registry.base.host_str().filter(|host| ecr_endpoint(host).is_some())?.split('.').next()
    }

    async fn ecr_call(&self, operation: &str, mut input: Value) -> Result<Value, RemoteError> {
        let registry = &self.registry;
        let key = registry.ecr_access_key().await?.ok_or(NO_ACCESS_KEY)?;
        // The key may belong to another account.
        if let Some(account) = self.ecr_account() {
            input["registryId"] = account.into();
        }
        key.call(&registry.client, operation, &input).await
    }

    /// Returns the items in `member` of all pages.
    async fn ecr_list<T: DeserializeOwned>(
        &self,
        operation: &str,
        mut input: Value,
        member: &str,
    ) -> Result<Vec<T>, RemoteError> {
        let (mut items, mut tokens) = (Vec::new(), HashSet::new());
        input["maxResults"] = PAGE_SIZE.into();
        loop {
            let page = self.ecr_call(operation, input.clone()).await?;
            let invalid = |_| RemoteError::InvalidResponse("ECR's API sent a list that is not valid");
            append(&mut items, Vec::deserialize(&page[member]).map_err(invalid)?)?;
            let Some(token) = page["nextToken"].as_str() else { return Ok(items) };
            if !tokens.insert(token.to_owned()) || tokens.len() > MAX_PAGES {
                return Err(ENDLESS);
            }
            input["nextToken"] = token.into();
        }
    }

    #[boxed]
    pub async fn ecr_repositories(&self) -> Result<Vec<Repository>, RemoteError> {
        self.ecr_list("DescribeRepositories", json!({}), "repositories").await
    }

    pub(super) async fn ecr_images(&self, name: &RepositoryName) -> Result<Vec<SourceImage>, RemoteError> {
        let input = json!({"repositoryName": name.as_str()});
        let images: Vec<ImageDetail> = self.ecr_list("DescribeImages", input, "imageDetails").await?;
        Ok(images.into_iter().map(SourceImage::from).collect())
    }

    #[boxed]
    pub async fn ecr_lifecycle_policy(&self, repository: &str) -> Result<Option<String>, RemoteError> {
        self.ecr_policy("GetLifecyclePolicy", repository, "lifecyclePolicyText").await
    }

    #[boxed]
    pub async fn ecr_repository_policy(&self, repository: &str) -> Result<Option<String>, RemoteError> {
        self.ecr_policy("GetRepositoryPolicy", repository, "policyText").await
    }

    async fn ecr_policy(
        &self,
        operation: &str,
        repository: &str,
        member: &str,
    ) -> Result<Option<String>, RemoteError> {
        match self.ecr_call(operation, json!({"repositoryName": repository})).await {
            Err(RemoteError::NotFound) => Ok(None),
            output => Ok(output?[member].as_str().map(str::to_owned)),
        }
    }
}

impl From<ImageDetail> for SourceImage {
    fn from(image: ImageDetail) -> Self {
        let milliseconds = |seconds: f64| {
            // Half a millisecond makes up for the rounding of the fraction.
            u64::try_from(Duration::try_from_secs_f64(seconds + 0.0005).ok()?.as_millis()).ok()
        };
        let times = SourceTimes {
            pushed_ms: image.image_pushed_at.and_then(milliseconds),
            last_pull: image
                .last_recorded_pull_time
                .and_then(milliseconds)
                .map_or(LastPull::Never, LastPull::At),
        };
        Self {
            digest: image.image_digest,
            tags: image.image_tags.iter().filter_map(|tag| tag.parse().ok()).collect(),
            times,
            size: image.image_size_in_bytes,
            is_schema_1: image.image_manifest_media_type.as_deref().is_some_and(is_schema_1),
        }
    }
}
