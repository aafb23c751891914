//! Pushes to an edge that cannot reach the cluster: they are stored in the edge's outbox.
//!
//! Only edges call this module.

use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use blobs::{BlobCopy, Upload};
use cluster::ReadError;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use proto::digest::Digest;
use proto::manifest::Manifest;

use super::error::{OciError, OciResult};
use super::manifest_body::read_manifest_body;
use super::operation::Operation;
use super::request::{OciRequest, host};
use crate::registry::edge::ReadConsistency;
use crate::registry::outbox::{Outbox, OutboxError};
use crate::registry::{ManifestPut, ManifestRefusal, Registry, RegistryError};

/// Maximum time for the cluster to tell whether it has content that this edge lacks.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// Lets a push that began while this edge was cut off continue here after the edge has reconnected. This concerns
/// uploads whose bytes are here, and manifests that need blobs of such uploads.
pub(super) async fn continue_local_push(
    request: &OciRequest<'_>,
    operation: &Operation,
    consistency: ReadConsistency,
    body: Body,
) -> OciResult<(ReadConsistency, Body)> {
    let registry = &request.state.registry;
    let Some(outbox) = registry.outbox.as_ref().filter(|_| consistency == ReadConsistency::Current) else {
        return Ok((consistency, body));
    };
    match operation {
        Operation::Upload { id: Some(id), .. } if id.node() == registry.copies.own_receipt().node => {
            Ok((ReadConsistency::LocalOnly, body))
        }
        Operation::PutManifest(name, _) if outbox.has_blobs_of(&request.repository(name)) => {
            let content = read_manifest_body(request, body).await?;
            let (media_type, document) =
                (request.header(header::CONTENT_TYPE)?.map(str::to_owned), content.clone());
            // The leader rejects invalid manifests.
            let parse = move || {
                Manifest::parse(media_type.as_deref(), &document).map_or(Vec::new(), |read| read.blobs)
            };
            let blobs = tokio::task::spawn_blocking(parse).await;
            let repository = request.repository(name);
            for blob in blobs.map_err(|_| OciError::unavailable("the node is shutting down"))? {
                if registry.is_blob_local_only(&repository, &blob.digest)? {
                    return Ok((ReadConsistency::LocalOnly, content.into()));
                }
            }
            Ok((consistency, content.into()))
        }
        _ => Ok((consistency, body)),
    }
}

/// Refuses a push if this edge is limited to other repositories: it then lacks the state to check the push.
pub(super) fn check_known(request: &OciRequest<'_>, repository: Option<&RepositoryId>) -> OciResult<()> {
    let registry = &request.state.registry;
    let reader = registry.metadata.read_local()?;
    let own = state::node::node(&reader, registry.copies.own_receipt().node).map_err(ReadError::from)?;
    let is_known =
        repository.is_none_or(|repository| own.as_ref().is_none_or(|own| own.may_access(repository)));
    let message = "this site is cut off from the cluster and has no data of this repository";
    if is_known { Ok(()) } else { Err(OciError::unavailable(message)) }
}

/// Looks up content for a `HEAD` request, as clients send before a push. Without contact to the cluster, reports the
/// content as missing, so that the client pushes it.
pub(super) async fn find_content<T>(
    lookup: impl Future<Output = Result<Option<T>, RegistryError>>,
) -> OciResult<Option<T>> {
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
        Err(_) | Ok(Err(RegistryError::Read(ReadError::Unavailable(_)))) => Ok(None),
        Ok(found) => Ok(found?),
    }
}

/// Stores a finished upload as a blob of the repository.
pub(super) async fn finish(
    registry: &Registry,
    outbox: &Outbox,
    repository: &RepositoryId,
    upload: &Upload,
    digest: Digest,
) -> OciResult<()> {
    registry.room_in_layer(repository, upload.offset(), None).inspect_err(|_| upload.cancel())?;
    Ok(outbox.add_blob(repository, upload.finish(digest).await?).await?)
}

/// Repeats the end of an upload whose bytes an earlier request has staged as `staged`. That request may still run, or
/// have stopped when its client disconnected. Returns whether the blob is stored.
pub(super) async fn finish_again(
    registry: &Registry,
    outbox: &Outbox,
    repository: &RepositoryId,
    staged: BlobCopy,
) -> OciResult<bool> {
    if find_content(registry.find_blob(repository, &staged.digest)).await?.is_some() {
        return Ok(true);
    }
    let is_staged = registry.blobs.has_copy(&staged.digest, staged.generation).await?;
    if is_staged {
        outbox.add_blob(repository, staged).await?;
    }
    Ok(is_staged)
}

/// Stores a manifest in the outbox. Refuses a push with a condition or with several tags.
pub(super) async fn put(
    request: &OciRequest<'_>,
    outbox: &Outbox,
    repository: RepositoryId,
    put: ManifestPut,
) -> OciResult<Result<(), ManifestRefusal>> {
    if put.condition.is_some() || put.tags.len() > 1 {
        let message =
            "this site is cut off from the cluster: push without conditions and with one tag at a time";
        return Err(OciError::unavailable(message));
    }
    let host = host(request.parts)?.to_owned();
    Ok(outbox.add_push(repository, put, host).await?)
}

impl From<OutboxError> for OciError {
    fn from(error: OutboxError) -> Self {
        match error {
            OutboxError::Full { .. } | OutboxError::TooManyRecords { .. } => {
                Self::insufficient_storage(error.to_string())
            }
            OutboxError::DiskFull => Self::out_of_space(),
            OutboxError::Read(error) => error.into(),
            OutboxError::Io(_) => {
                tracing::error!(reason = %crate::telemetry::log::error_chain(&error), "outbox failed");
                Self::unavailable("this site cannot store pushes at the moment")
            }
        }
    }
}
