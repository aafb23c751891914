//! Finds another node for a new upload when this node's disk is nearly full.
//!
//! The request that begins the upload is sent to other nodes until one accepts it. The upload's id names that node, so
//! every node can forward the later requests.

use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use blobs::{BlobError, VolumeSpace};
use bytes::Bytes;
use cluster_core::readiness::MIN_FREE_BYTES;
use macros::boxed;
use proto::identity::NodeId;
use runtime::telemetry::log::error_chain;
use store::Store;
use store::upload_nodes::upload_nodes;

use crate::forwarder::RequestForwarder;
use crate::http::server::RequestContext;

/// Header of requests between nodes: number of bytes that must be free where the upload begins.
const NEEDED_BYTES: HeaderName = HeaderName::from_static("shoal-needed-bytes");
/// Maximum time to find a node that accepts the upload.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends the request `parts` with `body`, which begins an upload of `size` bytes, to other nodes until one accepts it.
/// Returns that node and its response. `None`: the upload begins here, because this node has room or no other has more.
/// `size` is 0 if it is unknown.
///
/// # Errors
/// [`BlobError::Full`] if neither this node nor another one has room, or if a node whose disk is nearly full sent the
/// request and this node has no room either.
#[boxed]
pub async fn start_elsewhere(
    store: &Store,
    forwarder: Option<&RequestForwarder>,
    parts: &Parts,
    connection: &RequestContext,
    body: Bytes,
    size: u64,
) -> Result<Option<(NodeId, Response)>, BlobError> {
    let Some(forwarder) = forwarder else {
        let needed = parts.headers.get(NEEDED_BYTES).and_then(|bytes| bytes.to_str().ok()?.parse().ok());
        if let Some(needed) = needed {
            store.blobs().check_space(needed).await?;
        }
        return Ok(None);
    };
    let Some(needed) = missing_room(store.blobs().volume_space().await?, size) else { return Ok(None) };
    let mut parts = parts.clone();
    parts.headers.insert(NEEDED_BYTES, HeaderValue::from(needed));
    let nodes = upload_nodes(store);
    if nodes.is_empty() {
        return Ok(None);
    }
    let search = async {
        let mut are_all_full = true;
        for node in nodes {
            match forwarder.forward(node, &parts, connection, Body::from(body.clone())).await {
                Ok(response) if response.status().is_success() => return Ok(Some((node, response))),
                // The client's request is refused. The caller then tries it on this node and gets the same error.
                Ok(response) if response.status().is_client_error() => return Ok(None),
                Ok(response) => {
                    are_all_full &= response.status() == StatusCode::INSUFFICIENT_STORAGE;
                    tracing::debug!(node.id = %node, status = %response.status(), "node did not take an upload");
                }
                Err(error) => {
                    are_all_full = false;
                    tracing::debug!(node.id = %node, reason = %error_chain(&error), "node did not take an upload");
                }
            }
        }
        if are_all_full { Err(BlobError::Full) } else { Ok(None) }
    };
    let Ok(found) = tokio::time::timeout(SEARCH_TIMEOUT, search).await else { return Ok(None) };
    if found.is_err() && has_room(store.blobs().available_bytes().await?, size) {
        return Ok(None);
    }
    found
}

/// Whether an upload of `size` bytes fits here if cached copies and abandoned uploads make room for it.
fn has_room(available_bytes: u64, size: u64) -> bool {
    available_bytes >= MIN_FREE_BYTES.max(size)
}

/// Returns the space that another node must have to take an upload of `size` bytes. `None`: this node has room.
fn missing_room(space: VolumeSpace, size: u64) -> Option<u64> {
    let (wanted, smallest) = (space.headroom().max(size), MIN_FREE_BYTES.max(size));
    if space.free >= wanted {
        return None;
    }
    // While the upload still fits here, another node must have more than the bare minimum: a second nearly full disk
    // would be no better.
    Some(if space.free > smallest { wanted } else { smallest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_begins_elsewhere_if_it_would_take_the_headroom() {
        const MIB: u64 = 1 << 20;
        let needed = |free, size| {
            let space = VolumeSpace { size: 1000 * MIB, free: free * MIB };
            missing_room(space, size * MIB).map(|bytes| bytes / MIB)
        };
        assert_eq!([needed(50, 0), needed(49, 0)], [None, Some(50)]);
        assert_eq!([needed(300, 300), needed(299, 300)], [None, Some(300)]);
        // A node whose disk is full accepts any other node that has room.
        assert_eq!([needed(1, 0), needed(9, 10), needed(11, 10)], [Some(1), Some(10), Some(50)]);
    }

    #[test]
    fn a_node_without_room_takes_no_upload_that_nobody_else_takes() {
        const MIB: u64 = 1 << 20;
        assert_eq!([has_room(MIB, 0), has_room(MIB - 1, 0)], [true, false]);
        assert_eq!([has_room(9 * MIB, 9 * MIB), has_room(9 * MIB, 10 * MIB)], [true, false]);
    }
}
