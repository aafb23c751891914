//! Replicated metadata at run time: the Raft group, its storage on this disk, and the [`Metadata`] handle.
//!
//! This crate turns commands into log entries and entries into state, and decides when a read is current. The crate
//! `cluster-core` defines what a command does. Only `storage` names the storage engine. Only `raft`, `storage` and the
//! parts of `metadata` that drive Raft name openraft.

pub mod documents;
mod environment;
pub mod metadata;
mod raft;
mod storage;

#[cfg(feature = "simulation")]
pub use environment::simulation;
pub use metadata::{
    Members, MembershipError, Metadata, MetadataConfig, OpenError, PeerStatus, ProposeError, ReadError,
    ReplicationProgress, Role, Start, StateChanges, Status, Unavailable,
};
pub use raft::FetchEntriesError;
pub use raft::transport::{MAX_MESSAGE_BYTES, Member, NoPeers, Service, Transport, TransportError};
pub use storage::{
    BootstrapConfig, DirectoryError, Diverged, DroppedBlob, OfflineState, Position, StateReader,
    StorageError, bootstrap, position, release_ballast,
};
