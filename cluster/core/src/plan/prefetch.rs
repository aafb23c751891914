//! Decides which nodes keep the images of a prefetch rule. Each node evaluates the rules for itself, so the
//! nodes need no coordination.

use proto::digest::{Algorithm, Digest};
use proto::identity::NodeId;
use proto::prefetch::{ImageSelector, NodeSelector, Prefetch};

use crate::record::{NodeKind, NodeRecord};

/// Returns whether the rule applies to `node`.
pub fn applies_to(images: &ImageSelector, rule: &Prefetch, node: NodeId, record: &NodeRecord) -> bool {
    let NodeSelector { regions, zones, labels, nodes, edges, percent } = &rule.nodes;
    let allows = |names: &[String], name: &str| names.is_empty() || names.iter().any(|other| other == name);
    allows(regions, record.region.as_str())
        && allows(zones, record.zone.as_str())
        && (labels.is_empty() || labels.iter().any(|label| record.labels.contains(label)))
        && allows(nodes, &node.to_string())
        && (!edges || record.kind == NodeKind::Edge)
        && percentile(images, node) < *percent
}

/// Like [`applies_to`], but false for a limited edge that may have none of the images.
pub fn reaches(images: &ImageSelector, rule: &Prefetch, node: NodeId, record: &NodeRecord) -> bool {
    applies_to(images, rule, node, record)
        && (record.repositories.is_empty() || record.repositories.iter().any(|own| images.overlaps(own)))
}

/// Returns a number from 0 to 99, evenly distributed over the nodes. It depends on the images, too: otherwise all rules
/// with a small percentage would select the same nodes.
fn percentile(images: &ImageSelector, node: NodeId) -> u8 {
    let hash = Digest::of(Algorithm::Sha256, format!("{images} {node}").as_bytes());
    let number = hash.hash().iter().take(8).fold(0u64, |number, byte| number << 8 | u64::from(*byte));
    u8::try_from(number % 100).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proto::identity::PeerKey;

    use super::*;
    use crate::format_level::SupportedLevels;
    use crate::record::NodeState;

    /// Creates a node in one of two regions and ten zones. Every fourth node is an edge.
    fn record(id: u64) -> NodeRecord {
        NodeRecord {
            public_key: PeerKey::new([1; 32]),
            addresses: Vec::new(),
            region: if id.is_multiple_of(2) { "even" } else { "odd" }.parse().unwrap(),
            zone: format!("z{}", id % 10).parse().unwrap(),
            capacity_bytes: 0,
            assigned_bytes: 0,
            kind: if id.is_multiple_of(4) { NodeKind::Edge } else { NodeKind::Full },
            state: NodeState::Active,
            incarnation: 1,
            disk_incarnation: 1,
            pin: None,
            joined_ms: 0,
            release: String::new(),
            levels: SupportedLevels::THIS_RELEASE,
            labels: id.is_multiple_of(10).then(|| "pilot".parse().unwrap()).into_iter().collect(),
            repositories: Vec::new(),
            name: None,
            withholds_admin_passwords: false,
            tls_names: Default::default(),
        }
    }

    fn selected_nodes(images: &ImageSelector, nodes: NodeSelector) -> BTreeSet<u64> {
        let rule = Prefetch { nodes, ..Prefetch::default() };
        let is_selected = |id: &u64| applies_to(images, &rule, NodeId::new(*id).unwrap(), &record(*id));
        (1..=1000).filter(is_selected).collect()
    }

    #[test]
    fn a_rule_reaches_a_limited_edge_only_if_that_may_have_some_of_its_images() {
        let images: ImageSelector = "123456789012/home/team/*:v*".parse().unwrap();
        for (limit, expected) in [("home/*/app", true), ("home/other/*", false), ("away/team/*", false)] {
            let edge = NodeRecord {
                repositories: vec![format!("123456789012/{limit}").parse().unwrap()],
                ..record(4)
            };
            assert_eq!(
                reaches(&images, &Prefetch::default(), NodeId::new(4).unwrap(), &edge),
                expected,
                "{limit}"
            );
        }
    }

    #[test]
    fn a_node_must_match_all_selectors_and_a_larger_percentage_includes_a_smaller_one() {
        let images: ImageSelector = "123456789012/home/app:v*".parse().unwrap();
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert_eq!(selected_nodes(&images, NodeSelector::default()).len(), 1000);
        let even = NodeSelector { regions: names(&["even"]), ..NodeSelector::default() };
        assert_eq!(selected_nodes(&images, even.clone()).len(), 500);
        let zones = NodeSelector { zones: names(&["z2", "z4", "z3"]), ..even.clone() };
        assert_eq!(selected_nodes(&images, zones).len(), 200);
        assert_eq!(selected_nodes(&images, NodeSelector { edges: true, ..even.clone() }).len(), 250);
        let pilot = NodeSelector { labels: vec!["pilot".parse().unwrap()], ..even.clone() };
        assert_eq!(selected_nodes(&images, pilot).len(), 100, "the nodes whose id ends with 0");
        let one = NodeId::new(6).unwrap().to_string();
        assert_eq!(selected_nodes(&images, NodeSelector { nodes: vec![one], ..even }), BTreeSet::from([6]));
        let shares = [10, 30, 100]
            .map(|percent| selected_nodes(&images, NodeSelector { percent, ..NodeSelector::default() }));
        assert!(shares[0].is_subset(&shares[1]) && shares[1].is_subset(&shares[2]));
        assert!((50..150).contains(&shares[0].len()) && (240..360).contains(&shares[1].len()));
        let others: ImageSelector = "123456789012/home/app:w*".parse().unwrap();
        assert_ne!(
            selected_nodes(&others, NodeSelector { percent: 10, ..NodeSelector::default() }),
            shares[0]
        );
    }
}
