//! The planner of lifecycle policies as format level 14 had it, without its comments. Never change what it decides.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use cluster_core::record::{ImageState, StorageClass};
use cluster_core::state::image::ParentIndexes;
use proto::digest::{Algorithm, Digest};
use proto::lifecycle::{Action, Count, LifecyclePolicy, Rule, Selection, TagPattern, TagStatus};
use proto::name::Tag;
use proto::referrer::{fallback_tag, subject_of_fallback_tag};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LifecycleImage {
    pub(super) digest: Digest,
    pub(super) tags: Vec<Tag>,
    pub(super) pushed_ms: u64,
    pub(super) last_use_ms: u64,
    pub(super) state: ImageState,
    pub(super) parent_indexes: ParentIndexes,
    pub(super) subject: Option<Digest>,
    pub(super) artifact_type: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LifecycleDecision {
    Due { priority: u32, action: Action },
    Untag { priority: u32 },
    Kept { priority: u32 },
    BlockedByIndex { priority: u32, index: Digest },
    Protected,
    Undated,
    Referrer { subject: Digest },
    Unselected,
}

impl LifecycleImage {
    pub(super) fn in_class_since_ms(&self) -> u64 {
        let moved_ms = match self.state.class {
            StorageClass::Active => self.state.activated_ms,
            StorageClass::Archived => self.state.archived_ms,
        };
        moved_ms.unwrap_or(self.pushed_ms)
    }

    fn subject(&self, sha512: &BTreeMap<String, Digest>) -> Option<Digest> {
        let named = |tag: &Tag| {
            let start = tag.as_str().split('.').next().unwrap_or_default();
            subject_of_fallback_tag(tag).or_else(|| sha512.get(start).copied())
        };
        self.subject.or_else(|| {
            let subject = named(self.tags.first()?)?;
            self.tags.iter().all(|tag| named(tag) == Some(subject)).then_some(subject)
        })
    }

    fn blocking_index(&self, action: Action) -> Option<Digest> {
        match action {
            Action::Expire => self.parent_indexes.any,
            Action::Archive => self.parent_indexes.active,
        }
    }

    fn has_tags_spared_by(&self, rule: &Rule) -> bool {
        rule.keeps_other_tags && !self.tags.iter().all(|tag| rule.selection.tags.names(tag))
    }

    fn latest_push_ms(&self, rule: &Rule) -> u64 {
        let again_ms = self.state.pushed_again_ms.filter(|_| !self.has_tags_spared_by(rule));
        self.in_class_since_ms().max(again_ms.unwrap_or(0))
    }

    fn age_begins_ms(&self, rule: &Rule) -> u64 {
        let since_ms = self.in_class_since_ms();
        if self.state.is_from_upstream { since_ms.max(self.unpulled_since_ms(rule)) } else { since_ms }
    }

    fn unpulled_since_ms(&self, rule: &Rule) -> u64 {
        let as_in_ecr =
            self.state.last_pull_ms.unwrap_or(self.pushed_ms).max(self.state.activated_ms.unwrap_or(0));
        if rule.action == Some(Action::Archive) { as_in_ecr } else { as_in_ecr.max(self.last_use_ms) }
    }
}

pub(super) fn evaluate(
    policy: &LifecyclePolicy,
    images: &[LifecycleImage],
    now_ms: u64,
    log_ms: u64,
) -> Vec<LifecycleDecision> {
    let subjects = find_subjects(images);
    let mut newest_first: Vec<usize> = (0..images.len()).collect();
    newest_first.sort_by_key(|index| (Reverse(images[*index].in_class_since_ms()), images[*index].digest));
    let mut decisions: Vec<Option<LifecycleDecision>> = images
        .iter()
        .map(|image| (image.state.protected_until_ms > Some(now_ms)).then_some(LifecycleDecision::Protected))
        .collect();
    newest_first.retain(|index| !images[*index].state.is_undated);
    for rule in policy.rules() {
        let may_be_referrer = !rule.selection.artifact_types.is_empty();
        let selected = newest_first.iter().copied().filter(|index| {
            (may_be_referrer || subjects[*index].is_none()) && selects(&rule.selection, &images[*index])
        });
        let selected: Vec<usize> = selected.collect();
        for (index, newer) in selected.iter().copied().zip(count_newer(rule, images, &selected)) {
            let image = &images[index];
            let is_due = is_due(rule, image, newer, (now_ms, log_ms));
            let decision = decide(rule, image, subjects[index], is_due);
            decisions[index] = decisions[index].or(decision);
        }
    }
    let decisions = decisions.into_iter().zip(subjects).zip(images);
    decisions
        .map(|((decision, subject), image)| match (decision, subject) {
            (Some(decision), _) => decision,
            (None, Some(subject)) => LifecycleDecision::Referrer { subject },
            (None, None) if image.state.is_undated => LifecycleDecision::Undated,
            (None, None) => LifecycleDecision::Unselected,
        })
        .collect()
}

fn count_newer(rule: &Rule, images: &[LifecycleImage], selected: &[usize]) -> Vec<usize> {
    let image = |place: usize| &images[selected[place]];
    let count = |order: &[usize]| {
        let (mut counts, mut newer) = (vec![0; order.len()], 0);
        for place in order {
            counts[*place] = newer;
            newer += usize::from(image(*place).parent_indexes.any.is_none());
        }
        counts
    };
    let mut order: Vec<usize> = (0..selected.len()).collect();
    let mut by_push = count(&order);
    let is_by_use = rule.selection.counts_use;
    if is_by_use {
        let mut by_latest_push = order.clone();
        by_latest_push.sort_by_key(|place| Reverse(image(*place).latest_push_ms(rule)));
        by_push = by_push
            .into_iter()
            .zip(count(&by_latest_push))
            .map(|(first, latest)| first.min(latest))
            .collect();
    }
    let has_cached = order.iter().any(|place| image(*place).state.is_from_upstream);
    if !has_cached || (rule.action == Some(Action::Archive) && !is_by_use) {
        return by_push;
    }
    order.sort_by_key(|place| Reverse((image(*place).age_begins_ms(rule), image(*place).state.last_pull_ms)));
    let counts = by_push.into_iter().zip(count(&order)).enumerate();
    counts
        .map(|(place, (by_push, by_use))| match image(place).state.is_from_upstream {
            false => by_push,
            true if is_by_use => by_use,
            true => by_use.min(by_push),
        })
        .collect()
}

fn find_subjects(images: &[LifecycleImage]) -> Vec<Option<Digest>> {
    let digests: BTreeSet<&Digest> = images.iter().map(|image| &image.digest).collect();
    let sha512 = digests.iter().filter(|digest| digest.algorithm() == Algorithm::Sha512);
    let sha512: BTreeMap<String, Digest> =
        sha512.filter_map(|digest| Some((fallback_tag(digest)?.to_string(), **digest))).collect();
    let subjects = images.iter().map(|image| image.subject(&sha512));
    subjects.map(|subject| subject.filter(|subject| digests.contains(subject))).collect()
}

fn decide(
    rule: &Rule,
    image: &LifecycleImage,
    subject: Option<Digest>,
    is_due: bool,
) -> Option<LifecycleDecision> {
    let priority = rule.priority;
    if is_due && image.has_tags_spared_by(rule) {
        return Some(LifecycleDecision::Untag { priority });
    }
    match rule.action {
        Some(action) if is_due => Some(match image.blocking_index(action) {
            Some(index) => LifecycleDecision::BlockedByIndex { priority, index },
            None => LifecycleDecision::Due { priority, action },
        }),
        None if is_due => None,
        Some(_) if subject.is_some() => None,
        _ => Some(LifecycleDecision::Kept { priority }),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DueImage<'a> {
    pub(super) image: &'a LifecycleImage,
    pub(super) priority: u32,
    pub(super) action: Action,
}

pub(super) fn due<'a>(images: &'a [LifecycleImage], decisions: &[LifecycleDecision]) -> Vec<DueImage<'a>> {
    let indexes: BTreeMap<&Digest, usize> =
        images.iter().enumerate().map(|(index, image)| (&image.digest, index)).collect();
    let mut decisions = decisions.to_vec();
    let mut due = Vec::new();
    for (index, image) in images.iter().enumerate() {
        let (mut path, mut end) = (Vec::new(), index);
        while let LifecycleDecision::Referrer { subject } = decisions[end]
            && let Some(next) = indexes.get(&subject)
        {
            decisions[end] = LifecycleDecision::Unselected;
            path.push(end);
            end = *next;
        }
        for referrer in path {
            decisions[referrer] = decisions[end];
        }
        if let LifecycleDecision::Due { priority, action } = decisions[index]
            && image.blocking_index(action).is_none()
            && (action, image.state.class) != (Action::Archive, StorageClass::Archived)
        {
            due.push(DueImage { image, priority, action });
        }
    }
    due.sort_by_key(|due| (due.image.in_class_since_ms(), due.image.digest));
    due
}

