//! Lists the repositories and images of an import's source, and reads its policies.
//!
//! Tags always come from the OCI API. The API of a vendor adds times, and images without a tag. Nothing here downloads
//! a manifest, because that would change the time of its last pull.

pub mod ecr;
pub mod gitlab;
pub mod harbor;
mod zot;

use macros::boxed;
use proto::digest::Digest;
use proto::import::{LastPull, SourceKind, SourceTimes, parse_time};
use proto::name::{RepositoryName, Tag};
use reqwest::header::{self, HeaderMap};
use reqwest::{Method, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::authorization::CATALOG_SCOPE;
use crate::challenge::Challenge;
use crate::pages::{Pages, read_json};
use crate::remote::{Denial, RegistryAction, RegistryClient, RemoteError, with_authorization};

/// Maximum number of repositories, or of other items in one list, at the source of an import.
const MAX_ITEMS: usize = 200_000;
const TOO_LONG: RemoteError = RemoteError::InvalidResponse("one of its lists has more than 200,000 items");
const NO_CATALOG: RemoteError = RemoteError::Denied(Denial::WithRemedy(
    "it does not list its repositories: give a login that may list them, or name each with --repository",
));

/// An image as its source lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceImage {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    pub times: SourceTimes,
    /// Size in bytes, if the source states it.
    pub size: Option<u64>,
    /// Whether the source says that the manifest has Docker's schema 1.
    pub is_schema_1: bool,
}

impl SourceImage {
    /// Returns an image of which only the names are known.
    pub fn new(digest: Digest, tags: Vec<Tag>) -> Self {
        Self { digest, tags, times: SourceTimes::default(), size: None, is_schema_1: false }
    }
}

/// Items of a source, and the lists of further ones that it denies.
#[derive(Debug)]
pub struct PartialList<T> {
    pub items: Vec<T>,
    pub closed: Vec<ClosedList>,
}

#[derive(Debug)]
pub struct ClosedList {
    /// Beginning of the names that the list would have, such as `team/`.
    pub prefix: String,
    pub error: RemoteError,
}

impl<T> PartialList<T> {
    fn new() -> Self {
        Self { items: Vec::new(), closed: Vec::new() }
    }

    /// Adds the list of the names that begin with `prefix`, or notes that it is closed.
    fn add(&mut self, prefix: String, listed: Result<Vec<T>, RemoteError>) -> Result<(), RemoteError> {
        match listed {
            Err(error) if is_closed(&error) => append(&mut self.closed, vec![ClosedList { prefix, error }]),
            listed => append(&mut self.items, listed?),
        }
    }

    fn of(listed: Result<Vec<T>, RemoteError>) -> Result<Self, RemoteError> {
        let mut list = Self::new();
        list.add(String::new(), listed).map(|()| list)
    }
}

/// Whether the source works, but does not show a list to this login. That includes the status 401: the API of a vendor
/// can refuse a login that its registry takes.
fn is_closed(error: &RemoteError) -> bool {
    use RemoteError::{Denied, Forbidden, Inaccessible, NotFound, Refused};
    !matches!(error, Denied(Denial::ExpiredAccessKey))
        && matches!(error, Denied(_) | Forbidden(_) | Inaccessible(_) | NotFound | Refused(..))
}

#[derive(Deserialize)]
struct Catalog {
    repositories: Option<Vec<String>>,
}

/// Client for a source whose kind is known.
#[derive(Clone, Debug)]
pub struct SourceClient {
    registry: RegistryClient,
    kind: SourceKind,
    /// Server of the vendor's API.
    api: Url,
}

impl SourceClient {
    /// Checks the login, and finds out which program runs the registry.
    #[boxed]
    pub async fn connect(registry: RegistryClient) -> Result<Self, RemoteError> {
        // Harbor's API would treat a wrong login as none, and list only the public projects.
        match registry.ping().await {
            // Some token servers issue no anonymous token without a repository.
            Err(RemoteError::Denied(_) | RemoteError::Forbidden(_) | RemoteError::NotFound)
                if registry.login.is_none() => {}
            pinged => pinged?,
        }
        let mut source = Self { api: registry.base.clone(), registry, kind: SourceKind::Oci };
        let response = source.registry.discover_login_method().await?;
        let challenge = Challenge::parse(&response.joined_header(header::WWW_AUTHENTICATE));
        if !response.status().is_success() && challenge.is_none() {
            return Err(RemoteError::InvalidResponse("it is no container registry: check host and port"));
        }
        source.kind = match challenge {
            _ if source.has_ecr_api() => SourceKind::Ecr,
            Some(Challenge::Bearer { service, .. }) if service.as_deref() == Some(harbor::SERVICE) => {
                SourceKind::Harbor
            }
            Some(Challenge::Bearer { realm, .. }) if realm.ends_with(gitlab::TOKEN_PATH) => {
                source.api = source.gitlab_api(&realm)?;
                SourceKind::GitLab
            }
            _ if source.has_zot_search().await? => SourceKind::Zot,
            _ => SourceKind::Oci,
        };
        Ok(source)
    }

    pub fn kind(&self) -> SourceKind {
        self.kind
    }

    /// Whether the source is another Shoal, whatever API it is read by.
    #[boxed]
    pub async fn is_shoal(&self) -> Result<bool, RemoteError> {
        Ok(self.registry.mark().await?.is_some())
    }

