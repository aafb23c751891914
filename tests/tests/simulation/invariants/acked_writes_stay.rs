//! I7: at the end, every acknowledged manifest exists, unless a client has begun to delete it.

use cluster::StateReader;
use cluster_core::state;

use crate::simulation::client::{SharedHistory, repository};
use crate::simulation::world::SimulatedCluster;

pub(crate) fn check(world: &SimulatedCluster, known: &SharedHistory, reader: &StateReader) {
    for (repo, digest) in &known.lock().acked {
        let found = state::manifest::manifest_content(reader, &repository(*repo), digest);
        if !matches!(found, Ok(Some(_))) {
            world.violated("I7", format!("the acknowledged manifest {digest} is gone: {found:?}"));
        }
    }
}
