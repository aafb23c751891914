//! Checks which rules can be combined in one policy.

use std::collections::BTreeSet;

use crate::lifecycle::{LifecyclePolicyError, Rule, StorageClass, TagStatus};

/// Checks rules that are sorted by priority. Rules that keep images or use extensions in their selection can be
/// combined with all others.
pub(super) fn check(rules: &[Rule]) -> Result<(), LifecyclePolicyError> {
    let same = |pair: &&[Rule]| matches!(pair, [one, next] if one.priority == next.priority);
    if let Some([rule, ..]) = rules.windows(2).find(same) {
        return Err(LifecyclePolicyError::SamePriority(rule.priority));
    }
    for class in [StorageClass::Active, StorageClass::Archived] {
        let selections = rules.iter().filter(|rule| rule.action.is_some()).map(|rule| &rule.selection);
        let alike = selections
            .filter(|one| one.class == class && one.excluded.is_empty() && one.artifact_types.is_empty());
        check_class(alike.map(|one| &one.tags))?;
    }
    Ok(())
}

fn check_class<'a>(all: impl Iterator<Item = &'a TagStatus>) -> Result<(), LifecyclePolicyError> {
    let (mut has_any, mut has_untagged) = (false, false);
    let (mut patterns, mut prefixes) = (BTreeSet::new(), BTreeSet::new());
    for tags in all {
        if has_any {
            return Err(LifecyclePolicyError::AnyNotLast);
        }
        // Neither the order nor duplicates in a list make a difference.
        let is_new = match tags {
            TagStatus::Patterns(list) => patterns.insert(list.iter().collect::<BTreeSet<_>>()),
            TagStatus::Prefixes(list) => prefixes.insert(list.iter().collect::<BTreeSet<_>>()),
            TagStatus::Untagged if has_untagged => return Err(LifecyclePolicyError::TwoUntagged),
            TagStatus::Untagged | TagStatus::Any | TagStatus::AnyOf(_) => true,
        };
        if !is_new {
            return Err(LifecyclePolicyError::SameTags);
        }
        has_any |= *tags == TagStatus::Any;
        has_untagged |= *tags == TagStatus::Untagged;
    }
    Ok(())
}
