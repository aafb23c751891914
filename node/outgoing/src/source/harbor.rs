//! Harbor: projects, repositories, artifacts and their settings, from `/api/v2.0`.

use std::collections::BTreeMap;

use macros::boxed;
use proto::digest::Digest;
use proto::import::{SourceTimes, parse_time};
use proto::name::{RepositoryName, Tag};
use serde::Deserialize;
use serde_json::Value;

use super::{SourceClient, SourceImage, append, encoded, last_pull, namespaces};
use crate::remote::{RemoteError, is_schema_1};

/// `service` in the challenge of Harbor's registry.
pub(super) const SERVICE: &str = "harbor-registry";
const API: &str = "/api/v2.0";
/// The largest page that Harbor sends.
const PAGE: &str = "page_size=100";

#[derive(Clone, Debug, Deserialize)]
pub struct Project {
    pub project_id: u64,
    pub name: String,
    /// Set, and not 0, for a proxy cache.
    pub registry_id: Option<u64>,
    /// Settings such as `public`, `prevent_vul`, `severity` and `retention_id`.
    pub metadata: Option<BTreeMap<String, Value>>,
}

impl Project {
    /// Returns the id of the registry that the project caches.
    pub fn proxied_registry(&self) -> Option<u64> {
        self.registry_id.filter(|id| *id != 0)
    }

    pub fn setting(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.get(name)?.as_str()
    }
}

#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    pub entity_name: String,
    /// `u` for a user, `g` for a group.
    pub entity_type: String,
    pub role_id: u32,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Retention {
    pub algorithm: String,
    pub rules: Option<Vec<Rule>>,
    /// Has the schedule as `settings.cron`.
    #[serde(default)]
    pub trigger: Value,
}

/// Rule of retention or of immutability.
#[derive(Clone, Debug, Deserialize)]
pub struct Rule {
    #[serde(default)]
    pub disabled: bool,
    pub template: String,
    #[serde(default)]
    pub params: Value,
    pub tag_selectors: Vec<Selector>,
    pub scope_selectors: BTreeMap<String, Vec<Selector>>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Selector {
    pub kind: String,
    pub decoration: String,
    pub pattern: String,
    /// JSON, such as `{"untagged":true}`.
    pub extras: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Robot {
    /// Such as `robot$team+ci`.
    pub name: String,
    #[serde(default)]
    pub disable: bool,
    /// Seconds since 1970. -1: never.
    pub expires_at: i64,
    pub permissions: Option<Vec<RobotPermission>>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct RobotPermission {
    pub kind: String,
    /// Name of a project, or `*`.
    pub namespace: String,
    pub access: Vec<RobotAccess>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct RobotAccess {
    pub resource: String,
    pub action: String,
    pub effect: Option<String>,
}

#[derive(Deserialize)]
struct Repository {
    /// Name that begins with the name of the project.
    name: String,
}

#[derive(Deserialize)]
struct Artifact {
    digest: Digest,
    manifest_media_type: Option<String>,
    size: Option<u64>,
    push_time: Option<String>,
    pull_time: Option<String>,
    tags: Option<Vec<ArtifactTag>>,
}

#[derive(Deserialize)]
struct ArtifactTag {
    name: Tag,
    push_time: Option<String>,
}

impl SourceClient {
    /// Returns the projects in which one of `patterns` can match.
    #[boxed]
    pub async fn harbor_projects(&self, patterns: &[String]) -> Result<Vec<Project>, RemoteError> {
        let mut projects: Vec<Project> = self.api_list(&format!("{API}/projects?{PAGE}")).await?;
        if let Some(names) = namespaces(patterns) {
            projects.retain(|project| names.contains(&project.name.as_str()));
        }
        Ok(projects)
    }

    /// Leaves out proxy caches: their images belong to another registry.
    pub(super) async fn harbor_repositories(&self, patterns: &[String]) -> Result<Vec<String>, RemoteError> {
        let mut names = Vec::new();
        for project in self.harbor_projects(patterns).await? {
            if project.proxied_registry().is_none() {
                let path = format!("{API}/projects/{}/repositories?{PAGE}&sort=name", encoded(&project.name));
                let repositories: Vec<Repository> = self.api_list(&path).await?;
                append(&mut names, repositories.into_iter().map(|repository| repository.name).collect())?;
            }
        }
        Ok(names)
    }

    pub(super) async fn harbor_images(&self, name: &RepositoryName) -> Result<Vec<SourceImage>, RemoteError> {
        let (project, rest) = name.as_str().split_once('/').ok_or(RemoteError::NotFound)?;
        // Harbor decodes the name of a repository twice.
        let rest = encoded(&encoded(rest));
        let path =
            format!("{API}/projects/{project}/repositories/{rest}/artifacts?{PAGE}&sort=id&with_tag=true");
        Ok(self.api_list::<Artifact>(&path).await?.into_iter().map(SourceImage::from).collect())
    }

    #[boxed]
    pub async fn harbor_members(&self, project: &Project) -> Result<Vec<Member>, RemoteError> {
        self.api_list(&format!("{API}/projects/{}/members?{PAGE}", project.project_id)).await
    }

    #[boxed]
    pub async fn harbor_retention(&self, project: &Project) -> Result<Option<Retention>, RemoteError> {
        let Some(id) = project.setting("retention_id") else { return Ok(None) };
        self.api_get(&format!("{API}/retentions/{}", encoded(id))).await.map(Some)
    }

    #[boxed]
    pub async fn harbor_immutability(&self, project: &Project) -> Result<Vec<Rule>, RemoteError> {
        self.api_list(&format!("{API}/projects/{}/immutabletagrules?{PAGE}", project.project_id)).await
    }

    /// Returns the robots of a project, or those of the whole system.
    #[boxed]
    pub async fn harbor_robots(&self, project: Option<&Project>) -> Result<Vec<Robot>, RemoteError> {
        let query = project.map(|project| format!("Level=project,ProjectID={}", project.project_id));
        let query = encoded(query.as_deref().unwrap_or("Level=system"));
        self.api_list(&format!("{API}/robots?{PAGE}&q={query}")).await
    }

    /// Returns the URL of the registry that a proxy project caches, and whether Harbor has a login for it.
    #[boxed]
    pub async fn harbor_proxied(&self, id: u64) -> Result<(String, bool), RemoteError> {
        let registry: Value = self.api_get(&format!("{API}/registries/{id}")).await?;
        let url =
            registry["url"].as_str().ok_or(RemoteError::InvalidResponse("a cached registry has no URL"))?;
        let has_login = registry["credential"]["access_key"].as_str().is_some_and(|user| !user.is_empty());
        Ok((url.to_owned(), has_login))
    }
}

impl From<Artifact> for SourceImage {
    fn from(artifact: Artifact) -> Self {
        let tags = artifact.tags.unwrap_or_default();
        // Harbor's retention goes by the latest of these times.
        let pushes = tags.iter().map(|tag| &tag.push_time).chain([&artifact.push_time]);
        let times = SourceTimes {
            pushed_ms: pushes.filter_map(|time| parse_time(time.as_deref()?)).max(),
            last_pull: last_pull(artifact.pull_time.as_deref()),
        };
        Self {
            digest: artifact.digest,
            tags: tags.into_iter().map(|tag| tag.name).collect(),
            times,
            size: artifact.size,
            is_schema_1: artifact.manifest_media_type.as_deref().is_some_and(is_schema_1),
        }
    }
}
