//! Errors of the metadata files.

use std::path::PathBuf;

/// Why the metadata on this node's disk cannot be used. Fatal for the node, except for errors of snapshot files.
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
