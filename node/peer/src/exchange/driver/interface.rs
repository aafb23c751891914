//! The parts of a fetch that the node implements: access to other nodes, and the storage of received leaves.

use std::io;

use bytes::Bytes;
use proto::blob::BlobCopy;
use proto::identity::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};

use super::error::SinkError;
use crate::exchange::delta::DeltaPlan;
use crate::exchange::piece_layout::LeafSet;
use crate::exchange::session::{DropReason, HolderCandidate, PeerLocality};
use crate::link::LinkState;

/// Access to the other nodes.
pub trait Connect: Send + Sync + 'static {
    /// A stream to a holder that serves the blob protocol.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Opens a stream. Must be cancel safe.
    fn open(&self, holder: NodeId) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Returns nodes that may have the blob: those in its record, those that requested it from this node
    /// ([`crate::exchange::BlobServer::recent_requesters`]), and the members among `named`. `named` comes from other
    /// holders and is not trusted. Called repeatedly during a fetch. Must be cancel safe.
    fn find_holders(
        &self,
        blob: &BlobCopy,
        named: Vec<NodeId>,
    ) -> impl Future<Output = Vec<HolderCandidate>> + Send;

    /// Returns how near `node` is.
    fn locality(&self, node: NodeId) -> PeerLocality;

    /// Returns the measurements of the link to `node`.
    fn link(&self, _node: NodeId) -> LinkState {
        LinkState::default()
    }

    /// Whether `node` is behind this node's uplink: a line that such holders share, and that may be slow.
    fn is_behind_uplink(&self, _node: NodeId) -> bool {
        false
    }

    /// Returns a node behind the uplink that is known to respond.
    fn uplink_node(&self) -> Option<NodeId> {
        None
    }

    /// Decides whether a fetch should try a delta. `is_resumed`: it has leaves already. Must be cancel safe.
    fn plan_delta(&self, blob: &BlobCopy, is_resumed: bool)
    -> impl Future<Output = Option<DeltaPlan>> + Send;

    /// Reports that the fetch stopped using a holder. [`DropReason::Wrong`] counts for the quarantine.
    fn holder_dropped(&self, blob: &BlobCopy, holder: NodeId, reason: DropReason);
}

/// Checks and stores received leaves.
pub trait Sink: Clone + Send + Sync + 'static {
    /// Whether the sink has the verified piece list, or needs none.
    fn has_list(&self) -> bool;

    /// Returns the leaves that are stored.
    fn leaves(&self) -> LeafSet;

    /// Stores the piece list if it belongs to this blob. Must be cancel safe.
    fn put_list(&self, list: Bytes) -> impl Future<Output = Result<PieceCheck, SinkError>> + Send;

    /// Checks a leaf, and stores it if it belongs to this blob. The check is needed even if the leaf is already stored,
    /// because `leaf` is also passed to readers. Must be cancel safe.
    fn put_leaf(&self, index: u64, leaf: Bytes)
    -> impl Future<Output = Result<PieceCheck, SinkError>> + Send;

    /// Reads a stored leaf and checks it.
    fn leaf(&self, index: u64) -> impl Future<Output = Result<Bytes, SinkError>> + Send;

    /// Makes the blob durable. Called when all leaves are stored.
    fn finish(&self) -> impl Future<Output = Result<(), SinkError>> + Send;
}

/// Result of checking received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PieceCheck {
    /// The bytes belong to this blob and were stored.
    Correct,
    /// The bytes do not belong to this blob. Nothing was stored.
    Wrong,
}
