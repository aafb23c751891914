//! Stores the cluster's own files, such as its advisories, as artifacts in a registry of the region `system`.
//!
//! So they are copied, repaired, backed up and garbage-collected like images, and every node can fetch them.

use std::fs::File;
use std::io;
use std::sync::Arc;

use advisories::ReadAt as _;
use blobs::{BlobError, Reader, UploadOwner};
use bytes::Bytes;
use cluster_core::command::Author;
use cluster_core::command::image::PushRules;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::image::Addition;
use futures::{Stream, StreamExt as _, stream};
use macros::boxed;
use proto::digest::{Algorithm, Digest};
use proto::identity::RegistryId;
use proto::manifest::Manifest;
use proto::name::{RepositoryName, Tag};
use serde::Serialize;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::Registry;
use super::error::{RefusableResult, RegistryError, Result};
use super::push::{ManifestPut, ManifestRefusal};
use super::{OWN_AUTHOR, PutSource};
use crate::adapters::copies::CopyError;

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// Media type of an empty configuration.
const EMPTY_CONFIG_TYPE: &str = "application/vnd.oci.empty.v1+json";
/// Annotation with the time of the content (OCI image specification, annotations.md).
const CREATED_ANNOTATION: &str = "org.opencontainers.image.created";
const CHUNK_SIZE: usize = 1 << 20;

impl Registry {
    fn system_repository(&self, name: &str) -> Result<RepositoryId> {
        let cluster =
            state::cluster::cluster(&self.metadata.read_local()?)?.ok_or(RegistryError::Unexpected)?;
        let name: RepositoryName = name.parse().map_err(|_| RegistryError::Unexpected)?;
        Ok(RepositoryId { registry: RegistryId::system(cluster.registry.account), name })
    }

    /// Stores `bytes` under the tag `name`. Replaces the earlier content; after a crash, either the earlier or the new
    /// content is there.
    #[boxed]
    pub async fn store_system_file(
        &self,
        repository: &str,
        name: &Tag,
        media_type: &str,
        bytes: Bytes,
    ) -> Result<()> {
        let descriptor =
            self.store(&self.system_repository(repository)?, media_type, bytes, &OWN_AUTHOR.into()).await?;
        let manifest = artifact_manifest(media_type, &descriptor, &descriptor, None, None);
        self.tag_system_manifests(repository, vec![(name.clone(), manifest)]).await
    }

    /// Stores a file with a known digest, and returns a manifest for [`Registry::tag_system_manifests`]. `created` is
    /// the time of the content (RFC 3339), see [`Registry::system_file_time_ms`].
    pub(super) async fn store_large_system_file(
        &self,
        repository: &str,
        media_type: &str,
        created: &str,
        (file, digest): (Arc<File>, Digest),
    ) -> Result<Vec<u8>> {
        let size = file.size().map_err(|_| RegistryError::Unexpected)?;
        let read = move |offset: u64| {
            let (file, length) = (
                file.clone(),
                usize::try_from(size - offset).map_or(CHUNK_SIZE, |left| left.min(CHUNK_SIZE)),
            );
            async move {
                tokio::task::spawn_blocking(move || file.read_at(offset, length).map(Bytes::from)).await?
            }
        };
        let body = Box::pin(stream::iter((0..size).step_by(CHUNK_SIZE)).then(read));
        self.store_stream(&self.system_repository(repository)?, (digest, size), body, &OWN_AUTHOR.into())
            .await?;
        let descriptor = Descriptor { media_type: media_type.to_owned(), digest, size };
        Ok(artifact_manifest(media_type, &descriptor, &descriptor, None, Some((CREATED_ANNOTATION, created))))
    }

    /// Stores manifests under tags, one after the other. Then deletes those that have lost their last tag.
    pub(super) async fn tag_system_manifests(
        &self,
        repository: &str,
        manifests: Vec<(Tag, Vec<u8>)>,
    ) -> Result<()> {
        let (repository, mut replaced) = (self.system_repository(repository)?, Vec::new());
        for (name, manifest) in manifests {
            let old =
                state::tag::tag(&self.metadata.read_local()?, &repository, &name)?.map(|tag| tag.digest);
            let new = self.put(&repository, manifest, vec![name], OWN_AUTHOR.into()).await?;
            let new = new.map_err(|_| RegistryError::Unexpected)?;
            replaced.extend(old.filter(|old| *old != new));
        }
        for old in replaced {
            if state::tag::tags_of_manifest(&self.metadata.read().await?, &repository, &old)?.is_empty() {
                self.delete_own_manifest(&repository, old).await?;
            }
        }
        Ok(())
    }

