//! Decides what a lifecycle policy does to a repository, by six rules:
//!
//! 1. Rules judge whole images ([`Candidate`]). Platforms and attachments go with the last image that needs them.
//! 2. The first rule that selects an image decides about it. The counts of later rules still include it, as in ECR.
//! 3. A count of N keeps the N newest images by their first push, and the N newest by their last. By the first push alone,
//!    a rollback would be deleted. By the last alone, a job that tags old images would delete the newest release.
//! 4. Each [`Kind`] is counted by itself.
//! 5. Days count from the last change here.
//! 6. An image stays if its date is unknown, or if there is a [reason to keep it](crate::state::image::KeepReason).
//!
//! [`evaluate`] has the rules 2 to 5. [`Plan`] reads the candidates, and turns the decisions into commands.

mod candidates;
mod commands;

use std::collections::BTreeMap;

use proto::copied::Copied;
use proto::digest::Digest;
use proto::lifecycle::{Action, Count, LifecyclePolicy, Rule, StorageClass};
use proto::name::Tag;

use crate::record::Expiry;
pub use candidates::{Contents, Kind, Listed, read};
pub use commands::{Outcome, Plan, Step};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// An image or a leftover that no index holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    pub kind: Kind,
    pub artifact_type: Option<String>,
    pub class: StorageClass,
    /// In a cache, a pull counts as a push. `None`: unknown.
    pub pushes: Option<Copied>,
    /// When it last arrived, was pushed again, was restored or archived, or lost its last tag.
    pub changed_ms: u64,
    /// Time of the last pull. Never before the restore of the cluster, or an import that learned none.
    pub pulled_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Due {
        priority: u32,
        action: Action,
    },
    /// The image stays with its other tags.
    Untag {
        priority: u32,
        tags: Vec<Tag>,
    },
    /// A rule selects the image but does not act on it, so no later rule does.
    Kept {
        priority: u32,
    },
    Undated,
    Unselected,
}

/// Returns the decision about each candidate of a repository, in their order. Each rule compares all tags with all its patterns.
pub fn evaluate(policy: &LifecyclePolicy, candidates: &[Candidate], now_ms: u64) -> Vec<Decision> {
    let open = |candidate: &Candidate| candidate.pushes.is_none().then_some(Decision::Undated);
    let mut decisions: Vec<Option<Decision>> = candidates.iter().map(open).collect();
    for rule in policy.rules() {
        let selected = || candidates.iter().enumerate().filter(|(_, candidate)| selects(rule, candidate));
        let oldest_kept = match rule.selection.count {
            Count::ImagesMoreThan(count) => oldest_kept(selected().map(|(_, candidate)| candidate), count),
            _ => BTreeMap::new(),
        };
        for (place, candidate) in selected() {
            if decisions[place].is_none() {
                let is_due =
                    is_due(rule.selection.count, candidate, oldest_kept.get(&candidate.kind), now_ms);
                decisions[place] = decide(rule, candidate, is_due);
            }
        }
    }
    decisions.into_iter().map(|decision| decision.unwrap_or(Decision::Unselected)).collect()
}

fn selects(rule: &Rule, candidate: &Candidate) -> bool {
    let types = &rule.selection.artifact_types;
    rule.selection.class == candidate.class
        && rule.selects_tags(&candidate.tags)
        && (types.is_empty()
            || types.iter().any(|kind| candidate.artifact_type.as_deref() == Some(kind.as_str())))
}

/// Returns for each kind with at least `count` images the first push and the last push that have this rank, from the
/// newest.
fn oldest_kept<'a>(selected: impl Iterator<Item = &'a Candidate>, count: u32) -> BTreeMap<&'a Kind, Copied> {
    let mut by_kind = BTreeMap::<&Kind, Vec<Copied>>::new();
    selected.for_each(|candidate| by_kind.entry(&candidate.kind).or_default().extend(candidate.pushes));
    let rank = |(kind, mut pushes): (&'a Kind, Vec<Copied>)| {
        let place = pushes.len().checked_sub(count as usize)?;
        let first_push_ms = pushes.select_nth_unstable_by_key(place, |one| one.first_push_ms).1.first_push_ms;
        let last_push_ms = pushes.select_nth_unstable_by_key(place, |one| one.last_push_ms).1.last_push_ms;
        Some((kind, Copied { first_push_ms, last_push_ms }))
    };
    by_kind.into_iter().filter_map(rank).collect()
}

/// Images with equal dates stay or go together.
fn is_due(count: Count, candidate: &Candidate, oldest_kept: Option<&Copied>, now_ms: u64) -> bool {
    match count {
        Count::ImagesMoreThan(_) => candidate.pushes.zip(oldest_kept).is_some_and(|(own, kept)| {
            own.first_push_ms < kept.first_push_ms && own.last_push_ms < kept.last_push_ms
        }),
        Count::DaysSincePushed(days) | Count::DaysSinceTransitioned(days) => {
            candidate.changed_ms < days_ago(days.into(), now_ms)
        }
        Count::DaysSincePulled(days) => {
            candidate.changed_ms.max(candidate.pulled_ms) < days_ago(days.into(), now_ms)
        }
    }
}

fn days_ago(days: u64, now_ms: u64) -> u64 {
    now_ms.saturating_sub(days.saturating_mul(DAY_MS))
}

/// `None`: the rule leaves the image to later rules.
fn decide(rule: &Rule, candidate: &Candidate, is_due: bool) -> Option<Decision> {
    let priority = rule.priority;
    if !is_due {
        return Some(Decision::Kept { priority });
    }
    let action = rule.action?;
    let named = || candidate.tags.iter().filter(|tag| rule.selection.tags.names(tag));
    Some(if rule.keeps_other_tags && named().count() < candidate.tags.len() {
        Decision::Untag { priority, tags: named().cloned().collect() }
    } else {
        Decision::Due { priority, action }
    })
}

/// Returns the times after which a pull keeps an image from the rule with this priority. Apply compares them with the last
/// pull, and so does each replica.
fn expiry(
    policy: &LifecyclePolicy,
    candidate: &Candidate,
    priority: u32,
    (in_use_days, now_ms): (u64, u64),
) -> Expiry {
    let rules = || policy.rules().iter().filter(|rule| rule.priority <= priority && selects(rule, candidate));
    let by_pulls = rules().filter(|rule| rule.action != Some(Action::Archive)).filter_map(|rule| {
        let Count::DaysSincePulled(days) = rule.selection.count else { return None };
        Some(days_ago(days.into(), now_ms))
    });
    let own_days = rules().next_back().and_then(|rule| rule.selection.count.days());
    let days = own_days.map_or(in_use_days, |days| in_use_days.min(days.into()));
    Expiry { unpulled_since_ms: by_pulls.min(), in_use_since_ms: (days > 0).then(|| days_ago(days, now_ms)) }
}

#[cfg(test)]
#[path = "lifecycle_test.rs"]
mod tests;
