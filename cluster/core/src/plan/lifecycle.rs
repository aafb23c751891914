//! Evaluates lifecycle policies: decides for each image of a repository whether a rule acts on it.
//!
//! Rules are evaluated in the order of their priorities. A rule selects images by storage class and tags, whatever
//! earlier rules did with them. Later rules never act on an image that a rule has selected, even if that rule did not
//! act on it. So at most one rule acts on an image, while the counts of later rules still include it.
//!
//! Only manifests with the role [`Role::Image`] displace images, so an index counts once with its platforms. Attachments
//! share the decision of their subjects. An image with a stored subject changes only if both are due.
//!
//! Some extensions go beyond ECR. A rule with the action `retain` protects the selected images that its count does not
//! match, and leaves the others to later rules. A rule with `artifactTypeList` also selects referrers.
//!
//! Only a rule that asks for it deletes by another order than ECR's. Otherwise the use of an image can only spare it,
//! and so can its age: the time of its first push anywhere.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use proto::admin::images::UNKNOWN_AGE_MS;
use proto::digest::Digest;
use proto::image_manifests::CONFIGURATION_TYPES;
use proto::lifecycle::{
    Action, Count, LifecyclePolicy, Rule, Selection, StorageClass, TagPattern, TagStatus,
};
use proto::name::Tag;
use proto::role::Role;

use crate::key::RepositoryId;
use crate::record::{ImageState, Source};
use crate::state::image::ParentIndexes;
use crate::state::image::{self, ListedImage, Relations};
use crate::state::{StateResult, blob, cluster, tag};
use crate::view::View;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Media type of the configuration of BuildKit's caches.
const BUILD_CACHE_TYPE: &str = "application/vnd.buildkit.cacheconfig.v0";
/// See [`LifecycleImage::tier`].
const TIERS: usize = 3;
/// Images that are read from the state at once.
const PAGE_SIZE: usize = 1000;

/// Image that a policy is applied to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifecycleImage {
    pub digest: Digest,
    pub tags: Vec<Tag>,
    pub pushed_ms: u64,
    /// See [`crate::state::image::last_use_ms`].
    pub last_use_ms: u64,
    pub state: ImageState,
    pub role: Role,
    /// Indexes of the repository that hold the image.
    pub parent_indexes: ParentIndexes,
    /// Lists of referrers that name it. Only a rule that selects the image itself waits for them.
    pub lists: ParentIndexes,
    /// See [`Relations::subjects`](crate::state::image::Relations::subjects).
    pub subjects: Vec<Digest>,
    /// Number of subjects that it names, including missing ones.
    pub named_subjects: usize,
    pub artifact_type: Option<String>,
    pub counting: Counting,
}

/// Facts for the rules that count. Each of them can only spare images.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counting {
    /// Time of the first push anywhere, if the image came here or was restored from the archive later.
    pub first_pushed_ms: Option<u64>,
    /// Whether a repeated push, such as that of a new tag, starts the days since the push anew.
    pub counts_repeated_pushes: bool,
    /// Its time may be that of its build, which many images can share. Their order is then unknown.
    pub is_imported: bool,
    /// Build caches displace only each other.
    pub is_build_cache: bool,
    /// Its type is not that of a container image. Such artifacts, as Helm's charts, displace only those of their type.
    pub is_artifact: bool,
    /// Pulls before this time may be unknown, so the days without a pull begin no earlier.
    pub pulls_known_since_ms: u64,
    /// See [`image::is_merged`]. Such an index displaces no image.
    pub is_merged: bool,
    /// It has the blobs of a platform. docker pushes such a copy when it gives a multi-platform image another tag. It
    /// displaces no image.
    pub is_copy_of_platform: bool,
    /// A recalled image displaces none, so the last good releases stay. [`read_images`] does not know the recalls.
    pub is_recalled: bool,
    /// See [`LifecycleImage::may_be_arriving`]. It neither displaces an image, nor is displaced.
    pub is_arriving: bool,
}

