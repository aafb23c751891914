//! Replication configurations, which say to which registries the images of a registry are copied.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::identity::RegistryId;
use crate::name::RepositoryName;
use crate::settings::Filter;

/// Parsed configuration of `PutReplicationConfiguration`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationRules(Vec<Rule>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    destinations: BTreeSet<RegistryId>,
    /// Prefixes of repository names; empty: all repositories.
    prefixes: Vec<String>,
    deletes: bool,
}

/// Changes of a repository that are replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicatedChanges {
    /// Pushed and restored images.
    Pushes,
    /// Pushed, restored and deleted images.
    Deletions,
}

#[derive(Debug, thiserror::Error)]
#[error("the stored replication configuration is not valid")]
pub struct ReplicationError(#[from] serde_json::Error);

impl ReplicationRules {
    /// Parses the stored JSON document. Only its member `replicationConfiguration` is used.
    ///
    /// # Errors
    /// The text is not a replication configuration. This does not happen with stored documents, which were checked
    /// before.
    pub fn read(text: &str) -> Result<Self, ReplicationError> {
        let document: Document = serde_json::from_str(text)?;
        let rule = |rule: RuleDocument| Rule {
            destinations: rule.destinations.into_iter().filter_map(DestinationDocument::registry).collect(),
            prefixes: rule.repository_filters.into_iter().map(|filter| filter.filter).collect(),
            deletes: rule.delete_replication.is_some_and(|deletes| deletes.enabled),
        };
        Ok(Self(document.replication_configuration.rules.into_iter().map(rule).collect()))
    }

    pub fn destinations(&self) -> BTreeSet<RegistryId> {
        self.0.iter().flat_map(|rule| rule.destinations.iter().cloned()).collect()
    }

    /// Returns the destinations that get `changes`, each with a prefix of the repositories concerned.
    pub fn getting(&self, changes: ReplicatedChanges) -> BTreeSet<(&RegistryId, &str)> {
        let mut found = BTreeSet::new();
        for rule in self.0.iter().filter(|rule| rule.deletes || changes == ReplicatedChanges::Pushes) {
            for prefix in
                rule.prefixes.iter().map(String::as_str).chain(rule.prefixes.is_empty().then_some(""))
            {
                found.extend(rule.destinations.iter().map(|to| (to, prefix)));
            }
        }
        found
    }

    /// Returns the changes of a repository that are replicated to the registry `to`, by all rules together. A prefix
    /// need not end at a slash.
    pub fn replicated_changes(&self, name: &RepositoryName, to: &RegistryId) -> Option<ReplicatedChanges> {
        let applies = |rule: &&Rule| {
            let is_named = rule.prefixes.is_empty()
                || rule.prefixes.iter().any(|prefix| name.as_str().starts_with(prefix.as_str()));
            is_named && rule.destinations.contains(to)
        };
        let changes =
            |rule: &Rule| if rule.deletes { ReplicatedChanges::Deletions } else { ReplicatedChanges::Pushes };
        self.0.iter().filter(applies).map(changes).max()
    }
}

/// Progress of a backfill, which replicates images that are older than the replication rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// Destination registry, `account/region`.
    pub to: String,
    pub status: BackfillStatus,
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    /// Number of image names found so far: one for each tag, and one for each image without a tag.
    pub total: u64,
    /// Number of names that exist in the destination registry now.
    pub completed: u64,
    /// Number of names that could not be replicated.
    pub failed: u64,
    /// Distinct reasons of the failures.
    pub failures: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BackfillStatus {
    /// The images are not counted yet.
    Preparing,
    InProgress,
    /// All images that could be copied were copied.
    Complete,
    /// At least half of the images could not be copied.
    Failed,
    /// A user stopped the backfill; transfers that already run are completed.
    Stopping,
    /// A user stopped the backfill.
    Stopped,
}

impl BackfillStatus {
    pub fn is_over(self) -> bool {
        matches!(self, Self::Complete | Self::Failed | Self::Stopped)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    replication_configuration: Configuration,
}

#[derive(Deserialize)]
struct Configuration {
    rules: Vec<RuleDocument>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RuleDocument {
    destinations: Vec<DestinationDocument>,
    #[serde(default)]
    repository_filters: Vec<Filter>,
    delete_replication: Option<DeleteReplication>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DestinationDocument {
    region: String,
    registry_id: String,
}

impl DestinationDocument {
    /// Returns `None` if the account or the region is not valid.
    fn registry(self) -> Option<RegistryId> {
        Some(RegistryId { account: self.registry_id.parse().ok()?, region: self.region.parse().ok()? })
    }
}

#[derive(Deserialize)]
struct DeleteReplication {
    enabled: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(text: &str) -> RegistryId {
        text.parse().expect("a registry")
    }

    #[test]
    fn all_rules_that_mean_a_repository_count() {
        let text = r#"{"replicationConfiguration": {"rules": [
            {"destinations": [{"region": "eu", "registryId": "000000000001"}, {"region": "us", "registryId": "000000000001"}],
             "repositoryFilters": [{"filter": "prod", "filterType": "PREFIX_MATCH"}, {"filter": "x/", "filterType": "PREFIX_MATCH"}]},
            {"destinations": [{"region": "us", "registryId": "000000000001"}], "deleteReplication": {"enabled": true},
             "repositoryFilters": [{"filter": "production/a", "filterType": "PREFIX_MATCH"}]},
            {"destinations": [{"region": "ap", "registryId": "000000000002"}], "deleteReplication": {"enabled": false}}
        ]}}"#;
        let rules = ReplicationRules::read(text).expect("rules");
        let [eu, us, ap] = ["000000000001/eu", "000000000001/us", "000000000002/ap"].map(registry);
        assert_eq!(rules.destinations(), [eu.clone(), us.clone(), ap.clone()].into());
        let repeats = |name: &str, to| rules.replicated_changes(&name.parse().expect("a name"), to);
        assert_eq!(repeats("production/b", &eu), Some(ReplicatedChanges::Pushes), "no slash ends the prefix");
        assert_eq!(repeats("production/b", &us), Some(ReplicatedChanges::Pushes));
        assert_eq!(repeats("production/a1", &us), Some(ReplicatedChanges::Deletions));
        assert_eq!(repeats("production/a1", &eu), Some(ReplicatedChanges::Pushes), "of another rule");
        assert_eq!(repeats("x", &eu), None);
        assert_eq!(repeats("x", &ap), Some(ReplicatedChanges::Pushes), "no filter means all");
        assert!(ReplicationRules::read("{}").is_err());
    }
}
