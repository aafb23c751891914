//! How much of each quota that an operator has set is used.

use std::fmt;

use proto::identity::RegistryId;
use proto::settings::Quota;

use super::stored::all_repository_bytes;
use super::used_bytes;
use crate::key::{self, RepositoryId};
use crate::record::{CountRecord, RegistryDocument};
use crate::state::document::documents;
use crate::state::records::{StateResult, read};
use crate::state::{quota, repository};
use crate::view::View;

/// Share of a quota from which it is nearly full, in percent.
pub const NEARLY_FULL_PERCENT: u64 = 90;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaUse {
    pub registry: RegistryId,
    pub quota: Quota,
    /// A repository, a prefix such as `team/*`, or `*` for the registry.
    pub repositories: String,
    pub used: u64,
    /// Above 0.
    pub limit: u64,
}

impl QuotaUse {
    pub fn percent(&self) -> u64 {
        u64::try_from(u128::from(self.used) * 100 / u128::from(self.limit)).unwrap_or(u64::MAX)
    }

    pub fn is_nearly_full(&self) -> bool {
        self.percent() >= NEARLY_FULL_PERCENT
    }
}

impl fmt::Display for QuotaUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { registry, quota, repositories, used, limit } = self;
        let of = if repositories == "*" { &registry.to_string() } else { repositories };
        let (used, limit) = (quota.format(*used), quota.format(*limit));
        write!(f, "the quota {quota} of {of} is {} % used: {used} of {limit}", self.percent())
    }
}

/// Returns the use of each quota on a total. If there is one for single repositories, reads a few rows for each
/// repository that `is_wanted`.
pub fn quota_uses<V: View>(
    view: &V,
    registry: &RegistryId,
    is_wanted: impl Fn(&RepositoryId) -> bool,
) -> StateResult<Vec<QuotaUse>, V> {
    let (mut uses, mut has_single) = (Vec::new(), false);
    let mut add = |quota, repositories: &str, used, limit| {
        let (registry, repositories) = (registry.clone(), repositories.to_owned());
        uses.extend((1..Quota::UNLIMITED).contains(&limit).then_some(QuotaUse {
            registry,
            quota,
            repositories,
            used,
            limit,
        }));
    };
    for (id, record) in documents(view, registry, RegistryDocument::Quota, None, usize::MAX)?.items {
        let (name, scope) = id.as_str().split_once('/').unwrap_or((id.as_str(), "*"));
        match (name.parse(), record.text.parse()) {
            (Ok(Quota::Bytes), Ok(limit)) => {
                add(Quota::Bytes, scope, used_bytes(view, registry, scope)?, limit)
            }
            (Ok(Quota::Repositories), Ok(limit)) => {
                add(Quota::Repositories, scope, repository::repository_count(view, registry)?, limit);
            }
            (Ok(Quota::RepositoryBytes | Quota::Images), _) => has_single = true,
            _ => {}
        }
    }
    let repositories = if has_single { all_repository_bytes(view, Some(registry))? } else { Vec::new() };
    for (id, bytes) in repositories.into_iter().filter(|(id, _)| is_wanted(id)) {
        let images = read::<CountRecord, V>(view, &key::image_count(&id))?.unwrap_or_default().count;
        for (quota, used) in [(Quota::RepositoryBytes, bytes), (Quota::Images, images)] {
            add(quota, id.name.as_str(), used, quota::repository_limit(view, &id, quota)?);
        }
    }
    Ok(uses)
}
