//! Describes lifecycle policies in English sentences.

use super::{Action, Count, LifecyclePolicy, MAX_NUMBER, Rule, StorageClass, TagStatus};
use crate::policy::Extensions;

/// Describes each rule on its own line.
fn describe_policy(policy: &LifecyclePolicy) -> String {
    let rules = policy.rules();
    let mut text: String =
        rules.iter().map(|rule| format!("  {}. {}\n", rule.priority, describe(rule))).collect();
    if rules.len() > 1 {
        text += "  An image follows the first rule that selects it.\n";
    }
    text
}

/// Like [`describe_policy`], for a stored document. One of a later release is shown as it is.
pub fn describe_document(text: &str) -> String {
    LifecyclePolicy::parse(text, Extensions::Allowed)
        .map_or_else(|_| format!("{text}\n"), |policy| describe_policy(&policy))
}

pub fn describe(rule: &Rule) -> String {
    let mut text = main_sentence(rule);
    if rule.keeps_other_tags {
        text += " An image with other tags loses only these.";
    }
    text
}

fn main_sentence(rule: &Rule) -> String {
    let images = selected(rule);
    let is_untagged = rule.selection.tags == TagStatus::Untagged;
    let verb = match rule.action {
        None => return kept(&images, rule.selection.count, is_untagged),
        Some(Action::Expire) => "delete",
        Some(Action::Archive) => "archive",
    };
    let capital = if verb == "delete" { "Delete" } else { "Archive" };
    match rule.selection.count {
        Count::ImagesMoreThan(number) => {
            format!("Of the {images}, keep the {number} that were pushed last and {verb} the others.")
        }
        Count::DaysSincePushed(days) if is_untagged => {
            format!("{capital} {images} once they have had none for {}.", in_days(days))
        }
        Count::DaysSincePushed(days) => format!("{capital} {images} {} after their push.", in_days(days)),
        Count::DaysSincePulled(days) => {
            format!("{capital} {images} that nobody pulled for {}.", in_days(days))
        }
        Count::DaysSinceTransitioned(days) => {
            format!("{capital} {images} {} after they were archived.", in_days(days))
        }
    }
}

/// Describes a rule without an action: it keeps the images that the same rule with an action would not delete.
fn kept(images: &str, count: Count, is_untagged: bool) -> String {
    match count {
        Count::ImagesMoreThan(MAX_NUMBER) => format!("Keep all {images}."),
        Count::ImagesMoreThan(number) => format!("Keep the {number} {images} that were pushed last."),
        Count::DaysSincePushed(days) if is_untagged => {
            format!("Keep {images} until they have had none for {}.", in_days(days))
        }
        Count::DaysSincePushed(days) => format!("Keep {images} for {} after their push.", in_days(days)),
        Count::DaysSincePulled(days) => {
            format!("Keep {images} that were pulled in the last {}.", in_days(days))
        }
        Count::DaysSinceTransitioned(days) => {
            format!("Keep {images} for {} after they were archived.", in_days(days))
        }
    }
}

fn in_days(days: u32) -> String {
    if days == 1 { "1 day".to_owned() } else { format!("{days} days") }
}

fn selected(rule: &Rule) -> String {
    let selection = &rule.selection;
    let between = if rule.takes_any_tag() { " or " } else { " and one like " };
    let class = match selection.class {
        StorageClass::Active => "",
        StorageClass::Archived => "archived ",
    };
    let tags = match &selection.tags {
        TagStatus::Any => String::new(),
        TagStatus::Untagged => " without a tag".to_owned(),
        TagStatus::Patterns(patterns) if patterns.iter().all(|pattern| pattern.as_str() == "*") => {
            " with a tag".to_owned()
        }
        TagStatus::Patterns(patterns) | TagStatus::AnyOf(patterns) => {
            format!(" with a tag like {}", list(patterns, between))
        }
        TagStatus::Prefixes(prefixes) => {
            format!(" with a tag like {}*", list(prefixes, &format!("*{between}")))
        }
    };
    let excluded = match &selection.excluded[..] {
        [] => String::new(),
        patterns if selection.tags == TagStatus::Any => {
            format!(" without a tag like {}", list(patterns, " or "))
        }
        patterns => format!(" but none like {}", list(patterns, " or ")),
    };
    let kind = match &selection.artifact_types[..] {
        [] => String::new(),
        types => format!(" of type {}", list(types, " or ")),
    };
    format!("{class}images{kind}{tags}{excluded}")
}

fn list(names: &[impl ToString], between: &str) -> String {
    names.iter().map(ToString::to_string).collect::<Vec<_>>().join(between)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_told_in_words() {
        let text = r#"{"rules": [
            {"rulePriority": 1, "action": {"type": "retain"},
             "selection": {"tagStatus": "tagged", "tagPatternList": ["release-*"]}},
            {"rulePriority": 2, "action": {"type": "expire"},
             "selection": {"tagStatus": "tagged", "anyTagPatternList": ["pr-*"], "excludeTagPatternList": ["*-keep"],
                           "countType": "sinceImagePulled", "countUnit": "days", "countNumber": 1}},
            {"rulePriority": 3, "action": {"type": "transition", "targetStorageClass": "archive"},
             "selection": {"tagStatus": "tagged", "tagPrefixList": ["v1", "x"],
                           "countType": "imageCountMoreThan", "countNumber": 3}}
        ]}"#;
        let policy = LifecyclePolicy::parse(text, Extensions::Allowed).expect("a policy");
        let expected = "  1. Keep all images with a tag like release-*.\n  \
             2. Delete images with a tag like pr-* but none like *-keep that nobody pulled for 1 day.\n  \
             3. Of the images with a tag like v1* and one like x*, keep the 3 that were pushed last and archive the \
             others.\n  An image follows the first rule that selects it.\n";
        assert_eq!(describe_policy(&policy), expected);
    }
}
