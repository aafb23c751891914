//! Chooses the nodes that are asked for a copy of a pushed blob, until the blob is safe.
//!
//! If a node makes no progress, another is asked as well (a hedged request), but only one whose copy could replace it.

use proto::identity::NodeId;

use super::placement::Candidate;
use crate::durability::{COPIES_AT_PUSH, CopyCount, Required};
use crate::record::LayoutRecord;

/// Ordered by the chance of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Failed,
    NotAsked,
    Slow,
    Asked,
    Stored,
}

#[derive(Debug)]
pub struct CopyRequests {
    goal: Required,
    nodes: Vec<(Candidate, Progress)>,
}

impl CopyRequests {
    /// `own`: the node that has the upload, if its copy counts. `others` are in order of preference.
    pub fn new(layout: &LayoutRecord, own: Option<Candidate>, others: Vec<Candidate>) -> Self {
        let own = own.into_iter().map(|node| (node, Progress::Stored));
        let nodes = own.chain(others.into_iter().map(|node| (node, Progress::NotAsked))).collect();
        Self { goal: goal(layout), nodes }
    }

    /// Follows a change of the layout: operators drain a zone that is too slow.
    pub fn set_layout(&mut self, layout: &LayoutRecord) {
        self.goal = goal(layout);
    }

    pub fn is_done(&self) -> bool {
        self.count(Progress::Stored, None).meets(self.goal)
    }

    /// Returns a node to ask now. `None`: the open requests are enough, or no other node would help.
    pub fn next_node(&mut self) -> Option<NodeId> {
        let expected = self.count(Progress::Asked, None);
        if expected.meets(self.goal) {
            return None;
        }
        let adds_zone = |least, node| self.count(least, Some(node)).zones > self.count(least, None).zones;
        let unasked = self.nodes.iter().filter(|(_, progress)| *progress == Progress::NotAsked);
        let next = unasked
            .map(|(node, _)| node)
            .filter(|node| expected.zones >= self.goal.zones || adds_zone(Progress::Asked, node))
            // Other nodes in the zone of a slow one are often slow too.
            .min_by_key(|node| !adds_zone(Progress::Slow, node))?
            .node;
        self.set(next, Progress::Asked);
        Some(next)
    }

    pub fn stored(&mut self, node: NodeId) {
        self.set(node, Progress::Stored);
    }

    pub fn failed(&mut self, node: NodeId) {
        self.set(node, Progress::Failed);
    }

    /// Stops relying on the open request to `node`. Its copy still counts if it arrives.
    pub fn stalled(&mut self, node: NodeId) {
        if self.nodes.iter().any(|(other, progress)| other.node == node && *progress == Progress::Asked) {
            self.set(node, Progress::Slow);
        }
    }

    /// Notes a request that [`Self::next_node`] has not chosen.
    pub fn asked(&mut self, node: NodeId) {
        self.set(node, Progress::Asked);
    }

    fn set(&mut self, node: NodeId, new: Progress) {
        if let Some((_, progress)) = self.nodes.iter_mut().find(|(candidate, _)| candidate.node == node) {
            *progress = new;
        }
    }

    /// Counts the nodes with at least this progress, and `extra`.
    fn count(&self, least: Progress, extra: Option<&Candidate>) -> CopyCount {
        let nodes = self.nodes.iter().filter(|(_, progress)| *progress >= least).map(|(node, _)| node);
        CopyCount::of(nodes.chain(extra).map(|node| (&node.region, &node.zone)))
    }
}

