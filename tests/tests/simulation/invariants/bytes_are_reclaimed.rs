//! I17: after the faults, blobs without links and files without a record are deleted within two runs of the collection
//! after their lease or staging time has ended.

use cluster::StateReader;
use cluster_core::state;

use crate::simulation::world::SimulatedCluster;

/// Returns a blob or file that should have been deleted.
pub(crate) fn unreclaimed(world: &SimulatedCluster, reader: &StateReader) -> Option<String> {
    let page = state::blob::blobs(reader, None, usize::MAX).ok()?;
    let unused = page.items.iter().find(|(_, record)| record.links == 0);
    if let Some((digest, record)) = unused {
        return Some(format!("the unused blob {digest}, {record:?}"));
    }
    let nodes = world.nodes();
    let files = nodes.iter().flat_map(|(id, node)| node.blobs.files.keys().map(move |file| (id, file)));
    for (id, (digest, generation)) in files {
        let record = page.items.iter().find(|(known, _)| known == digest);
        if record.is_none_or(|(_, record)| record.generation != *generation) {
            return Some(format!("a file of {digest} at node {id}"));
        }
    }
    None
}
