//! Finds out what another registry has, before an export changes it. Unlike for pulls, only the status 404 means that
//! something is absent: a refusal is an error.

use macros::boxed;
use proto::digest::{Algorithm, Digest};
use proto::integration::EXPORT_USER_AGENT;
use proto::manifest::{MAX_MANIFEST_BYTES, Manifest};
use proto::name::{Reference, RepositoryName, Tag};
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode};
use serde::Deserialize;

use crate::pages::Pages;
use crate::remote::{
    RESPONSE_TIMEOUT, RegistryAction, RegistryClient, RemoteError, accept_header, check_status,
    content_digest,
};
use crate::response::HttpResponse;

/// Maximum number of tags of a repository in another registry.
const MAX_TAGS: usize = 100_000;
/// Bytes that are kept of a name in a list of tags. Tags and digests are shorter.
const MAX_NAME_LENGTH: usize = 200;
const INCOMPLETE: RemoteError =
    RemoteError::InvalidResponse("its list of tags is invalid, incomplete or too long");

#[derive(Clone, Copy, Debug)]
pub struct PresentManifest {
    pub digest: Digest,
    /// Whether its media type shows that it is no index.
    pub is_single: bool,
}

#[derive(Deserialize)]
struct TagList {
    /// CNCF Distribution sends `null` for none.
    tags: Option<Vec<String>>,
}

impl RegistryClient {
    /// Returns the manifest that the registry has under `reference`, if possible without downloading it.
    #[boxed]
    pub async fn find_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<PresentManifest>, RemoteError> {
        let head = match self.inspect(Method::HEAD, name, reference).await {
            Ok(None) => return Ok(None),
            Err(RemoteError::Refused(StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED, _)) => {
                None
            }
            head => head?,
        };
        if let Some(head) = head
            && let Some(digest) = content_digest(&head)
        {
            let is_single =
                head.header(header::CONTENT_TYPE).is_some_and(|kind| kind.contains(".manifest.v"));
            return Ok(Some(PresentManifest { digest, is_single }));
        }
        let Some(response) = self.inspect(Method::GET, name, reference).await? else { return Ok(None) };
        let content = response.read(MAX_MANIFEST_BYTES, RESPONSE_TIMEOUT).await?;
        Ok(Some(PresentManifest { digest: Digest::of(Algorithm::Sha256, &content), is_single: false }))
    }

    #[boxed]
    pub async fn parsed_manifest(
        &self,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<Option<Manifest>, RemoteError> {
        let Some(response) = self.inspect(Method::GET, name, &Reference::Digest(digest)).await? else {
            return Ok(None);
        };
        let media_type = response.header(header::CONTENT_TYPE).map(str::to_owned);
        let content = response.read(MAX_MANIFEST_BYTES, RESPONSE_TIMEOUT).await?;
        let manifest = Manifest::parse(media_type.as_deref(), &content);
        manifest.map(Some).map_err(|_| RemoteError::InvalidResponse("one of its manifests is not valid"))
    }

    async fn inspect(
        &self,
        method: Method,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<HttpResponse>, RemoteError> {
        let (url, mut headers) = (self.url(&format!("{name}/manifests/{reference}"))?, accept_header());
        headers.insert(header::USER_AGENT, HeaderValue::from_static(EXPORT_USER_AGENT));
        match check_status(self.request(method, &url, headers, name, RegistryAction::Push).await?).await {
            Err(RemoteError::NotFound) => Ok(None),
            response => response.map(Some),
        }
    }

    /// Returns all tags of a repository, or an error: never a part of them.
    #[boxed]
    pub async fn all_tags(&self, name: &RepositoryName) -> Result<Vec<Tag>, RemoteError> {
        let names = self.list_tags(name, RegistryAction::Push).await?;
        // An invalid name may hold an image that the caller would delete. A digest holds none.
        let names = names.iter().filter(|name| name.parse::<Digest>().is_err());
        names.map(|name| name.parse().map_err(|_| INCOMPLETE)).collect()
    }

    /// Like [`Self::all_tags`], with the right to pull, and without invalid names. A repository without tags counts as
    /// missing.
    #[boxed]
    pub async fn tags_to_pull(&self, name: &RepositoryName) -> Result<Vec<Tag>, RemoteError> {
        let names = self.list_tags(name, RegistryAction::Pull).await?;
        let tags: Vec<Tag> = names.iter().filter_map(|name| name.parse().ok()).collect();
        if tags.is_empty() { Err(RemoteError::NotFound) } else { Ok(tags) }
    }

    pub(crate) async fn list_tags(
        &self,
        name: &RepositoryName,
        action: RegistryAction,
    ) -> Result<Vec<String>, RemoteError> {
        let (mut tags, mut pages) = (Vec::new(), Pages::new(self.url(&format!("{name}/tags/list"))?));
        while let Some(url) = pages.next()? {
            let response = self.request(Method::GET, &url, HeaderMap::new(), name, action).await?;
            if response.status() == StatusCode::NOT_FOUND {
                // CNCF Distribution does not know a repository that never had a tag.
                let body = response.read(MAX_MANIFEST_BYTES, RESPONSE_TIMEOUT).await?;
                let is_unknown = String::from_utf8_lossy(&body).contains("NAME_UNKNOWN");
                let has_none = pages.is_first() && (is_unknown || action == RegistryAction::Pull);
                return if has_none { Ok(tags) } else { Err(INCOMPLETE) };
            }
            let list: TagList = pages.read(response).await?;
            let names = list.tags.unwrap_or_default().into_iter();
            tags.extend(names.map(|name| name[..name.floor_char_boundary(MAX_NAME_LENGTH)].to_owned()));
            if tags.len() > MAX_TAGS {
                return Err(INCOMPLETE);
            }
        }
        Ok(tags)
    }
}
