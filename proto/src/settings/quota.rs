//! Quotas: limits of a registry that operators can change.

use std::fmt;
use std::str::FromStr;

use super::SettingsError;

/// Quota of a registry. The sizes of requests and documents have fixed limits, which Amazon's API model defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Quota {
    /// Number of repositories in a registry.
    Repositories,
    /// Number of images in a repository. An index and each of its platforms count, but archived images do not.
    Images,
    /// Number of tags of an image.
    Tags,
    /// Size of a layer.
    LayerBytes,
    /// Size of all images in a repository. Each layer is counted once.
    RepositoryBytes,
    /// Size of all repositories in a registry, or of those with a prefix. Each layer is counted once.
    Bytes,
    /// Number of creation templates in a registry.
    CreationTemplates,
    /// Number of pull-through cache rules in a registry.
    PullThroughCacheRules,
    /// Number of principals in a registry whose pulls are not recorded.
    PullTimeExclusions,
    /// Hours for which a deleted image or repository can be restored. With 0, there is no trash.
    TrashHours,
    /// Days after its last pull in which lifecycle rules spare an image. With 0, they spare none.
    InUseDays,
    /// Requests per second to one node, of all operations together.
    Requests,
}

impl Quota {
    pub const ALL: [Self; 12] = [
        Self::Repositories,
        Self::Images,
        Self::Tags,
        Self::LayerBytes,
        Self::RepositoryBytes,
        Self::Bytes,
        Self::CreationTemplates,
        Self::PullThroughCacheRules,
        Self::PullTimeExclusions,
        Self::TrashHours,
        Self::InUseDays,
        Self::Requests,
    ];

    /// Value of a quota without a limit.
    pub const UNLIMITED: u64 = u64::MAX;

    /// Returns the name that commands and the admin API use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Repositories => "repositories",
            Self::Images => "images-per-repository",
            Self::Tags => "tags-per-image",
            Self::LayerBytes => "layer-bytes",
            Self::RepositoryBytes => "bytes-per-repository",
            Self::Bytes => "bytes",
            Self::CreationTemplates => "creation-templates",
            Self::PullThroughCacheRules => "pull-through-cache-rules",
            Self::PullTimeExclusions => "pull-time-exclusions",
            Self::TrashHours => "trash-hours",
            Self::InUseDays => "in-use-days",
            Self::Requests => "requests-per-second",
        }
    }

    /// Returns whether the quota can also be set for a single repository.
    pub fn is_of_repository(self) -> bool {
        matches!(self, Self::Images | Self::Tags | Self::LayerBytes | Self::RepositoryBytes)
    }

    /// Returns whether the quota can be set for a prefix such as `team/*`. [`Self::Bytes`] then limits these
    /// repositories together, and the others limit each of them.
    pub fn is_of_prefix(self) -> bool {
        self == Self::Bytes || self.is_of_repository()
    }

    /// Returns whether the limit is a size.
    pub fn is_size(self) -> bool {
        matches!(self, Self::LayerBytes | Self::RepositoryBytes | Self::Bytes)
    }

    /// Formats a limit or a usage of this quota, a size with its unit.
    pub fn format(self, amount: u64) -> String {
        if self.is_size() { crate::size::format(amount) } else { amount.to_string() }
    }

    /// Like [`Self::format`], with the bytes beside a rounded size, so that two amounts can be told apart.
    pub fn format_exactly(self, amount: u64) -> String {
        let text = self.format(amount);
        if crate::size::parse(&text) == Ok(amount) { text } else { format!("{text} = {amount} B") }
    }

    /// Returns the default. The values are those of Amazon ECR, except that request rates are unlimited, and that an
    /// image may have more tags, because CI may tag an unchanged image at each commit. AWS documents no number for
    /// creation templates.
    pub fn default_limit(self) -> u64 {
        match self {
            Self::Repositories | Self::Images => 100_000,
            Self::Tags => 10_000,
            Self::CreationTemplates => 1000,
            Self::LayerBytes => 52_000 << 20,
            Self::PullThroughCacheRules => 50,
            Self::PullTimeExclusions => 100,
            Self::TrashHours => 7 * 24,
            Self::InUseDays => 7,
            Self::RepositoryBytes | Self::Bytes | Self::Requests => Self::UNLIMITED,
        }
    }
}

impl FromStr for Quota {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Self, SettingsError> {
        Self::ALL.into_iter().find(|quota| quota.as_str() == text).ok_or(SettingsError::Quota)
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_quota_is_read_as_it_is_written() {
        for quota in Quota::ALL {
            assert_eq!(quota.to_string().parse(), Ok(quota));
            assert!(quota.default_limit() > 0);
        }
        assert_eq!("images".parse::<Quota>(), Err(SettingsError::Quota));
    }
}
