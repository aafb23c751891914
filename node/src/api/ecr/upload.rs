//! Uploads of layers in parts: InitiateLayerUpload, UploadLayerPart, CompleteLayerUpload.
//!
//! The upload sessions are those of the OCI API. They stay on the node where they began, and other nodes forward
//! requests to it.

use std::num::NonZeroUsize;

use axum::body::Body;
use axum::response::Response;
use blobs::{BlobError, Upload};
use bytes::Bytes;
use cluster_core::command::image::PushRules;
use lru::LruCache;
use node_core::api::upload_target::start_elsewhere;
use node_core::forwarder::ForwardError;
use node_core::layers;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::ecr::{Exception, Failure, Output};
use proto::name::RepositoryName;
use proto::upload::UploadId;
use runtime::telemetry::metrics::OperationLabels;
use store::RegistryError;

use super::failure::{EcrResult, server_failure};
use super::request::EcrRequest;

/// Recommended size of a part in bytes, as in Amazon ECR.
const RECOMMENDED_PART_SIZE: u64 = 10 << 20;
/// Minimum size of a layer's part in ECR's API, in bytes. The last part may be smaller.
const MIN_PART_SIZE: u64 = 5 << 20;
/// Maximum number of sessions whose short parts are remembered.
const SHORT_PARTS_CAPACITY: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// Sessions on this node with a part below the minimum size. Entries are lost at a restart, or if there are too many.
/// Then a layer with small parts is accepted, which does no harm.
pub(super) struct ShortParts(Mutex<LruCache<UploadId, ShortPart>>);

/// Position of a short part.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ShortPart {
    /// Only the newest part is short, which is allowed for the last one.
    Newest,
    /// Another part followed the short one.
    Earlier,
}

impl ShortParts {
    pub(super) fn new() -> Self {
        Self(Mutex::new(LruCache::sparse(SHORT_PARTS_CAPACITY)))
    }

    fn record_part(&self, upload: UploadId, bytes: u64) {
        let mut sessions = self.0.lock();
        if sessions.get(&upload).is_some() {
            sessions.put(upload, ShortPart::Earlier);
        } else if bytes < MIN_PART_SIZE {
            sessions.put(upload, ShortPart::Newest);
        }
    }

    fn has_inner_short_part(&self, upload: UploadId) -> bool {
        self.0.lock().get(&upload) == Some(&ShortPart::Earlier)
    }
}

/// `InitiateLayerUpload`: starts an upload session. ECR defines no `LimitExceededException` for this operation, so an
/// exceeded quota is reported as an invalid parameter.
pub(super) async fn initiate(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.push_target(&[])?;
    call.check_exists(&name).await?;
    let started =
        layers::start_ecr_upload(call.state.api.images.store(), &call.actor, &call.repository_id(&name))
            .await;
    let upload = started.map_err(|error| match error {
        RegistryError::OverQuota(_) => Failure::new(Exception::InvalidParameter, error.to_string()),
        error => upload_failure(call, &name, error),
    })?;
    let id = upload.id().to_uuid().ok_or_else(Failure::server)?;
    Ok(Output::new().with("uploadId", id).with("partSize", RECOMMENDED_PART_SIZE))
}

/// Begins the upload at another node if this node's disk is nearly full. `None`: it begins here.
pub(super) async fn initiate_elsewhere(call: &EcrRequest<'_>, body: &Bytes) -> EcrResult<Option<Response>> {
    let (name, forwarder) = (call.push_target(&[])?, call.state.api.forwarder.as_ref());
    let started = start_elsewhere(
        call.state.api.images.store(),
        forwarder,
        call.parts,
        call.connection,
        body.clone(),
        0,
    )
    .await;
    let started = started.map_err(|error| blob_failure(call, &name, error))?;
    Ok(started.map(|(_, response)| response))
}