/// With a single home, one copy is enough for the commit. A node of another region still asks that home.
fn goal(layout: &LayoutRecord) -> Required {
    Required { copies: COPIES_AT_PUSH, ..Required::at_push(layout) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    /// Returns nodes 1, 2, … for places such as `eu/a`.
    fn candidates(places: &[&str]) -> Vec<Candidate> {
        let candidate = |(id, place): (u64, &&str)| {
            let (region, zone) = place.split_once('/').unwrap();
            Candidate {
                node: node(id),
                region: region.parse().unwrap(),
                zone: zone.parse().unwrap(),
                weight: 1,
            }
        };
        (1..).zip(places).map(candidate).collect()
    }

    fn layout(homes: &[&str]) -> LayoutRecord {
        let zones = BTreeSet::from_iter(homes).len() as u32;
        LayoutRecord { homes: homes.len() as u32, zones, ..LayoutRecord::default() }
    }

    fn push_to_first(homes: &[&str]) -> CopyRequests {
        let mut others = candidates(homes);
        CopyRequests::new(&layout(homes), Some(others.remove(0)), others)
    }

    fn ask(requests: &mut CopyRequests) -> Vec<u64> {
        std::iter::from_fn(|| requests.next_node()).map(NodeId::get).collect()
    }

    #[test]
    fn a_node_in_the_own_zone_does_not_replace_a_slow_second_zone() {
        for second_zone in ["eu/b", "us/a"] {
            let mut requests = push_to_first(&["eu/a", "eu/a", second_zone]);
            assert_eq!(ask(&mut requests), [3]);
            requests.stalled(node(3));
            assert!(ask(&mut requests).is_empty() && !requests.is_done());
            requests.stored(node(3));
            assert!(requests.is_done());
        }
    }

    #[test]
    fn a_slow_zone_is_replaced_once_it_is_drained() {
        let mut requests = push_to_first(&["eu/a", "eu/a", "eu/b"]);
        assert_eq!(ask(&mut requests), [3]);
        requests.stalled(node(3));
        requests.set_layout(&layout(&["eu/a", "eu/a"]));
        assert_eq!(ask(&mut requests), [2]);
        requests.stored(node(2));
        assert!(requests.is_done());
    }

    #[test]
    fn each_hedge_asks_one_more_node_and_prefers_a_new_zone() {
        let mut requests = push_to_first(&["eu/a", "eu/a", "eu/b", "eu/b", "eu/c"]);
        for expected in [3, 5, 4] {
            assert_eq!(ask(&mut requests), [expected]);
            requests.stalled(node(expected));
        }
    }

    #[test]
    fn nodes_that_were_asked_at_once_are_replaced_only_if_all_stall() {
        let mut requests = push_to_first(&["eu/a", "eu/b", "eu/c", "eu/d"]);
        [2, 3].into_iter().for_each(|id| requests.asked(node(id)));
        requests.stalled(node(2));
        assert!(ask(&mut requests).is_empty());
        requests.stalled(node(3));
        assert_eq!(ask(&mut requests), [4]);
    }

    #[test]
    fn a_node_of_another_region_asks_the_only_home() {
        let mut others = candidates(&["us/a", "eu/a"]);
        let mut requests = CopyRequests::new(&layout(&["eu/a"]), Some(others.remove(0)), others);
        assert_eq!(ask(&mut requests), [2]);
    }

    proptest! {
        #[test]
        fn the_blob_becomes_safe_exactly_if_the_working_nodes_allow_it(
            nodes in prop::collection::vec((prop::sample::select(&["eu/a", "eu/b", "us/a"]), any::<bool>()), 2..7),
            events in prop::collection::vec((any::<bool>(), any::<prop::sample::Index>()), 7),
        ) {
            let homes: Vec<&str> = nodes.iter().map(|(place, _)| *place).collect();
            let mut requests = match nodes[0].1 {
                true => push_to_first(&homes),
                false => CopyRequests::new(&layout(&homes), None, candidates(&homes)),
            };
            let mut open = Vec::new();
            for (is_slow, answering) in events {
                if is_slow {
                    open.iter().for_each(|id| requests.stalled(node(*id)));
                }
                open.extend(ask(&mut requests));
                if open.is_empty() {
                    break;
                }
                let id = open.remove(answering.index(open.len()));
                if nodes[id as usize - 1].1 { requests.stored(node(id)) } else { requests.failed(node(id)) }
            }
            let working = layout(&Vec::from_iter(nodes.iter().filter(|node| node.1).map(|node| node.0)));
            let is_possible = working.homes >= 2 && working.zones >= layout(&homes).zones.min(2);
            prop_assert_eq!(requests.is_done(), is_possible);
        }
    }
}
