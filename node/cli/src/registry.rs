//! Client of the registry API (OCI distribution-spec) for copying images from and to a node. It works with every
//! registry that accepts Basic authentication.

mod download;
mod response;

use std::io::Read;

use proto::admin::images::{ImageList, ImageListQuery};
use proto::blob_upload::{BlobUpload, UploadMethod, UploadRequest};
use proto::bundle::SizedDigest;
use proto::digest::{Algorithm, Digest};
use proto::manifest::{MAX_MANIFEST_BYTES, OCI_INDEX};
use proto::name::{Reference, RepositoryName, Tag};
use proto::route::{REGISTRY_HEADER, ROUTE_HEADER, Route};
use serde::Deserialize;
use ureq::SendBody;
use ureq::http::{Method, StatusCode, header};

use crate::client::{Client, ClientError, ConnectionArgs};
use crate::query::with_query;
use download::Download;
use proto::copied::Copied;
pub(crate) use response::{MAX_ATTEMPTS, sleep_before_retry};
use response::{header_value, is_busy, lacks_referrers_api};

/// Number of names that one request for a list reads.
const PAGE_SIZE: usize = 1000;
const MANIFEST_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json";

/// A registry with the user's login.
pub(crate) struct Registry {
    client: Client,
    /// Whether caches are asked only for what they have stored.
    is_stored_only: bool,
    /// Whether it is a Shoal, which orders changes by their routes.
    pub(crate) knows_routes: bool,
}

/// Manifest with its media type.
pub(crate) struct StoredManifest {
    pub(crate) media_type: String,
    pub(crate) bytes: Vec<u8>,
}

/// Result of storing a manifest under a tag.
pub(crate) enum TagResult {
    Done,
    /// The tag does not point to the expected manifest. Contains its current digest, if the response names one.
    Changed(Option<Digest>),
    /// The registry rejected the manifest, with this reason.
    Refused(String),
}

/// Result of starting an upload. The registry may already have the blob in another repository.
pub(crate) enum UploadStart {
    /// The registry mounted the blob from another repository.
    Mounted,
    /// The blob must be sent.
    Upload(Box<BlobUpload>),
}

impl Registry {
    /// Connects and logs in, so that login errors show up at once.
    pub(crate) fn open(access: &ConnectionArgs) -> Result<Self, ClientError> {
        let registry = Self { client: Client::new(access)?, is_stored_only: false, knows_routes: false };
        let response = registry.check_status(registry.client.test_login()?)?;
        Ok(Self { knows_routes: response.headers().contains_key(REGISTRY_HEADER), ..registry })
    }

    /// Lets no request make a cache fetch anything.
    pub(crate) fn stored_only(self) -> Self {
        Self { is_stored_only: true, ..self }
    }

    /// Returns the host, with the port if the URL has one.
    pub(crate) fn host(&self) -> &str {
        self.client.url().host()
    }

