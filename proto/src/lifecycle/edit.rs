//! Adds single rules to the text of a lifecycle policy, and removes them.

use serde_json::{Value, json};

use super::{Count, LifecyclePolicy, LifecyclePolicyError, Rule, TagStatus};
use crate::policy::Extensions;
use crate::settings::matches_wildcards;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    #[error(transparent)]
    Policy(#[from] LifecyclePolicyError),
    #[error(
        "rule {0} already selects these images, and only the first rule that selects an image applies: remove that \
         rule, then give all options for these images together"
    )]
    Shadowed(u32),
    #[error("there is no rule {0}: `shoal lifecycle show` has the numbers")]
    NoRule(u32),
}

/// A rule with its JSON.
type Entry = (Rule, Value);

/// Returns `present` with the rules of `new`. Each comes before the first rule that selects its images and more, since it
/// would never apply otherwise. Counts of such wider rules leave out its tags, so that `pr-*` pushes out no release.
pub fn add(present: Option<&str>, new: &str) -> Result<String, EditError> {
    let present = present.map(entries).transpose()?.unwrap_or_default();
    let mut all = present.clone();
    for (rule, value) in entries(new)? {
        if present.iter().any(|(other, _)| is_same(other, &rule)) {
            continue;
        }
        if let Some((other, _)) = present.iter().find(|(other, _)| shadows(other, &rule)) {
            return Err(EditError::Shadowed(other.priority));
        }
        let place = all.iter().position(|(other, _)| is_wider(other, &rule)).unwrap_or(all.len());
        for (other, text) in &mut all[place..] {
            leave_out(other, text, &rule);
        }
        let mut entry = (rule, value);
        all[..place].iter().for_each(|(earlier, _)| leave_out(&mut entry.0, &mut entry.1, earlier));
        all.insert(place, entry);
    }
    Ok(document(all))
}

/// Returns the rule with this number.
pub fn find(policy: &str, priority: u32) -> Result<Rule, EditError> {
    let found = entries(policy)?.into_iter().find(|(rule, _)| rule.priority == priority);
    Ok(found.ok_or(EditError::NoRule(priority))?.0)
}

/// Returns `present` without the rule that equals `rule`. `None`: no rule is left. Counts still leave out its tags.
pub fn remove(present: &str, rule: &Rule) -> Result<Option<String>, EditError> {
    let mut all = entries(present)?;
    let Some(place) = all
        .iter()
        .position(|(other, _)| other == rule)
        .or_else(|| all.iter().position(|(other, _)| is_same(other, rule)))
    else {
        return Ok(Some(present.to_owned()));
    };
    all.remove(place);
    Ok((!all.is_empty()).then(|| document(all)))
}

fn entries(text: &str) -> Result<Vec<Entry>, LifecyclePolicyError> {
    let policy = LifecyclePolicy::parse(text, Extensions::Allowed)?;
    let document: Value = serde_json::from_str(text).map_err(|_| LifecyclePolicyError::Json)?;
    let mut values = document["rules"].as_array().cloned().unwrap_or_default();
    values.sort_by_key(|value| value["rulePriority"].as_u64());
    Ok(policy.rules().iter().cloned().zip(values).collect())
}

fn document(all: Vec<Entry>) -> String {
    let numbered = all.into_iter().zip(1..).map(|((_, mut value), priority): (Entry, u32)| {
        value["rulePriority"] = json!(priority);
        value
    });
    format!("{:#}", json!({"rules": numbered.collect::<Vec<_>>()}))
}

/// Whether two rules differ only in their place, and in the tags that they leave out.
fn is_same(one: &Rule, other: &Rule) -> bool {
    let mut one = Rule { priority: other.priority, description: other.description.clone(), ..one.clone() };
    one.selection.excluded.clone_from(&other.selection.excluded);
    one == *other
}

/// Returns patterns of which an image needs one to be selected. Empty if the rule has no such list.
fn patterns(rule: &Rule) -> Vec<String> {
    let all: Vec<String> = match &rule.selection.tags {
        TagStatus::Patterns(patterns) | TagStatus::AnyOf(patterns) => {
            patterns.iter().map(ToString::to_string).collect()
        }
        TagStatus::Prefixes(prefixes) => prefixes.iter().map(|prefix| format!("{prefix}*")).collect(),
        TagStatus::Untagged | TagStatus::Any => Vec::new(),
    };
    if all.len() == 1 || rule.takes_any_tag() { all } else { Vec::new() }
}

