//! GitLab: projects with their repositories and cleanup policies, from `/api/v4`. Only administrators may read the
//! registry's own catalog.

use macros::boxed;
use reqwest::Url;
use serde::Deserialize;

use super::{PartialList, SourceClient, encoded, namespaces};
use crate::remote::{Denial, RemoteError};

/// End of the URL of GitLab's token server. The API is below the same URL.
pub(super) const TOKEN_PATH: &str = "/jwt/auth";
/// The largest page that GitLab sends.
const PAGE: &str = "per_page=100";

#[derive(Clone, Debug, Deserialize)]
pub struct Project {
    id: u64,
    #[serde(default)]
    path_with_namespace: String,
    container_registry_enabled: Option<bool>,
    pub container_expiration_policy: Option<CleanupPolicy>,
    #[serde(skip)]
    pub repositories: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct CleanupPolicy {
    pub enabled: bool,
    pub keep_n: Option<u32>,
    /// Such as `90d`.
    pub older_than: Option<String>,
    /// Tags to delete.
    pub name_regex: Option<String>,
    pub name_regex_keep: Option<String>,
}

#[derive(Deserialize)]
struct Repository {
    path: String,
}

impl SourceClient {
    /// Returns the URL below which the API is. The login goes there, so it must be the registry's known token server.
    pub(super) fn gitlab_api(&self, realm: &str) -> Result<Url, RemoteError> {
        let url = format!("{}/", realm.trim_end_matches(TOKEN_PATH)).parse().ok();
        let is_allowed = |url: &Url| self.registry.login.is_none() || self.registry.is_token_server(url);
        url.filter(is_allowed).ok_or(RemoteError::Denied(Denial::OtherTokenServer))
    }

    /// Returns the projects of the groups and users that `patterns` name, or else those of which the login is a member.
    #[boxed]
    pub async fn gitlab_projects(&self, patterns: &[String]) -> Result<PartialList<Project>, RemoteError> {
        let mut projects = PartialList::<Project>::new();
        match namespaces(patterns) {
            None if self.registry.login.is_none() => return PartialList::of(Err(super::NO_CATALOG)),
            None => projects.add(
                String::new(),
                self.api_list(&format!("api/v4/projects?{PAGE}&membership=true")).await,
            )?,
            Some(names) => {
                for name in names {
                    let (prefix, name) = (format!("{name}/"), encoded(name));
                    let of_group = format!("api/v4/groups/{name}/projects?{PAGE}&include_subgroups=true");
                    let listed = match self.api_list(&of_group).await {
                        Err(RemoteError::NotFound) => {
                            self.api_list(&format!("api/v4/users/{name}/projects?{PAGE}")).await
                        }
                        listed => listed,
                    };
                    projects.add(prefix, listed)?;
                }
            }
        }
        projects.items.retain(|project| project.container_registry_enabled != Some(false));
        for project in std::mem::take(&mut projects.items) {
            let path = format!("api/v4/projects/{}/registry/repositories?{PAGE}", project.id);
            let prefix = format!("{}/", project.path_with_namespace);
            // A guest of a private project sees the project, but not its registry.
            let listed = self.api_list::<Repository>(&path).await.map(|listed| {
                let repositories = listed.into_iter().map(|repository| repository.path).collect();
                vec![Project { repositories, ..project }]
            });
            projects.add(prefix, listed)?;
        }
        Ok(projects)
    }
}