/// Reads all images of a repository, the oldest first.
pub fn read_images<V: View>(view: &V, id: &RepositoryId) -> StateResult<Vec<LifecycleImage>, V> {
    let first_of = |indexes: &[Digest]| first_indexes(view, id, indexes);
    let restored_ms = cluster::cluster(view)?.map_or(0, |cluster| cluster.restored_ms);
    let (mut images, mut after) = (Vec::<LifecycleImage>::new(), None);
    let (mut contents, mut of_platforms) = (Vec::new(), BTreeSet::new());
    loop {
        let page = image::images(view, id, after.as_ref(), PAGE_SIZE)?;
        for ListedImage { digest, image, .. } in page.items {
            let Relations { role, indexes, subjects, named_subjects } =
                image::relations_of(view, id, &digest, &image.manifest)?;
            let mut lists = Vec::new();
            if image.manifest.subject.is_some() {
                lists = image::manifests_containing(view, id, &digest, indexes.len() + PAGE_SIZE)?;
                lists.retain(|index| indexes.binary_search(index).is_err());
            }
            let (record, tags) = (&image.manifest, tag::tags_of_manifest(view, id, &digest)?);
            let counting = Counting {
                first_pushed_ms: record
                    .first_pushed_ms
                    .or(image.state.activated_ms.and(Some(record.pushed_ms))),
                counts_repeated_pushes: true,
                is_imported: matches!(image.source(), Source::Import(_)),
                // One of its two forms is an index of layers.
                is_build_cache: record.artifact_type.as_deref() == Some(BUILD_CACHE_TYPE)
                    || (record.is_index() && !record.blobs.is_empty())
                    || are_cache_keys(&tags),
                is_artifact: record
                    .artifact_type
                    .as_deref()
                    .is_some_and(|kind| !CONFIGURATION_TYPES.contains(&kind)),
                pulls_known_since_ms: restored_ms,
                is_merged: image::is_merged(view, id, &digest, record)?,
                is_copy_of_platform: false,
                is_recalled: false,
                is_arriving: false,
            };
            // A configuration alone may be the empty one, which unrelated artifacts share.
            let content = (record.blobs.len() > 1)
                .then(|| BuildHasherDefault::<DefaultHasher>::new().hash_one(&record.blobs));
            of_platforms.extend(content.filter(|_| !indexes.is_empty()));
            contents.push(content);
            images.push(LifecycleImage {
                digest,
                tags,
                pushed_ms: image.manifest.pushed_ms,
                last_use_ms: image::last_use_ms(view, id, &image)?,
                state: ImageState {
                    is_undated: image.state.is_undated
                        || image.manifest.first_pushed_ms == Some(UNKNOWN_AGE_MS),
                    ..image.state
                },
                role,
                parent_indexes: first_of(&indexes)?,
                lists: first_of(&lists)?,
                subjects,
                named_subjects,
                artifact_type: image.manifest.artifact_type,
                counting,
            });
        }
        after = page.next;
        if after.is_none() {
            for (image, content) in images.iter_mut().zip(contents) {
                image.counting.is_copy_of_platform =
                    content.is_some_and(|content| of_platforms.contains(&content));
            }
            return Ok(images);
        }
    }
}

fn first_indexes<V: View>(view: &V, id: &RepositoryId, indexes: &[Digest]) -> StateResult<ParentIndexes, V> {
    let mut found = ParentIndexes { any: indexes.first().copied(), active: None };
    for index in indexes {
        if !image::is_archived(view, id, index)? {
            found.active = Some(*index);
            break;
        }
    }
    Ok(found)
}

