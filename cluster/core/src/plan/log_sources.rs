//! Orders the full nodes from which an edge fetches log entries, nearest first.

use proto::identity::{NodeId, Region, Zone};

use crate::record::{NodeKind, NodeRecord};

/// Returns the full nodes: those of the edge's own zone first, then those of its region. The order of equally near
/// nodes differs between edges, which spreads the load.
pub fn nearest_full_nodes(
    edge: NodeId,
    (region, zone): (&Region, &Zone),
    nodes: &[(NodeId, NodeRecord)],
) -> Vec<NodeId> {
    let distance = |(node, record): &&(NodeId, NodeRecord)| {
        let is_far = record.region != *region;
        (is_far, is_far || record.zone != *zone, node.get() ^ edge.get())
    };
    let mut full_nodes: Vec<_> = nodes.iter().filter(|(_, record)| record.kind == NodeKind::Full).collect();
    full_nodes.sort_by_key(distance);
    full_nodes.into_iter().map(|(node, _)| *node).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proto::identity::PeerKey;

    use super::*;
    use crate::format_level::SupportedLevels;
    use crate::record::NodeState;

    fn node(id: u64, kind: NodeKind, region: &str, zone: &str) -> (NodeId, NodeRecord) {
        let record = NodeRecord {
            public_key: PeerKey::new([1; 32]),
            addresses: Vec::new(),
            region: region.parse().unwrap(),
            zone: zone.parse().unwrap(),
            capacity_bytes: 0,
            assigned_bytes: 0,
            kind,
            state: NodeState::Active,
            incarnation: 1,
            disk_incarnation: 1,
            pin: None,
            joined_ms: 0,
            release: String::new(),
            levels: SupportedLevels::THIS_RELEASE,
            labels: BTreeSet::new(),
            repositories: Vec::new(),
            name: None,
            withholds_admin_passwords: false,
            tls_names: Default::default(),
        };
        (NodeId::new(id).unwrap(), record)
    }

    #[test]
    fn the_nearest_come_first_and_edges_spread_over_equal_ones() {
        let full = NodeKind::Full;
        let nodes = [
            node(1, full, "far", "a"),
            node(2, full, "near", "b"),
            node(3, full, "near", "a"),
            node(4, NodeKind::Edge, "near", "a"),
            node(5, full, "near", "b"),
        ];
        let (region, zone) = ("near".parse().unwrap(), "a".parse().unwrap());
        let order = |edge| {
            nearest_full_nodes(NodeId::new(edge).unwrap(), (&region, &zone), &nodes)
                .into_iter()
                .map(NodeId::get)
        };
        let orders: BTreeSet<Vec<u64>> = (10..20).map(|edge| order(edge).collect()).collect();
        assert_eq!(orders, BTreeSet::from([vec![3, 2, 5, 1], vec![3, 5, 2, 1]]));
    }
}
