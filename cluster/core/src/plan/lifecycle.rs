//! Evaluates lifecycle policies: decides for each image of a repository whether a rule acts on it.
//!
//! Rules are evaluated in the order of their priorities. A rule selects images by storage class and tags, whatever
//! earlier rules did with them. Later rules never act on an image that a rule has selected, even if that rule did not
//! act on it. So at most one rule acts on an image, while the counts of later rules still include it.
//!
//! An index and its platforms count as one image. Referrers and cosign's signatures share the decision of their subject
//! and are not counted.
//!
//! Some extensions go beyond ECR. A rule with the action `retain` protects the selected images that its count does not
//! match, and leaves the others to later rules. A rule with `artifactTypeList` also selects referrers.
//!
//! Only a rule that asks for it deletes by another order than ECR's. Otherwise the use of an image can only spare it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::digest::{Algorithm, Digest};
use proto::lifecycle::{
    Action, Count, LifecyclePolicy, Rule, Selection, StorageClass, TagPattern, TagStatus,
};
use proto::name::Tag;
use proto::referrer::{fallback_tag, subject_of_fallback_tag};

use crate::record::ImageState;
use crate::state::image::ParentIndexes;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Image that a policy is applied to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifecycleImage {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    pub pushed_ms: u64,
    /// See [`crate::state::image::last_use_ms`].
    pub last_use_ms: u64,
    pub state: ImageState,
    /// Indexes of the repository that contain the image.
    pub parent_indexes: ParentIndexes,
    /// Manifest that the image refers to, such as the signed image of a signature.
    pub subject: Option<Digest>,
    pub artifact_type: Option<String>,
}

/// Decision of a lifecycle policy about an image, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleDecision {
    /// A rule acts on the image.
    Due { priority: u32, action: Action },
    /// A rule removes the tags that it names, and the image stays with its other tags.
    Untag { priority: u32 },
    /// A rule selects the image but does not act on it, so no later rule does.
    Kept { priority: u32 },
    /// A rule would act on the image, but this index, which contains it, must be expired or archived first.
    BlockedByIndex { priority: u32, index: Digest },
    /// The image is protected from deletion.
    Protected,
    /// The image was imported without the time of its push, so no rule can order or age it.
    Undated,
    /// The image is a referrer and shares the decision of its subject, which may be a referrer itself.
    Referrer { subject: Digest },
    /// No rule selects the image.
    Unselected,
}

impl LifecycleImage {
    /// Returns since when the image has its storage class: since its push, or since it was last archived or restored.
    /// Rules count images, and act on them, in the order of this time.
    pub fn in_class_since_ms(&self) -> u64 {
        let moved_ms = match self.state.class {
            StorageClass::Active => self.state.activated_ms,
            StorageClass::Archived => self.state.archived_ms,
        };
        moved_ms.unwrap_or(self.pushed_ms)
    }

    /// Returns the image to which this one is attached: its subject, or the image that all its tags name. `sha512` has
    /// the images with SHA-512 digests by fallback tag, because such a tag contains only half of the hash.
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

    /// Returns an index that must be expired or archived before the same can be done to the image.
    fn blocking_index(&self, action: Action) -> Option<Digest> {
        match action {
            Action::Expire => self.parent_indexes.any,
            Action::Archive => self.parent_indexes.active,
        }
    }

    /// Whether `rule` can only remove some of the image's tags.
    fn has_tags_spared_by(&self, rule: &Rule) -> bool {
        rule.keeps_other_tags && !self.tags.iter().all(|tag| rule.selection.tags.names(tag))
    }

    /// Returns the time of the latest push. A push that may have set a tag which `rule` spares does not count.
    fn latest_push_ms(&self, rule: &Rule) -> u64 {
        let again_ms = self.state.pushed_again_ms.filter(|_| !self.has_tags_spared_by(rule));
        self.in_class_since_ms().max(again_ms.unwrap_or(0))
    }

    /// Returns the time from which the days since the push are counted. For an image from an upstream registry this is
    /// its last use, because the next pull would have to fetch a deleted image again.
    fn age_begins_ms(&self, rule: &Rule) -> u64 {
        let since_ms = self.in_class_since_ms();
        if self.state.is_from_upstream { since_ms.max(self.unpulled_since_ms(rule)) } else { since_ms }
    }

    /// Returns the time from which the days without a pull are counted. ECR has this count for rules that archive, so
    /// these go by ECR's definition. All others go by the last use.
    fn unpulled_since_ms(&self, rule: &Rule) -> u64 {
        let as_in_ecr =
            self.state.last_pull_ms.unwrap_or(self.pushed_ms).max(self.state.activated_ms.unwrap_or(0));
        if rule.action == Some(Action::Archive) { as_in_ecr } else { as_in_ecr.max(self.last_use_ms) }
    }
}

