//! I22: a generation of a blob is dropped at most once, even if several nodes propose it.

use proto::digest::Digest;
use proto::upload::UploadId;

use crate::simulation::world::SimulatedCluster;

/// Called after each response `Dropped`.
pub(crate) fn dropped(world: &SimulatedCluster, copy: (Digest, UploadId)) {
    if !world.dropped.lock().insert(copy) {
        world.violated("I22", format!("{} was dropped twice", copy.0));
    }
}
