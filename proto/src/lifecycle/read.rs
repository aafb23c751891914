//! Parses lifecycle policies. Anything unknown is refused.
//!
//! Checks which members a document may and must have, and which can be combined.

use std::str::FromStr;

use serde_json::{Map, Value};

use crate::lifecycle::{
    Action, Count, LifecyclePolicy, LifecyclePolicyError, MAX_LIFECYCLE_POLICY, MAX_LIST_ITEMS, MAX_NUMBER,
    MAX_RULES, MIN_ARCHIVED_DAYS, Rule, Selection, StorageClass, TagStatus, rule_conflicts,
};
use crate::policy::Extensions;
use crate::strict_json;
use crate::text::shorten;

/// Maximum nesting of objects and lists: document, rules, rule, selection, tags.
const MAX_DEPTH: usize = 5;

/// Names of our extensions in selections.
const ANY_OF: &str = "anyTagPatternList";
const EXCLUDE: &str = "excludeTagPatternList";
const ARTIFACT_TYPES: &str = "artifactTypeList";
const COUNT_BY: &str = "countBy";
const SINCE_UNTAGGED: &str = "sinceImageUntagged";
/// Name of our extension in actions.
const OTHER_TAGS: &str = "otherTags";

type Members = Map<String, Value>;

impl LifecyclePolicy {
    /// Parses a policy. ECR's language is a subset of the one with extensions.
    pub fn parse(text: &str, extensions: Extensions) -> Result<Self, LifecyclePolicyError> {
        // A character has at most four bytes, so much longer texts are refused without counting characters.
        if text.len() > 4 * MAX_LIFECYCLE_POLICY || text.chars().count() > MAX_LIFECYCLE_POLICY {
            return Err(LifecyclePolicyError::TooLong);
        }
        strict_json::check(text.as_bytes(), MAX_DEPTH).map_err(|_| LifecyclePolicyError::Json)?;
        let document: Members = serde_json::from_str(text).map_err(|_| LifecyclePolicyError::Json)?;
        // ECR reports `rules` of another type as missing.
        let Some(rules) = document.get("rules").and_then(Value::as_array) else {
            return Err(LifecyclePolicyError::Missing(vec!["rules"]));
        };
        check_members(&document, &["rules"], &[])?;
        match rules.len() {
            0 => return Err(LifecyclePolicyError::Empty),
            1..=MAX_RULES => {}
            found => return Err(LifecyclePolicyError::Long { most: MAX_RULES, found }),
        }
        let mut rules: Vec<Rule> =
            rules.iter().map(|value| rule(value, extensions)).collect::<Result<_, _>>()?;
        rules.sort_by_key(|rule| rule.priority);
        rule_conflicts::check(&rules)?;
        Ok(Self { rules })
    }
}

impl LifecyclePolicyError {
    /// Returns the message with the rule and the member of `document` that it is about. ECR's words name neither.
    pub fn explain(&self, document: &str) -> String {
        let document: Value = serde_json::from_str(document).unwrap_or_default();
        let has_error = |value: &Value| {
            let fails = |extensions| rule(value, extensions).as_ref().err() == Some(self);
            fails(Extensions::Allowed) || fails(Extensions::Refused)
        };
        let mut rules = document["rules"].as_array().into_iter().flatten().zip(1..);
        let Some((rule, place)) = rules.find(|(rule, _)| has_error(rule)) else { return self.to_string() };
        let parts = [rule, &rule["action"], &rule["selection"]];
        let mut members = parts.into_iter().filter_map(Value::as_object).flatten();
        match members.find(|(name, value)| self.is_about(name, value)) {
            Some((name, _)) => format!("rule {place}, {}: {self}", shorten(name)),
            None if *self == Self::Shape => format!(
                "rule {place}: {self}: check that countType fits countUnit and storageClass, and that the \
                 action's type fits targetStorageClass"
            ),
            None => format!("rule {place}: {self}"),
        }
    }

    fn is_about(&self, name: &str, value: &Value) -> bool {
        let error = match (self, name) {
            (Self::Shape, _) => return value.is_null(),
            (Self::Enum { found, .. }, _) => return name != "description" && value == found,
            (_, "rulePriority" | "countNumber") => number(value).err(),
            (_, "action" | "selection") => object(value).err(),
            _ if name.ends_with("List") => texts(value).map(TagStatus::Patterns).err(),
            _ => text(value).err(),
        };
        error.as_ref() == Some(self)
    }
}

fn rule(value: &Value, extensions: Extensions) -> Result<Rule, LifecyclePolicyError> {
    let members = object(value)?;
    check_members(members, &["action", "rulePriority", "selection"], &["description"])?;
    let description = members.get("description").map(|value| text(value).map(str::to_owned)).transpose()?;
    let priority = number(&members["rulePriority"])?;
    let action = action(&members["action"], extensions)?;
    let selection = selection(&members["selection"], action, extensions)?;
    check_combination(&selection, action, extensions)?;
    let keeps_other_tags = has_option(object(&members["action"])?, OTHER_TAGS, &["keep"])?;
    let lists_tags = !matches!(selection.tags, TagStatus::Any | TagStatus::Untagged);
    if keeps_other_tags && !(lists_tags && action == Some(Action::Expire)) {
        return Err(LifecyclePolicyError::OtherTags);
    }
    Ok(Rule { priority, description, selection, action, keeps_other_tags })
}

