//! Events and actions of the fetch state machine.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use proto::identity::NodeId;

use super::FetchRequestId;
use crate::exchange::codec::{HolderStatus, PieceRequest};

/// An event that is passed to the session.
#[derive(Clone, Debug)]
pub(in crate::exchange) enum FetchEvent {
    /// These nodes may have the blob: the result of [`FetchAction::FindHolders`], or newly reported nodes.
    HoldersFound(Vec<HolderCandidate>),
    /// The sink has stored the proven piece list.
    ListStored(FetchRequestId),
    /// All readers, by id. Each waits for the first of its leaves and needs the others in order.
    ReadersMoved(BTreeMap<u64, Range<u64>>),
    /// A holder sent a response header with its status.
    HeaderReceived(FetchRequestId, HolderStatus),
    /// The request waited for a slot that other requests of this node used. The holder was not silent.
    WaitedForSlot(FetchRequestId),
    /// Number of bytes received since the last such event.
    Progress(FetchRequestId, u64),
    /// All bytes of a leaf or piece list arrived and are being checked and stored. The holder is not responsible for
    /// that time.
    PieceReceived(FetchRequestId),
    /// The sink checked and stored this leaf.
    LeafStored(FetchRequestId, u64),
    RequestEnded(FetchRequestId, RequestOutcome),
    /// The sink checked and stored a leaf that was rebuilt from a delta.
    LeafRebuilt(u64),
    /// The sender of the delta is still at work.
    DeltaProgress,
    /// No more leaves will be rebuilt.
    DeltaEnded,
    /// Time passed.
    Tick,
}

/// Outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::exchange) enum RequestOutcome {
    /// All announced bytes arrived.
    Complete,
    /// The holder does not have the requested part.
    Missing,
    /// The holder is busy and has already sent these leaves to other nodes.
    AlreadySent,
    /// The holder is busy for this time.
    Busy(Duration),
    /// The connection failed.
    Broken,
    /// The holder sent bytes that do not belong to this blob, or an invalid frame.
    Wrong,
    /// The holder does not serve this request, now or later.
    Refused,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::exchange) enum FetchAction {
    Request {
        id: FetchRequestId,
        holder: NodeId,
        part: PieceRequest,
    },
    /// Cancel this request and close its stream, because its response is not needed any more.
    CancelRequest(FetchRequestId),
    /// Stop using this holder.
    DropHolder(NodeId, DropReason),
    /// Search for holders. Other holders named these nodes. The result is a [`FetchEvent::HoldersFound`].
    FindHolders(Vec<NodeId>),
    /// Ask for the expected delta; first this node, which has the whole blob and is nearer than the planned senders.
    StartDelta(Option<HolderCandidate>),
    /// The expected delta is not needed.
    DropDelta,
    /// All leaves are stored.
    Done,
    Failed(FetchFailure),
}

/// Distance to another node. The nearest holders are preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerLocality {
    /// The same zone.
    Zone,
    /// The same region, but another zone.
    Region,
    /// Another region.
    OtherRegion,
}

impl PeerLocality {
    /// All localities, the nearest first.
    pub const ALL: [Self; 3] = [Self::Zone, Self::Region, Self::OtherRegion];

    /// Name in settings, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Zone => "site",
            Self::Region => "region",
            Self::OtherRegion => "wide_area",
        }
    }
}

/// Expected content of a holder, before it reports its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedContent {
    /// The whole blob, according to its record.
    Complete,
    /// Unknown; the holder must be asked.
    Unknown,
    /// Nothing. The node only knows which other nodes of its region fetch the blob: see [`super::meeting_points`].
    Nothing,
}

/// A node that may have the blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HolderCandidate {
    pub node: NodeId,
    pub locality: PeerLocality,
    pub expected: ExpectedContent,
}

/// Why the session stopped using a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DropReason {
    /// The holder sent too little for too long.
    #[error("the holder made no progress")]
    Silent,
    /// The holder's connections failed repeatedly, or it lacked leaves that it had reported.
    #[error("the connection to the holder failed repeatedly")]
    Broken,
    /// The holder sent a piece list or leaf that does not belong to this blob.
    #[error("the holder sent a wrong piece")]
    Wrong,
    /// The holder does not serve this node, or uses another version of the protocol.
    #[error("the holder refused the request")]
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchFailure {
    #[error("no node that has the blob can be used")]
    NoHolder {
        /// Why the last holder was dropped; `None` if there was none.
        #[source]
        last: Option<DropReason>,
    },
    /// There are holders, but none sends the missing leaves.
    #[error("no node sent the missing parts of the blob")]
    Starved,
}
