//! Harbor: projects, repositories, artifacts and their settings, from `/api/v2.0`.

use std::collections::BTreeMap;

use macros::boxed;
use proto::digest::Digest;
use proto::import::{SourceTimes, parse_time};
use proto::name::RepositoryName;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::{PartialList, SourceClient, SourceImage, encoded, last_pull, namespaces};
use crate::error::ServerError as _;
use crate::fault::Fault;
use crate::remote::{Denial, RemoteError, is_schema_1};

/// `service` in the challenge of Harbor's registry.
pub(super) const SERVICE: &str = "harbor-registry";
const API: &str = "/api/v2.0";
/// The largest page that Harbor sends.
const PAGE: &str = "page_size=100";
const ONLY_PUBLIC: RemoteError =
    RemoteError::Denied(Denial::Other("its API does not take this login, and shows only public projects"));
const NO_PROJECT: RemoteError = RemoteError::Denied(Denial::Other("it shows no such project to this login"));

#[derive(Clone, Debug, Deserialize)]
pub struct Project {
    pub project_id: u64,
    pub name: String,
    /// Set, and not 0, for a proxy cache.
    pub registry_id: Option<u64>,
    /// Settings such as `public`, `prevent_vul`, `severity` and `retention_id`.
    pub metadata: Option<BTreeMap<String, Value>>,
    cve_allowlist: Option<CveAllowlist>,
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

/// Vulnerabilities that do not keep an image from being pulled.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct CveAllowlist {
    /// Seconds since 1970. Absent: never.
    pub expires_at: Option<i64>,
    pub items: Option<Vec<AllowedCve>>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct AllowedCve {
    #[serde(default)]
    pub cve_id: String,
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
    /// Harbor leaves an empty pattern out. In a selector of the kind `doublestar`, it matches every name.
    #[serde(default, deserialize_with = "text_or_null")]
    pub pattern: String,
    /// JSON, such as `{"untagged":true}`.
    pub extras: Option<String>,
}

fn text_or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[derive(Clone, Debug, Deserialize)]
pub struct Robot {
    /// Such as `robot$team+ci`.
    pub name: String,
    /// `project` or `system`.
    pub level: Option<String>,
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
    name: String,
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
    pub(super) async fn harbor_repositories(
        &self,
        patterns: &[String],
    ) -> Result<PartialList<String>, RemoteError> {
        let projects = match self.harbor_projects(patterns).await {
            Ok(projects) => projects,
            Err(error) => return PartialList::of(Err(error)),
        };
        let mut names = PartialList::new();
        if let Some(wanted) = namespaces(patterns) {
            for name in wanted.into_iter().filter(|name| projects.iter().all(|project| project.name != *name))
            {
                names.add(format!("{name}/"), Err(NO_PROJECT))?;
            }
        } else if self.harbor_ignores_login(&projects).await {
            names.add(String::new(), Err(ONLY_PUBLIC))?;
        }
        for project in projects.iter().filter(|project| project.proxied_registry().is_none()) {
            let path = format!("{API}/projects/{}/repositories?{PAGE}&sort=name", encoded(&project.name));
            let listed = self.api_list::<Repository>(&path).await;
            let listed = listed.map(|all| all.into_iter().map(|repository| repository.name).collect());
            names.add(format!("{}/", project.name), listed)?;
        }
        Ok(names)
    }

    /// Whether the API has treated the login as none. It answers 401 only where it needs a user.
    async fn harbor_ignores_login(&self, listed: &[Project]) -> bool {
        self.registry.has_login()
            && listed.iter().all(|project| project.setting("public") == Some("true"))
            && self
                .api_get::<Value>(&format!("{API}/users/current"))
                .await
                .is_err_and(|error| error.fault() == Fault::LoginRefused)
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

    /// Returns the list that applies to a project: that of the system, unless the project has chosen its own.
    #[boxed]
    pub async fn harbor_allowlist(&self, project: &Project) -> Result<CveAllowlist, RemoteError> {
        if project.setting("reuse_sys_cve_allowlist") == Some("false") {
            return Ok(project.cve_allowlist.clone().unwrap_or_default());
        }
        self.api_get(&format!("{API}/system/CVEAllowlist")).await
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
            tags: tags.into_iter().filter_map(|tag| tag.name.parse().ok()).collect(),
            times,
            size: artifact.size,
            is_schema_1: artifact.manifest_media_type.as_deref().is_some_and(is_schema_1),
        }
    }
}
