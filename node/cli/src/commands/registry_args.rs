//! Arguments that commands about repositories and images share.

use proto::admin::images::{ImageInfo, ImageList, ImageListQuery};
use proto::admin::repositories::{RepositoryInfo, RepositoryList, RepositoryListQuery};
use proto::identity::RegistryId;
use proto::settings::matches_wildcards;

use crate::CommonArgs;
use crate::client::{Client, ClientError};
use crate::query::{percent_encoded, with_query};

/// Number of repositories or images that one request reads. The API allows no more.
const PAGE_SIZE: usize = 1000;

#[derive(Debug, clap::Args)]
pub struct RegistryArgs {
    /// Registry, such as 111122223333/eu-west-1 [default: the default registry]
    #[arg(long, value_name = "ACCOUNT/REGION")]
    pub(super) registry: Option<RegistryId>,
    #[command(flatten)]
    pub(super) options: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct RepositoryArgs {
    /// Name of the repository, such as team/app
    #[arg(value_name = "REPOSITORY", add = crate::complete::repository())]
    pub(super) repository: String,
    #[command(flatten)]
    pub(super) args: RegistryArgs,
}

impl RegistryArgs {
    pub(super) fn client(&self) -> Result<Client, ClientError> {
        self.options.client()
    }

    /// Formats the registry for a request.
    pub(super) fn registry(&self) -> Option<String> {
        self.registry.as_ref().map(ToString::to_string)
    }

    /// Returns the option with which an advised command reaches this registry.
    pub(super) fn option(&self) -> String {
        registry_option(self.registry().as_deref())
    }

    /// Returns `path` with a query for this registry and the given parameters.
    pub(super) fn path(&self, path: &str, parameters: &[(&str, &str)]) -> String {
        let parameters = parameters.iter().map(|(name, value)| format!("{name}={}", percent_encoded(value)));
        let registry = self.registry.iter().map(|registry| format!("registry={registry}"));
        format!("{path}?{}", parameters.chain(registry).collect::<Vec<_>>().join("&"))
    }

    /// Reads all repositories whose names begin with `prefix`, ordered by name.
    pub(super) fn repositories(
        &self,
        client: &Client,
        prefix: Option<&str>,
    ) -> Result<Vec<RepositoryInfo>, ClientError> {
        self.find_repositories(client, prefix, None)
    }

    /// Like [`Self::repositories`], for names that also contain `part`.
    pub(super) fn find_repositories(
        &self,
        client: &Client,
        prefix: Option<&str>,
        part: Option<&str>,
    ) -> Result<Vec<RepositoryInfo>, ClientError> {
        let mut query = RepositoryListQuery {
            registry: self.registry(),
            prefix: prefix.map(str::to_owned),
            contains: part.map(str::to_owned),
            after: None,
            limit: Some(PAGE_SIZE),
        };
        let mut repositories = Vec::new();
        loop {
            let page: RepositoryList = client.get(&with_query("repositories", &query))?;
            repositories.extend(page.repositories);
            if page.next.is_none() {
                return Ok(repositories);
            }
            query.after = page.next;
        }
    }

    /// Returns the repositories that match a pattern with `*`. A plain name is returned without checking that it
    /// exists.
    pub(super) fn matching(&self, client: &Client, pattern: &str) -> Result<Vec<String>, ClientError> {
        let names = self.matching_or_none(client, pattern)?;
        if names.is_empty() {
            let message = format!("no repository is called {pattern}: `shoal repo list` shows all");
            return Err(ClientError::refused(message));
        }
        Ok(names)
    }

    /// Like [`Self::matching`], but the result may be empty.
    pub(super) fn matching_or_none(
        &self,
        client: &Client,
        pattern: &str,
    ) -> Result<Vec<String>, ClientError> {
        let Some((prefix, _)) = pattern.split_once('*') else { return Ok(vec![pattern.to_owned()]) };
        let all = self.repositories(client, Some(prefix))?.into_iter().map(|repository| repository.name);
        Ok(all.filter(|name| matches_wildcards(pattern, name)).collect())
    }
}

/// Like [`RegistryArgs::option`], for the registry of a request.
pub(super) fn registry_option(registry: Option<&str>) -> String {
    registry.map(|registry| format!(" --registry {registry}")).unwrap_or_default()
}

/// Reads the images of a repository, at most `limit`.
pub(super) fn images(
    client: &Client,
    mut query: ImageListQuery,
    limit: usize,
) -> Result<Vec<ImageInfo>, ClientError> {
    let mut images = Vec::new();
    while images.len() < limit {
        query.limit = Some(PAGE_SIZE.min(limit - images.len()));
        let page: ImageList = client.get(&with_query("images", &query))?;
        images.extend(page.images);
        if page.next.is_none() {
            break;
        }
        query.after = page.next;
    }
    Ok(images)
}
