//! Translates the retention rules of Harbor, zot and GitLab into lifecycle policies: rules that retain, then one that
//! expires the rest.
//!
//! A translation never deletes an image that the original keeps. It may keep more: an age counts from the last push or
//! pull, and no image expires on its first day. If one rule has no such translation, the repository gets no policy.

use std::collections::BTreeMap;

use outgoing::source::gitlab::CleanupPolicy;
use outgoing::source::harbor::{Retention, Rule, Selector};
use proto::lifecycle::MAX_NUMBER;
use serde::Deserialize;
use serde_json::{Value, json};

use super::patterns::{Anchors, are_disjoint, glob_matches, tag_patterns_of_glob, tag_patterns_of_regex};

const DAY_SECONDS: u64 = 24 * 3600;

/// The text of a policy, none because the original deletes nothing, or the end of the sentence "no policy, because".
pub(super) type Translated = Result<Option<String>, String>;

#[derive(Clone, Debug)]
enum Images {
    All,
    Untagged,
    /// Images with a tag that matches one of the first patterns, and none that matches one of the second.
    Tagged(Vec<String>, Vec<String>),
}

#[derive(Clone, Copy, Debug)]
enum Kept {
    All,
    Newest(u64),
    /// Images that were pushed or pulled within this many days.
    UsedWithin(u64),
}

#[derive(Default)]
struct Rules(Vec<Value>);

impl Rules {
    fn push(&mut self, images: &Images, kept: Kept, action: Value) {
        let number = |number: u64| number.clamp(1, MAX_NUMBER.into());
        let mut selection = match kept {
            Kept::All => json!({"countType": "imageCountMoreThan", "countNumber": MAX_NUMBER}),
            Kept::Newest(count) => {
                json!({"countType": "imageCountMoreThan", "countNumber": number(count), "countBy": "lastUse"})
            }
            Kept::UsedWithin(days) => {
                json!({"countType": "sinceImagePulled", "countUnit": "days", "countNumber": number(days)})
            }
        };
        selection["tagStatus"] = match images {
            Images::All => "any",
            Images::Untagged => "untagged",
            Images::Tagged(patterns, excluded) => {
                selection["anyTagPatternList"] = json!(patterns);
                if !excluded.is_empty() {
                    selection["excludeTagPatternList"] = json!(excluded);
                }
                "tagged"
            }
        }
        .into();
        self.0.push(json!({"rulePriority": self.0.len() + 1, "selection": selection, "action": action}));
    }

    fn retain(&mut self, images: &Images, kept: Kept) {
        self.push(images, kept, json!({"type": "retain"}));
    }

    /// Ends the policy with a rule that expires the `images` which were not used for `days`.
    fn expire(mut self, images: &Images, days: u64) -> Translated {
        let mut action = json!({"type": "expire"});
        if matches!(images, Images::Tagged(..)) {
            action["otherTags"] = "keep".into();
        }
        self.push(images, Kept::UsedWithin(days), action);
        Ok(Some(format!("{:#}", json!({"rules": self.0}))))
    }
}

fn untranslatable(pattern: &str) -> String {
    format!("the pattern {pattern:?} has no equivalent")
}

/// Returns the enabled rules of a Harbor project that cover `repository`, its name within the project.
pub(super) fn harbor_rules_for<'a>(rules: &'a [Rule], repository: &str) -> Result<Vec<&'a Rule>, String> {
    let mut covering = Vec::new();
    for rule in rules.iter().filter(|rule| !rule.disabled) {
        let mut is_covered = true;
        for Selector { kind, decoration, pattern, .. } in rule.scope_selectors.values().flatten() {
            let matches = if pattern.is_empty() { Some(true) } else { glob_matches(pattern, repository) };
            is_covered &= match (kind.as_str(), decoration.as_str(), matches) {
                ("doublestar", "repoMatches", Some(matches)) => matches,
                ("doublestar", "repoExcludes", Some(matches)) => !matches,
                _ => return Err(untranslatable(pattern)),
            };
        }
        covering.extend(is_covered.then_some(rule));
    }
    Ok(covering)
}

