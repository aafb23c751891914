//! Ordered map of bytes: the interface that the state needs of a store.
//!
//! Also has a map in memory ([`MemoryView`]) and a view that collects changes without writing them ([`StagedView`]). A
//! failed read is an error of the view, never an absent value.

mod merge;

use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::convert::Infallible;
use std::ops::{Bound, ControlFlow};

pub use merge::{KeyOrder, scan_with_changes};

/// Read access to an ordered map of bytes.
pub trait View {
    type Error: std::error::Error + Send + Sync + 'static;

    /// Returns the value of `key`, or `None` if there is none.
    ///
    /// # Errors
    /// The store could not be read.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Self::Error>;

    /// Calls `visit` with each key in `from..to` and its value, in order, until `visit` breaks.
    ///
    /// # Errors
    /// The store could not be read. Some of the pairs may have been visited.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), Self::Error>;

    /// As [`View::scan`], without the values. A store can save the time that reading and checking them takes.
    ///
    /// # Errors
    /// As [`View::scan`].
    fn scan_keys(&self, from: &[u8], to: &[u8], visit: &mut VisitKey<'_>) -> Result<(), Self::Error> {
        self.scan(from, to, &mut |key, _| visit(key))
    }
}

/// View that can also be read backwards. [`StagedView`] cannot, because applying a command never needs it.
pub trait ReverseView: View {
    /// As [`View::scan`], but begins with the last key.
    ///
    /// # Errors
    /// As [`View::scan`].
    fn scan_reverse(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), Self::Error>;
}

/// Returns the first pairs of `from..to`, until they have at least `bytes` bytes together. Returns at least one pair,
/// unless the range is empty.
///
/// # Errors
/// The store could not be read.
pub fn read_chunk<V: View>(view: &V, from: &[u8], to: &[u8], bytes: usize) -> Result<Vec<Pair>, V::Error> {
    let (mut pairs, mut pair_bytes) = (Vec::new(), 0);
    view.scan(from, to, &mut |key, value| {
        pair_bytes += key.len() + value.len();
        pairs.push((key.to_vec(), value.to_vec()));
        if pair_bytes < bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(pairs)
}

/// Returns the first possible key after `key`.
pub fn key_after(key: &[u8]) -> Vec<u8> {
    [key, b"\0"].concat()
}

pub type Pair = (Vec<u8>, Vec<u8>);

/// Callback for a key and its value. It breaks to end the scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Callback for a key. It breaks to end the scan.
pub type VisitKey<'a> = dyn FnMut(&[u8]) -> ControlFlow<()> + 'a;

/// View that can be changed. Reads see the changes at once.
pub trait ViewMut: View {
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>);

    /// Removes `key` if it exists.
    fn delete(&mut self, key: Vec<u8>);
}

impl<V: View> View for &V {
    type Error = V::Error;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, V::Error> {
        (**self).get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), V::Error> {
        (**self).scan(from, to, visit)
    }

    fn scan_keys(&self, from: &[u8], to: &[u8], visit: &mut VisitKey<'_>) -> Result<(), V::Error> {
        (**self).scan_keys(from, to, visit)
    }
}

/// Map in memory, for tests and the model checker.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemoryView(BTreeMap<Vec<u8>, Vec<u8>>);

impl MemoryView {
    /// Iterates over all keys and values in order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.iter().map(|(key, value)| (key.as_slice(), value.as_slice()))
    }
}

impl View for MemoryView {
    type Error = Infallible;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), Infallible> {
        let _ = between(&self.0, from, to).try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }
}

impl ReverseView for MemoryView {
    fn scan_reverse(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), Infallible> {
        let _ = between(&self.0, from, to).rev().try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }
}

impl ViewMut for MemoryView {
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.0.insert(key, value);
    }

    fn delete(&mut self, key: Vec<u8>) {
        self.0.remove(&key);
    }
}

/// Returns the pairs in `from..to`. An inverted range is empty.
fn between<'a, T>(map: &'a BTreeMap<Vec<u8>, T>, from: &[u8], to: &[u8]) -> Range<'a, Vec<u8>, T> {
    map.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to.max(from))))
}

/// Changed values by key. `None` deletes the key.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Changes on top of another view, visible to its own reads. The view below stays unchanged until its owner writes the
/// result of [`StagedView::into_changes`] to it in one step.
#[derive(Debug)]
pub struct StagedView<V> {
    base: V,
    changes: Changes,
}

impl<V: View> StagedView<V> {
    pub fn new(base: V) -> Self {
        Self { base, changes: Changes::new() }
    }

    /// Returns the view without the changes.
    pub fn base(&self) -> &V {
        &self.base
    }

    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    pub fn into_changes(self) -> Changes {
        self.changes
    }
}

impl<V: View> View for StagedView<V> {
    type Error = V::Error;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, V::Error> {
        match self.changes.get(key) {
            Some(staged) => Ok(staged.clone()),
            None => self.base.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), V::Error> {
        let changes = between(&self.changes, from, to).map(|(key, value)| (key.as_slice(), value.as_deref()));
        scan_with_changes(changes, KeyOrder::Ascending, |visit| self.base.scan(from, to, visit), visit)
    }
}

impl<V: View> ViewMut for StagedView<V> {
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.changes.insert(key, Some(value));
    }

    fn delete(&mut self, key: Vec<u8>) {
        self.changes.insert(key, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pairs(view: &impl View, from: &[u8], to: &[u8], limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut found = Vec::new();
        view.scan(from, to, &mut |key, value| {
            found.push((key.to_vec(), value.to_vec()));
            if found.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })
        .unwrap();
        found
    }

    #[test]
    fn a_view_is_read_backwards_from_any_key_to_any_other() {
        let mut view = MemoryView::default();
        (0..9).for_each(|key| view.put(vec![key], vec![key]));
        let reverse = |from: u8, to: u8, most: usize| {
            let mut found = Vec::new();
            let mut visit = |key: &[u8], _: &[u8]| {
                found.push(key[0]);
                if found.len() == most { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            view.scan_reverse(&[from], &[to], &mut visit).unwrap();
            found
        };
        assert_eq!(reverse(2, 6, 99), [5, 4, 3, 2]);
        assert_eq!(reverse(2, 6, 2), [5, 4]);
        assert_eq!(reverse(6, 2, 99), Vec::<u8>::new());
    }

    type Change = (u8, Option<u8>);

    fn change(view: &mut impl ViewMut, changes: &[Change]) {
        for (key, value) in changes {
            match value {
                Some(value) => view.put(vec![*key], vec![*value]),
                None => view.delete(vec![*key]),
            }
        }
    }

    proptest! {
        #[test]
        fn staged_changes_read_as_if_they_had_been_made(
            before: Vec<Change>, after: Vec<Change>, from: u8, to: u8, most in 1usize..20
        ) {
            let mut plain = MemoryView::default();
            change(&mut plain, &before);
            let below = plain.clone();
            let mut staged = StagedView::new(&below);
            change(&mut plain, &after);
            change(&mut staged, &after);
            prop_assert_eq!(pairs(&staged, &[from], &[to], most), pairs(&plain, &[from], &[to], most));
            for key in 0..=255 {
                prop_assert_eq!(staged.get(&[key]), plain.get(&[key]));
            }
            let mut written = below.clone();
            for (key, value) in staged.into_changes() {
                match value {
                    Some(value) => written.put(key, value),
                    None => written.delete(key),
                }
            }
            prop_assert_eq!(written, plain);
        }
    }
}
