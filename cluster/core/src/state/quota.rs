//! Quotas: the limit that an operator has set for a repository, else for the longest prefix of its name, else for
//! its registry, else the default.

use std::iter::once;

use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::settings::{DocumentId, Quota};

use super::document::document;
use super::layout;
use super::records::StateResult;
use crate::format_level;
use crate::key::RepositoryId;
use crate::record::RegistryDocument;
use crate::view::View;

/// Returns the limit for a registry.
pub fn limit<V: View>(view: &V, registry: &RegistryId, quota: Quota) -> StateResult<u64, V> {
    limit_or_default(view, quota, configured_limit(view, registry, quota.as_str())?)
}

/// Returns the limit for a repository. A limit set for the repository itself has precedence.
pub fn repository_limit<V: View>(view: &V, id: &RepositoryId, quota: Quota) -> StateResult<u64, V> {
    limit_or_default(view, quota, configured_repository_limit(view, id, quota)?)
}

/// Like [`repository_limit`] for [`Quota::Tags`], in a cluster whose level is known.
pub(super) fn tag_limit<V: View>(view: &V, id: &RepositoryId, cluster_level: u32) -> StateResult<u64, V> {
    Ok(configured_repository_limit(view, id, Quota::Tags)?.unwrap_or(default_tag_limit(cluster_level)))
}

fn limit_or_default<V: View>(view: &V, quota: Quota, configured: Option<u64>) -> StateResult<u64, V> {
    Ok(match configured {
        Some(limit) => limit,
        None if quota == Quota::Tags => default_tag_limit(layout::level(view)?),
        None if quota == Quota::TrashHours && layout::level(view)? < format_level::NEXT => 24,
        None => quota.default_limit(),
    })
}

/// All nodes must accept the same pushes, and those of older releases have a lower default.
fn default_tag_limit(cluster_level: u32) -> u64 {
    if cluster_level < format_level::MORE_TAGS { 1000 } else { Quota::Tags.default_limit() }
}

fn configured_repository_limit<V: View>(
    view: &V,
    id: &RepositoryId,
    quota: Quota,
) -> StateResult<Option<u64>, V> {
    first_configured(view, &id.registry, quota, once(id.name.to_string()).chain(prefixes(&id.name)))
}

/// Returns the limit that applies to the repositories below `name`, unless they have a more specific one.
pub fn prefix_limit<V: View>(
    view: &V,
    registry: &RegistryId,
    name: &RepositoryName,
    quota: Quota,
) -> StateResult<u64, V> {
    let scopes = once(format!("{name}/*")).chain(prefixes(name));
    limit_or_default(view, quota, first_configured(view, registry, quota, scopes)?)
}

/// Returns the limit of the first of `scopes` that has one, else that of the registry.
fn first_configured<V: View>(
    view: &V,
    registry: &RegistryId,
    quota: Quota,
    scopes: impl Iterator<Item = String>,
) -> StateResult<Option<u64>, V> {
    for scope in scopes {
        if let Some(limit) = configured_limit(view, registry, &quota_id(quota, &scope))? {
            return Ok(Some(limit));
        }
    }
    configured_limit(view, registry, quota.as_str())
}

/// Returns the prefixes of a name, the longest first: `a/b/*` and `a/*` for `a/b/c`.
fn prefixes(name: &RepositoryName) -> impl Iterator<Item = String> {
    name.as_str().rmatch_indices('/').map(|(slash, _)| format!("{}/*", &name.as_str()[..slash]))
}

/// Returns the prefixes of a repository that have a quota on their total size, each with that limit.
pub fn prefix_limits<V: View>(view: &V, id: &RepositoryId) -> StateResult<Vec<(String, u64)>, V> {
    let mut limits = Vec::new();
    for prefix in prefixes(&id.name) {
        let limit = configured_limit(view, &id.registry, &quota_id(Quota::Bytes, &prefix))?;
        limits.extend(limit.map(|limit| (prefix, limit)));
    }
    Ok(limits)
}

/// Returns the limits that an operator has set and that apply to a repository, each with the repositories for which it
/// was set. `*` is the whole registry.
pub fn configured_limits<V: View>(view: &V, id: &RepositoryId) -> StateResult<Vec<(Quota, String, u64)>, V> {
    let mut limits = Vec::new();
    for quota in Quota::ALL.into_iter().filter(|quota| quota.is_of_prefix()) {
        let scopes =
            once(id.name.to_string()).chain(prefixes(&id.name)).map(|scope| (quota_id(quota, &scope), scope));
        for (document, scope) in scopes.chain([(quota.to_string(), "*".to_owned())]) {
            let Some(limit) = configured_limit(view, &id.registry, &document)? else { continue };
            limits.push((quota, scope, limit));
            // Only the limits on total sizes add up.
            if quota.is_of_repository() {
                break;
            }
        }
    }
    Ok(limits)
}

/// Returns the id of the document that sets a quota for one repository, or for a prefix such as `team/*`.
pub fn quota_id(quota: Quota, repositories: &str) -> String {
    format!("{quota}/{repositories}")
}

/// Returns the limit in a document. Invalid numbers are ignored, since texts are validated before they are stored.
fn configured_limit<V: View>(view: &V, registry: &RegistryId, id: &str) -> StateResult<Option<u64>, V> {
    let Ok(id) = id.parse::<DocumentId>() else { return Ok(None) };
    let stored = document(view, registry, RegistryDocument::Quota, &id)?;
    Ok(stored.and_then(|record| record.text.parse().ok()))
}