    /// Returns the manifest under `name`, by this node's state.
    pub(super) fn system_manifest(&self, repository: &str, name: &Tag) -> Result<Option<Vec<u8>>> {
        let (repository, reader) = (self.system_repository(repository)?, self.metadata.read_local()?);
        let Some(tag) = state::tag::tag(&reader, &repository, name)? else { return Ok(None) };
        Ok(state::manifest::manifest_content(&reader, &repository, &tag.digest)?)
    }

    /// Stores `bytes` as an artifact that refers to an image, and returns its digest. The same input gives the same
    /// artifact.
    #[boxed]
    pub async fn attach(
        &self,
        repository: &RepositoryId,
        subject: &Digest,
        (media_type, annotation): (&str, Option<(&str, &str)>),
        bytes: Bytes,
        by: &Author,
    ) -> RefusableResult<Digest, ManifestRefusal> {
        let manifest = state::manifest::manifest(&self.metadata.read().await?, repository, subject)?;
        let manifest = manifest.ok_or(RegistryError::Unexpected)?;
        let subject = Descriptor { media_type: manifest.media_type, digest: *subject, size: manifest.size };
        self.make_room(
            repository,
            &Addition::Attachment { subject: subject.digest, size: bytes.len() as u64 },
        )
        .await?;
        let layer = self.store(repository, media_type, bytes, by).await?;
        let config = self.store(repository, EMPTY_CONFIG_TYPE, Bytes::from_static(b"{}"), by).await?;
        let content = artifact_manifest(media_type, &config, &layer, Some(&subject), annotation);
        self.put(repository, content, Vec::new(), by.clone()).await
    }

    async fn store(
        &self,
        repository: &RepositoryId,
        media_type: &str,
        bytes: Bytes,
        by: &Author,
    ) -> Result<Descriptor> {
        let size = bytes.len() as u64;
        let digest = self.store_blob(repository, bytes, by).await?;
        Ok(Descriptor { media_type: media_type.to_owned(), digest, size })
    }

    /// Stores a small blob in a repository, and returns its digest.
    #[boxed]
    pub async fn store_blob(&self, repository: &RepositoryId, bytes: Bytes, by: &Author) -> Result<Digest> {
        let (digest, size) = (Digest::of(Algorithm::Sha256, &bytes), bytes.len() as u64);
        self.store_stream(repository, (digest, size), stream::iter([Ok(bytes)]), by).await?;
        Ok(digest)
    }

    async fn store_stream(
        &self,
        repository: &RepositoryId,
        (digest, size): (Digest, u64),
        body: impl Stream<Item = io::Result<Bytes>> + Send + Unpin,
        by: &Author,
    ) -> Result<()> {
        let owner = UploadOwner::new("shoal", repository.to_string());
        let upload = self.blobs.start_upload(owner, Algorithm::Sha256).await?;
        let stored = match upload.append(Some(0), Some(size), body).await {
            Ok(_) => self.finish_upload(repository, &upload, digest, PushRules::Oci, by).await,
            Err(error) => Err(error.into()),
        };
        stored.inspect_err(|_| upload.cancel())?;
        Ok(())
    }

    async fn put(
        &self,
        repository: &RepositoryId,
        content: Vec<u8>,
        tags: Vec<Tag>,
        by: Author,
    ) -> RefusableResult<Digest, ManifestRefusal> {
        let manifest =
            Manifest::parse(Some(MANIFEST_TYPE), &content).map_err(|_| RegistryError::Unexpected)?;
        let digest = Digest::of(Algorithm::Sha256, &content);
        let put = ManifestPut { digest, content, manifest, tags, condition: None, by };
        Ok(self.store_manifest(repository, put, PutSource::Cluster).await?.map(|()| digest))
    }

    /// Deletes the content under `name`.
    #[boxed]
    pub async fn delete_system_file(&self, repository: &str, name: &Tag) -> Result<()> {
        let repository = self.system_repository(repository)?;
        // If the same content has other tags, these are deleted too. The content can be created again.
        if let Some(tag) = state::tag::tag(&self.metadata.read_local()?, &repository, name)? {
            self.delete_own_manifest(&repository, tag.digest).await?;
        }
        Ok(())
    }

