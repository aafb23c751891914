//! Blobs on the disks of the nodes: where they are, their collection, repair, scrub and eviction, and their traffic.

pub mod bandwidth;
mod bucket_copy;
pub(crate) mod collection;
pub mod damaged;
pub mod dropped_files;
pub mod eviction;
pub(crate) mod freed_space;
pub mod holders;
pub mod janitor;
pub mod link;
pub mod repair;
pub mod scrub;
pub mod scrub_status;
pub mod trash;
pub mod uploads;
