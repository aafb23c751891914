//! Finds the rules that are stored for patterns of repositories, and matched at each use.
//!
//! A rule applies in the region of its registry. One with `all_regions` is stored in the account's registry of the
//! default region, and applies in the others too.

use proto::admin::rules::Regions;
use proto::identity::RegistryId;
use proto::settings::{DocumentId, matches_wildcards, specificity};

use super::cluster::cluster;
use super::page::{Row, filtered_page};
use super::records::StateResult;
use crate::key::{self, RepositoryId};
use crate::record::{DocumentRecord, RegistryDocument};
use crate::view::View;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternRule {
    /// Registry that stores the rule.
    pub registry: RegistryId,
    pub pattern: DocumentId,
    pub record: DocumentRecord,
}

impl PatternRule {
    /// Reads only this member, so it also works for a rule that is otherwise unreadable.
    pub fn is_for_all_regions(&self) -> bool {
        #[derive(serde::Deserialize)]
        struct Reach {
            all_regions: bool,
        }
        serde_json::from_str(&self.record.text).is_ok_and(|Reach { all_regions }| all_regions)
    }

    pub fn regions(&self) -> Regions {
        Regions::new(&self.registry, self.is_for_all_regions())
    }
}

/// See [`RegistryId::home`].
pub fn home<V: View>(view: &V, registry: &RegistryId) -> StateResult<Option<RegistryId>, V> {
    Ok(cluster(view)?.and_then(|cluster| registry.home(&cluster.registry.region)))
}

/// Returns the rules that apply in a registry and whose patterns `accepts`. Those of the default region come first.
pub fn in_registry<V: View>(
    view: &V,
    registry: &RegistryId,
    kind: RegistryDocument,
    accepts: impl Fn(&str) -> bool,
) -> StateResult<Vec<PatternRule>, V> {
    let mut rules = Vec::new();
    let can_cover_all = matches!(kind, RegistryDocument::Gate | RegistryDocument::ImmutableTags);
    let home = if can_cover_all { home(view, registry)? } else { None };
    for stored_in in home.iter().chain([registry]) {
        let select = |row: Row<'_>| {
            let pattern: DocumentId = row.parse()?;
            if !accepts(pattern.as_str()) {
                return Ok(None);
            }
            let rule = PatternRule { registry: stored_in.clone(), pattern, record: row.record()? };
            Ok((stored_in == registry || rule.is_for_all_regions()).then_some(rule))
        };
        let prefix = key::registry_documents(stored_in, kind);
        rules.extend(filtered_page(view, &prefix, None::<&[u8]>, usize::MAX, select)?.items);
    }
    Ok(rules)
}

/// Returns the rules that match a repository, which need not exist.
pub fn matching<V: View>(
    view: &V,
    id: &RepositoryId,
    kind: RegistryDocument,
) -> StateResult<Vec<PatternRule>, V> {
    in_registry(view, &id.registry, kind, |pattern| matches_wildcards(pattern, id.name.as_str()))
}

/// Returns the matching rule with the most specific pattern. Of two with the same, that is the region's own.
pub fn closest<V: View>(
    view: &V,
    id: &RepositoryId,
    kind: RegistryDocument,
) -> StateResult<Option<PatternRule>, V> {
    Ok(matching(view, id, kind)?.into_iter().max_by_key(|rule| specificity(rule.pattern.as_str())))
}