/// Whether `wide` selects all images that `narrow` does, apart from the tags that it leaves out.
fn covers(wide: &Rule, narrow: &Rule) -> bool {
    let (wide_tags, narrow_tags) = (patterns(wide), patterns(narrow));
    let is_covered = |tag: &String| wide_tags.iter().any(|pattern| matches_wildcards(pattern, tag));
    wide.selection.class == narrow.selection.class
        && wide.selection.artifact_types.is_empty()
        && (wide.selection.tags == TagStatus::Any
            || wide.selection.tags == narrow.selection.tags
            || (!narrow_tags.is_empty() && narrow_tags.iter().all(is_covered)))
}

fn is_wider(wide: &Rule, narrow: &Rule) -> bool {
    covers(wide, narrow) && !covers(narrow, wide)
}

/// Whether the two rules are about the same images, so that one of them would have nothing to decide.
fn shadows(present: &Rule, new: &Rule) -> bool {
    let is_for_all = |rule: &Rule| rule.selection.tags == TagStatus::Any || patterns(rule) == ["*"];
    let leaves_some =
        present.action.is_none() && present.selection.count != Count::ImagesMoreThan(super::MAX_NUMBER);
    let are_alike = |wide, narrow| covers(wide, narrow) && (covers(narrow, wide) || is_for_all(narrow));
    !leaves_some && (are_alike(present, new) || are_alike(new, present))
}

/// Takes the tags of a narrower rule out of the count of `wide`.
fn leave_out(wide: &mut Rule, text: &mut Value, narrow: &Rule) {
    if wide.selection.count.days().is_some() || !is_wider(wide, narrow) || narrow.action.is_none() {
        return;
    }
    let excluded = &mut wide.selection.excluded;
    for pattern in patterns(narrow).iter().filter_map(|pattern| pattern.parse().ok()) {
        if !excluded.contains(&pattern) {
            excluded.push(pattern);
            text["selection"]["excludeTagPatternList"] = excluded.iter().map(ToString::to_string).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::simple_rules::SimpleRules;
    use super::super::words::describe;
    use super::*;

    fn flags(keep_last: Option<u32>, expire_unpulled_after: Option<u32>, tags: &[&str]) -> String {
        let tags = tags.iter().map(ToString::to_string).collect();
        SimpleRules { keep_last, expire_unpulled_after, tags, untagged_after: None }.added().unwrap()
    }

    fn words(text: &str) -> Vec<String> {
        entries(text).unwrap().iter().map(|(rule, _)| describe(rule)).collect()
    }

    const OF_PULL_REQUESTS: &str = "Delete images with a tag like pr-* that nobody pulled for 14 days. An image with other tags loses only these.";
    const OF_BUILDS: &str = "Of the images with a tag but none like pr-*, keep the 3 that were pushed last and delete the others.";

    #[test]
    fn a_narrow_rule_comes_first_and_leaves_the_wider_count_in_either_order() {
        let (builds, pulls) = (flags(Some(3), None, &[]), flags(None, Some(14), &["pr-*"]));
        for (first, second) in [(&builds, &pulls), (&pulls, &builds)] {
            let both = add(Some(&add(None, first).unwrap()), second).unwrap();
            assert_eq!(words(&both), [OF_PULL_REQUESTS, OF_BUILDS]);
            assert_eq!(add(Some(&both), first).unwrap(), both);
        }
    }

    #[test]
    fn a_rule_that_would_never_apply_is_refused() {
        let (all, some) = (flags(Some(3), None, &[]), flags(Some(3), None, &["pr-*"]));
        let unpulled = flags(None, Some(9), &[]);
        for (present, new) in [
            (&all, &flags(Some(5), None, &[])),
            (&all, &unpulled),
            (&unpulled, &all),
            (&some, &flags(None, Some(9), &["pr-*"])),
        ] {
            assert_eq!(add(Some(present), new), Err(EditError::Shadowed(1)), "{new}");
        }
    }

    #[test]
    fn removing_a_rule_deletes_nothing_more() {
        let both = add(Some(&flags(Some(3), None, &[])), &flags(None, Some(14), &["pr-*"])).unwrap();
        let rest = remove(&both, &find(&both, 1).unwrap()).unwrap().unwrap();
        assert_eq!(words(&rest), [OF_BUILDS]);
        assert_eq!(remove(&rest, &find(&both, 1).unwrap()).unwrap(), Some(rest.clone()));
        assert_eq!(remove(&rest, &find(&both, 2).unwrap()).unwrap(), None);
        assert_eq!(find(&rest, 2), Err(EditError::NoRule(2)));
    }
}