fn upload_failure(call: &EcrRequest<'_>, name: &RepositoryName, error: RegistryError) -> Failure {
    match error {
        RegistryError::Blob(error) => blob_failure(call, name, error),
        RegistryError::Overloaded => Failure::new(Exception::Throttling, error.to_string()),
        RegistryError::TooFewCopies { copies, zones } => {
            tracing::warn!(copies, zones, "too few copies to accept a blob");
            Failure::new(Exception::Server, "Too few nodes could store a copy of the layer. Try again.")
        }
        error => server_failure(error),
    }
}

/// Returns the session, if it is on this node.
fn session(call: &EcrRequest<'_>, name: &RepositoryName) -> EcrResult<Upload> {
    let id = UploadId::from_uuid(call.input.text("uploadId")).ok_or_else(|| no_upload(call, name))?;
    layers::find_ecr_upload(call.state.api.images.store(), &call.actor, &call.repository_id(name), id)
        .map_err(|error| upload_failure(call, name, error))
}

fn no_upload(call: &EcrRequest<'_>, name: &RepositoryName) -> Failure {
    Failure::upload_not_found(call.input.text("uploadId"), name, &call.registry.account)
}

fn blob_failure(call: &EcrRequest<'_>, name: &RepositoryName, error: BlobError) -> Failure {
    match error {
        BlobError::UploadUnknown => no_upload(call, name),
        BlobError::Superseded => Failure::throttling(),
        BlobError::TooManyUploads { .. } => {
            let text = format!("{error}; finish some, or end them with `shoal upload cancel`");
            Failure::new(Exception::Throttling, text)
        }
        BlobError::Full => Failure::new(Exception::Server, "The registry is out of disk space"),
        error => server_failure(error),
    }
}

/// Forwards the request to the node that has the session, if that is another one. Checks the caller's permission first.
pub(super) async fn forward_if_remote(call: &EcrRequest<'_>, body: &Bytes) -> Option<EcrResult<Response>> {
    let name = match call.push_target(&[]) {
        Ok(name) => name,
        Err(failure) => return Some(Err(failure)),
    };
    let forwarder = call.state.api.forwarder.as_ref()?;
    let id = UploadId::from_uuid(call.input.text("uploadId"))?;
    if !forwarder.is_other_node(id.node()) {
        return None;
    }
    let response = forwarder.forward(id.node(), call.parts, call.connection, Body::from(body.clone())).await;
    Some(response.map_err(|error| match error {
        ForwardError::UnknownNode => no_upload(call, &name),
        error => server_failure(error),
    }))
}

/// `UploadLayerPart`: appends a part, which must begin where the last one ended.
pub(super) async fn upload_part(call: &mut EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.push_target(&[])?;
    call.check_exists(&name).await?;
    let upload = session(call, &name)?;
    let bytes = call.input.take_blob("layerPartBlob");
    let length = bytes.len() as u64;
    let first = u64::try_from(call.input.integer("partFirstByte")).ok();
    let last = u64::try_from(call.input.integer("partLastByte")).ok();
    let uuid = call.input.text("uploadId");
    let invalid = |upload: &Upload| {
        Failure::invalid_layer_part(uuid, &name, &call.registry.account, upload.offset().checked_sub(1))
    };
    let (Some(first), Some(last)) = (first, last) else { return Err(invalid(&upload)) };
    if length == 0 || first.checked_add(length - 1) != Some(last) {
        return Err(invalid(&upload));
    }
    let appended = layers::append(
        call.state.api.images.store(),
        &call.repository_id(&name),
        &upload,
        first,
        bytes.into(),
    )
    .await;
    let end = appended.map_err(|error| match error {
        RegistryError::LayerTooLarge(_) => Failure::new(Exception::LimitExceeded, error.to_string()),
        RegistryError::Blob(BlobError::OffsetMismatch { .. }) => invalid(&upload),
        error => upload_failure(call, &name, error),
    })?;
    call.state.services.short_parts.record_part(upload.id(), length);
    let operation = OperationLabels { operation: "UploadLayerPart" };
    call.state.api.metrics.request_bytes.get_or_create(&operation).inc_by(length);
    Ok(call
        .repository_output(&name)
        .with("repositoryType", call.repository_type())
        .with("uploadId", uuid)
        .with("lastByteReceived", end.saturating_sub(1)))
}