/// buildah and kaniko push each cached step as an image, with a SHA-256 hash as its tag.
fn are_cache_keys(tags: &[Tag]) -> bool {
    let is_hash =
        |tag: &Tag| tag.as_str().len() == 64 && tag.as_str().bytes().all(|byte| byte.is_ascii_hexdigit());
    !tags.is_empty() && tags.iter().all(is_hash)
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
    /// A rule would act on the image, but [`image::keep_reasons`] has a reason to keep it. [`evaluate`] does not ask.
    Spared { priority: u32 },
    /// The image was imported without the time of its push, so no rule can order or age it.
    Undated,
    /// The image shares the decision of its subjects, of which this is the first. They may be referrers themselves.
    Referrer { subject: Digest },
    /// A rule acts on the image when its subjects are due, too.
    DueWithSubject { priority: u32, action: Action, subject: Digest },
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

    /// Whether it may belong to a push that is still running. Clients push platforms and attestations by digest, and
    /// the index that names them last. They have as long for that as for the manifest of a layer.
    pub fn may_be_arriving(&self, now_ms: u64) -> bool {
        let was_named = !self.tags.is_empty() || self.state.untagged_ms.is_some() || self.state.was_part;
        let is_held = self.parent_indexes.any.is_some() || !self.subjects.is_empty();
        !was_named && !is_held && now_ms < self.pushed_ms.saturating_add(blob::LEASE_MS)
    }

    /// Whether it is an image that has a stored subject, such as one of nydus.
    fn is_dependent(&self) -> bool {
        self.role == Role::Image && !self.subjects.is_empty()
    }

    /// Whether a rule with `artifactTypeList` deletes it only if the rules would delete it as an image, too. Before format
    /// level 15, a manifest with several subjects was an image, so each earlier rule that selected it shielded it.
    fn is_also_judged_alone(&self) -> bool {
        self.is_dependent() || (!self.subjects.is_empty() && self.named_subjects > 1)
    }

    /// Returns 0 for ordinary images, 1 for images with a subject, and 2 for the rest. An image is displaced only by those
    /// of its kind with the same or a lower number.
    fn tier(&self) -> usize {
        match self.role {
            Role::Leftover if self.counting.is_merged && self.named_subjects == 0 => 0,
            Role::Image | Role::Part => usize::from(self.named_subjects > 0),
            Role::Attachment | Role::Leftover => 2,
        }
    }

    /// Returns the type of a manifest that is counted only with others of that type.
    fn kind(&self) -> Option<&str> {
        if self.role != Role::Image || self.named_subjects > 0 {
            return None;
        }
        let of_artifact = self.artifact_type.as_deref().filter(|_| self.counting.is_artifact);
        if self.counting.is_build_cache { Some(BUILD_CACHE_TYPE) } else { of_artifact }
    }

    fn displaces_others(&self) -> bool {
        !self.counting.is_merged
            && !self.counting.is_copy_of_platform
            && !self.counting.is_recalled
            && !self.counting.is_arriving
            && self.blocking_index(Action::Expire).is_none()
    }

    /// Returns the time of the first push anywhere.
    fn age_ms(&self) -> u64 {
        self.counting.first_pushed_ms.unwrap_or(self.in_class_since_ms())
    }

    /// Returns an index that must be expired or archived before a rule can do the same to the image.
    fn blocking_index(&self, action: Action) -> Option<Digest> {
        blocking(self.parent_indexes, action).or(blocking(self.lists, action))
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
        if self.state.is_evictable() { since_ms.max(self.unpulled_since_ms(rule)) } else { since_ms }
    }

    /// Returns the time from which the days without a pull are counted. ECR has this count for rules that archive, so
    /// these go by ECR's definition. All others go by the last use.
    fn unpulled_since_ms(&self, rule: &Rule) -> u64 {
        let as_in_ecr =
            self.state.last_pull_ms.unwrap_or(self.pushed_ms).max(self.state.activated_ms.unwrap_or(0));
        if rule.action == Some(Action::Archive) { as_in_ecr } else { as_in_ecr.max(self.last_use_ms) }
    }
}