/// Returns `None` for a rule that keeps images.
fn action(value: &Value, extensions: Extensions) -> Result<Option<Action>, LifecyclePolicyError> {
    let members = object(value)?;
    let optional: &[&str] = match extensions {
        Extensions::Allowed => &["targetStorageClass", OTHER_TAGS],
        Extensions::Refused => &["targetStorageClass"],
    };
    check_members(members, &["type"], optional)?;
    check_no_null(members)?;
    let actions = [Some(Action::Expire), Some(Action::Archive), None];
    let possible: &[&str] = match extensions {
        Extensions::Allowed => &["expire", "transition", "retain"],
        Extensions::Refused => &["expire", "transition"],
    };
    match (choice(&members["type"], possible, &actions)?, members.get("targetStorageClass")) {
        (Some(Action::Archive), Some(target)) => choice(target, &["archive"], &[Some(Action::Archive)]),
        (Some(Action::Archive), None) | (_, Some(_)) => Err(LifecyclePolicyError::Shape),
        (action, None) => Ok(action),
    }
}

fn selection(
    value: &Value,
    action: Option<Action>,
    extensions: Extensions,
) -> Result<Selection, LifecyclePolicyError> {
    let members = object(value)?;
    let mut required = vec!["countNumber", "countType", "tagStatus"];
    let mut optional = vec!["countUnit", "storageClass", "tagPatternList", "tagPrefixList"];
    if extensions == Extensions::Allowed {
        optional.extend([ANY_OF, EXCLUDE, ARTIFACT_TYPES, COUNT_BY]);
    }
    let keeps_all = action.is_none() && !members.keys().any(|name| name.starts_with("count"));
    if keeps_all {
        required.retain(|name| *name == "tagStatus");
    }
    check_members(members, &required, &optional)?;
    check_no_null(members)?;
    let classes = [StorageClass::Active, StorageClass::Archived];
    let class = members.get("storageClass").map(|value| choice(value, &["standard", "archive"], &classes));
    let selection = Selection {
        tags: tags(members)?,
        excluded: members.get(EXCLUDE).map_or(Ok(Vec::new()), texts)?,
        artifact_types: members.get(ARTIFACT_TYPES).map_or(Ok(Vec::new()), texts)?,
        class: class.transpose()?.unwrap_or_default(),
        count: if keeps_all { Count::ImagesMoreThan(MAX_NUMBER) } else { count(members, extensions)? },
    };
    if has_option(members, COUNT_BY, &["lastUse"])? && selection.count.days().is_some() {
        return Err(LifecyclePolicyError::CountBy);
    }
    if members.get("countType").is_some_and(|count| count == SINCE_UNTAGGED)
        && selection.tags != TagStatus::Untagged
    {
        return Err(LifecyclePolicyError::UntaggedCount);
    }
    Ok(selection)
}

fn tags(members: &Members) -> Result<TagStatus, LifecyclePolicyError> {
    let possible = &["any", "tagged", "untagged"];
    let status =
        choice(&members["tagStatus"], possible, &[Some(TagStatus::Any), None, Some(TagStatus::Untagged)])?;
    let lists = ["tagPatternList", "tagPrefixList", ANY_OF].map(|name| members.get(name));
    match (status, lists) {
        (Some(status), [None, None, None]) => Ok(status),
        (Some(_), _) => Err(LifecyclePolicyError::NotTagged),
        (None, [Some(list), None, None]) => Ok(TagStatus::Patterns(texts(list)?)),
        (None, [None, Some(list), None]) => Ok(TagStatus::Prefixes(texts(list)?)),
        (None, [None, None, Some(list)]) => Ok(TagStatus::AnyOf(texts(list)?)),
        (None, [None, None, None]) => Err(LifecyclePolicyError::NoTags),
        (None, _) => Err(LifecyclePolicyError::BothLists),
    }
}

/// Returns whether a member exists that has only one possible value.
fn has_option(
    members: &Members,
    name: &str,
    value: &'static [&'static str; 1],
) -> Result<bool, LifecyclePolicyError> {
    Ok(members.get(name).map(|found| choice(found, value, &[()])).transpose()?.is_some())
}

