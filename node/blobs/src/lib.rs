//! Stores blobs on this node's disk: resumable uploads, copies received from other nodes, and finished copies.
//!
//! Every byte of a finished copy is checked before it is served, and damaged copies are quarantined. The only unchecked
//! bytes that leave this crate are those of an open upload, through [`Tail`]. The module `path` shows the directory
//! layout. The caller holds the lock on the data directory.
//!
//! This crate does not know which blobs a repository links to or who may read them, so it deletes only what its caller
//! names. It never uses the network.
//!
//! Terms: a *copy* is one file of a digest. Its *generation* is the id of the upload that the file came from. A copy is
//! *staged* until the blob's record in the cluster metadata names it.

mod checksums;
mod clock;
mod copy_files;
mod damage;
mod disk;
mod error;
mod file;
mod incoming;
mod metrics;
mod path;
mod pieces;
mod quarantine;
mod reader;
mod received_copies;
mod root;
mod scrub;
mod store;
mod upload;
mod verification_cache;
mod volume;

pub use copy_files::StoredFile;
pub use error::BlobError;
pub use incoming::{IncomingCopy, SpeculativeCopy};
pub use metrics::{Counter, Metrics};
pub use path::Shard;
pub use pieces::{PieceHasher, PieceList};
pub use proto::blob::{BlobCopy, LEAF_SIZE};
pub use reader::Reader;
pub use scrub::Scrub;
pub use store::{BlobStore, Settings};
pub use upload::{ClosedUpload, OpenUpload, Tail, Upload, UploadOwner};
pub use verification_cache::VERIFY_BLOCK_SIZE;
pub use volume::VolumeSpace;

#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod incoming_test;
#[cfg(test)]
mod reader_test;
#[cfg(test)]
mod store_test;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod upload_race_test;
#[cfg(test)]
mod upload_restart_test;
#[cfg(test)]
mod upload_test;
