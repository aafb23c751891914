//! Decides what a full node does at its start if the cluster's level is below [`FLOOR`].
//!
//! Such a node takes part in Raft, so that it learns the present level, but serves nobody and runs no job.

use std::collections::BTreeMap;

use proto::identity::NodeId;

use crate::format_level::{FLOOR, NEWEST};

/// The cluster, as a starting node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FloorFacts {
    /// Level that the cluster would have without this node. `None`: there is no other node.
    pub level_of_others: Option<u32>,
    /// Whether a leader has confirmed this node's state.
    pub is_current: bool,
    /// The answer of each other full node.
    pub answers: BTreeMap<NodeId, Answer>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Silent,
    /// Its release names no level, and cannot raise the floor.
    Older,
    /// The newest level of its release.
    Supports(u32),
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
    let nodes_with = |answer: Answer| -> Vec<NodeId> {
        facts.answers.iter().filter(|(_, found)| **found == answer).map(|(node, _)| *node).collect()
    };
    let (silent, older) = (nodes_with(Answer::Silent), nodes_with(Answer::Older));
    if !facts.is_current {
        // The others may have been updated while this node was stopped.
        FloorStep::Wait(silent)
    } else if facts.level_of_others.is_none_or(|level| level >= FLOOR) {
        FloorStep::RecordRelease
    } else if !older.is_empty() {
        FloorStep::Exit(older)
    } else if !silent.is_empty() {
        FloorStep::Wait(silent)
    } else {
        let level = |answer: &Answer| if let Answer::Supports(level) = answer { *level } else { NEWEST };
        FloorStep::Raise(facts.answers.values().map(level).fold(NEWEST, u32::min))
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Older, Silent, Supports};
    use super::FloorStep::{Exit, Raise, RecordRelease, Wait};
    use super::*;

    #[test]
    fn the_floor_rises_only_when_every_full_node_is_known_to_support_it() {
        let [second, third] = [2, 3].map(|node| NodeId::new(node).unwrap());
        let new = Supports(NEWEST);
        for (level_of_others, is_current, answers, step) in [
            (None, true, vec![], RecordRelease),
            (Some(FLOOR), true, vec![Older, Silent], RecordRelease),
            (Some(14), true, vec![Silent, Older], Exit(vec![third])),
            (Some(14), false, vec![Silent, Older], Wait(vec![second])),
            (Some(14), true, vec![Silent, new], Wait(vec![second])),
            (Some(14), false, vec![new, new], Wait(vec![])),
            (Some(14), true, vec![new, Supports(NEWEST + 1)], Raise(NEWEST)),
            // Only edges are left.
            (Some(14), true, vec![], Raise(NEWEST)),
        ] {
            let answers = [second, third].into_iter().zip(answers).collect();
            let facts = FloorFacts { level_of_others, is_current, answers };
            assert_eq!(next_step(&facts), step, "{facts:?}");
        }
    }
}