/// Returns the patterns of a rule's tags, and whether it also selects untagged images.
pub(super) fn harbor_tags(rule: &Rule) -> Result<(Vec<String>, bool), String> {
    // Harbor's portal adds a selector for labels to each rule, with an empty pattern.
    let selectors: Vec<_> =
        rule.tag_selectors.iter().filter(|one| one.kind != "label" || !one.pattern.is_empty()).collect();
    let [Selector { kind, decoration, pattern, extras }] = selectors[..] else {
        return Err("a rule selects by labels".to_owned());
    };
    if (kind.as_str(), decoration.as_str()) != ("doublestar", "matches") {
        return Err("a rule selects by labels, or by tags that do not match".to_owned());
    }
    let extras: Option<Value> = extras.as_deref().and_then(|extras| serde_json::from_str(extras).ok());
    let has_untagged = extras.is_none_or(|extras| extras["untagged"] == true);
    Ok((tag_patterns_of_glob(pattern).ok_or_else(|| untranslatable(pattern))?, has_untagged))
}

/// Translates the retention of a Harbor project for `repository`, its name within the project.
pub(super) fn of_harbor(retention: &Retention, immutability: &[Rule], repository: &str) -> Translated {
    let covering = harbor_rules_for(retention.rules.as_deref().unwrap_or_default(), repository)?;
    if covering.is_empty() {
        return Ok(None);
    }
    if retention.trigger["settings"]["cron"].as_str().is_none_or(str::is_empty) {
        return Err("Harbor runs this retention only by hand".to_owned());
    }
    if retention.algorithm != "or" {
        return Err(format!("rules are combined by {:?}", retention.algorithm));
    }
    let mut rules = Rules::default();
    // Harbor's retention spares immutable tags.
    for rule in harbor_rules_for(immutability, repository)? {
        rules.retain(&Images::Tagged(harbor_tags(rule)?.0, Vec::new()), Kept::All);
    }
    for rule in covering {
        let number = || rule.params[&rule.template].as_u64().ok_or("a rule lacks its number");
        let kept = match rule.template.as_str() {
            "always" => Kept::All,
            "latestPushedK" => Kept::Newest(number()?),
            "nDaysSinceLastPush" | "nDaysSinceLastPull" => Kept::UsedWithin(number()?),
            "latestPulledN" => return Err("a rule keeps the most recently pulled images".to_owned()),
            other => return Err(format!("the rule {other:?} is unknown")),
        };
        match harbor_tags(rule)? {
            (patterns, true) if patterns == ["*"] => rules.retain(&Images::All, kept),
            (patterns, has_untagged) => {
                rules.retain(&Images::Tagged(patterns, Vec::new()), kept);
                if has_untagged {
                    rules.retain(&Images::Untagged, kept);
                }
            }
        }
    }
    rules.expire(&Images::All, 1)
}

/// Translates the cleanup policy of a GitLab project.
pub(super) fn of_gitlab(policy: &CleanupPolicy) -> Translated {
    let regex = |text: &Option<String>| {
        let text = text.as_deref().filter(|text| !text.is_empty());
        text.map(|text| tag_patterns_of_regex(text, Anchors::Implied).ok_or_else(|| untranslatable(text)))
            .transpose()
    };
    let Some(deleted) = (if policy.enabled { regex(&policy.name_regex)? } else { None }) else {
        return Ok(None);
    };
    let mut kept = regex(&policy.name_regex_keep)?.unwrap_or_default();
    // GitLab anchors the expression as a whole, so `a|b` also keeps `a1` and `1b`.
    if kept.len() > 1 && !policy.name_regex_keep.as_deref().is_some_and(|text| text.starts_with('(')) {
        kept = kept.iter().map(|pattern| format!("*{}*", pattern.trim_matches('*'))).collect();
    }
    kept.push("latest".to_owned());
    let days = match policy.older_than.as_deref().filter(|text| !text.is_empty()) {
        Some(text) => days_of(text)?,
        None => 1,
    };
    let (mut rules, candidates) = (Rules::default(), Images::Tagged(deleted, kept));
    if let Some(count) = policy.keep_n {
        rules.retain(&candidates, Kept::Newest(count.into()));
    }
    rules.expire(&candidates, days)
}

/// Parses a time such as `90d` or `720h`, and rounds it up to days.
fn days_of(text: &str) -> Result<u64, String> {
    let time = humantime::parse_duration(text).map_err(|_| format!("the time {text:?} cannot be read"))?;
    Ok(time.as_secs().div_ceil(DAY_SECONDS))
}

