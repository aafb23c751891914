//! Patterns that select repositories of one registry.

use std::str::FromStr;

use derive_more::Display;

use crate::identity::RegistryId;
use crate::settings::matches_wildcards;
use crate::text::{consists_of, serialize_as_text};

/// Maximum length of a pattern in bytes. Names of repositories are shorter.
const MAX_PATTERN: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("repositories are named as team/app or team/*; * matches any run of characters")]
pub struct RepositoryPatternError;

/// Pattern of repository names in one registry. The text form is `ACCOUNT/REGION/PATTERN`, such as
/// `111122223333/eu-west-1/team/*`, where `*` matches any run of characters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("{registry}/{pattern}")]
pub struct RepositoryPattern {
    registry: RegistryId,
    pattern: String,
}

impl RepositoryPattern {
    /// Creates a pattern for the repositories of `registry`.
    pub fn of(registry: RegistryId, pattern: &str) -> Result<Self, RepositoryPatternError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/*".contains(&byte);
        if !consists_of(pattern, MAX_PATTERN, is_allowed) {
            return Err(RepositoryPatternError);
        }
        Ok(Self { registry, pattern: pattern.to_owned() })
    }

    pub fn registry(&self) -> &RegistryId {
        &self.registry
    }

    /// Returns the pattern without the registry.
    pub fn pattern(&self) -> &str {
        &self.pattern
    }

    /// Returns the text with which all matching names begin.
    pub fn prefix(&self) -> &str {
        self.pattern.split('*').next().unwrap_or_default()
    }

    pub fn matches(&self, name: &str) -> bool {
        matches_wildcards(&self.pattern, name)
    }
}

impl FromStr for RepositoryPattern {
    type Err = RepositoryPatternError;

    fn from_str(text: &str) -> Result<Self, RepositoryPatternError> {
        let (slash, _) = text.match_indices('/').nth(1).ok_or(RepositoryPatternError)?;
        Self::of(text[..slash].parse().map_err(|_| RepositoryPatternError)?, &text[slash + 1..])
    }
}

serialize_as_text!(RepositoryPattern);

/// Whether a pattern with `*` consists of what names of repositories consist of.
pub(crate) fn can_match_a_name(pattern: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-/*".contains(&byte);
    consists_of(pattern, MAX_PATTERN, is_allowed) && !pattern.split('/').any(str::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_are_written_as_they_are_read_and_mean_what_they_say() {
        for text in ["123456789012/home/team/app", "123456789012/eu-west-1/*"] {
            assert_eq!(text.parse::<RepositoryPattern>().expect(text).to_string(), text);
        }
        for text in ["", "app", "123456789012/home", "123456789012/home/", "x/y/z", "123456789012/home/a:b"] {
            assert_eq!(text.parse::<RepositoryPattern>(), Err(RepositoryPatternError), "{text}");
        }
        let team: RepositoryPattern = "123456789012/home/team/*".parse().expect("repositories");
        assert!(team.matches("team/app") && !team.matches("other/app") && !team.matches("team"));
    }
}