/// Decides what `policy` does to each image at `now_ms`. `images` must be all images of the repository; the result is
/// in their order. `log_ms` is the log time, by which images are dated. If a leader's clock was ahead, `log_ms` stays
/// later than `now_ms` for a while.
///
/// Cost: the images are sorted once, and up to twice more for each rule. Each rule compares all tags with all its
/// patterns.
pub fn evaluate(
    policy: &LifecyclePolicy,
    images: &[LifecycleImage],
    now_ms: u64,
    log_ms: u64,
) -> Vec<LifecycleDecision> {
    let subjects = find_subjects(images);
    // Newest first. The digest decides between equal times, so that the order is always the same.
    let mut newest_first: Vec<usize> = (0..images.len()).collect();
    newest_first.sort_by_key(|index| (Reverse(images[*index].in_class_since_ms()), images[*index].digest));
    // The first decision about an image is final.
    let mut decisions: Vec<Option<LifecycleDecision>> = images
        .iter()
        .map(|image| (image.state.protected_until_ms > Some(now_ms)).then_some(LifecycleDecision::Protected))
        .collect();
    // Undated images are not counted either: by the time of their import, they would displace the newest ones.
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

/// Returns for each selected image how many of the others are newer, without the platforms of indexes. `selected` has
/// positions in `images`, the last pushed first.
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
        // A repeated push spares an image, but displaces none: a job may push all old tags again, in any order.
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
    // Indexes that share a platform have the same last use. Their own pulls then show which one clients want.
    order.sort_by_key(|place| Reverse((image(*place).age_begins_ms(rule), image(*place).state.last_pull_ms)));
    let counts = by_push.into_iter().zip(count(&order)).enumerate();
    counts
        .map(|(place, (by_push, by_use))| match image(place).state.is_from_upstream {
            // Pulls of cached images must not displace one that was pushed here: it cannot be fetched again.
            false => by_push,
            true if is_by_use => by_use,
            true => by_use.min(by_push),
        })
        .collect()
}

/// Returns the subject of each image, if it is one of `images` too.
fn find_subjects(images: &[LifecycleImage]) -> Vec<Option<Digest>> {
    let digests: BTreeSet<&Digest> = images.iter().map(|image| &image.digest).collect();
    let sha512 = digests.iter().filter(|digest| digest.algorithm() == Algorithm::Sha512);
    let sha512: BTreeMap<String, Digest> =
        sha512.filter_map(|digest| Some((fallback_tag(digest)?.to_string(), **digest))).collect();
    let subjects = images.iter().map(|image| image.subject(&sha512));
    subjects.map(|subject| subject.filter(|subject| digests.contains(subject))).collect()
}

/// Returns the decision of a rule about an image that it selects. `None`: the rule leaves the image to later rules.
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
        // The action is `retain`, which protects only the images that are not due.
        None if is_due => None,
        // The referrer still shares the decision of its subject.
        Some(_) if subject.is_some() => None,
        _ => Some(LifecycleDecision::Kept { priority }),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DueImage<'a> {
    pub image: &'a LifecycleImage,
    pub priority: u32,
    pub action: Action,
}

/// Returns the images on which rules act, in the order of [`LifecycleImage::in_class_since_ms`]. A referrer is included
/// if its subject is, unless an index that contains the referrer prevents the action.
pub fn due<'a>(images: &'a [LifecycleImage], decisions: &[LifecycleDecision]) -> Vec<DueImage<'a>> {
    let indexes: BTreeMap<&Digest, usize> =
        images.iter().enumerate().map(|(index, image)| (&image.digest, index)).collect();
    let mut decisions = decisions.to_vec();
    let mut due = Vec::new();
    for (index, image) in images.iter().enumerate() {
        // Follows the referrer to its subject, and on until an image has a decision of its own. All images on this path
        // get the decision, so that no part of the path is followed twice.
        let (mut path, mut end) = (Vec::new(), index);
        while let LifecycleDecision::Referrer { subject } = decisions[end]
            && let Some(next) = indexes.get(&subject)
        {
            // Tags can form a circle. It ends here, and no rule acts on its images.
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

/// Tags that a rule removes from an image that stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueTags<'a> {
    pub image: &'a LifecycleImage,
    pub priority: u32,
    /// Never empty.
    pub tags: Vec<Tag>,
}

/// Returns the tags to remove for the decisions [`LifecycleDecision::Untag`].
pub fn due_tags<'a>(
    policy: &LifecyclePolicy,
    images: &'a [LifecycleImage],
    decisions: &[LifecycleDecision],
) -> Vec<DueTags<'a>> {
    let due = images.iter().zip(decisions).filter_map(|(image, decision)| {
        let LifecycleDecision::Untag { priority } = *decision else { return None };
        let rule = policy.rules().iter().find(|rule| rule.priority == priority)?;
        let tags: Vec<Tag> =
            image.tags.iter().filter(|tag| rule.selection.tags.names(tag)).cloned().collect();
        (!tags.is_empty()).then_some(DueTags { image, priority, tags })
    });
    due.collect()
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

/// Returns whether a rule acts on an image that it selects. `newer` is the number of selected images that are newer,
/// without the platforms of indexes.
fn is_due(rule: &Rule, image: &LifecycleImage, newer: usize, (now_ms, log_ms): (u64, u64)) -> bool {
    let is_past = |days: u32, since_ms: u64| {
        // An image is dated by the log time. If that date is ahead of the clock, its age is measured in log time, too.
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

#[cfg(test)]
#[path = "lifecycle_test.rs"]
mod tests;
