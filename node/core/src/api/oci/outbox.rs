//! Decides which pushes an edge keeps in its outbox instead of forwarding them.
//!
//! Only edges call this module.

use axum::body::Body;
use axum::http::header;
use cluster::ReadError;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use member::authority::edge::ReadConsistency;
use proto::image_manifests::entries;
use proto::manifest::Manifest;
use store::outbox::OutboxError;
use store::outbox::lookup::{is_blob_local_only, queued_push};

use super::error::{OciError, OciResult};
use super::manifest_body::read_manifest_body;
use super::operation::Operation;
use super::request::OciRequest;

const PUSHES_WAIT: &str = "earlier pushes to this repository wait at this site: try again when `shoal edge outbox list` no longer has them";

/// Lets a push that began while this edge was cut off continue here after the edge has reconnected. This concerns
/// uploads whose bytes are here, and manifests that need blobs of such uploads. New pushes go behind the waiting ones of
/// their repository, with their blobs, which the cluster would free if the delivery takes long.
pub(super) async fn continue_local_push(
    request: &OciRequest<'_>,
    operation: &Operation,
    consistency: ReadConsistency,
    body: Body,
) -> OciResult<(ReadConsistency, Body)> {
    let store = request.state.images.store();
    let Some(outbox) = store.outbox().filter(|_| consistency == ReadConsistency::Current) else {
        return Ok((consistency, body));
    };
    match operation {
        Operation::StartUpload(name) | Operation::PutManifest(name, _)
            if outbox.has_waiting(&request.repository(name)) =>
        {
            if outbox.limit() == 0 {
                Err(OciError::unavailable(PUSHES_WAIT))
            } else {
                Ok((ReadConsistency::LocalOnly, body))
            }
        }
        Operation::DeleteManifest(name, reference)
            if queued_push(store, &request.repository(name), reference)?.is_some() =>
        {
            Err(OciError::unavailable(PUSHES_WAIT))
        }
        Operation::Upload { id: Some(id), .. } if id.node() == store.copies().own_receipt().node => {
            Ok((ReadConsistency::LocalOnly, body))
        }
        Operation::PutManifest(name, _) if outbox.has_blobs_of(&request.repository(name)) => {
            let content = read_manifest_body(request, body).await?;
            let (media_type, document) =
                (request.header(header::CONTENT_TYPE)?.map(str::to_owned), content.clone());
            // The leader rejects invalid manifests.
            let parse = move || {
                let blobs = |manifest: Manifest| {
                    let named = entries(&manifest);
                    named.blobs.iter().copied().chain(named.untyped()).map(|blob| blob.digest).collect()
                };
                Manifest::parse(media_type.as_deref(), &document).map_or(Vec::new(), blobs)
            };
            let blobs = tokio::task::spawn_blocking(parse).await;
            let repository = request.repository(name);
            for blob in blobs.map_err(|_| OciError::unavailable("the node is shutting down"))? {
                if is_blob_local_only(store, &repository, &blob)? {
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
    let store = request.state.images.store();
    let reader = store.metadata().read_local()?;
    let own = state::node::node(&reader, store.copies().own_receipt().node).map_err(ReadError::from)?;
    let is_known =
        repository.is_none_or(|repository| own.as_ref().is_none_or(|own| own.may_access(repository)));
    let message = "this site is cut off from the cluster and has no data of this repository";
    if is_known { Ok(()) } else { Err(OciError::unavailable(message)) }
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
                tracing::error!(reason = %runtime::telemetry::log::error_chain(&error), "outbox failed");
                Self::unavailable("this site cannot store pushes at the moment")
            }
        }
    }
}
