//! Lists the manifests that refer to an image in another registry, such as its signatures (OCI distribution-spec,
//! "Listing Referrers").

use macros::boxed;
use proto::digest::Digest;
use proto::manifest::{MAX_MANIFEST_BYTES, OCI_INDEX};
use proto::name::{Reference, RepositoryName, Tag};
use proto::referrer::{fallback_tag, subject_of_fallback_tag};
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode};
use serde::Deserialize;

use crate::pages::next_page;
use crate::reason::ServerReason;
use crate::remote::{
    RESPONSE_TIMEOUT, RegistryAction, RegistryClient, RemoteError, RemoteManifest, check_status,
};

/// Maximum number of signatures and other referrers of one image that are read from another registry.
const MAX_REFERRERS: usize = 1000;
/// Maximum number of pages that are read for one image.
const MAX_PAGES: usize = 10;

#[derive(Deserialize)]
struct Index {
    manifests: Vec<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: Digest,
}

/// Answer of the referrers API.
enum Listing {
    /// The first referrers, and whether they are all.
    Listed(Vec<Digest>, bool),
    NoApi,
    /// The registry refuses the request, or answers with something else. It may have referrers.
    Hidden,
    /// The login lacks a permission.
    Forbidden(ServerReason),
}

impl RegistryClient {
    /// Returns the digests of the manifests that refer to `subject`, at most [`MAX_REFERRERS`], and whether these are
    /// all. If the registry has no referrers API or does not allow its use, returns those in the index under the
    /// fallback tag.
    #[boxed]
    pub async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<(Vec<Digest>, bool), RemoteError> {
        match self.listed_referrers(name, subject).await? {
            Listing::Listed(referrers, is_complete) => {
                if !is_complete {
                    tracing::warn!(%subject, "an image has too many referrers in its upstream registry: the last ones are left out");
                }
                Ok((referrers, is_complete))
            }
            unlisted => {
                let referrers = self.fallback_referrers(name, subject).await?;
                let is_complete = matches!(unlisted, Listing::NoApi)
                    && referrers.len() < MAX_REFERRERS
                    && match fallback_tag(subject) {
                        Some(tag) if referrers.is_empty() => !self.hides_tag(name, &tag).await,
                        _ => true,
                    };
                Ok((referrers, is_complete))
            }
        }
    }

    /// Returns all referrers that the referrers API lists, or an error: never a part of them. Empty without that API.
    #[boxed]
    pub async fn all_referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, RemoteError> {
        match self.listed_referrers(name, subject).await? {
            Listing::Listed(_, false) => {
                Err(RemoteError::InvalidResponse("its list of referrers is too long, or endless"))
            }
            Listing::Listed(referrers, true) => Ok(referrers),
            Listing::Forbidden(reason) => Err(RemoteError::Forbidden(reason)),
            Listing::NoApi | Listing::Hidden => Ok(Vec::new()),
        }
    }

    async fn listed_referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Listing, RemoteError> {
        let mut referrers = Vec::new();
        let mut next = Some(self.url(&format!("{name}/referrers/{subject}"))?);
        for page in 0..MAX_PAGES {
            let Some(url) = next.take() else { break };
            let accept = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(OCI_INDEX))]);
            // Not `request`, which can turn a denial into `NotFound`.
            let response =
                self.request_logged_in(Method::GET, &url, accept, name, RegistryAction::Pull).await;
            let response = match async { check_status(response?.0).await }.await {
                Err(RemoteError::NotFound) if page == 0 => return Ok(Listing::NoApi),
                Err(RemoteError::Forbidden(reason)) if page == 0 => return Ok(Listing::Forbidden(reason)),
                Err(RemoteError::Refused(..) | RemoteError::Denied(_)) if page == 0 => {
                    return Ok(Listing::Hidden);
                }
                response => response?,
            };
            next = next_page(&response);
            let body = response.read(MAX_MANIFEST_BYTES, RESPONSE_TIMEOUT).await?;
            match serde_json::from_slice::<Index>(&body) {
                Ok(index) => referrers.extend(index.manifests.into_iter().map(|manifest| manifest.digest)),
                // Some servers answer unknown paths with a web page.
                Err(_) if page == 0 => return Ok(Listing::Hidden),
                Err(_) => return Err(RemoteError::InvalidResponse("its list of referrers is no index")),
            }
            if referrers.len() >= MAX_REFERRERS {
                break;
            }
        }
        let is_complete = referrers.len() <= MAX_REFERRERS && next.is_none();
        referrers.truncate(MAX_REFERRERS);
        Ok(Listing::Listed(referrers, is_complete))
    }

    /// Whether the registry neither has a tag nor says that it lacks it. For other requests, a denial can mean "not
    /// found".
    #[boxed]
    pub async fn hides_tag(&self, name: &RepositoryName, tag: &Tag) -> bool {
        let Ok(url) = self.url(&format!("{name}/manifests/{tag}")) else { return true };
        let response =
            self.request_logged_in(Method::HEAD, &url, HeaderMap::new(), name, RegistryAction::Pull).await;
        !response.is_ok_and(|(response, _)| {
            response.status().is_success() || response.status() == StatusCode::NOT_FOUND
        })
    }

    async fn fallback_referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, RemoteError> {
        let Some(tag) = fallback_tag(subject) else { return Ok(Vec::new()) };
        let Some(index) = self.attached_manifest(name, tag).await? else { return Ok(Vec::new()) };
        let index: Index = serde_json::from_slice(&index.content)
            .map_err(|_| RemoteError::InvalidResponse("the manifest under the fallback tag is no index"))?;
        Ok(index.manifests.into_iter().take(MAX_REFERRERS).map(|manifest| manifest.digest).collect())
    }

    /// Returns the manifest under a fallback tag, if there is one. GitLab's registry reads `sha256-<hex>` as a digest,
    /// and returns the subject itself.
    pub(crate) async fn attached_manifest(
        &self,
        name: &RepositoryName,
        tag: Tag,
    ) -> Result<Option<RemoteManifest>, RemoteError> {
        let subject = subject_of_fallback_tag(&tag);
        match self.manifest(name, &Reference::Tag(tag)).await {
            Err(RemoteError::NotFound) => Ok(None),
            Err(RemoteError::Inaccessible(_)) if self.login.is_none() => Ok(None),
            found => Ok(Some(found?).filter(|found| Some(found.digest) != subject)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use proto::digest::Algorithm;

    use super::*;
    use crate::client::Client;

    #[tokio::test]
    async fn an_image_is_not_its_own_list_of_referrers() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        // Returns the same document for the referrers API and for the fallback tag.
        let server = std::thread::spawn(move || {
            for _ in 0..2 {
                let (mut stream, _) = listener.accept().expect("a connection");
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    let mut bytes = [0; 4096];
                    let count = stream.read(&mut bytes).expect("a request");
                    assert!(count > 0, "the request ended early");
                    request.extend_from_slice(&bytes[..count]);
                }
                let response = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}";
                stream.write_all(response).expect("sent");
            }
        });
        let client = Client::new("127.0.0.1".parse().expect("networks")).expect("a client");
        let registry = RegistryClient::new(client, url.parse().expect("a URL"), None);
        let (name, subject) = ("app".parse().expect("a name"), Digest::of(Algorithm::Sha256, b"{}"));
        assert_eq!(registry.referrers(&name, &subject).await.expect("a list").0, []);
        server.join().expect("the server ends");
    }
}
