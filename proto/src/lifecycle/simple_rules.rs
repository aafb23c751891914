//! Builds a lifecycle policy in Amazon ECR's format from the few rules that most people need.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json_object::refuse_arrays;

/// Rules for old images, as the flags of `shoal lifecycle set` and the console's form give them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", default, deny_unknown_fields)]
#[schemars(!remote)]
pub struct SimpleRules {
    /// Number of the newest images that stay.
    pub keep_last: Option<u32>,
    /// Days without a tag after which an image is deleted.
    pub untagged_after: Option<u32>,
    /// Days without a pull or push after which an image is deleted.
    pub expire_unpulled_after: Option<u32>,
    /// Patterns of the tags to which `keep_last` and `expire_unpulled_after` are limited.
    pub tags: Vec<String>,
}

refuse_arrays!(SimpleRules);

/// Parses a time such as `7d` or `2w` into days, the only unit of lifecycle policies.
pub fn parse_days(text: &str) -> Result<u32, String> {
    let (number, factor) = match text.strip_suffix('w') {
        Some(weeks) => (weeks, 7),
        None => (text.strip_suffix('d').unwrap_or_default(), 1),
    };
    let days = number.parse().ok().and_then(|number: u32| number.checked_mul(factor));
    days.filter(|days| *days > 0).ok_or_else(|| "write days or weeks, at least one day: 7d, 2w".to_owned())
}

impl SimpleRules {
    /// Whether `tags` is given without a rule that it could limit.
    pub fn has_unused_tags(&self) -> bool {
        !self.tags.is_empty() && self.keep_last.is_none() && self.expire_unpulled_after.is_none()
    }

    /// Returns the text of the policy, or `None` if no rule is given.
    pub fn document(&self) -> Option<String> {
        self.text(true)
    }

    /// Like [`Self::document`], with only the rules that were asked for.
    pub fn added(&self) -> Option<String> {
        self.text(false)
    }

    /// Nodes of level 26 delete more without `countBy` and `sinceImageUntagged`, so these are written.
    fn text(&self, is_whole_policy: bool) -> Option<String> {
        let numbered =
            self.rules(is_whole_policy).into_iter().enumerate().map(|(place, (selection, kind))| {
                let mut action = json!({"type": kind});
                if !self.tags.is_empty() && kind == "expire" && selection["tagStatus"] == "tagged" {
                    action["otherTags"] = json!("keep");
                }
                json!({"rulePriority": place + 1, "selection": selection, "action": action})
            });
        let rules: Vec<Value> = numbered.collect();
        (!rules.is_empty()).then(|| format!("{:#}", json!({"rules": rules})))
    }

    /// Returns pairs of selection and action. The first rule that selects an image applies, so rules for untagged
    /// images come first, and rules that keep images come before rules that delete them.
    fn rules(&self, is_whole_policy: bool) -> Vec<(Value, &'static str)> {
        let mut rules = Vec::new();
        match (self.untagged_after, self.keep_last) {
            (Some(days), _) => {
                let count =
                    json!({"countType": "sinceImageUntagged", "countUnit": "days", "countNumber": days});
                rules.push((merged(json!({"tagStatus": "untagged"}), count), "expire"));
            }
            // Without this rule, an image would stay forever after its only tag moved to another image.
            (None, Some(number))
                if is_whole_policy && self.tags.is_empty() && self.expire_unpulled_after.is_none() =>
            {
                rules.push((merged(json!({"tagStatus": "untagged"}), more_than(number)), "expire"));
            }
            _ => {}
        }
        let unpulled = self.expire_unpulled_after.map(|days| {
            let count = json!({"countType": "sinceImagePulled", "countUnit": "days", "countNumber": days});
            let images = if self.tags.is_empty() { json!({"tagStatus": "any"}) } else { self.tagged() };
            (merged(images, count), "expire")
        });
        if let Some(number) = self.keep_last {
            let action = if unpulled.is_some() { "retain" } else { "expire" };
            rules.push((merged(self.tagged(), more_than(number)), action));
        }
        rules.extend(unpulled);
        rules
    }

    /// Selects tagged images, or those with a tag that matches `tags`.
    fn tagged(&self) -> Value {
        match &self.tags[..] {
            [] => json!({"tagStatus": "tagged", "tagPatternList": ["*"]}),
            [one] => json!({"tagStatus": "tagged", "tagPatternList": [one]}),
            // ECR's `tagPatternList` selects only images that match all patterns.
            several => json!({"tagStatus": "tagged", "anyTagPatternList": several}),
        }
    }
}

fn more_than(number: u32) -> Value {
    json!({"countType": "imageCountMoreThan", "countNumber": number, "countBy": "lastUse"})
}

fn merged(mut one: Value, other: Value) -> Value {
    if let (Some(members), Value::Object(more)) = (one.as_object_mut(), other) {
        members.extend(more);
    }
    one
}

#[cfg(test)]
mod tests {
    use super::super::words::describe;
    use super::*;
    use crate::lifecycle::LifecyclePolicy;
    use crate::policy::Extensions;

    fn words(args: &SimpleRules) -> Vec<String> {
        let text = args.document().expect("rules");
        let policy = LifecyclePolicy::parse(&text, Extensions::Allowed).expect("a valid policy");
        policy.rules().iter().map(describe).collect()
    }

    #[test]
    fn flags_become_the_rules_that_they_name() {
        let keep_ten = SimpleRules { keep_last: Some(10), ..SimpleRules::default() };
        let expected = [
            "Of the images without a tag, keep the 10 that were pushed last and delete the others.",
            "Of the images with a tag, keep the 10 that were pushed last and delete the others.",
        ];
        assert_eq!(words(&keep_ten), expected);
        let all = SimpleRules {
            keep_last: Some(5),
            untagged_after: Some(7),
            expire_unpulled_after: Some(90),
            ..SimpleRules::default()
        };
        let expected = [
            "Delete images without a tag once they have had none for 7 days.",
            "Keep the 5 images with a tag that were pushed last.",
            "Delete images that nobody pulled for 90 days.",
        ];
        assert_eq!(words(&all), expected);
        let tags = vec!["pr-*".to_owned(), "nightly-*".to_owned()];
        let expected =
            ["Delete images with a tag like pr-* or nightly-* that nobody pulled for 14 days. An image \
             with other tags loses only these."];
        assert_eq!(
            words(&SimpleRules { expire_unpulled_after: Some(14), tags, ..SimpleRules::default() }),
            expected
        );
    }

    #[test]
    fn times_are_whole_days() {
        assert_eq!(["7d", "2w"].map(parse_days), [Ok(7), Ok(14)]);
        for wrong in ["", "7", "0d", "d", "12h", "-1d", "99999999999d", "4294967295w"] {
            assert!(parse_days(wrong).is_err(), "{wrong}");
        }
    }
}
