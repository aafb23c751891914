//! Stores the cluster's own files, such as its advisories, as artifacts in a registry of the region `system`.
//!
//! So they are copied, repaired, backed up and garbage-collected like images, and every node can fetch them.

use std::fs::File;
use std::io;
use std::sync::Arc;

use advisories::ReadAt as _;
use blobs::{Reader, UploadOwner};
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

use crate::error::{RefusableResult, RegistryError, Result};
use crate::eviction::make_room;
use crate::layer::finish_upload;
use crate::pull::{open_local, read_whole};
use crate::push::store_manifest;
use crate::removal::delete_own_manifest;
use crate::{ManifestPut, ManifestRefusal, OWN_AUTHOR, PutSource, Store};

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// Media type of an empty configuration.
const EMPTY_CONFIG_TYPE: &str = "application/vnd.oci.empty.v1+json";
/// Annotation with the time of the content (OCI image specification, annotations.md).
const CREATED_ANNOTATION: &str = "org.opencontainers.image.created";
const CHUNK_SIZE: usize = 1 << 20;

fn system_repository(store: &Store, name: &str) -> Result<RepositoryId> {
    let cluster = state::cluster::cluster(&store.metadata.read_local()?)?.ok_or(RegistryError::Unexpected)?;
    let name: RepositoryName = name.parse().map_err(|_| RegistryError::Unexpected)?;
    Ok(RepositoryId { registry: RegistryId::system(cluster.registry.account), name })
}

/// Stores `bytes` under the tag `name`. Replaces the earlier content; after a crash, either the earlier or the new
/// content is there.
#[boxed]
pub async fn store_system_file(
    store: &Store,
    repository: &str,
    name: &Tag,
    media_type: &str,
    bytes: Bytes,
) -> Result<()> {
    let descriptor =
        store_file(store, &system_repository(store, repository)?, media_type, bytes, &OWN_AUTHOR.into())
            .await?;
    let manifest = artifact_manifest(media_type, &descriptor, &descriptor, None, None);
    tag_system_manifests(store, repository, vec![(name.clone(), manifest)]).await
}

/// Stores a file with a known digest, and returns a manifest for [`tag_system_manifests`]. `created` is
/// the time of the content (RFC 3339), see [`system_file_time_ms`].
#[boxed]
pub async fn store_large_system_file(
    store: &Store,
    repository: &str,
    media_type: &str,
    created: &str,
    file: Arc<File>,
    digest: Digest,
) -> Result<Vec<u8>> {
    let size = file.size().map_err(|_| RegistryError::Unexpected)?;
    let read = move |offset: u64| {
        let (file, length) =
            (file.clone(), usize::try_from(size - offset).map_or(CHUNK_SIZE, |left| left.min(CHUNK_SIZE)));
        async move { tokio::task::spawn_blocking(move || file.read_at(offset, length).map(Bytes::from)).await? }
    };
    let body = Box::pin(stream::iter((0..size).step_by(CHUNK_SIZE)).then(read));
    store_stream(store, &system_repository(store, repository)?, digest, size, body, &OWN_AUTHOR.into())
        .await?;
    let descriptor = Descriptor { media_type: media_type.to_owned(), digest, size };
    Ok(artifact_manifest(media_type, &descriptor, &descriptor, None, Some((CREATED_ANNOTATION, created))))
}

/// Stores manifests under tags, one after the other. Then deletes those that have lost their last tag.
#[boxed]
pub async fn tag_system_manifests(
    store: &Store,
    repository: &str,
    manifests: Vec<(Tag, Vec<u8>)>,
) -> Result<()> {
    let (repository, mut replaced) = (system_repository(store, repository)?, Vec::new());
    for (name, manifest) in manifests {
        let old = state::tag::tag(&store.metadata.read_local()?, &repository, &name)?.map(|tag| tag.digest);
        let new = put(store, &repository, manifest, vec![name], OWN_AUTHOR.into()).await?;
        let new = new.map_err(|_| RegistryError::Unexpected)?;
        replaced.extend(old.filter(|old| *old != new));
    }
    for old in replaced {
        if state::tag::tags_of_manifest(&store.metadata.read().await?, &repository, &old)?.is_empty() {
            delete_own_manifest(store, &repository, old).await?;
        }
    }
    Ok(())
}

/// Returns the manifest under `name`, by this node's state.
pub fn system_manifest(store: &Store, repository: &str, name: &Tag) -> Result<Option<Vec<u8>>> {
    let (repository, reader) = (system_repository(store, repository)?, store.metadata.read_local()?);
    let Some(tag) = state::tag::tag(&reader, &repository, name)? else { return Ok(None) };
    Ok(state::manifest::manifest_content(&reader, &repository, &tag.digest)?)
}