fn count(members: &Members, extensions: Extensions) -> Result<Count, LifecyclePolicyError> {
    let has_unit = has_option(members, "countUnit", &["days"])?;
    let (count, needs_unit): (fn(u32) -> Count, _) = match text(&members["countType"])? {
        "imageCountMoreThan" => (Count::ImagesMoreThan, false),
        "sinceImagePushed" => (Count::DaysSincePushed, true),
        "sinceImagePulled" => (Count::DaysSincePulled, true),
        SINCE_UNTAGGED if extensions == Extensions::Allowed => (Count::DaysSincePushed, true),
        "sinceImageTransitioned" => (Count::DaysSinceTransitioned, true),
        _ => return Err(LifecyclePolicyError::Shape),
    };
    let number = number(&members["countNumber"])?;
    if has_unit == needs_unit { Ok(count(number)) } else { Err(LifecyclePolicyError::Shape) }
}

/// Checks whether the count fits the storage class and the action. A rule that keeps images may use every count, except
/// `sinceImageTransitioned` on active images.
fn check_combination(
    selection: &Selection,
    action: Option<Action>,
    extensions: Extensions,
) -> Result<(), LifecyclePolicyError> {
    match (selection.count, selection.class, action) {
        (Count::DaysSinceTransitioned(_), StorageClass::Active, _) => {
            Err(LifecyclePolicyError::TransitionedClass)
        }
        (.., None) => Ok(()),
        (Count::DaysSinceTransitioned(_), _, Some(Action::Archive)) => {
            Err(LifecyclePolicyError::TransitionedTransition)
        }
        (Count::DaysSinceTransitioned(days), ..) if days < MIN_ARCHIVED_DAYS => {
            Err(LifecyclePolicyError::TransitionedDays)
        }
        (Count::DaysSinceTransitioned(_), StorageClass::Archived, Some(Action::Expire)) => Ok(()),
        (_, StorageClass::Archived, _) => Err(LifecyclePolicyError::Shape),
        (Count::DaysSincePulled(_), _, Some(Action::Expire)) if extensions == Extensions::Refused => {
            Err(LifecyclePolicyError::PulledExpire)
        }
        _ => Ok(()),
    }
}

/// Checks that all `required` members exist, and no others except the `optional` ones.
fn check_members(
    members: &Members,
    required: &[&'static str],
    optional: &[&str],
) -> Result<(), LifecyclePolicyError> {
    let missing: Vec<_> = required.iter().copied().filter(|name| !members.contains_key(*name)).collect();
    if !missing.is_empty() {
        return Err(LifecyclePolicyError::Missing(missing));
    }
    let is_known = |name: &str| required.contains(&name) || optional.contains(&name);
    match members.keys().find(|name| !is_known(name)) {
        Some(unknown) => Err(LifecyclePolicyError::Member(shorten(unknown))),
        None => Ok(()),
    }
}

fn check_no_null(members: &Members) -> Result<(), LifecyclePolicyError> {
    if members.values().any(Value::is_null) { Err(LifecyclePolicyError::Shape) } else { Ok(()) }
}

/// Finds the text in `possible`, and returns the entry of `values` at the same index.
fn choice<T: Clone>(
    value: &Value,
    possible: &'static [&'static str],
    values: &[T],
) -> Result<T, LifecyclePolicyError> {
    let text = text(value)?;
    let entry = possible.iter().zip(values).find(|(name, _)| **name == text);
    let error = || LifecyclePolicyError::Enum { found: shorten(text), possible };
    entry.map(|(_, value)| value.clone()).ok_or_else(error)
}

fn object(value: &Value) -> Result<&Members, LifecyclePolicyError> {
    value.as_object().ok_or_else(|| wrong_type(value, "object"))
}

fn text(value: &Value) -> Result<&str, LifecyclePolicyError> {
    value.as_str().ok_or_else(|| wrong_type(value, "string"))
}

/// Parses a list of 1 to [`MAX_LIST_ITEMS`] texts.
fn texts<T: FromStr<Err = LifecyclePolicyError>>(value: &Value) -> Result<Vec<T>, LifecyclePolicyError> {
    let values = value.as_array().ok_or_else(|| wrong_type(value, "array"))?;
    if values.is_empty() {
        return Err(LifecyclePolicyError::Empty);
    }
    if values.len() > MAX_LIST_ITEMS {
        return Err(LifecyclePolicyError::Long { most: MAX_LIST_ITEMS, found: values.len() });
    }
    values.iter().map(|value| text(value)?.parse()).collect()
}

/// Parses an integer from 1 to [`MAX_NUMBER`]. Fractions such as `1.0` are refused.
fn number(value: &Value) -> Result<u32, LifecyclePolicyError> {
    if let Some(low) = value.as_i64().filter(|number| *number < 1) {
        return Err(LifecyclePolicyError::Low(low));
    }
    let number = value.as_u64().ok_or_else(|| wrong_type(value, "integer"))?;
    let fits = u32::try_from(number).ok().filter(|number| *number <= MAX_NUMBER);
    fits.ok_or(LifecyclePolicyError::High(number))
}

fn wrong_type(value: &Value, allowed: &'static str) -> LifecyclePolicyError {
    let found = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    LifecyclePolicyError::Type { found, allowed }
}
