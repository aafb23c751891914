//! Looks up repositories.

use std::ops::ControlFlow;

use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::settings::Quota;

use super::page::{Page, Row, all_rows, has_at_least, names_with_prefix, range_of_names, try_scan};
use super::quota;
use super::records::{StateResult, read};
use crate::command::{RepositoryRefusal, Response};
use crate::key::{self, RepositoryId};
use crate::record::{CountRecord, DocumentRecord, RepositoryDocument, RepositoryRecord};
use crate::view::View;

pub(super) fn refused(refusal: RepositoryRefusal) -> Response {
    Response::RepositoryRefused(refusal)
}

/// Returns whether the registry has reached its quota of repositories.
pub fn has_reached_quota<V: View>(view: &V, registry: &RegistryId) -> StateResult<bool, V> {
    Ok(repository_count(view, registry)? >= quota::limit(view, registry, Quota::Repositories)?)
}

/// Returns the number of repositories in a registry. They are counted only if no number is stored.
pub fn repository_count<V: View>(view: &V, registry: &RegistryId) -> StateResult<u64, V> {
    if let Some(CountRecord { count }) = read(view, &key::repository_count(registry))? {
        return Ok(count);
    }
    Ok(all_rows(view, &key::repositories(registry), |_| Ok(()))?.len() as u64)
}

/// Returns the record of a repository, with its settings and the versions of its documents.
pub fn repository<V: View>(view: &V, id: &RepositoryId) -> StateResult<Option<RepositoryRecord>, V> {
    read(view, &key::repository(id))
}

pub fn document<V: View>(
    view: &V,
    id: &RepositoryId,
    kind: RepositoryDocument,
) -> StateResult<Option<DocumentRecord>, V> {
    read(view, &key::repository_document(id, kind))
}

/// Returns whether the repository has no manifests. Also true if it does not exist.
pub fn is_empty<V: View>(view: &V, id: &RepositoryId) -> StateResult<bool, V> {
    Ok(!has_at_least(view, &key::manifests(id), 1)?)
}

/// Returns the next repository names of a registry after `after`, which may be any text.
pub fn repositories<V: View>(
    view: &V,
    registry: &RegistryId,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<RepositoryName>, V> {
    names_with_prefix(view, &key::repositories(registry), "", after, limit)
}

/// Criteria of a search for repository names.
#[derive(Clone, Copy, Debug, Default)]
pub struct NameSearch<'a> {
    /// Beginning of the names.
    pub prefix: &'a str,
    /// Text anywhere in the names.
    pub substring: &'a str,
    /// The search begins after this name, which may be any text.
    pub after: Option<&'a str>,
    /// Maximum number of names, at least 1.
    pub limit: usize,
}

impl NameSearch<'_> {
    /// Whether `name` contains the substring. Also true if it is not text, so that the search reports the damage.
    ///
    /// Generic code such as [`search`] is compiled in the caller's crate, which may be unoptimized. This function is not
    /// generic, since it runs for every name.
    fn matches(&self, name: &[u8]) -> bool {
        std::str::from_utf8(name).ok().is_none_or(|name| name.contains(self.substring))
    }
}

/// Returns the next names that match, and the value of `after` that continues the search. It may read all names with
/// the prefix, but ends the page early when `should_stop` returns true.
pub fn search<V: View>(
    view: &V,
    registry: &RegistryId,
    search: NameSearch<'_>,
    should_stop: impl Fn() -> bool,
) -> StateResult<(Vec<RepositoryName>, Option<String>), V> {
    let prefix = key::repositories(registry);
    let (from, to) = range_of_names(&prefix, search.prefix, search.after);
    // `last_read` is the last name of the page, and is set when the page is complete.
    let (mut names, mut last_read, mut has_more) = (Vec::new(), None, false);
    // A search can read 100,000 names, so it reads no values, and parses and copies only what it returns.
    try_scan(
        |visit| view.scan_keys(&from, &to, &mut |key| visit(key, &[])),
        |key, value| {
            if last_read.is_some() {
                has_more = true;
                return Ok(ControlFlow::Break(()));
            }
            let row = Row::new(&prefix, key, value);
            if search.matches(row.id) {
                names.push(row.parse()?);
            }
            if names.len() == search.limit || should_stop() {
                last_read = Some(String::from_utf8_lossy(row.id).into_owned());
            }
            Ok(ControlFlow::Continue(()))
        },
    )?;
    Ok((names, last_read.filter(|_| has_more)))
}

#[cfg(test)]
#[path = "repository_test.rs"]
mod tests;