fn blocking(indexes: ParentIndexes, action: Action) -> Option<Digest> {
    match action {
        Action::Expire => indexes.any,
        Action::Archive => indexes.active,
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
    let is_attached: Vec<bool> = images.iter().map(|image| !image.subjects.is_empty()).collect();
    // Newest first. The digest decides between equal times, so that the order is always the same.
    let mut newest_first: Vec<usize> = (0..images.len()).collect();
    newest_first.sort_by_key(|index| (Reverse(images[*index].in_class_since_ms()), images[*index].digest));
    // Undated images are not counted either: by the time of their import, they would displace the newest ones.
    newest_first.retain(|index| !images[*index].state.is_undated);
    // The first decision about an image is final. `alone` has those that it would get without its subjects.
    let (mut decisions, mut alone) = (vec![None; images.len()], vec![None; images.len()]);
    for rule in policy.rules() {
        let is_direct = |index: usize| !rule.selection.artifact_types.is_empty() || !is_attached[index];
        let selected = newest_first.iter().copied().filter(|index| {
            (is_direct(*index) || images[*index].is_also_judged_alone())
                && selects(&rule.selection, &images[*index])
        });
        let selected: Vec<usize> = selected.collect();
        for (index, newer) in selected.iter().copied().zip(count_newer(rule, images, &selected, is_direct)) {
            let image = &images[index];
            let is_due = is_due(rule, image, newer, (now_ms, log_ms));
            if is_direct(index) {
                let follows = is_attached[index] && image.role != Role::Image;
                decisions[index] = decisions[index].or(decide(rule, image, follows, is_due));
            }
            alone[index] = alone[index].or(decide(rule, image, false, is_due));
        }
    }
    let conclude = |(index, image): (usize, &LifecycleImage)| {
        use LifecycleDecision::{Due, DueWithSubject, Protected, Referrer, Undated, Unselected};
        let undecided = if image.state.is_undated { Undated } else { Unselected };
        let direct = match decisions[index] {
            Some(decision) if image.is_also_judged_alone() => confirmed(decision, alone[index]),
            decision => decision,
        };
        match (direct, alone[index], image.subjects.first().copied()) {
            _ if image.state.protected_until_ms > Some(now_ms) => Protected,
            (None, Some(Due { priority, action }), Some(subject)) if image.is_dependent() => {
                DueWithSubject { priority, action, subject }
            }
            (Some(decision), Some(Due { .. }), _) => decision,
            (decision, alone, _) if image.is_dependent() => match alone {
                Some(LifecycleDecision::Untag { priority }) if decision != alone => {
                    LifecycleDecision::Kept { priority }
                }
                alone => alone.unwrap_or(undecided),
            },
            (Some(decision), ..) => decision,
            (None, _, Some(subject)) => Referrer { subject },
            (None, ..) => undecided,
        }
    };
    images.iter().enumerate().map(conclude).collect()
}

/// Weakens a decision that deletes a manifest or its tags, unless the manifest would get it without its subjects, too.
fn confirmed(decision: LifecycleDecision, alone: Option<LifecycleDecision>) -> Option<LifecycleDecision> {
    use LifecycleDecision::{Due, Kept, Untag};
    match (decision, alone) {
        (Due { action: Action::Expire, .. }, Some(Due { action: Action::Expire, .. })) => Some(decision),
        (Due { action: Action::Expire, .. }, _) => None,
        (Untag { priority }, _) if alone != Some(decision) => Some(Kept { priority }),
        _ => Some(decision),
    }
}

/// Returns for each selected image how many newer ones displace it. Entries of indexes displace none, nor those for which
/// `may_count` is false. `selected` has positions in `images`, the last pushed first.
fn count_newer(
    rule: &Rule,
    images: &[LifecycleImage],
    selected: &[usize],
    may_count: impl Fn(usize) -> bool,
) -> Vec<usize> {
    let image = |place: usize| &images[selected[place]];
    let count = |order: &[usize]| {
        let (mut counts, mut by_kind) = (vec![0; order.len()], BTreeMap::new());
        for place in order {
            let (tier, newer) =
                (image(*place).tier(), by_kind.entry(image(*place).kind()).or_insert([0; TIERS]));
            counts[*place] = newer[..=tier].iter().sum();
            newer[tier] += usize::from(may_count(selected[*place]) && image(*place).displaces_others());
        }
        counts
    };
    let mut order: Vec<usize> = (0..selected.len()).collect();
    let mut by_push = count(&order);
    let mut first_of_time = 0;
    for place in 1..selected.len() {
        if image(place).in_class_since_ms() != image(first_of_time).in_class_since_ms() {
            first_of_time = place;
        } else if image(place).counting.is_imported {
            by_push[place] = by_push[place].min(by_push[first_of_time]);
        }
    }
    let mut spare_by = |time_ms: &dyn Fn(&LifecycleImage) -> u64| {
        let mut other_order = order.clone();
        other_order.sort_by_key(|place| Reverse(time_ms(image(*place))));
        by_push.iter_mut().zip(count(&other_order)).for_each(|(first, other)| *first = other.min(*first));
    };
    let is_by_use = rule.selection.counts_use;
    if is_by_use {
        // A repeated push spares an image, but displaces none: a job may push all old tags again, in any order.
        spare_by(&|image| image.latest_push_ms(rule));
    }
    if order.iter().any(|place| image(*place).counting.first_pushed_ms.is_some()) {
        spare_by(&LifecycleImage::age_ms);
    }
    let has_cached = order.iter().any(|place| image(*place).state.is_evictable());
    if !has_cached || (rule.action == Some(Action::Archive) && !is_by_use) {
        return by_push;
    }
    // Indexes that share a platform have the same last use. Their own pulls then show which one clients want.
    order.sort_by_key(|place| Reverse((image(*place).age_begins_ms(rule), image(*place).state.last_pull_ms)));
    let counts = by_push.into_iter().zip(count(&order)).enumerate();
    counts
        .map(|(place, (by_push, by_use))| match image(place).state.is_evictable() {
            // Pulls of cached images must not displace one that was pushed here: it cannot be fetched again.
            false => by_push,
            true if is_by_use => by_use,
            true => by_use.min(by_push),
        })
        .collect()
}

/// Returns the decision of a rule about an image that it selects. `None`: the rule leaves the image to later rules.
/// `follows`: without a decision, the image shares that of its subjects.
fn decide(rule: &Rule, image: &LifecycleImage, follows: bool, is_due: bool) -> Option<LifecycleDecision> {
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
        Some(_) if follows => None,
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
/// if the same happens to all its subjects, unless an index that holds the referrer prevents it.
pub fn due<'a>(images: &'a [LifecycleImage], decisions: &[LifecycleDecision]) -> Vec<DueImage<'a>> {
    let (mut due, mut referrers) = (Vec::new(), BTreeMap::<&Digest, Vec<usize>>::new());
    for (index, (image, decision)) in images.iter().zip(decisions).enumerate() {
        match *decision {
            LifecycleDecision::Due { priority, action } => due.push(DueImage { image, priority, action }),
            LifecycleDecision::Referrer { .. } | LifecycleDecision::DueWithSubject { .. } => {
                image.subjects.iter().for_each(|subject| referrers.entry(subject).or_default().push(index));
            }
            _ => {}
        }
    }
    // Numbers of each referrer's subjects that expire, and that are archived. A circle of tags is never reached.
    let (mut due_subjects, mut next) = (BTreeMap::<(usize, bool), usize>::new(), 0);
    while let Some(DueImage { image: subject, priority, action }) = due.get(next).copied() {
        next += 1;
        for index in referrers.remove(&subject.digest).unwrap_or_default() {
            let (image, count) =
                (&images[index], due_subjects.entry((index, action == Action::Expire)).or_default());
            *count += 1;
            let is_willing = !matches!(decisions[index], LifecycleDecision::DueWithSubject { action: own, .. } if own != action);
            if *count == image.subjects.len()
                && is_willing
                && blocking(image.parent_indexes, action).is_none()
            {
                due.push(DueImage { image, priority, action });
            }
        }
    }
    due.retain(|due| (due.action, due.image.state.class) != (Action::Archive, StorageClass::Archived));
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

/// Returns the time after which a pull would have kept an image from the rule with this priority, or an earlier rule.
pub fn unpulled_since_ms(
    policy: &LifecyclePolicy,
    image: &LifecycleImage,
    priority: u32,
    now_ms: u64,
) -> Option<u64> {
    let limit = |rule: &Rule| match rule.selection.count {
        Count::DaysSincePulled(days) => Some(now_ms.saturating_sub(u64::from(days) * DAY_MS)),
        _ => None,
    };
    let applies = |rule: &&Rule| {
        rule.priority <= priority && rule.action != Some(Action::Archive) && selects(&rule.selection, image)
    };
    policy.rules().iter().filter(applies).filter_map(limit).min()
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
        Count::ImagesMoreThan(kept) => newer >= kept as usize && !image.counting.is_arriving,
        Count::DaysSincePushed(days) => {
            let again_ms = if image.counting.counts_repeated_pushes { image.latest_push_ms(rule) } else { 0 };
            is_past(days, image.age_begins_ms(rule).max(again_ms))
        }
        Count::DaysSincePulled(days) => {
            is_past(days, image.unpulled_since_ms(rule).max(image.counting.pulls_known_since_ms))
        }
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

#[cfg(test)]
#[path = "lifecycle_reference_test.rs"]
mod reference_tests;
