//! `/api/v1/backup`: streams the state at one log index (format: `proto::backup`), and the blobs that it needs. Blobs
//! are verified as in a pull. Only one chunk is in memory at a time.

use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use blobs::{BlobCopy, Reader};
use bytes::Bytes;
use cluster_core::access::Action;
use cluster_core::record::BlobRecord;
use cluster_core::state;
use futures::stream;
use proto::digest::Digest;

use super::problem::{AdminError, AdminResult};
use super::request::AdminRequest;
use crate::jobs::backup::StateExport;
use node_core::registry::{OpenBlob, RegistryError};
use node_core::telemetry::log::error_chain;

/// Bytes of a blob that are read at once.
const CHUNK_SIZE: usize = 1 << 20;

/// `GET /api/v1/backup`: everything that was acknowledged before the request, as of one log entry.
pub(super) async fn save(admin: AdminRequest) -> AdminResult<Response> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let reader = admin.metadata.read().await?;
    let node = state::node::node(&reader, admin.holdings.holders.address_book.this_node())?;
    if node.is_some_and(|node| !node.repositories.is_empty()) {
        return Err(AdminError::conflict(
            "this edge has only some repositories: request the backup from another node",
        ));
    }
    let (header, export) = StateExport::new(reader)?;
    tracing::info!(index = header.index, "backup started");
    let chunks = stream::unfold(Some(export), |export| async move {
        let mut export = export?;
        let chunk =
            tokio::task::spawn_blocking(move || export.next_chunk().map(|chunk| (chunk, export))).await;
        let reason = match chunk {
            Ok(Ok((chunk, export))) => return chunk.map(|chunk| (Ok(Bytes::from(chunk)), Some(export))),
            Ok(Err(error)) => error_chain(&error),
            Err(error) => error.to_string(),
        };
        tracing::error!(reason = reason, "backup interrupted");
        Some((Err(std::io::Error::other("the state cannot be read")), None))
    });
    Ok(binary_response(Body::from_stream(chunks), None))
}

/// `GET /api/v1/backup/blobs/{digest}`: the content of one blob, from this node or from others.
pub(super) async fn blob(admin: AdminRequest, Path(digest): Path<String>) -> AdminResult<Response> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let digest: Digest = digest.parse().map_err(|_| AdminError::invalid("this is not a digest"))?;
    let record = state::blob::blob(&admin.metadata.read_local()?, &digest)?;
    let record = record.ok_or(AdminError::NotFound("there is no such blob"))?;
    let BlobRecord { size, generation, pieces_root, .. } = record;
    let copy = BlobCopy { digest, size, generation, pieces_root };
    let body = match admin.registry.open_blob(&copy, &record).await {
        Ok(OpenBlob::Local(reader)) => Body::from_stream(verified_bytes(reader)),
        Ok(OpenBlob::Fetching(fetch)) => {
            Body::from_stream(admin.registry.fetched_bytes(&fetch, &copy, 0..size))
        }
        Err(error) => {
            tracing::warn!(%digest, reason = %error_chain(&error), "cannot send a blob for a backup");
            return Err(AdminError::Unavailable("no complete copy of the blob can be read now"));
        }
    };
    Ok(binary_response(body, Some(size)))
}

/// Streams a local blob, and verifies each chunk.
fn verified_bytes(reader: Reader) -> impl futures::Stream<Item = Result<Bytes, RegistryError>> + Send {
    stream::unfold(Some((reader, 0)), |position| async move {
        let (reader, offset) = position?;
        if offset >= reader.size() {
            return None;
        }
        match reader.read(offset, CHUNK_SIZE).await {
            Ok(bytes) if bytes.is_empty() => Some((Err(blobs::BlobError::Damaged.into()), None)),
            Ok(bytes) => {
                let next = offset + bytes.len() as u64;
                Some((Ok(bytes), Some((reader, next))))
            }
            Err(error) => Some((Err(error.into()), None)),
        }
    })
}

fn binary_response(body: Body, length: Option<u64>) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    if let Some(length) = length {
        headers.insert(header::CONTENT_LENGTH, length.into());
    }
    response
}
