//! Rules that make tags immutable in all present and future repositories of a pattern.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::name::Tag;
use crate::settings::TagFilter;

/// Maximum number of repository patterns with immutable tags in a registry.
///
/// All are read whenever a tag moves.
pub const MAX_PATTERNS: usize = 1000;
/// Maximum number of tag filters for one repository pattern. Each `--tag` is one filter.
pub const MAX_FILTERS: usize = 100;

/// The rule of one pattern. The default covers all tags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImmutableTags {
    /// Filters such as `v*`, of which one must match. Empty: all tags.
    pub tags: Vec<TagFilter>,
    /// Whether the rule applies in all regions of the account.
    pub all_regions: bool,
}

impl ImmutableTags {
    pub fn covers(&self, tag: &Tag) -> bool {
        self.tags.is_empty() || self.tags.iter().any(|filter| filter.matches(tag))
    }
}

/// Returns `all tags`, or such as `the tags v*, stable`.
pub fn describe_tags(filters: &[TagFilter]) -> String {
    let filters: Vec<&str> = filters.iter().map(TagFilter::as_str).collect();
    if filters.is_empty() { "all tags".to_owned() } else { format!("the tags {}", filters.join(", ")) }
}
