//! Part of the state that an edge may access if it is limited to some repositories: these repositories with their
//! contents, the blobs that they link, and everything that belongs to no repository, such as nodes, users and policies.
//!
//! This part depends only on the current whole state, not on its history. So an edge's copy can be updated from just
//! the keys that have changed since the copy was made.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use proto::digest::Digest;
use proto::repository_pattern::RepositoryPattern;

use crate::key::{self, KeyScope};
use crate::view::{View, Visit};

/// State, filtered by the repositories that an edge may access.
#[derive(Clone, Copy, Debug)]
pub struct FilteredState<'a>(pub &'a [RepositoryPattern]);

/// Called with a key and its new value, or `None` if the key is deleted. Ends the visit by returning `Break`.
pub type VisitChange<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> ControlFlow<()> + 'a;

impl FilteredState<'_> {
    fn includes(self, registry: &[u8], name: &str) -> bool {
        let matches = |pattern: &RepositoryPattern| {
            pattern.matches(name) && key::registry_part(pattern.registry()) == registry
        };
        self.0.iter().any(matches)
    }

    /// Returns whether an accessible repository links the blob. Reads at most one row for each repository that links
    /// it.
    pub fn has_blob<V: View>(self, view: &V, digest: &Digest) -> Result<bool, V::Error> {
        let mut is_linked = false;
        for pattern in self.0 {
            let prefix = key::linking_repositories(pattern.registry(), digest);
            let start = [&prefix, name_prefix(pattern).as_bytes()].concat();
            view.scan(&start, &key::prefix_end(&start), &mut |key, _| {
                is_linked = std::str::from_utf8(&key[prefix.len()..]).is_ok_and(|name| pattern.matches(name));
                if is_linked { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if is_linked {
                break;
            }
        }
        Ok(is_linked)
    }

    /// Calls `visit` with each key and value, in no particular order and perhaps more than once, until it returns
    /// `Break`.
    ///
    /// # Errors
    /// The state could not be read; some of the pairs may have been visited.
    pub fn scan<V: View>(self, view: &V, visit: &mut Visit<'_>) -> Result<(), V::Error> {
        let mut flow = ControlFlow::Continue(());
        let mut ranges: Vec<Vec<u8>> = key::KINDS_FOR_ALL_NODES.iter().map(|kind| vec![*kind]).collect();
        for pattern in self.0 {
            let prefix =
                |kind: &u8| key::repository_name_prefix(*kind, pattern.registry(), name_prefix(pattern));
            ranges.extend(key::KINDS_OF_REPOSITORY.iter().map(prefix));
        }
        let mut blobs = BTreeSet::new();
        for range in ranges {
            view.scan(&range, &key::prefix_end(&range), &mut |key, value| {
                match key::scope(key) {
                    KeyScope::UnrestrictedNodes => return flow,
                    KeyScope::Repository(registry, name) if !self.includes(registry, name) => return flow,
                    _ => {}
                }
                flow = visit(key, value);
                if let (ControlFlow::Continue(()), Some((repository, digest))) = (flow, key::parse_link(key))
                {
                    blobs.insert(digest);
                    flow = visit(&key::linking_repository(&repository, &digest), &[]);
                }
                flow
            })?;
            if flow.is_break() {
                return Ok(());
            }
        }
        for digest in blobs {
            let key = key::blob(&digest);
            if let Some(value) = view.get(&key)?
                && visit(&key, &value).is_break()
            {
                break;
            }
        }
        Ok(())
    }

    /// Calls `visit` with each change that updates an earlier filtered state. `keys` must include all keys that have
    /// changed in the whole state since then, and may include others.
    ///
    /// # Errors
    /// The state could not be read; some of the changes may have been visited.
    pub fn changes<'k, V: View>(
        self,
        view: &V,
        keys: impl IntoIterator<Item = &'k [u8]>,
        visit: &mut VisitChange<'_>,
    ) -> Result<(), V::Error> {
        // Digests of blobs. The flag is set if a link has changed, so that the earlier state may contain the blob.
        let mut blobs: BTreeSet<(Digest, bool)> = BTreeSet::new();
        for key in keys {
            match key::scope(key) {
                KeyScope::UnrestrictedNodes => continue,
                KeyScope::Repository(registry, name) if !self.includes(registry, name) => continue,
                KeyScope::Blob(digest) => {
                    blobs.insert((digest, false));
                    continue;
                }
                KeyScope::AllNodes | KeyScope::Repository(..) => {}
            }
            let value = view.get(key)?;
            let mut flow = visit(key, value.as_deref());
            if let (ControlFlow::Continue(()), Some((repository, digest))) = (flow, key::parse_link(key)) {
                blobs.insert((digest, true));
                flow = visit(&key::linking_repository(&repository, &digest), value.as_ref().map(|_| &[][..]));
            }
            if flow.is_break() {
                return Ok(());
            }
        }
        for (digest, has_changed_link) in blobs {
            let key = key::blob(&digest);
            let value = if self.has_blob(view, &digest)? { view.get(&key)? } else { None };
            if (has_changed_link || value.is_some()) && visit(&key, value.as_deref()).is_break() {
                return Ok(());
            }
        }
        Ok(())
    }
}

/// Returns the text with which all matching names begin.
fn name_prefix(pattern: &RepositoryPattern) -> &str {
    pattern.pattern().split('*').next().unwrap_or_default()
}

#[cfg(test)]
#[path = "filtered_test.rs"]
mod tests;
