//! Remembers since when each problem exists, and which ones have begun or ended.

use std::collections::BTreeMap;

use super::problem::{Problem, ProblemKind};

/// Problems at the last observation, by kind and subject.
#[derive(Debug, Default)]
pub struct ProblemHistory {
    known: BTreeMap<(ProblemKind, Option<String>), Problem>,
}

/// Difference between two observations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProblemChanges {
    pub begun: Vec<Problem>,
    pub ended: Vec<Problem>,
}

impl ProblemHistory {
    /// Sets each missing `since_ms` to the start of the same problem in the history, if there is one.
    pub fn fill_since_ms(&self, problems: &mut [Problem]) {
        for problem in problems {
            let known = self.known.get(&(problem.kind, problem.subject.clone()));
            problem.since_ms = problem.since_ms.or_else(|| known?.since_ms);
        }
    }

    /// Replaces the known problems by those that exist at `now_ms`.
    pub fn update(&mut self, mut problems: Vec<Problem>, now_ms: u64) -> ProblemChanges {
        self.fill_since_ms(&mut problems);
        let mut changes = ProblemChanges::default();
        let mut before = std::mem::take(&mut self.known);
        for mut problem in problems {
            // The cluster's time may have been set back since.
            problem.since_ms = Some(problem.since_ms.map_or(now_ms, |since_ms| since_ms.min(now_ms)));
            let id = (problem.kind, problem.subject.clone());
            if before.remove(&id).is_none() {
                changes.begun.push(problem.clone());
            }
            self.known.insert(id, problem);
        }
        changes.ended = before.into_values().collect();
        changes
    }

    /// Returns the number of known problems of a kind.
    pub fn count(&self, kind: ProblemKind) -> usize {
        self.known.keys().filter(|(known, _)| *known == kind).count()
    }
}
