//! Decides what a full node does at its start if the cluster's level is below [`RELEASED`].
//!
//! Such a node takes part in Raft, so that it learns the present level, but serves nobody and runs no job.

use std::collections::BTreeMap;

use proto::identity::NodeId;

use crate::format_level::{NEXT, RELEASED};

/// The cluster, as a starting node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FloorFacts {
    /// Level that the cluster would have without this node. `None`: there is no other node.
    pub level_of_others: Option<u32>,
    /// Whether a leader has confirmed this node's state.
    pub is_current: bool,
    /// The newest level that each other full node supports. `None`: it does not answer.
    pub answers: BTreeMap<NodeId, Option<u32>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FloorStep {
    /// Only this node's record holds the level back: update it.
    RecordRelease,
    /// All full nodes support this level: make it the floor.
    Raise(u32),
    /// These full nodes run an older release, and must go on without this one.
    Exit(Vec<NodeId>),
    /// Wait for these full nodes. None: wait for a leader.
    Wait(Vec<NodeId>),
}

pub fn next_step(facts: &FloorFacts) -> FloorStep {
    let nodes_with = |fits: fn(Option<u32>) -> bool| -> Vec<NodeId> {
        facts.answers.iter().filter(|(_, answer)| fits(**answer)).map(|(node, _)| *node).collect()
    };
    let silent = nodes_with(|answer| answer.is_none());
    let older = nodes_with(|answer| answer.is_some_and(|level| level < RELEASED));
    if !facts.is_current {
        // The others may have been updated while this node was stopped.
        FloorStep::Wait(silent)
    } else if facts.level_of_others.is_none_or(|level| level >= RELEASED) {
        FloorStep::RecordRelease
    } else if !older.is_empty() {
        FloorStep::Exit(older)
    } else if !silent.is_empty() {
        FloorStep::Wait(silent)
    } else {
        FloorStep::Raise(facts.answers.values().flatten().copied().fold(NEXT, u32::min))
    }
}

#[cfg(test)]
mod tests {
    use super::FloorStep::{Exit, Raise, RecordRelease, Wait};
    use super::*;

    #[test]
    fn the_floor_rises_only_when_every_full_node_is_known_to_support_it() {
        let [second, third] = [2, 3].map(|node| NodeId::new(node).unwrap());
        // Releases before level 20 answer with 0.
        let (silent, older, new) = (None, Some(0), Some(NEXT));
        for (level_of_others, is_current, answers, step) in [
            (None, true, vec![], RecordRelease),
            (Some(RELEASED), true, vec![Some(RELEASED), silent], RecordRelease),
            (Some(18), true, vec![silent, older], Exit(vec![third])),
            (Some(18), true, vec![new, Some(RELEASED - 1)], Exit(vec![third])),
            (Some(18), false, vec![silent, older], Wait(vec![second])),
            (Some(18), true, vec![silent, new], Wait(vec![second])),
            (Some(18), false, vec![new, new], Wait(vec![])),
            (Some(18), true, vec![new, Some(NEXT + 1)], Raise(NEXT)),
            (Some(18), true, vec![new, Some(RELEASED)], Raise(RELEASED)),
            // Only edges are left.
            (Some(18), true, vec![], Raise(NEXT)),
        ] {
            let answers = [second, third].into_iter().zip(answers).collect();
            let facts = FloorFacts { level_of_others, is_current, answers };
            assert_eq!(next_step(&facts), step, "{facts:?}");
        }
    }
}
