//! Chooses other nodes for uploads that do not fit on this node's disk.

use cluster_core::plan::placement;
use cluster_core::state;
use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;

use crate::Store;

/// Maximum number of nodes that are asked to take an upload.
const MAX_NODES: usize = 8;

/// Returns other nodes that may take an upload. The order is random, so that the uploads are spread. Empty on an
/// edge, which takes uploads only while it cannot reach the others.
pub fn upload_nodes(store: &Store) -> Vec<NodeId> {
    let homes = || state::node::home_candidates(&store.metadata.read_local().ok()?).ok();
    let Some(homes) = homes().filter(|_| store.edge.is_none()) else { return Vec::new() };
    let random = getrandom::u64().unwrap_or_default();
    let name = Digest::of(Algorithm::Sha256, &random.to_ne_bytes());
    let mut nodes = placement::homes(&name, &placement::candidates(&homes), MAX_NODES + 1);
    let this = store.copies.address_book.this_node();
    nodes.retain(|node| *node != this);
    nodes.truncate(MAX_NODES);
    nodes
}
