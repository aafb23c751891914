//! The files of the metadata on this node: the Raft log with the vote, and the replicated state.
//!
//! ```text
//! FORMAT       "shoal-metadata 2"; a directory with another text is refused
//! log/         the Raft log and vote; synced before the node acts on a write
//! state.db     the replicated state; after a crash it may lack the last entries, which are applied again
//! snapshot/    snapshots that are being sent or received; emptied at the start
//! DIVERGED     says how the state differs from that of the cluster; no node starts with this file
//! ballast      takes up space that the node needs when other programs fill the disk
//! ```
//!
//! Log and state are separate because their writes differ: the log has small synchronous writes, one after the other,
//! and the state has large delayed ones anywhere in its file. Log entries are purged only once the state with their
//! effects is on disk. Only [`engine`] names the storage engine.
//!
//! Every error in this module is fatal for the node, except those of snapshot files. After a failed write or sync
//! nothing is retried, and unreadable data never counts as missing. A write that finds the disk full has not failed: it
//! waits for space (see [`disk_space`]).

mod apply;
mod apply_notifier;
mod awaited_commands;
mod blocking;
mod checkpoint;
mod directory;
mod disk_space;
mod divergence;
pub(crate) mod encoding;
mod engine;
mod error;
mod file;
mod filtered_snapshot;
mod kept_totals;
mod log;
mod offline;
mod panic_flag;
mod position;
mod raft_types;
mod release;
mod snapshot;
mod snapshot_transfer;
mod state;
mod state_machine;
#[cfg(test)]
mod suite_test;
mod type_config;

pub use self::apply_notifier::DroppedBlob;
pub(crate) use self::awaited_commands::{AwaitedGuard, CommandOutcome};
pub(crate) use self::checkpoint::CheckpointHash;
pub(crate) use self::directory::Directory;
pub use self::directory::DirectoryError;
pub use self::disk_space::release_ballast;
pub use self::divergence::Diverged;
pub(crate) use self::encoding::{EncodedBatch, Storable};
pub use self::engine::Reader as StateReader;
pub use self::error::StorageError;
pub(crate) use self::log::LogStore;
pub use self::offline::{BootstrapConfig, OfflineState, bootstrap};
pub use self::position::{Position, position};
pub(crate) use self::raft_types::{LogId, Membership, SnapshotHeader, SnapshotMeta, StoredMembership, Vote};
pub(crate) use self::release::ReleaseSupport;
pub(crate) use self::snapshot::{SnapshotFile, StateSnapshot};
pub(crate) use self::snapshot_transfer::OutgoingSnapshot;
pub(crate) use self::state::StateStore;
pub(crate) use self::type_config::{Entry, RaftRuntime, Snapshot, TypeConfig};