    /// Returns the names of all repositories, unsorted. May leave out those that match none of `patterns`, if there are
    /// any. The names may be invalid.
    #[boxed]
    pub async fn repositories(&self, patterns: &[String]) -> Result<PartialList<String>, RemoteError> {
        match self.kind {
            SourceKind::Oci | SourceKind::Zot => PartialList::of(self.catalog().await),
            SourceKind::Harbor => self.harbor_repositories(patterns).await,
            SourceKind::Ecr => {
                let listed = self.ecr_repositories().await;
                PartialList::of(listed.map(|all| all.into_iter().map(|found| found.name).collect()))
            }
            SourceKind::GitLab => {
                let PartialList { items, closed } = self.gitlab_projects(patterns).await?;
                Ok(PartialList {
                    items: items.into_iter().flat_map(|project| project.repositories).collect(),
                    closed,
                })
            }
        }
    }

    /// Returns the names of all tags of a repository, or an error: never a part of them. The names may be invalid.
    #[boxed]
    pub async fn tags(&self, name: &RepositoryName) -> Result<Vec<String>, RemoteError> {
        self.registry.list_tags(name, RegistryAction::Pull).await
    }

    /// Returns the images that the vendor's API describes, with their valid tags. Empty if there is no such API.
    #[boxed]
    pub async fn images(&self, name: &RepositoryName) -> Result<PartialList<SourceImage>, RemoteError> {
        PartialList::of(match self.kind {
            SourceKind::Oci | SourceKind::GitLab => Ok(Vec::new()),
            SourceKind::Zot => self.zot_images(name).await,
            SourceKind::Harbor => self.harbor_images(name).await,
            SourceKind::Ecr => self.ecr_images(name).await,
        })
    }

    /// Whether the source looks like a public service, such as Docker Hub: it has neither a vendor's API nor a catalog.
    #[boxed]
    pub async fn is_public_service(&self) -> bool {
        let has_catalog = async {
            let url = self.registry.url("_catalog?n=1")?;
            let request =
                self.registry.request_with_scope(Method::GET, &url, HeaderMap::new(), Some(CATALOG_SCOPE));
            read_json::<Catalog>(request.await?.0).await
        };
        self.kind == SourceKind::Oci && has_catalog.await.is_err()
    }

    async fn catalog(&self) -> Result<Vec<String>, RemoteError> {
        // The size of a page is left to the registry: CNCF Distribution refuses one above its limit.
        let (mut names, mut pages) = (Vec::new(), Pages::new(self.registry.url("_catalog")?));
        while let Some(url) = pages.next()? {
            let request =
                self.registry.request_with_scope(Method::GET, &url, HeaderMap::new(), Some(CATALOG_SCOPE));
            let page: Catalog = match async { pages.read(request.await?.0).await }.await {
                Err(error) if is_closed(&error) => return Err(NO_CATALOG),
                page => page?,
            };
            append(&mut names, page.repositories.unwrap_or_default())?;
        }
        Ok(names)
    }

    fn api_url(&self, path: &str) -> Result<Url, RemoteError> {
        self.api.join(path).map_err(|_| RemoteError::InvalidResponse("it uses a name that fits into no URL"))
    }

    /// Returns the headers for the API of Harbor or GitLab.
    fn api_headers(&self) -> HeaderMap {
        let authorization = self.registry.login.as_ref().map(|login| match self.kind {
            SourceKind::GitLab => format!("Bearer {}", login.password),
            _ => login.basic(),
        });
        with_authorization(HeaderMap::new(), authorization)
    }

    async fn api_get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RemoteError> {
        read_json(self.registry.client.send(Method::GET, &self.api_url(path)?, self.api_headers()).await?)
            .await
    }

    /// Reads all pages of a list of Harbor's or GitLab's API.
    async fn api_list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, RemoteError> {
        let (mut items, mut pages) = (Vec::new(), Pages::new(self.api_url(path)?));
        while let Some(url) = pages.next()? {
            // A page that was reached by a redirect can name any server.
            if url.origin() != self.api.origin() {
                return Err(RemoteError::InvalidResponse("its list continues on another server"));
            }
            let response = self.registry.client.send(Method::GET, &url, self.api_headers()).await?;
            append(&mut items, pages.read::<Option<Vec<T>>>(response).await?.unwrap_or_default())?;
        }
        Ok(items)
    }
}

fn append<T>(items: &mut Vec<T>, mut page: Vec<T>) -> Result<(), RemoteError> {
    items.append(&mut page);
    if items.len() > MAX_ITEMS { Err(TOO_LONG) } else { Ok(()) }
}

/// Parses the time of a last pull, of a registry that sends the year 1 for "never".
fn last_pull(time: Option<&str>) -> LastPull {
    time.map_or(LastPull::Unknown, |time| parse_time(time).map_or(LastPull::Never, LastPull::At))
}

/// Returns the first parts of the names that `patterns` match. `None`: they may begin with anything.
fn namespaces(patterns: &[String]) -> Option<Vec<&str>> {
    let first_parts =
        patterns.iter().map(|pattern| pattern.split('/').next().filter(|part| !part.contains('*')));
    let mut namespaces: Vec<&str> = first_parts.collect::<Option<_>>()?;
    namespaces.sort_unstable();
    namespaces.dedup();
    (!namespaces.is_empty()).then_some(namespaces)
}

/// Encodes text as one part of a path.
fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
