//! Results of translations: settings of this registry, and what has no equivalent.

use proto::admin::iam::{GrantRequest, RobotGrant};
use proto::admin::imports::Remark;
use proto::day::Day;
use proto::finding::Severity;
use proto::grant::GrantPattern;
use proto::settings::{Mutability, TagFilter, matches_wildcards};

/// A setting for a repository, a pattern of repositories or a principal.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Setting {
    /// Refuses images with findings of this severity or a higher one, except for the allowed ones.
    Gate(Severity, Option<AllowedFindings>),
    Mutability(Mutability),
    /// Filters of the tags that are immutable in the repositories of a pattern. Empty: all tags.
    ImmutablePattern(Vec<TagFilter>),
    /// Scans after each push to the repositories of a pattern.
    ScanOnPush,
    /// Text of a lifecycle policy. Under a pattern, it is for later repositories.
    Lifecycle(String),
    /// URL of the registry to cache.
    Cache(String),
    User(Password),
    /// Text of a repository's policy.
    Policy(String),
    Grant(GrantRequest),
    Robot {
        secret: String,
        grants: Vec<RobotGrant>,
        expires_ms: Option<u64>,
    },
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct AllowedFindings {
    pub(super) ids: Vec<String>,
    /// Last day on which they are allowed.
    pub(super) until: Day,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Password {
    Plain(String),
    Bcrypt(String),
}

impl Setting {
    /// Returns the place of the setting's kind in the order of storing, and its name. Restrictions come before
    /// permissions.
    pub(super) fn kind(&self) -> (u8, &'static str) {
        match self {
            Self::Gate(..) => (0, "gate"),
            Self::Mutability(_) | Self::ImmutablePattern(_) => (1, "mutability"),
            Self::ScanOnPush => (2, "scanning"),
            Self::Lifecycle(_) => (2, "lifecycle"),
            Self::Cache(_) => (3, "cache"),
            Self::User(_) => (4, "user"),
            Self::Policy(_) => (5, "policy"),
            Self::Grant(_) => (6, "grant"),
            Self::Robot { .. } => (7, "robot"),
        }
    }

    /// Whether the setting lets a principal pull from one of these patterns of repositories.
    pub(super) fn is_permission_on(&self, patterns: &[String]) -> bool {
        let overlaps = |granted: &GrantPattern| {
            patterns.iter().any(|pattern| matches_wildcards(granted.as_str(), pattern))
        };
        match self {
            Self::Grant(grant) => overlaps(&grant.repositories),
            Self::Robot { grants, .. } => grants.iter().any(|grant| overlaps(&grant.repositories)),
            _ => false,
        }
    }
}

/// Returns the remark about a rule of the source that is translated only for the repositories of today.
pub(super) fn misses_later(rule: &str, command: &str) -> String {
    format!("{rule} is set only for existing repositories: cover later ones with `{command}` and a pattern")
}

#[derive(Default)]
pub(super) struct Translation {
    /// Each with the name of its repository, pattern or principal here.
    pub(super) settings: Vec<(String, Setting)>,
    pub(super) skipped: Vec<Remark>,
}

impl Translation {
    pub(super) fn add(&mut self, item: impl ToString, setting: Setting) {
        self.settings.push((item.to_string(), setting));
    }

    pub(super) fn skip(&mut self, item: impl ToString, reason: impl ToString) {
        self.skipped.push(Remark::new(item, reason));
    }

    /// Adds the lifecycle policy of a repository, if it has one, or the reason why it gets none.
    pub(super) fn add_retention(&mut self, repository: &str, policy: Result<Option<String>, String>) {
        match policy {
            Ok(Some(text)) => self.add(repository, Setting::Lifecycle(text)),
            Ok(None) => {}
            Err(reason) => self.skip(repository, format!("no lifecycle policy, because {reason}")),
        }
    }
}
