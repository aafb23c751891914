//! The rules 2 to 6 of the manual, written down directly. Compares each image with all others.

use cluster_core::plan::lifecycle::{Candidate, Decision};
use proto::lifecycle::{Count, LifecyclePolicy, Rule, TagStatus};
use proto::settings::matches_wildcards;

use super::DAY_MS;

pub(super) fn decide(policy: &LifecyclePolicy, all: &[Candidate], now_ms: u64) -> Vec<Decision> {
    all.iter().map(|image| decide_one(policy, all, image, now_ms)).collect()
}

fn decide_one(policy: &LifecyclePolicy, all: &[Candidate], image: &Candidate, now_ms: u64) -> Decision {
    let Some(own) = image.pushes else { return Decision::Undated };
    for rule in policy.rules().iter().filter(|rule| selects(rule, image)) {
        let others = || {
            all.iter()
                .filter(|other| other.kind == image.kind && selects(rule, other))
                .filter_map(|other| other.pushes)
        };
        let is_older = |time_ms: u64, days: u32| time_ms + u64::from(days) * DAY_MS < now_ms;
        let is_due = match rule.selection.count {
            Count::ImagesMoreThan(count) => {
                others().filter(|other| other.first_push_ms > own.first_push_ms).count() >= count as usize
                    && others().filter(|other| other.last_push_ms > own.last_push_ms).count()
                        >= count as usize
            }
            Count::DaysSincePushed(days) | Count::DaysSinceTransitioned(days) => {
                is_older(image.changed_ms, days)
            }
            Count::DaysSincePulled(days) => {
                is_older(image.changed_ms, days) && is_older(image.pulled_ms, days)
            }
        };
        let (priority, mut tags) = (rule.priority, image.tags.clone());
        tags.retain(|tag| patterns(rule).iter().any(|pattern| matches_wildcards(pattern, tag.as_str())));
        match rule.action {
            _ if !is_due => return Decision::Kept { priority },
            None => {}
            Some(_) if rule.keeps_other_tags && tags != image.tags => {
                return Decision::Untag { priority, tags };
            }
            Some(action) => return Decision::Due { priority, action },
        }
    }
    Decision::Unselected
}

fn patterns(rule: &Rule) -> Vec<String> {
    match &rule.selection.tags {
        TagStatus::Patterns(list) | TagStatus::AnyOf(list) => list.iter().map(ToString::to_string).collect(),
        TagStatus::Prefixes(list) => list.iter().map(|prefix| format!("{prefix}*")).collect(),
        TagStatus::Untagged | TagStatus::Any => Vec::new(),
    }
}

fn selects(rule: &Rule, image: &Candidate) -> bool {
    let has = |pattern: &str| image.tags.iter().any(|tag| matches_wildcards(pattern, tag.as_str()));
    let by_tags = match (&rule.selection.tags, rule.action) {
        (TagStatus::Any, _) => true,
        (TagStatus::Untagged, _) => image.tags.is_empty(),
        (TagStatus::AnyOf(_), _) | (_, None) => patterns(rule).iter().any(|pattern| has(pattern)),
        _ => patterns(rule).iter().all(|pattern| has(pattern)),
    };
    let types = &rule.selection.artifact_types;
    by_tags
        && rule.selection.class == image.class
        && !rule.selection.excluded.iter().any(|pattern| has(pattern.as_str()))
        && (types.is_empty() || types.iter().any(|one| Some(one.as_str()) == image.artifact_type.as_deref()))
}
