//! Makes copies on this node when other nodes request them.

use std::time::Duration;

use blobs::BlobCopy;
use bytes::Bytes;
use cluster_core::state;
use member::node_key::derive_node_id;
use peer::Protocol;
use prost::Message as _;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;
use proto::wire::peer::copy_reply::Outcome;
use proto::wire::peer::{self as wire, CopyProgress, CopyProgressRequest, CopyReply, CopyRequest};

use crate::copy_requests::{NO_STAGING_DEADLINE, VERSION};
use crate::service::CopyService;

/// Longest wait until this node has applied what the sender has.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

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
                let outcome = match copies.make_copy(from, &message).await {
                    Ok(receipt) => Outcome::Receipt(receipt),
                    Err(reason) => Outcome::Refused(wire::Refused { reason, again: true }),
                };
                Some(CopyReply { outcome: Some(outcome) }.encode_to_vec())
            }
        });
        let copies = self.clone();
        self.peers.serve(Protocol::CopyProgress, move |key, message| {
            let from = derive_node_id(key.as_bytes()).filter(|from| !copies.is_edge(*from));
            std::future::ready(from.and_then(|_| copies.progress(&message)))
        });
    }

    fn progress(&self, message: &[u8]) -> Option<Vec<u8>> {
        let CopyProgressRequest { digest, generation } = CopyProgressRequest::decode(message).ok()?;
        let idle = self.fetches.idle_time(Digest::from_bytes(&digest)?, UploadId::from_bytes(&generation)?);
        Some(CopyProgress { idle_ms: idle.and_then(|idle| idle.as_millis().try_into().ok()) }.encode_to_vec())
    }

    async fn make_copy(&self, from: NodeId, message: &[u8]) -> Result<wire::Receipt, String> {
        let request = CopyRequest::decode(message).map_err(|_| "the request cannot be read")?;
        if request.version != VERSION {
            return Err(format!("this node only supports version {VERSION} of copy requests"));
        }
        let copy = parse_copy(&request.digest, request.size, &request.generation, &request.pieces_root)
            .ok_or("the request is invalid")?;
        self.is_registered().then_some(()).ok_or("this start of the node is not registered yet")?;
        let is_for_push = request.staging_deadline_ms != NO_STAGING_DEADLINE;
        if is_for_push {
            self.catch_up(request.applied_index).await?;
        }
        // After the deadline the janitor may remove the copy at any time.
        let now = self.metadata.applied_log_time().map_err(|error| error.to_string())?;
        if now > request.staging_deadline_ms {
            return Err("the upload has expired".to_owned());
        }
        if !self.store_content(from, &copy, request.content).await {
            let pieces = Bytes::from(request.pieces);
            let fetched = match is_for_push {
                true => self.pushes.fetch(self.with_priority().fetch(&copy, pieces)).await,
                false => self.fetch(&copy, pieces).await,
            };
            fetched.map_err(|error| error.to_string())?;
        }
        Ok(wire::Receipt {
            digest: request.digest,
            size: copy.size,
            generation: request.generation,
            node: self.address_book.this_node().get(),
            incarnation: self.incarnation,
        })
    }

    /// The janitor of this node counts from the log time at which it first sees a file. That must not be earlier in the
    /// log than the time from which the sender computed the deadline.
    async fn catch_up(&self, sender_index: u64) -> Result<(), String> {
        match sender_index {
            0 => self.metadata.wait_until_current().await.map_err(|error| error.to_string()),
            index => {
                self.metadata.wait_for_index(index, CATCH_UP_TIMEOUT).await.map_err(|error| error.to_string())
            }
        }
    }

    /// Returns whether the bytes of the request have become a durable copy. If not, a fetch can wait for disk space, or
    /// tell what is wrong.
    async fn store_content(&self, from: NodeId, copy: &BlobCopy, content: Vec<u8>) -> bool {
        if content.len() as u64 != copy.size {
            return false;
        }
        self.fetches.count_received(self.fetches.connect().locality(from), copy.size).await;
        self.blobs.write_small(copy, content.into()).await.is_ok()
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
