//! Quotas: the limit that an operator has set for a repository, else for its registry, else the default.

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
    match configured_limit(view, &id.registry, &repository_quota_id(quota, &id.name))? {
        Some(limit) => Ok(Some(limit)),
        None => configured_limit(view, &id.registry, quota.as_str()),
    }
}

/// Returns the id of the document that sets a quota for one repository.
pub fn repository_quota_id(quota: Quota, name: &RepositoryName) -> String {
    format!("{quota}/{name}")
}

/// Returns the limit in a document. Invalid numbers are ignored, since texts are validated before they are stored.
fn configured_limit<V: View>(view: &V, registry: &RegistryId, id: &str) -> StateResult<Option<u64>, V> {
    let Ok(id) = id.parse::<DocumentId>() else { return Ok(None) };
    let stored = document(view, registry, RegistryDocument::Quota, &id)?;
    Ok(stored.and_then(|record| record.text.parse().ok()))
}
