//! I8: refused requests have no effect.

use cluster::StateReader;
use cluster_core::state;

use crate::simulation::client::{SharedHistory, repository};
use crate::simulation::world::SimulatedCluster;

pub(crate) fn check(world: &SimulatedCluster, known: &SharedHistory, reader: &StateReader) {
    for (repo, digest) in &known.lock().refused {
        if !matches!(state::manifest::manifest(reader, &repository(*repo), digest), Ok(None)) {
            world.violated("I8", format!("the refused manifest {digest} is there"));
        }
    }
}
