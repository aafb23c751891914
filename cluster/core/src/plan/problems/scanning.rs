//! Problems of the advisories, and of gates that depend on them.

use std::collections::BTreeSet;

use proto::advisory_source::Feed;
use proto::gate::ScanCondition;
use proto::identity::RegistryId;

use super::problem::{Problem, ProblemKind};
use super::replica_gate::UngatedReplica;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Distributions publish advisories every day.
const MAX_ADVISORY_AGE_MS: u64 = 7 * DAY_MS;
/// Maximum number of problems of one kind about gates.
const MAX_GATES: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanningFacts {
    /// Time of the newest advisory. `None`: there are no advisories.
    pub advisories_ms: Option<u64>,
    /// Feeds that the advisories have. `None`: this node has not loaded them.
    pub feeds: Option<BTreeSet<Feed>>,
    pub has_updates: bool,
    pub failed_sources: Vec<FailedSource>,
    pub gates: Vec<ScanGate>,
    pub ungated_replicas: Vec<UngatedReplica>,
}

/// Source of advisories whose last update failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedSource {
    pub name: String,
    pub since_ms: u64,
    pub reason: String,
}

/// Gate that is in use and has a condition on scans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanGate {
    /// `None`: the default registry.
    pub registry: Option<RegistryId>,
    pub pattern: String,
    pub condition: ScanCondition,
}

impl ScanGate {
    fn name(&self) -> String {
        self.registry
            .as_ref()
            .map_or(self.pattern.clone(), |registry| format!("{} of {registry}", self.pattern))
    }
}

pub(super) fn scanning_problems(facts: &ScanningFacts, now_ms: u64) -> Vec<Problem> {
    let without_data = facts.gates.iter().filter_map(|gate| gate_without_data(gate, facts)).take(MAX_GATES);
    let failed = facts.failed_sources.iter().map(failed_source);
    let replicas = facts.ungated_replicas.iter().map(UngatedReplica::problem).take(MAX_GATES);
    without_data.chain(replicas).chain(failed).chain(old_advisories(facts, now_ms)).collect()
}

/// Returns the remedy and the command that bring new data. `registry` is the one whose images need them.
fn update_advice(facts: &ScanningFacts, registry: Option<&RegistryId>) -> (String, String) {
    let registry = registry.map(|registry| format!(" --registry {registry}")).unwrap_or_default();
    let (remedy, command) = if facts.has_updates {
        ("See which source is missing or behind:", "shoal vulndb status".to_owned())
    } else {
        (
            "Import newer files with `shoal vulndb import`, or let the cluster download them:",
            format!("shoal scan enable{registry}"),
        )
    };
    (remedy.to_owned(), command)
}

fn old_advisories(facts: &ScanningFacts, now_ms: u64) -> Option<Problem> {
    let newest_ms = facts.advisories_ms?;
    let (age_ms, (remedy, command)) = (now_ms.saturating_sub(newest_ms), update_advice(facts, None));
    (age_ms > MAX_ADVISORY_AGE_MS).then(|| Problem {
        kind: ProblemKind::OldAdvisories,
        subject: None,
        since_ms: Some(newest_ms + MAX_ADVISORY_AGE_MS),
        summary: format!("the newest advisory is {} days old", age_ms / DAY_MS),
        effect: "Scans do not find newer vulnerabilities.".to_owned(),
        remedy,
        command,
    })
}

fn failed_source(source: &FailedSource) -> Problem {
    Problem {
        kind: ProblemKind::FailedSource,
        subject: Some(source.name.clone()),
        since_ms: Some(source.since_ms),
        summary: format!("the vulnerability data of {} cannot be updated: {}", source.name, source.reason),
        effect: "Scans use the earlier data of this source, if there is any.".to_owned(),
        remedy: "The cluster tries again by itself. To try now:".to_owned(),
        command: "shoal vulndb update".to_owned(),
    }
}

fn gate_without_data(gate: &ScanGate, facts: &ScanningFacts) -> Option<Problem> {
    let missing = if facts.advisories_ms.is_none() {
        "advisories"
    } else {
        let feeds = facts.feeds.as_ref()?;
        gate.condition.missing_data(|feed| feeds.contains(&feed))?
    };
    let (remedy, command) = update_advice(facts, gate.registry.as_ref());
    Some(Problem {
        kind: ProblemKind::GateWithoutData,
        subject: Some(gate.name()),
        since_ms: None,
        summary: format!("the gate {} needs {missing}, which the cluster does not have", gate.name()),
        effect: "It refuses all images. With --fail-open, it lets vulnerable ones pass.".to_owned(),
        remedy,
        command,
    })
}

#[cfg(test)]
mod tests {
    use proto::finding::Severity;

    use super::*;

    fn problems(condition: ScanCondition, feeds: Option<&[Feed]>) -> Vec<(ProblemKind, String)> {
        let gates = vec![ScanGate { registry: None, pattern: "prod/*".to_owned(), condition }];
        let feeds = feeds.map(|feeds| feeds.iter().copied().collect());
        let facts = ScanningFacts { advisories_ms: Some(1), feeds, gates, ..ScanningFacts::default() };
        scanning_problems(&facts, 2).into_iter().map(|problem| (problem.kind, problem.command)).collect()
    }

    #[test]
    fn a_gate_is_named_while_the_cluster_lacks_its_data() {
        let exploited =
            ScanCondition { severity: Some(Severity::Low), only_exploited: true, ..Default::default() };
        let expected = [(ProblemKind::GateWithoutData, "shoal scan enable".to_owned())];
        assert_eq!(problems(exploited, Some(&[Feed::Epss])), expected);
        assert_eq!(problems(exploited, Some(&[Feed::Kev])), []);
        assert_eq!(problems(exploited, None), []);
    }
}
