//! I16: a node does not delete a copy while the blob's record names this node and generation.

use cluster_core::state;
use proto::digest::Digest;
use proto::upload::UploadId;

use crate::simulation::world::{SimulatedCluster, node_id};

/// Called after a file was deleted.
pub(crate) fn check(world: &SimulatedCluster, node: u64, (digest, generation): (Digest, UploadId)) {
    for up in world.up() {
        // A node that is behind may still have the old record.
        let Some(metadata) = world.metadata(up) else { continue };
        let (Ok(reader), applied) = (metadata.read_local(), metadata.status().applied_index) else {
            continue;
        };
        if applied < *world.reached.lock() {
            continue;
        }
        let Ok(Some(record)) = state::blob::blob(&reader, &digest) else { continue };
        if record.generation == generation && record.copies.is_on(node_id(node)) {
            world.violated("I16", format!("node {node} removed {digest}, for which it is named"));
        }
    }
}
