//! Prefetch rules: images that nodes fetch and keep before any client requests them.
//!
//! A rule names the images, selects the nodes, and limits when the nodes fetch and how long they keep the images. This
//! module parses rules and checks their limits; `cluster_core::plan::prefetch` selects the nodes.

use std::str::FromStr;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::daily_window::DailyWindow;
use crate::digest::Digest;
use crate::identity::{NodeLabel, RegistryId};
use crate::json_object::refuse_arrays;
use crate::name::{Reference, RepositoryName, Tag};
use crate::policy::glob::{overlap, with_stars};
use crate::referrer::is_fallback_tag;
use crate::repository_pattern::RepositoryPattern;
use crate::settings::matches_wildcards;

/// Maximum number of prefetch rules in a cluster.
pub const MAX_RULES: usize = 500;
/// Maximum number of regions in a prefetch rule. It can have as many zones, labels and nodes.
pub const MAX_SELECTOR_ENTRIES: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrefetchError {
    #[error(
        "images are named as team/app:v1, team/app:v* or team/app@sha256:…; * matches any run of characters"
    )]
    Images,
    /// The rule selects no node, or more than all.
    #[error("a share of the nodes is 1 to 100 percent")]
    Percent,
    #[error("a rule names at most {MAX_SELECTOR_ENTRIES} regions, and as many zones, labels and nodes")]
    TooManyEntries,
}

/// Pattern of images in one registry. The text form is `ACCOUNT/REGION/REPOSITORY:TAG`, where `*` in the repository and
/// the tag matches any run of characters, or `ACCOUNT/REGION/REPOSITORY@DIGEST`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Display)]
#[display("{}/{}", self.registry(), self.name())]
pub struct ImageSelector {
    repositories: RepositoryPattern,
    reference: TagsOrDigest,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TagsOrDigest {
    Tags(String),
    Digest(Digest),
}

impl ImageSelector {
    /// Parses a pattern without the registry, such as `team/app:v*`.
    pub fn new(registry: RegistryId, text: &str) -> Result<Self, PrefetchError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-*".contains(&byte);
        let (repository, reference) = match text.split_once('@') {
            Some((repository, digest)) => {
                (repository, TagsOrDigest::Digest(digest.parse().map_err(|_| PrefetchError::Images)?))
            }
            None => {
                let (repository, tag) = text.split_once(':').ok_or(PrefetchError::Images)?;
                if tag.is_empty() || !tag.bytes().all(is_allowed) {
                    return Err(PrefetchError::Images);
                }
                (repository, TagsOrDigest::Tags(tag.to_owned()))
            }
        };
        let repositories = RepositoryPattern::of(registry, repository).map_err(|_| PrefetchError::Images)?;
        Ok(Self { repositories, reference })
    }

    pub fn registry(&self) -> &RegistryId {
        self.repositories.registry()
    }

    /// Returns whether one of these repositories can contain matching images.
    pub fn overlaps(&self, repositories: &RepositoryPattern) -> bool {
        let own = &self.repositories;
        own.registry() == repositories.registry()
            && overlap(&with_stars(own.pattern()), &with_stars(repositories.pattern()))
    }

    /// Returns whether this repository can contain matching images.
    pub fn matches_repository(&self, name: &RepositoryName) -> bool {
        self.repositories.matches(name.as_str())
    }

    /// Returns whether an image matches, in a repository for which [`Self::matches_repository`] is true.
    pub fn matches<'a>(&self, digest: &Digest, mut tags: impl Iterator<Item = &'a Tag>) -> bool {
        match &self.reference {
            TagsOrDigest::Tags(pattern) => tags.any(|tag| matches_wildcards(pattern, tag.as_str())),
            TagsOrDigest::Digest(expected) => expected == digest,
        }
    }

    /// Like [`Self::matches_tag`], without fallback tags: signatures come with their images.
    pub fn matches_own_tag(&self, tag: &Tag) -> bool {
        self.matches_tag(tag) && !is_fallback_tag(tag)
    }

    /// Returns whether a tag matches, in a repository for which [`Self::matches_repository`] is true.
    pub fn matches_tag(&self, tag: &Tag) -> bool {
        matches!(&self.reference, TagsOrDigest::Tags(pattern) if matches_wildcards(pattern, tag.as_str()))
    }

    /// Returns the repository, unless its name has a wildcard.
    pub fn repository(&self) -> Option<RepositoryName> {
        self.repositories.pattern().parse().ok()
    }

    /// Returns the digest or the tag, unless that has a wildcard.
    pub fn reference(&self) -> Option<Reference> {
        match &self.reference {
            TagsOrDigest::Tags(pattern) => pattern.parse().ok().map(Reference::Tag),
            TagsOrDigest::Digest(digest) => Some(Reference::Digest(*digest)),
        }
    }

    /// Returns the text form without the registry.
    pub fn name(&self) -> String {
        match &self.reference {
            TagsOrDigest::Tags(pattern) => format!("{}:{pattern}", self.repositories.pattern()),
            TagsOrDigest::Digest(digest) => format!("{}@{digest}", self.repositories.pattern()),
        }
    }
}

impl FromStr for ImageSelector {
    type Err = PrefetchError;

