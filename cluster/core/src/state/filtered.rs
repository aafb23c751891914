//! Part of the state that an edge may access if it is limited to some repositories: these repositories with their
//! contents, the blobs that they link, and everything that belongs to no repository, such as nodes, users and policies.
//! Of the password hashes it has only those that [`super::edge_passwords`] allows.
//!
//! This part depends only on the current whole state, not on its history. So an edge's copy can be updated from just
//! the keys that have changed since the copy was made.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use proto::digest::Digest;
use proto::repository_pattern::RepositoryPattern;

use super::edge_passwords::{PasswordFilter, affects_all_logins, is_login, login_keys};
use super::records::{StateError, StateResult};
use crate::key::{self, KeyScope};
use crate::record::NodeRecord;
use crate::view::{View, Visit};

/// State, filtered by the repositories that an edge may access.
#[derive(Clone, Copy, Debug)]
pub struct FilteredState<'a> {
    pub repositories: &'a [RepositoryPattern],
    /// See [`NodeRecord::withholds_admin_passwords`].
    pub withholds_admin_passwords: bool,
}

/// Called with a key and its new value, or `None` if the key is deleted. Ends the visit by returning `Break`.
pub type VisitChange<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> ControlFlow<()> + 'a;

impl<'a> FilteredState<'a> {
    pub fn of(edge: &'a NodeRecord) -> Self {
        Self { repositories: &edge.repositories, withholds_admin_passwords: edge.withholds_admin_passwords }
    }

    fn includes(self, registry: &[u8], name: &str) -> bool {
        let matches = |pattern: &RepositoryPattern| {
            pattern.matches(name) && key::registry_part(pattern.registry()) == registry
        };
        self.repositories.iter().any(matches)
    }

    /// Returns whether an accessible repository links the blob. Reads at most one row for each repository that links
    /// it.
    pub fn has_blob<V: View>(self, view: &V, digest: &Digest) -> Result<bool, V::Error> {
        let mut is_linked = false;
        for pattern in self.repositories {
            let prefix = key::linking_repositories(pattern.registry(), digest);
            let start = [&prefix, pattern.prefix().as_bytes()].concat();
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
    pub fn scan<V: View>(self, view: &V, visit: &mut Visit<'_>) -> StateResult<(), V> {
        let mut flow = ControlFlow::Continue(());
        let mut ranges: Vec<Vec<u8>> = key::KINDS_FOR_ALL_NODES.iter().map(|kind| vec![*kind]).collect();
        for pattern in self.repositories {
            let prefix = |kind: &u8| key::repository_name_prefix(*kind, pattern.registry(), pattern.prefix());
            ranges.extend(key::KINDS_OF_REPOSITORY.iter().map(prefix));
        }
        let mut blobs = BTreeSet::new();
        for range in ranges {
            view.scan(&range, &key::prefix_end(&range), &mut |key, value| {
                match key::scope(key) {
                    KeyScope::UnrestrictedNodes => return flow,
                    KeyScope::Repository(registry, name) if !self.includes(registry, name) => return flow,
                    _ if is_login(key) => return flow,
                    _ => {}
                }
                flow = visit(key, value);
                if let (ControlFlow::Continue(()), Some((repository, digest))) = (flow, key::parse_link(key))
                {
                    blobs.insert(digest);
                    flow = visit(&key::linking_repository(&repository, &digest), &[]);
                }
                flow
            })
            .map_err(StateError::View)?;
            if flow.is_break() {
                return Ok(());
            }
        }
        for digest in blobs {
            let key = key::blob(&digest);
            if let Some(value) = view.get(&key).map_err(StateError::View)?
                && visit(&key, &value).is_break()
            {
                return Ok(());
            }
        }
        self.visit_logins(view, login_keys(view)?, &mut |key, value| {
            value.map_or(ControlFlow::Continue(()), |value| visit(key, value))
        })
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
    ) -> StateResult<(), V> {
        // Digests of blobs. The flag is set if a link has changed, so that the earlier state may contain the blob.
        let mut blobs: BTreeSet<(Digest, bool)> = BTreeSet::new();
        let (mut logins, mut needs_all_logins) = (Vec::new(), false);
        for key in keys {
            match key::scope(key) {
                KeyScope::UnrestrictedNodes => continue,
                KeyScope::Repository(registry, name) if !self.includes(registry, name) => continue,
                KeyScope::Blob(digest) => {
                    blobs.insert((digest, false));
                    continue;
                }
                KeyScope::AllNodes if is_login(key) => {
                    logins.push(key.to_vec());
                    continue;
                }
                KeyScope::AllNodes | KeyScope::Repository(..) => {}
            }
            let value = view.get(key).map_err(StateError::View)?;
            needs_all_logins |= affects_all_logins(key, value.as_deref());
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
            let value = if self.has_blob(view, &digest).map_err(StateError::View)? {
                view.get(&key).map_err(StateError::View)?
            } else {
                None
            };
            if (has_changed_link || value.is_some()) && visit(&key, value.as_deref()).is_break() {
                return Ok(());
            }
        }
        if needs_all_logins {
            logins.extend(login_keys(view)?);
        }
        self.visit_logins(view, logins, visit)
    }

    fn visit_logins<V: View>(
        self,
        view: &V,
        keys: Vec<Vec<u8>>,
        visit: &mut VisitChange<'_>,
    ) -> StateResult<(), V> {
        if keys.is_empty() {
            return Ok(());
        }
        let filter = PasswordFilter::read(view, self.repositories, self.withholds_admin_passwords)?;
        for key in keys {
            if visit(&key, filter.value(view, &key)?.as_deref()).is_break() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "filtered_test.rs"]
mod tests;