    /// Returns the digest of the content under `name`, by this node's state.
    pub fn system_file_digest(&self, repository: &str, name: &Tag) -> Result<Option<Digest>> {
        let (repository, reader) = (self.system_repository(repository)?, self.metadata.read_local()?);
        let Some(tag) = state::tag::tag(&reader, &repository, name)? else { return Ok(None) };
        let manifest = state::manifest::manifest(&reader, &repository, &tag.digest)?;
        Ok(manifest.and_then(|manifest| manifest.blobs.first().copied()))
    }

    /// Returns the time of the content under `name`, or else that of its upload, in milliseconds since 1970.
    pub fn system_file_time_ms(&self, repository: &str, name: &Tag) -> Result<Option<u64>> {
        let (repository, reader) = (self.system_repository(repository)?, self.metadata.read_local()?);
        let Some(tag) = state::tag::tag(&reader, &repository, name)? else { return Ok(None) };
        let manifest = state::manifest::manifest_content(&reader, &repository, &tag.digest)?;
        Ok(Some(manifest.and_then(|manifest| created_ms(&manifest)).unwrap_or(tag.pushed_ms)))
    }

    /// Reads content by its digest. `None`: it was deleted.
    #[boxed]
    pub async fn read_system_file(&self, repository: &str, digest: &Digest) -> Result<Option<Vec<u8>>> {
        self.read_whole(&self.system_repository(repository)?, digest).await
    }

    /// Like [`Registry::read_system_file`], for content that is too large for memory.
    pub(super) async fn open_system_file(&self, repository: &str, digest: &Digest) -> Result<Option<Reader>> {
        self.open_local(&self.system_repository(repository)?, digest).await
    }

    /// Reads a whole blob into memory. The caller must know that it is small. `None`: the repository does not have it.
    #[boxed]
    pub async fn read_whole(&self, repository: &RepositoryId, digest: &Digest) -> Result<Option<Vec<u8>>> {
        let Some(reader) = self.open_local(repository, digest).await? else { return Ok(None) };
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < reader.size() {
            let next = reader.read(bytes.len() as u64, CHUNK_SIZE).await?;
            if next.is_empty() {
                return Err(BlobError::Damaged.into());
            }
            bytes.extend_from_slice(&next);
        }
        Ok(Some(bytes))
    }

    /// Opens a blob of a repository, after fetching it to this node's disk if necessary. `None`: the repository does
    /// not have it.
    #[boxed]
    pub async fn open_local(&self, repository: &RepositoryId, digest: &Digest) -> Result<Option<Reader>> {
        let Some((copy, _)) = self.find_blob(repository, digest).await? else { return Ok(None) };
        match self.copies.with_priority().fetch_and_open(&copy, !repository.registry.is_system()).await {
            Ok(reader) => Ok(Some(reader)),
            Err(CopyError::Blob(error)) => Err(error.into()),
            Err(CopyError::Fetch(error)) => Err(error.into()),
        }
    }
}

/// A descriptor (OCI image specification, descriptor.md).
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: String,
    digest: Digest,
    size: u64,
}

fn created_ms(manifest: &[u8]) -> Option<u64> {
    let manifest: serde_json::Value = serde_json::from_slice(manifest).ok()?;
    let created = manifest["annotations"][CREATED_ANNOTATION].as_str()?;
    let created_s = OffsetDateTime::parse(created, &Rfc3339).ok()?.unix_timestamp();
    u64::try_from(created_s).ok()?.checked_mul(1000)
}

/// Returns the manifest of an artifact. The order of its JSON fields is fixed, so the same artifact always has the same
/// digest.
fn artifact_manifest(
    artifact_type: &str,
    config: &Descriptor,
    layer: &Descriptor,
    subject: Option<&Descriptor>,
    annotation: Option<(&str, &str)>,
) -> Vec<u8> {
    let mut content = json!({ "schemaVersion": 2, "mediaType": MANIFEST_TYPE, "artifactType": artifact_type,
        "config": config, "layers": [layer] });
    if let Some(subject) = subject {
        content["subject"] = json!(subject);
    }
    if let Some((key, value)) = annotation {
        content["annotations"] = json!({ key: value });
    }
    content.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_time_of_its_content() {
        let file = Descriptor {
            media_type: "a/b".to_owned(),
            digest: Digest::of(Algorithm::Sha256, b"file"),
            size: 4,
        };
        let created = |text| {
            created_ms(&artifact_manifest("a/b", &file, &file, None, Some((CREATED_ANNOTATION, text))))
        };
        assert_eq!(created("2026-01-01T00:00:00.5Z"), Some(1_767_225_600_000));
        assert_eq!(created(""), None);
        assert_eq!(created_ms(&artifact_manifest("a/b", &file, &file, None, None)), None);
    }
}
