//! Finds replicas that serve what a gate refuses at their source.

use proto::gate::{Gate, GateMode, ScanCondition};
use proto::identity::RegistryId;
use proto::replication::{ReplicatedChanges, ReplicationRules};
use proto::settings::{DocumentId, matches_wildcards};

use super::problem::{Problem, ProblemKind};
use crate::record::RegistryDocument;
use crate::state::patterns::{self, PatternRule};
use crate::state::{StateResult, document};
use crate::view::View;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UngatedReplica {
    /// Registry that stores the gate.
    pub source: RegistryId,
    pub pattern: String,
    pub replica: RegistryId,
    /// Whether the gate would apply in the replica if it were for all regions.
    pub is_in_reach: bool,
}

/// Returns the replicas of a registry that lack one of its gates, once for each gate.
pub fn ungated_replicas<V: View>(view: &V, source: &RegistryId) -> StateResult<Vec<UngatedReplica>, V> {
    let stored = document::document(view, source, RegistryDocument::Replication, &DocumentId::singleton())?;
    let Some(rules) = stored.and_then(|stored| ReplicationRules::read(&stored.text).ok()) else {
        return Ok(Vec::new());
    };
    let gates_in = |registry| {
        let read = |rule: PatternRule| Some((Gate::read(&rule.record.text).ok()?, rule));
        let rules = patterns::in_registry(view, registry, RegistryDocument::Gate, |_| true);
        rules.map(|rules| Vec::from_iter(rules.into_iter().filter_map(read)))
    };
    let (gates, mut found) = (gates_in(source)?, Vec::new());
    for (replica, prefix) in rules.getting(ReplicatedChanges::Pushes) {
        let (there, home) = (gates_in(replica)?, patterns::home(view, replica)?);
        let there = Vec::from_iter(there.iter().map(|(gate, rule)| (rule.pattern.as_str(), gate)));
        for (gate, PatternRule { registry, pattern, .. }) in &gates {
            let (source, is_in_reach) = (registry.clone(), home.as_ref() == Some(registry));
            let ungated = UngatedReplica {
                source,
                pattern: pattern.to_string(),
                replica: replica.clone(),
                is_in_reach,
            };
            if is_missing((pattern.as_str(), gate), prefix, &there) && !found.contains(&ungated) {
                found.push(ungated);
            }
        }
    }
    Ok(found)
}

/// Whether the gate refuses images below the replicated `prefix`, and none of the replica's stands in for it. One with
/// the same pattern always does: its mode and conditions are the operator's decision.
fn is_missing((pattern, gate): (&str, &Gate), prefix: &str, there: &[(&str, &Gate)]) -> bool {
    let overlaps = match pattern.split_once('*') {
        Some((start, _)) => start.starts_with(prefix) || prefix.starts_with(start),
        None => pattern.starts_with(prefix),
    };
    let stands_in = |(other_pattern, other): &(&str, &Gate)| {
        let is_wider =
            [pattern, &format!("{prefix}*")].iter().any(|own| matches_wildcards(other_pattern, own));
        let is_alike = (other.mode, other.fail, &other.signatures)
            == (gate.mode, gate.fail, &gate.signatures)
            && other.scan.map(ScanCondition::with_defaults) == gate.scan.map(ScanCondition::with_defaults);
        *other_pattern == pattern || (is_wider && is_alike)
    };
    gate.mode == GateMode::Enforce && overlaps && !there.iter().any(stands_in)
}

impl UngatedReplica {
    pub fn summary(&self) -> String {
        let Self { source, pattern, replica, .. } = self;
        format!("the replica {replica} lacks the gate {pattern} of {source}")
    }

    pub(super) fn problem(&self) -> Problem {
        let Self { source, pattern, replica, is_in_reach } = self;
        let (remedy, command) = if *is_in_reach {
            let command = format!("shoal gate update '{pattern}' --all-regions --registry {source}");
            ("Let the gate cover all regions:".to_owned(), command)
        } else {
            let remedy =
                format!("Run `shoal gate set` with --registry {replica} and the conditions that this shows:");
            (remedy, format!("shoal gate show '{pattern}' --registry {source}"))
        };
        Problem {
            kind: ProblemKind::ReplicaWithoutGate,
            subject: Some(format!("{pattern} of {source} in {replica}")),
            since_ms: None,
            summary: self.summary(),
            effect: "Images that the gate refuses can be pulled there.".to_owned(),
            remedy,
            command,
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::finding::Severity;
    use proto::gate::SignatureCondition;

    use super::*;

    #[test]
    fn a_replica_needs_a_gate_of_the_same_pattern_or_a_wider_one_with_the_same_conditions() {
        let scans = Gate { scan: Some(ScanCondition::default()), ..Gate::default() };
        let signatures =
            SignatureCondition { needed: 1, keys: Vec::new(), identities: Vec::new(), trusted_root: None };
        let signs = Gate { signatures: Some(signatures), ..Gate::default() };
        let other = Gate {
            scan: Some(ScanCondition { only_fixed: true, ..ScanCondition::default() }),
            ..Gate::default()
        };
        let warns = Gate { mode: GateMode::Warn, ..scans.clone() };
        for (prefix, there, expected) in [
            ("", None, true),
            ("prod/web", None, true),
            ("dev", None, false),
            ("", Some(("prod/*", &warns)), false),
            ("", Some(("*", &scans)), false),
            ("", Some(("*", &warns)), true),
            ("", Some(("*", &signs)), true),
            ("", Some(("*", &other)), true),
            ("", Some(("prod/web*", &scans)), true),
            ("prod/web", Some(("prod/web*", &scans)), false),
        ] {
            assert_eq!(
                is_missing(("prod/*", &scans), prefix, there.as_slice()),
                expected,
                "{prefix} {there:?}"
            );
        }
        assert!(!is_missing(("prod/*", &warns), "", &[]));
        let [by_default, as_high] = [None, Some(Severity::High)].map(|unrated| {
            let scan = ScanCondition { severity: Some(Severity::Low), unrated, ..ScanCondition::default() };
            Gate { scan: Some(scan), ..Gate::default() }
        });
        assert!(!is_missing(("prod/*", &by_default), "", &[("*", &as_high)]));
    }
}