/// `storage` in zot's configuration, with all keys in lower case.
#[derive(Debug, Deserialize)]
pub(super) struct ZotStorage {
    gc: Option<bool>,
    retention: Option<ZotRetention>,
    /// Other stores, by the first part of their repositories' names, such as `/infra`.
    #[serde(default)]
    subpaths: BTreeMap<String, ZotStorage>,
}

#[derive(Debug, Deserialize)]
struct ZotRetention {
    #[serde(default)]
    dryrun: bool,
    delay: Option<String>,
    #[serde(default)]
    policies: Vec<Value>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ZotPolicy {
    #[serde(rename = "repositories")]
    _repositories: Value,
    #[serde(default, rename = "deletereferrers")]
    _delete_referrers: bool,
    deleteuntagged: Option<bool>,
    keepuntagged: Option<Value>,
    #[serde(default)]
    keeptags: Vec<ZotTags>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ZotTags {
    #[serde(default)]
    patterns: Vec<String>,
    pulledwithin: Option<String>,
    pushedwithin: Option<String>,
    #[serde(default)]
    mostrecentlypushedcount: u64,
    #[serde(default)]
    mostrecentlypulledcount: u64,
}

/// Translates the retention that zot applies to `repository`: the first policy whose patterns match.
pub(super) fn of_zot(storage: &ZotStorage, repository: &str) -> Translated {
    let route = format!("/{}", repository.split_once('/').map_or("", |(first, _)| first));
    let storage = storage.subpaths.get(&route).unwrap_or(storage);
    let Some(retention) = &storage.retention else { return Ok(None) };
    for policy in &retention.policies {
        for glob in policy["repositories"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            if !glob_matches(glob, repository).ok_or_else(|| untranslatable(glob))? {
                continue;
            }
            if retention.dryrun || storage.gc == Some(false) {
                return Err("zot does not apply its retention: dryRun is set, or gc is off".to_owned());
            }
            let policy = ZotPolicy::deserialize(policy)
                .map_err(|error| format!("a policy cannot be read: {error}"))?;
            return of_zot_policy(&policy, retention.delay.as_deref().map_or(Ok(1), days_of)?);
        }
    }
    Ok(None)
}

fn of_zot_policy(policy: &ZotPolicy, delay_days: u64) -> Translated {
    if policy.deleteuntagged == Some(false) || policy.keepuntagged.is_some() {
        let reason = "zot keeps the images whose tags it removes, which a lifecycle rule cannot do";
        return if policy.keeptags.is_empty() { Ok(None) } else { Err(reason.to_owned()) };
    }
    let mut rules = Rules::default();
    if policy.keeptags.is_empty() {
        return rules.expire(&Images::Untagged, delay_days);
    }
    // Only the first entry that matches a tag applies to it. These are the patterns of earlier entries.
    let (mut always_kept, mut others): (Vec<String>, Vec<String>) = Default::default();
    for entry in &policy.keeptags {
        if entry.mostrecentlypulledcount > 0 {
            return Err("a rule keeps the most recently pulled images".to_owned());
        }
        let convert = |regex: &String| {
            tag_patterns_of_regex(regex, Anchors::Written).ok_or_else(|| untranslatable(regex))
        };
        let mut patterns = entry.patterns.iter().map(convert).collect::<Result<Vec<_>, _>>()?.concat();
        patterns.extend(patterns.is_empty().then(|| "*".to_owned()));
        let mut kept = Vec::new();
        for time in [&entry.pulledwithin, &entry.pushedwithin].into_iter().flatten() {
            kept.push(Kept::UsedWithin(days_of(time)?));
        }
        if entry.mostrecentlypushedcount > 0 {
            // Tags of an earlier entry would take places in this one's count.
            if !patterns.iter().all(|pattern| others.iter().all(|other| are_disjoint(pattern, other))) {
                return Err("a rule counts tags that an earlier rule may match, too".to_owned());
            }
            kept.push(Kept::Newest(entry.mostrecentlypushedcount));
        }
        let images = Images::Tagged(patterns.clone(), always_kept.clone());
        if kept.is_empty() && others.is_empty() { &mut always_kept } else { &mut others }.extend(patterns);
        kept.extend(kept.is_empty().then_some(Kept::All));
        kept.into_iter().for_each(|kept| rules.retain(&images, kept));
    }
    rules.expire(&Images::All, delay_days)
}

#[cfg(test)]
#[path = "retention_test.rs"]
mod tests;
