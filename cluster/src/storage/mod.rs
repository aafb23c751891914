//! The files of the metadata on this node: the Raft log with the vote, and the replicated state.
//!
//! ```text
//! FORMAT       "shoal-metadata 2"; a directory with another text is refused
//! log/         the Raft log and vote; synced before the node acts on a write
//! state.db     the replicated state; after a crash it may lack the last entries, which are applied again
//! snapshot/    snapshots that are being sent or received; emptied at the start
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
mod directory;
mod disk_space;
pub(crate) mod encoding;
mod engine;
mod file;
mod filtered_snapshot;
mod kept_totals;
mod log;
mod offline;
mod position;
mod read_cache;
mod release;
mod snapshot;
mod snapshot_transfer;
mod state;
mod state_machine;
#[cfg(test)]
mod suite_test;

use std::path::PathBuf;

use cluster_core::command::Response;
use openraft::BasicNode;

use crate::environment;

pub use self::apply_notifier::DroppedBlob;
pub(crate) use self::awaited_commands::{AwaitedGuard, CommandOutcome};
pub(crate) use self::directory::Directory;
pub use self::directory::DirectoryError;
pub use self::disk_space::release_ballast;
pub(crate) use self::encoding::{EncodedBatch, Storable};
pub use self::engine::Reader as StateReader;
pub(crate) use self::log::LogStore;
pub use self::offline::{BootstrapConfig, OfflineState, bootstrap};
pub use self::position::{Position, position};
pub(crate) use self::release::ReleaseSupport;
pub(crate) use self::snapshot::{SnapshotFile, StateSnapshot};
pub(crate) use self::snapshot_transfer::OutgoingSnapshot;
pub(crate) use self::state::StateStore;

openraft::declare_raft_types!(
    /// openraft types of the group. The id of a member is the number of its `NodeId`.
    pub(crate) TypeConfig:
        D = EncodedBatch,
        R = Vec<Response>,
        NodeId = u64,
        Node = BasicNode,
        SnapshotData = StateSnapshot,
);

/// Why the metadata on this node's disk cannot be used. Always fatal for the node.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The disk is broken, or the file is damaged.
    #[error("the metadata file {} failed: check the disk; if the file is damaged, have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    Engine {
        path: PathBuf,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("the metadata file {} is empty: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    Empty { path: PathBuf },
    /// redb panics on some damaged files.
    #[error("the metadata file {} is damaged: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    EnginePanicked { path: PathBuf },
    /// The checksum or the encoding of a value is wrong.
    #[error("the metadata file {} is damaged at key {}: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display(), .key.escape_ascii())]
    Damaged { path: PathBuf, key: Vec<u8> },
    /// Another release wrote the value.
    #[error("the metadata file {} has a value of version {version} at key {}: run the release that wrote it", .path.display(), .key.escape_ascii())]
    UnknownVersion { path: PathBuf, key: Vec<u8>, version: u8 },
    #[error("the metadata file {} is missing: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    Missing { path: PathBuf },
    /// A record of the log is damaged.
    #[error("the metadata file {} is damaged at byte {offset}: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    DamagedAt { path: PathBuf, offset: u64 },
    #[error("the log in {} lacks entries before {index}: have this node join anew with an empty --data-dir, or restore the whole cluster from a backup", .path.display())]
    Incomplete { path: PathBuf, index: u64 },
    #[error("the log in {} cannot be written because an earlier write or sync failed: check the disk and restart this node", .path.display())]
    Broken { path: PathBuf },
    #[error("cannot read or write the snapshot file {}: check the disk", .path.display())]
    Snapshot {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The content for a new metadata directory is unusable.
    #[error("the state cannot be used, and nothing was replaced: {source}")]
    Unusable { source: Box<dyn std::error::Error + Send + Sync> },
    /// A snapshot from another node is incomplete, damaged or of an unknown version.
    #[error("the snapshot is damaged or of an unknown version, nothing was replaced")]
    SnapshotDamaged,
}

/// Runs `work` on a thread that may block. A panic counts as one of the storage engine; `path` is its file.
async fn blocking<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    let result = environment::blocking(work).await;
    result.unwrap_or_else(|_| Err(StorageError::EnginePanicked { path }))
}
