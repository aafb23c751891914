//! I1: there is one leader per term (election safety of Raft). In openraft, a term is a number together with a node
//! id (`LeaderId`). A node with a higher id may therefore win another election with the same number, but a node with a
//! lower id may not. An exception looks the same: the node with the lower id has won first, but notices it later. It
//! then was in this term before the other node led.

use std::collections::{BTreeMap, BTreeSet};

use cluster::Role;

use super::NodeSnapshot;
use crate::simulation::world::SimulatedCluster;

/// Terms by their number.
#[derive(Default)]
pub(crate) struct OneLeaderPerTerm {
    terms: BTreeMap<u64, Term>,
    /// Last known term of each node.
    of_nodes: BTreeMap<u64, u64>,
}

#[derive(Default)]
struct Term {
    leaders: Vec<u64>,
    /// Nodes that were in this term when its first leader was seen.
    was_in_it: BTreeSet<u64>,
}

impl OneLeaderPerTerm {
    pub(crate) fn check(&mut self, world: &SimulatedCluster, seen: &NodeSnapshot) {
        let (node, number) = (seen.node, seen.status.term);
        self.of_nodes.insert(node, number);
        if seen.status.role != Role::Leader {
            return;
        }
        let in_it = self.of_nodes.iter().filter(|(_, term)| **term == number).map(|(node, _)| *node);
        let first = || Term { leaders: Vec::new(), was_in_it: in_it.collect() };
        let term = self.terms.entry(number).or_insert_with(first);
        if term.leaders.contains(&node) {
            return;
        }
        if term.leaders.iter().any(|before| *before > node) && !term.was_in_it.contains(&node) {
            world.violated("I1", format!("{node} leads term {number} after {:?}", term.leaders));
        }
        term.leaders.push(node);
        world.count("terms with a leader", 1);
    }
}
