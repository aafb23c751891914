//! Makes copies on this node when other nodes request them.

use blobs::BlobCopy;
use bytes::Bytes;
use cluster_core::state;
use member::node_key::derive_node_id;
use peer::Protocol;
use prost::Message as _;
use proto::digest::Digest;
use proto::upload::UploadId;
use proto::wire::peer::copy_reply::Outcome;
use proto::wire::peer::{self as wire, CopyReply, CopyRequest};

use crate::service::{CopyService, NO_STAGING_DEADLINE, VERSION};

impl CopyService {
    /// Answers copy requests of other nodes from now on.
    pub fn serve(&self) {
        self.serve_speculative();
        let copies = self.clone();
        self.peers.serve(Protocol::Copy, move |key, message| {
            let copies = copies.clone();
            async move {
                let from = derive_node_id(key.as_bytes())?;
                if copies.is_edge(from) {
                    tracing::warn!(node.id = %from, "refused a copy request of an edge");
                    return None;
                }
                let outcome = match copies.make_copy(&message).await {
                    Ok(receipt) => Outcome::Receipt(receipt),
                    Err(reason) => Outcome::Refused(wire::Refused { reason, again: true }),
                };
                Some(CopyReply { outcome: Some(outcome) }.encode_to_vec())
            }
        });
    }

    async fn make_copy(&self, message: &[u8]) -> Result<wire::Receipt, String> {
        let request = CopyRequest::decode(message).map_err(|_| "the request cannot be read")?;
        if request.version != VERSION {
            return Err(format!("this node only supports version {VERSION} of copy requests"));
        }
        let copy = parse_copy(&request.digest, request.size, &request.generation, &request.pieces_root)
            .ok_or("the request is invalid")?;
        self.is_registered().then_some(()).ok_or("this start of the node is not registered yet")?;
        if request.staging_deadline_ms != NO_STAGING_DEADLINE {
            // The janitor of this node compares the deadline with the log time that this node has applied. So this node
            // first catches up with the log, from whose time the deadline was computed.
            self.metadata.read().await.map_err(|error| error.to_string())?;
        }
        // After the deadline the janitor may remove the copy at any time.
        let now = self.metadata.applied_log_time().map_err(|error| error.to_string())?;
        if now > request.staging_deadline_ms {
            return Err("the upload has expired".to_owned());
        }
        // A push waits for this copy, so its fetch has priority.
        let pushed = self.with_priority();
        let copies = if request.staging_deadline_ms == NO_STAGING_DEADLINE { self } else { &pushed };
        copies.fetch(&copy, Bytes::from(request.pieces)).await.map_err(|error| error.to_string())?;
        Ok(wire::Receipt {
            digest: request.digest,
            size: copy.size,
            generation: request.generation,
            node: self.address_book.this_node().get(),
            incarnation: self.incarnation,
        })
    }

    /// Whether the cluster knows this start of the node. Receipts of other starts are invalid.
    fn is_registered(&self) -> bool {
        let own = self
            .metadata
            .read_local()
            .map(|reader| state::node::node(&reader, self.address_book.this_node()));
        matches!(own, Ok(Ok(Some(own))) if own.incarnation == self.incarnation)
    }
}

/// Parses the fields by which messages between nodes name a blob.
pub(super) fn parse_copy(
    digest: &[u8],
    size: u64,
    generation: &[u8],
    pieces_root: &[u8],
) -> Option<BlobCopy> {
    let (digest, generation) = (Digest::from_bytes(digest)?, UploadId::from_bytes(generation)?);
    Some(BlobCopy { digest, size, generation, pieces_root: pieces_root.try_into().ok()? })
}