fn selects(selection: &Selection, image: &LifecycleImage) -> bool {
    selection.class == image.state.class
        && match &selection.tags {
            TagStatus::Any => true,
            TagStatus::Untagged => image.tags.is_empty(),
            TagStatus::Patterns(patterns) => {
                patterns.iter().all(|pattern| image.tags.iter().any(|tag| pattern.matches(tag)))
            }
            TagStatus::Prefixes(prefixes) => {
                prefixes.iter().all(|prefix| image.tags.iter().any(|tag| prefix.matches(tag)))
            }
            TagStatus::AnyOf(patterns) => matches_any(patterns, image),
        }
        && !matches_any(&selection.excluded, image)
        && (selection.artifact_types.is_empty()
            || selection
                .artifact_types
                .iter()
                .any(|artifact_type| image.artifact_type.as_deref() == Some(artifact_type.as_str())))
}

fn matches_any(patterns: &[TagPattern], image: &LifecycleImage) -> bool {
    patterns.iter().any(|pattern| image.tags.iter().any(|tag| pattern.matches(tag)))
}

fn is_due(rule: &Rule, image: &LifecycleImage, newer: usize, (now_ms, log_ms): (u64, u64)) -> bool {
    let is_past = |days: u32, since_ms: u64| {
        let now_ms = if since_ms > now_ms { log_ms } else { now_ms };
        now_ms.saturating_sub(since_ms) > u64::from(days) * DAY_MS
    };
    match rule.selection.count {
        Count::ImagesMoreThan(kept) => newer >= kept as usize,
        Count::DaysSincePushed(days) => is_past(days, image.age_begins_ms(rule)),
        Count::DaysSincePulled(days) => is_past(days, image.unpulled_since_ms(rule)),
        Count::DaysSinceUntagged(days) => {
            let changed_ms = image.state.untagged_ms.max(image.state.pushed_again_ms);
            is_past(days, image.age_begins_ms(rule).max(changed_ms.unwrap_or(0)))
        }
        Count::DaysSinceTransitioned(days) => {
            image.state.archived_ms.is_some_and(|archived_ms| is_past(days, archived_ms))
        }
    }
}
