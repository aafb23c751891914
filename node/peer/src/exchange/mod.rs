//! Transfers blobs between nodes: selects holders for each part of a blob, and implements both sides of the protocol.
//!
//! A blob is divided into leaves of 256 KiB, each with a hash. A holder is a node that has some or all of them.
//! `session` decides which leaves to request from which holder, without IO or a clock. `driver` executes these
//! decisions on streams. `serve` responds to other nodes. The node connects the module to the network ([`Connect`]) and
//! to its blob store ([`Sink`], [`BlobProvider`]). The module never opens a file, does not decide who may read a blob,
//! and keeps only bytes that the sink has checked.
//!
//! Goals:
//! - Every node that has a leaf serves it.
//! - The first holder sends each leaf about once, and each leaf is transferred to another region about once.
//! - Over a slow link, a node first asks for a delta from a blob that it has ([`DeltaPlan`]).
//! - A slow, silent or malicious holder costs two seconds, and the extra time of its link, if another one is fast.
//!   Otherwise it is kept as long as bytes arrive. One that computes a delta is given longer.
//! - Memory use is limited for a blob of any size.
//!
//! Non-goals: fair credit between the nodes of one cluster, finding holders, and keeping secret from members which
//! node has which blob.

mod bandwidth_limits;
mod codec;
mod delta;
mod driver;
mod link_speed;
mod piece_layout;
mod quarantine;
mod random;
mod rate;
mod serve;
mod session;

pub use bandwidth_limits::{BandwidthLimits, CrossRegionPolicy, Rates};
pub use codec::{CodecError, DeltaRequest, HolderStatus, MAX_BLOB_SIZE, MAX_REQUEST_LEAVES, SMALL_BLOB_SIZE};
pub use delta::{DeltaFailure, DeltaOffer, DeltaPlan, DeltaSegment, Rebuilder, UnreadSegment};
pub use driver::{
    Connect, Feed, Fetch, FetchError, FetchProgress, Fetches, GiveUp, Origin, PieceCheck, Producer, Reader,
    Sink, SinkError,
};
pub use piece_layout::{LEAF_SIZE, LeafSet, MAX_PIECE_SIZE, PieceLayout};
pub use serve::{BlobProvider, BlobServer, MIN_RATE, ServeLimits, ServedBlob};
pub use session::{DropReason, ExpectedContent, FetchFailure, HolderCandidate, PeerLocality, meeting_points};

#[cfg(test)]
mod delta_test;
#[cfg(test)]
mod driver_test;
#[cfg(test)]
mod links_test;
#[cfg(test)]
mod serve_test;
#[cfg(test)]
mod testing_test;