/// `CompleteLayerUpload`: creates a layer from the parts. The layer must match the first digest in `layerDigests`.
pub(super) async fn complete(call: &EcrRequest<'_>) -> EcrResult<Output> {
    let name = call.push_target(&[])?;
    let digests: Vec<Digest> = call.parse_texts("layerDigests")?;
    let digest = *digests.first().ok_or_else(|| Failure::invalid_parameter("layerDigests", "is empty"))?;
    let uuid = call.input.text("uploadId");
    let (store, repository) = (call.state.api.images.store(), call.repository_id(&name));
    let output = call
        .repository_output(&name)
        .with("repositoryType", call.repository_type())
        .with("uploadId", uuid)
        .with("layerDigest", digest.to_string());
    let id = UploadId::from_uuid(uuid);
    let was_completed = async || match id {
        Some(id) => {
            layers::was_completed(store, &call.actor, &repository, id, digest).await.map_err(|error| {
                match error {
                    RegistryError::TooFewCopies { .. } => upload_failure(call, &name, error),
                    error => server_failure(error),
                }
            })
        }
        None => Ok(false),
    };
    if was_completed().await? {
        return Ok(output);
    }
    call.check_exists(&name).await?;
    let upload = session(call, &name);
    if let (Err(_), Some(id)) = (&upload, id)
        && layers::was_committed(store, &repository, id, digest).await.map_err(server_failure)?
    {
        return Ok(output);
    }
    let upload = upload?;
    if upload.offset() == 0 {
        let text = format!("The specified layer upload '{uuid}' does not contain any layer parts");
        return Err(Failure::new(Exception::EmptyUpload, text));
    }
    if call.state.services.short_parts.has_inner_short_part(upload.id()) {
        let text = format!("Layer parts other than the last one must have at least {MIN_PART_SIZE} bytes");
        return Err(Failure::new(Exception::LayerPartTooSmall, text));
    }
    // If the existing layer has lost too many copies, the new bytes replace them.
    if layers::is_safely_stored(store, &repository, digest).await.map_err(server_failure)? {
        // The repository has the layer, so the session is not needed any more.
        upload.cancel();
        let text = format!(
            "The layer with digest '{digest}' already exists in the repository with name '{name}' in registry \
             with id '{}'",
            call.registry.account
        );
        return Err(Failure::new(Exception::LayerAlreadyExists, text));
    }
    let finished =
        layers::commit(store, &repository, &upload, digest, PushRules::Ecr, &call.actor.author()).await;
    // An earlier request may have finished the upload meanwhile.
    let is_unknown = matches!(finished, Err(RegistryError::Blob(BlobError::UploadUnknown)));
    if is_unknown && was_completed().await? {
        return Ok(output);
    }
    finished.map_err(|error| match error {
        RegistryError::Blob(BlobError::DigestMismatch { .. }) => {
            let text = "The digest of the uploaded layer is not the expected one";
            Failure::new(Exception::InvalidLayer, text)
        }
        RegistryError::LayerTooLarge(_) | RegistryError::Recalled(_) => {
            Failure::new(Exception::InvalidLayer, error.to_string())
        }
        // The repository was deleted meanwhile.
        RegistryError::NotCreated => Failure::repository_not_found(&name, &call.registry.account),
        error => upload_failure(call, &name, error),
    })?;
    Ok(output)
}

#[cfg(test)]
mod tests {
    use proto::identity::NodeId;

    use super::*;

    #[test]
    fn only_a_last_part_may_be_short() {
        let id = |random| UploadId::short(NodeId::new(7).expect("not zero"), random);
        let parts = ShortParts::new();
        parts.record_part(id(1), MIN_PART_SIZE);
        parts.record_part(id(1), MIN_PART_SIZE - 1);
        assert!(!parts.has_inner_short_part(id(1)));
        parts.record_part(id(1), MIN_PART_SIZE);
        assert!(parts.has_inner_short_part(id(1)));
        assert!(!parts.has_inner_short_part(id(2)), "another session");
    }
}
