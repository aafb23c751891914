//! Lifecycle policies: documents that say which images of a repository expire or are archived.
//!
//! Parses Amazon ECR's policies into types that are always valid, and matches tags. Policies are stored as the original
//! text, which only [`edit`] changes. `cluster_core::plan::lifecycle` decides what a policy does to the images of a
//! repository.
//!
//! Extensions beyond ECR, refused with [`Extensions::Refused`](crate::policy::Extensions::Refused): rules that keep
//! images, expiry by the last pull, lists of which one tag must match, tags that exclude an image, artifact types, and
//! `otherTags`. `sinceImageUntagged` and `countBy` are extensions too, but mean the same as a rule without them.
//!
//! Limits: [`MAX_LIFECYCLE_POLICY`] characters and [`MAX_RULES`] rules.

pub mod edit;
mod error;
mod pattern;
mod read;
mod rule_conflicts;
pub mod simple_rules;
pub mod words;

use crate::name::Tag;
pub use error::LifecyclePolicyError;
pub use pattern::{ArtifactType, TagPattern, TagPrefix};

/// Maximum length of a lifecycle policy in characters.
///
/// ECR API, LifecyclePolicyText. The API's minimum of 100 needs no check, because every valid policy is longer.
pub const MAX_LIFECYCLE_POLICY: usize = 30_720;
/// Maximum number of rules in a lifecycle policy.
pub const MAX_RULES: usize = 50;
/// Maximum number of patterns, prefixes or artifact types in one list of a rule. ECR has no such limit.
///
/// It bounds the time to evaluate a policy.
pub const MAX_LIST_ITEMS: usize = 100;
/// Maximum number of `*` in a pattern of a rule.
pub const MAX_WILDCARDS: usize = 4;
/// Minimum time for which an image is archived before a rule may expire it, in days.
pub const MIN_ARCHIVED_DAYS: u32 = 90;
/// Maximum priority and count: the API uses signed 32-bit integers.
pub const MAX_NUMBER: u32 = i32::MAX.unsigned_abs();

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifecyclePolicy {
    rules: Vec<Rule>,
}

impl LifecyclePolicy {
    /// Fails if a pattern matches no tag, so that it would keep nothing. ECR accepts such patterns.
    pub fn check_patterns(self) -> Result<Self, LifecyclePolicyError> {
        for Selection { tags, excluded, .. } in self.rules().iter().map(|rule| &rule.selection) {
            let selecting = match tags {
                TagStatus::Patterns(patterns) | TagStatus::AnyOf(patterns) => &patterns[..],
                TagStatus::Prefixes(_) | TagStatus::Untagged | TagStatus::Any => &[],
            };
            for pattern in selecting.iter().chain(excluded) {
                crate::name::check_pattern(pattern.as_str(), true)?;
            }
        }
        Ok(self)
    }

    /// Returns the rules by ascending priority, which is the order in which they are applied. There is at least one.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Unique in the policy and at least 1. Rules with lower numbers are applied first.
    pub priority: u32,
    pub description: Option<String>,
    pub selection: Selection,
    /// Effect on the images that [`Selection::count`] selects. `None` (extension): these images are left to later
    /// rules. The rule's other images are kept, whatever later rules say.
    pub action: Option<Action>,
    /// Extension: an image that also has tags which the selection does not name loses only the named ones. Only for
    /// [`Action::Expire`] and a list of tags.
    pub keeps_other_tags: bool,
}

impl Rule {
    /// Whether one tag of the list is enough. ECR wants them all, which would let a rule that keeps images keep nothing.
    pub fn takes_any_tag(&self) -> bool {
        self.action.is_none() || matches!(self.selection.tags, TagStatus::AnyOf(_))
    }

    /// Whether the rule selects an image with these tags, if its class and its type fit.
    pub fn selects_tags(&self, tags: &[Tag]) -> bool {
        let has = |pattern: &TagPattern| tags.iter().any(|tag| pattern.matches(tag));
        let is_listed = match &self.selection.tags {
            TagStatus::Any => true,
            TagStatus::Untagged => tags.is_empty(),
            list if self.takes_any_tag() => tags.iter().any(|tag| list.names(tag)),
            TagStatus::Patterns(patterns) | TagStatus::AnyOf(patterns) => patterns.iter().all(has),
            TagStatus::Prefixes(prefixes) => {
                prefixes.iter().all(|prefix| tags.iter().any(|tag| prefix.matches(tag)))
            }
        };
        is_listed && !self.selection.excluded.iter().any(has)
    }
}

/// Images that a rule considers, and those of them on which it acts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    pub tags: TagStatus,
    /// Extension: images with a tag that matches one of these patterns are not selected.
    pub excluded: Vec<TagPattern>,
    /// Extension: select only these artifact types. Empty: select all.
    pub artifact_types: Vec<ArtifactType>,
    pub class: StorageClass,
    /// Selects the images on which the rule acts.
    pub count: Count,
}

/// Condition on the tags of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagStatus {
    /// Every pattern must match a tag of the image, not necessarily the same one. Never empty.
    Patterns(Vec<TagPattern>),
    /// Every prefix must match a tag of the image, not necessarily the same one. Never empty.
    Prefixes(Vec<TagPrefix>),
    /// Extension: at least one pattern must match a tag of the image. Never empty.
    AnyOf(Vec<TagPattern>),
    Untagged,
    Any,
}

impl TagStatus {
    /// Whether one of the patterns or prefixes matches the tag.
    pub fn names(&self, tag: &Tag) -> bool {
        match self {
            Self::Patterns(patterns) | Self::AnyOf(patterns) => {
                patterns.iter().any(|pattern| pattern.matches(tag))
            }
            Self::Prefixes(prefixes) => prefixes.iter().any(|prefix| prefix.matches(tag)),
            Self::Untagged | Self::Any => false,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StorageClass {
    /// The image can be pulled. Lifecycle policies call this class `standard`.
    #[default]
    Active,
    /// The image cannot be pulled until it is active again. Lifecycle policies call this class `archive`.
    Archived,
}

/// Selects the images on which a rule acts. All numbers are at least 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// All images except this many of the newest.
    ImagesMoreThan(u32),
    /// Images that were not pushed, and did not lose their last tag, for this many days.
    DaysSincePushed(u32),
    /// Images not pulled for this many days. Without extensions the action must be [`Action::Archive`].
    DaysSincePulled(u32),
    /// Images archived more than this many days ago, at least [`MIN_ARCHIVED_DAYS`]. The class must be
    /// [`StorageClass::Archived`]. If a rule for that class has an action, the rule must use this count and
    /// [`Action::Expire`].
    DaysSinceTransitioned(u32),
}

impl Count {
    pub fn days(self) -> Option<u32> {
        match self {
            Self::ImagesMoreThan(_) => None,
            Self::DaysSincePushed(days) | Self::DaysSincePulled(days) | Self::DaysSinceTransitioned(days) => {
                Some(days)
            }
        }
    }
}

/// Effect of a rule on an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Delete the image.
    Expire,
    /// Archive the image. ECR calls this a transition and has no other target.
    Archive,
}

#[cfg(test)]
#[path = "lifecycle_test.rs"]
mod tests;
