//! I6: nodes with the same applied index have the same state.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use cluster::StateReader;
use cluster_core::view::View;

use super::NodeSnapshot;
use crate::simulation::world::SimulatedCluster;

#[derive(Default)]
pub(crate) struct EqualStates(BTreeMap<u64, [u8; 32]>);

impl EqualStates {
    pub(crate) fn check(&mut self, world: &SimulatedCluster, seen: &NodeSnapshot) {
        let known = self.0.entry(seen.applied.index).or_insert(seen.hash);
        if *known != seen.hash {
            world.violated("I6", format!("node {} differs at index {}", seen.node, seen.applied.index));
        }
        world.count("states compared", u64::from(seen.is_new));
    }
}

/// Hashes all keys and values. `None`: the state cannot be read.
pub(crate) fn hash(reader: &StateReader) -> Option<[u8; 32]> {
    let mut hasher = blake3::Hasher::new();
    let mut add = |key: &[u8], value: &[u8]| {
        hasher.update(&(key.len() as u64).to_le_bytes()).update(key);
        hasher.update(&(value.len() as u64).to_le_bytes()).update(value);
        ControlFlow::Continue(())
    };
    reader.scan(b"\0", b"\xff", &mut add).ok()?;
    Some(*hasher.finalize().as_bytes())
}