/// Stores `bytes` as an artifact that refers to an image, and returns its digest. The same input gives the same
/// artifact.
#[boxed]
pub async fn attach(
    store: &Store,
    repository: &RepositoryId,
    subject: &Digest,
    media_type: &str,
    annotation: Option<(&str, &str)>,
    bytes: Bytes,
    by: &Author,
) -> RefusableResult<Digest, ManifestRefusal> {
    let manifest = state::manifest::manifest(&store.metadata.read().await?, repository, subject)?;
    let manifest = manifest.ok_or(RegistryError::Unexpected)?;
    let subject = Descriptor { media_type: manifest.media_type, digest: *subject, size: manifest.size };
    make_room(store, repository, &Addition::Attachment { subject: subject.digest, size: bytes.len() as u64 })
        .await?;
    let layer = store_file(store, repository, media_type, bytes, by).await?;
    let config = store_file(store, repository, EMPTY_CONFIG_TYPE, Bytes::from_static(b"{}"), by).await?;
    let content = artifact_manifest(media_type, &config, &layer, Some(&subject), annotation);
    put(store, repository, content, Vec::new(), by.clone()).await
}

async fn store_file(
    store: &Store,
    repository: &RepositoryId,
    media_type: &str,
    bytes: Bytes,
    by: &Author,
) -> Result<Descriptor> {
    let size = bytes.len() as u64;
    let digest = store_blob(store, repository, bytes, by).await?;
    Ok(Descriptor { media_type: media_type.to_owned(), digest, size })
}

/// Stores a small blob in a repository, and returns its digest.
#[boxed]
pub async fn store_blob(
    store: &Store,
    repository: &RepositoryId,
    bytes: Bytes,
    by: &Author,
) -> Result<Digest> {
    let (digest, size) = (Digest::of(Algorithm::Sha256, &bytes), bytes.len() as u64);
    store_stream(store, repository, digest, size, stream::iter([Ok(bytes)]), by).await?;
    Ok(digest)
}

async fn store_stream(
    store: &Store,
    repository: &RepositoryId,
    digest: Digest,
    size: u64,
    body: impl Stream<Item = io::Result<Bytes>> + Send + Unpin,
    by: &Author,
) -> Result<()> {
    let owner = UploadOwner::new("shoal", repository.to_string());
    let upload = store.blobs.start_upload(owner, Algorithm::Sha256).await?;
    let stored = match upload.append(Some(0), Some(size), body).await {
        Ok(_) => finish_upload(store, repository, &upload, digest, PushRules::Oci, by).await,
        Err(error) => Err(error.into()),
    };
    stored.inspect_err(|_| upload.cancel())?;
    Ok(())
}

async fn put(
    store: &Store,
    repository: &RepositoryId,
    content: Vec<u8>,
    tags: Vec<Tag>,
    by: Author,
) -> RefusableResult<Digest, ManifestRefusal> {
    let manifest = Manifest::parse(Some(MANIFEST_TYPE), &content).map_err(|_| RegistryError::Unexpected)?;
    let digest = Digest::of(Algorithm::Sha256, &content);
    let put = ManifestPut { digest, content, manifest, tags, condition: None, by };
    // A move cannot conflict with this: it has no tag, or is in the system's registry.
    Ok(store_manifest(store, repository, put, PutSource::Cluster).await?.map(|()| digest))
}

/// Deletes the content under `name`.
#[boxed]
pub async fn delete_system_file(store: &Store, repository: &str, name: &Tag) -> Result<()> {
    let repository = system_repository(store, repository)?;
    // If the same content has other tags, these are deleted too. The content can be created again.
    if let Some(tag) = state::tag::tag(&store.metadata.read_local()?, &repository, name)? {
        delete_own_manifest(store, &repository, tag.digest).await?;
    }
    Ok(())
}

/// Returns the digest of the content under `name`, by this node's state.
pub fn system_file_digest(store: &Store, repository: &str, name: &Tag) -> Result<Option<Digest>> {
    let (repository, reader) = (system_repository(store, repository)?, store.metadata.read_local()?);
    let Some(tag) = state::tag::tag(&reader, &repository, name)? else { return Ok(None) };
    let manifest = state::manifest::manifest(&reader, &repository, &tag.digest)?;
    Ok(manifest.and_then(|manifest| manifest.blobs.first().copied()))
}

/// Returns the time of the content under `name`, or else that of its upload, in milliseconds since 1970.
pub fn system_file_time_ms(store: &Store, repository: &str, name: &Tag) -> Result<Option<u64>> {
    let (repository, reader) = (system_repository(store, repository)?, store.metadata.read_local()?);
    let Some(tag) = state::tag::tag(&reader, &repository, name)? else { return Ok(None) };
    let manifest = state::manifest::manifest_content(&reader, &repository, &tag.digest)?;
    Ok(Some(manifest.and_then(|manifest| created_ms(&manifest)).unwrap_or(tag.pushed_ms)))
}

/// Reads content by its digest. `None`: it was deleted.
#[boxed]
pub async fn read_system_file(store: &Store, repository: &str, digest: &Digest) -> Result<Option<Vec<u8>>> {
    read_whole(store, &system_repository(store, repository)?, digest).await
}

/// Like [`read_system_file`], for content that is too large for memory.
#[boxed]
pub async fn open_system_file(store: &Store, repository: &str, digest: &Digest) -> Result<Option<Reader>> {
    open_local(store, &system_repository(store, repository)?, digest).await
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
