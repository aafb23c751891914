//! Compares the decisions of this crate with models, and with those of the first release.

mod collection_model;
mod fetch_model;
mod first_release;
mod lifecycle_property;
mod policy_property;

use cluster_core::command::Command;
use cluster_core::command::node::{AddNode, Admission, NodeCommand, NodeInfo};
use cluster_core::format_level::SupportedLevels;
use proto::identity::{NodeId, PeerKey};

/// Adds the node 1. A state without a node has the level of the first release.
#[expect(clippy::unwrap_used, reason = "a test that cannot go on must fail")]
fn add_node() -> Command {
    let (zone, levels) = ("a".parse().unwrap(), SupportedLevels::THIS_RELEASE);
    Command::Node(Box::new(NodeCommand::Add(AddNode {
        node: NodeId::new(1).unwrap(),
        public_key: PeerKey::new([1; 32]),
        region: "home".parse().unwrap(),
        info: NodeInfo { addresses: Vec::new(), zone, capacity_bytes: 1, release: String::new(), levels },
        incarnation: 1,
        admission: Admission::FirstNode,
    })))
}