    /// Returns the digest of a manifest, or `None` if it does not exist.
    pub(crate) fn digest_of(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Digest>, ClientError> {
        let target = format!("/v2/{name}/manifests/{reference}");
        let Some(response) = self.request_if_exists(&Method::HEAD, &target)? else { return Ok(None) };
        let digest = header_value(&response, "docker-content-digest").and_then(|text| text.parse().ok());
        digest.map(Some).ok_or_else(|| self.client.unexpected_response("a manifest without a digest"))
    }

    /// Reads a manifest. Returns `None` if it does not exist.
    pub(crate) fn manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<StoredManifest>, ClientError> {
        let target = format!("/v2/{name}/manifests/{digest}");
        let Some(response) = self.request_if_exists(&Method::GET, &target)? else { return Ok(None) };
        let media_type =
            header_value(&response, header::CONTENT_TYPE.as_str()).unwrap_or_default().to_owned();
        let bytes = self.body(response, MAX_MANIFEST_BYTES as u64)?;
        if Digest::of(digest.algorithm(), &bytes) != *digest {
            return Err(ClientError::incomplete(digest, "received bytes do not match the digest"));
        }
        Ok(Some(StoredManifest { media_type, bytes }))
    }

    /// Returns the digests of all manifests whose subject is `subject`, in ascending order. Empty if the registry has
    /// no referrers API: then the index under the fallback tag lists them.
    pub(crate) fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, ClientError> {
        #[derive(Deserialize)]
        struct Page {
            manifests: Vec<Entry>,
        }
        #[derive(Deserialize)]
        struct Entry {
            digest: Digest,
        }
        let mut found = Vec::new();
        let target = format!("/v2/{name}/referrers/{subject}");
        let response = self.send_with_retries(&Method::GET, &target, &[("accept", OCI_INDEX)], &[])?;
        if lacks_referrers_api(&response) {
            return Ok(found);
        }
        self.pages(response, |page: Page| {
            found.extend(page.manifests.into_iter().map(|entry| entry.digest));
        })?;
        found.sort();
        found.dedup();
        Ok(found)
    }

    /// Returns the tags of a repository. `None`: it does not exist. Some registries respond the same for a repository
    /// without tags.
    pub(crate) fn tags(&self, name: &RepositoryName) -> Result<Option<Vec<Tag>>, ClientError> {
        #[derive(Deserialize)]
        struct Page {
            tags: Option<Vec<Tag>>,
        }
        let mut found = Vec::new();
        let target = format!("/v2/{name}/tags/list?n={PAGE_SIZE}");
        let response = self.send_with_retries(&Method::GET, &target, &[], &[])?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.pages(response, |page: Page| found.extend(page.tags.unwrap_or_default()))?;
        Ok(Some(found))
    }

    /// Returns a page of images with their times. Only Shoal has this list.
    pub(crate) fn image_list(&self, query: &ImageListQuery) -> Result<ImageList, ClientError> {
        self.client.get(&with_query("images", query))
    }

    pub(crate) fn repositories(&self) -> Result<Vec<RepositoryName>, ClientError> {
        #[derive(Deserialize)]
        struct Page {
            repositories: Vec<RepositoryName>,
        }
        let mut found = Vec::new();
        let target = format!("/v2/_catalog?n={PAGE_SIZE}");
        let response = self.send_with_retries(&Method::GET, &target, &[], &[])?;
        self.pages(response, |page: Page| found.extend(page.repositories))?;
        Ok(found)
    }

    /// Returns the size of a blob in bytes, or `None` if it does not exist.
    pub(crate) fn blob_size(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<u64>, ClientError> {
        let response = self.request_if_exists(&Method::HEAD, &format!("/v2/{name}/blobs/{digest}"))?;
        Ok(response.map(|response| {
            let length = header_value(&response, header::CONTENT_LENGTH.as_str());
            length.and_then(|text| text.parse().ok()).unwrap_or(0)
        }))
    }

    /// Opens a blob for reading. Bytes are downloaded as they are read.
    pub(crate) fn blob(&self, name: &RepositoryName, part: SizedDigest) -> Download<'_> {
        Download::new(self, format!("/v2/{name}/blobs/{}", part.digest), part.size)
    }

    /// Mounts a blob from any other repository, or starts an upload.
    pub(crate) fn start_upload(
        &self,
        name: &RepositoryName,
        blob: SizedDigest,
    ) -> Result<UploadStart, ClientError> {
        let mut upload = BlobUpload::new(name, blob.digest, blob.size, UploadMethod::Monolithic);
        let Some(start) = upload.request() else { return Ok(UploadStart::Mounted) };
        let response = self.request(&Method::POST, &start.target, &[], &[])?;
        let location = header_value(&response, header::LOCATION.as_str()).unwrap_or_default();
        // Send the credentials only to this registry.
        let target = location.strip_prefix(self.client.url().as_str()).unwrap_or(location);
        let target = Some(target).filter(|target| target.starts_with('/') && !target.starts_with("//"));
        upload.accept(response.status().as_u16(), target, None).map_err(|_| {
            self.client.unexpected_response(format!("an upload location on another server: {location:?}"))
        })?;
        Ok(if upload.request().is_some() {
            UploadStart::Upload(Box::new(upload))
        } else {
            UploadStart::Mounted
        })
    }

    /// Sends the bytes of a blob. Does not retry, because `from` can be read only once: after
    /// [`ClientError::Unreachable`] the caller starts again.
    pub(crate) fn upload(&self, upload: &BlobUpload, from: &mut dyn Read) -> Result<(), ClientError> {
        let Some(UploadRequest { target, headers, .. }) = upload.request() else { return Ok(()) };
        let headers: Vec<(&str, &str)> =
            headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let body = SendBody::from_reader(from);
        let response = self.client.registry_request(&Method::PUT, &target, &headers, body)?;
        if is_busy(&response) {
            let status = response.status().as_u16();
            return Err(self.client.unreachable(ureq::Error::StatusCode(status)));
        }
        self.check_status(response).map(drop)
    }

    pub(crate) fn cancel_upload(&self, upload: &BlobUpload) -> Result<(), ClientError> {
        upload
            .location()
            .map_or(Ok(()), |location| self.request(&Method::DELETE, location, &[], &[]).map(drop))
    }

    /// Stores a small blob.
    pub(crate) fn put_blob(&self, name: &RepositoryName, bytes: &[u8]) -> Result<(), ClientError> {
        let part = SizedDigest { digest: Digest::of(Algorithm::Sha256, bytes), size: bytes.len() as u64 };
        match self.start_upload(name, part)? {
            UploadStart::Mounted => Ok(()),
            UploadStart::Upload(session) => self.upload(&session, &mut { bytes }),
        }
    }

    /// Stores a manifest under its digest. Returns whether the registry itself lists it as a referrer of its subject.
    pub(crate) fn put_manifest(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        manifest: &StoredManifest,
        copied: Option<Copied>,
    ) -> Result<bool, ClientError> {
        let target = format!("/v2/{name}/manifests/{digest}");
        let dates = date_headers(copied);
        let mut headers = vec![("content-type", manifest.media_type.as_str())];
        headers.extend(dates.iter().map(|(name, time)| (*name, time.as_str())));
        let response = self.request(&Method::PUT, &target, &headers, &manifest.bytes)?;
        // Other registries order images by the millisecond of their push, so the next one must not have the same.
        std::thread::sleep(std::time::Duration::from_millis(1));
        Ok(header_value(&response, "oci-subject").is_some())
    }

    /// Moves a tag to a manifest if the tag still points to `current`. `None`: the tag must not exist.
    pub(crate) fn put_tag(
        &self,
        name: &RepositoryName,
        (tag, digest): (&Tag, &Digest),
        manifest: &StoredManifest,
        current: Option<Digest>,
        (route, copied): (Option<&Route>, Option<Copied>),
    ) -> Result<TagResult, ClientError> {
        // A manifest that is pushed by tag gets a sha256 digest.
        let target = match digest.algorithm() {
            Algorithm::Sha256 => format!("/v2/{name}/manifests/{tag}"),
            Algorithm::Sha512 => format!("/v2/{name}/manifests/{digest}?tag={tag}"),
        };
        let (condition, value) = match current {
            Some(current) => ("if-match", format!("\"{current}\"")),
            None => ("if-none-match", "*".to_owned()),
        };
        let (route, dates) = (route.map(Route::to_string), date_headers(copied));
        let mut headers = vec![("content-type", manifest.media_type.as_str()), (condition, &value)];
        headers.extend(route.as_deref().map(|route| (ROUTE_HEADER, route)));
        headers.extend(dates.iter().map(|(name, time)| (*name, time.as_str())));
        let response = self.send_with_retries(&Method::PUT, &target, &headers, &manifest.bytes)?;
        match response.status() {
            StatusCode::PRECONDITION_FAILED => {
                let current = header_value(&response, header::ETAG.as_str());
                Ok(TagResult::Changed(current.and_then(|tag| tag.trim_matches('"').parse().ok())))
            }
            status if status.is_client_error() => match self.response_error(response) {
                ClientError::Refused { message, .. } => Ok(TagResult::Refused(message)),
                error => Err(error),
            },
            _ => self.check_status(response).map(|_| TagResult::Done),
        }
    }
}

fn date_headers(copied: Option<Copied>) -> Vec<(&'static str, String)> {
    copied.into_iter().flat_map(Copied::headers).map(|(name, time_ms)| (name, time_ms.to_string())).collect()
}