    fn from_str(text: &str) -> Result<Self, PrefetchError> {
        let (slash, _) = text.match_indices('/').nth(1).ok_or(PrefetchError::Images)?;
        let registry = text[..slash].parse().map_err(|_| PrefetchError::Images)?;
        Self::new(registry, &text[slash + 1..])
    }
}

/// Selects the nodes that meet all conditions. An empty list is no condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", default, deny_unknown_fields)]
#[schemars(!remote)]
pub struct NodeSelector {
    pub regions: Vec<String>,
    pub zones: Vec<String>,
    /// The node has one of these labels.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<NodeLabel>,
    /// The node is one of these, by id.
    pub nodes: Vec<String>,
    /// Only edges are selected.
    pub edges: bool,
    /// Percentage of these nodes. The choice of nodes is deterministic, and a larger percentage includes the nodes of a
    /// smaller one.
    pub percent: u8,
}

refuse_arrays!(NodeSelector);

impl Default for NodeSelector {
    fn default() -> Self {
        let (regions, zones, labels, nodes) = Default::default();
        Self { regions, zones, labels, nodes, edges: false, percent: 100 }
    }
}

/// Prefetch rule for some images. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Prefetch {
    /// Nodes that fetch and keep the images.
    #[serde(rename = "places")]
    pub nodes: NodeSelector,
    /// Nodes fetch only in this part of each day, in UTC. `None`: at any time.
    pub hours: Option<DailyWindow>,
    /// From this time on, nodes ignore `hours`.
    pub deadline_ms: Option<u64>,
    /// End of the rule, after which nodes may delete the images. `None`: no end.
    pub until_ms: Option<u64>,
}

impl Prefetch {
    /// Checks the limits, and that the rule can select a node.
    pub fn check(&self) -> Result<(), PrefetchError> {
        let NodeSelector { regions, zones, labels, nodes, percent, .. } = &self.nodes;
        if !(1..=100).contains(percent) {
            return Err(PrefetchError::Percent);
        }
        let counts = [regions.len(), zones.len(), labels.len(), nodes.len()];
        let fits = counts.into_iter().all(|count| count <= MAX_SELECTOR_ENTRIES);
        if fits { Ok(()) } else { Err(PrefetchError::TooManyEntries) }
    }

    /// Returns whether the rule has not ended.
    pub fn is_active(&self, now_ms: u64) -> bool {
        self.until_ms.is_none_or(|until_ms| now_ms < until_ms)
    }

    /// Returns whether nodes may fetch images now.
    pub fn may_fetch(&self, now_ms: u64) -> bool {
        let minute = u16::try_from(now_ms / 60_000 % (24 * 60)).unwrap_or_default();
        self.hours.is_none_or(|hours| hours.has(minute))
            || self.deadline_ms.is_some_and(|deadline_ms| now_ms >= deadline_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 60 * 60 * 1000;

    #[test]
    fn images_are_written_as_they_are_read_and_mean_what_they_say() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for text in ["123456789012/home/team/app:v*", &format!("123456789012/eu-west-1/*@{digest}")] {
            assert_eq!(text.parse::<ImageSelector>().expect(text).to_string(), text);
        }
        for text in [
            "",
            "a:b",
            "123456789012/home/app",
            "123456789012/home/:v1",
            "123456789012/home/app:",
            "x/y/z:v1",
        ] {
            assert_eq!(text.parse::<ImageSelector>(), Err(PrefetchError::Images), "{text}");
        }
        let images: ImageSelector = "123456789012/home/team/*:v1.*".parse().expect("images");
        let tags: Vec<Tag> = ["latest", "v1.2"].map(|tag| tag.parse().expect("a tag")).to_vec();
        let digest: Digest = digest.parse().expect("a digest");
        assert!(images.matches_repository(&"team/app".parse().expect("a name")));
        assert!(!images.matches_repository(&"other/app".parse().expect("a name")));
        assert!(images.matches(&digest, tags.iter()) && !images.matches(&digest, tags[..1].iter()));
        let one =
            ImageSelector::new(images.registry().clone(), &format!("team/app@{digest}")).expect("images");
        assert!(one.matches(&digest, [].iter()));
    }

    #[test]
    fn a_deadline_ends_the_hours_and_a_rule_ends() {
        let hours: DailyWindow = "22:30-06:00".parse().expect("hours");
        let at = |hour: u64| 20_000 * 24 * HOUR + hour * HOUR;
        let rule = Prefetch { hours: Some(hours), deadline_ms: Some(at(13)), ..Prefetch::default() };
        let may = [0, 5, 6, 12, 13, 23].map(|hour| rule.may_fetch(at(hour)));
        assert_eq!(may, [true, true, false, false, true, true]);
        let until = Prefetch { until_ms: Some(at(13)), ..Prefetch::default() };
        assert!(until.is_active(at(13) - 1) && !until.is_active(at(13)));
    }

    #[test]
    fn a_rule_that_means_no_node_is_refused() {
        let with = |nodes| Prefetch { nodes, ..Prefetch::default() }.check();
        assert_eq!(with(NodeSelector::default()), Ok(()));
        assert_eq!(with(NodeSelector { percent: 0, ..NodeSelector::default() }), Err(PrefetchError::Percent));
        let zones = vec!["a".to_owned(); MAX_SELECTOR_ENTRIES + 1];
        assert_eq!(
            with(NodeSelector { zones, ..NodeSelector::default() }),
            Err(PrefetchError::TooManyEntries)
        );
    }
}
