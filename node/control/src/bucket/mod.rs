//! The bucket that is the home of blobs: its settings, the uploads of each node, and the jobs that save the metadata
//! there and delete what nothing needs. Reads are in `copies::bucket`.

pub(crate) mod backup;
pub mod changes;
pub mod check;
mod expiry;
mod guards;
mod job;
pub mod sample;
pub mod status;
pub(crate) mod sweep;
mod upload;
pub mod uploader;
pub mod watch;
