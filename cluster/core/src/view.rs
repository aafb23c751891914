//! Ordered map of bytes: the interface that the state needs of a store.
//!
//! Also has a map in memory ([`MemoryView`]) and a view that collects changes without writing them ([`StagedView`]). A
//! failed read is an error of the view, never an absent value.

use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::convert::Infallible;
use std::ops::{Bound, ControlFlow};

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

    fn scan_keys(&self, from: &[u8], to: &[u8], visit: &mut VisitKey<'_>) -> Result<(), V::Error> {
        let changes = between(&self.changes, from, to).map(|(key, value)| (key.as_slice(), value.as_deref()));
        let scan = |visit: &mut Visit<'_>| self.base.scan_keys(from, to, &mut |key| visit(key, &[]));
        scan_with_changes(changes, KeyOrder::Ascending, scan, &mut |key, _| visit(key))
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

/// Order in which a scan visits keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    Ascending,
    Descending,
}

/// Merges `changes` into the pairs that `scan` finds, and calls `visit` with the result until it breaks. Both must
/// cover the same range of keys, in `order`. A change without a value deletes its key.
///
/// # Errors
/// `scan` failed. Some of the pairs may have been visited.
pub fn scan_with_changes<'c, E>(
    changes: impl Iterator<Item = (&'c [u8], Option<&'c [u8]>)>,
    order: KeyOrder,
    scan: impl FnOnce(&mut Visit<'_>) -> Result<(), E>,
    visit: &mut Visit<'_>,
) -> Result<(), E> {
    let mut changes = changes.peekable();
    let mut has_ended = false;
    scan(&mut |key, value| {
        let is_due = |(changed_key, _): &(&[u8], _)| match order {
            KeyOrder::Ascending => *changed_key <= key,
            KeyOrder::Descending => *changed_key >= key,
        };
        // Stays true if `visit` breaks.
        has_ended = true;
        let mut is_replaced = false;
        while let Some((changed_key, changed_value)) = changes.next_if(is_due) {
            is_replaced = changed_key == key;
            if let Some(value) = changed_value {
                visit(changed_key, value)?;
            }
        }
        if !is_replaced {
            visit(key, value)?;
        }
        has_ended = false;
        ControlFlow::Continue(())
    })?;
    if !has_ended {
        let mut remaining = changes.filter_map(|(key, value)| Some((key, value?)));
        let _ = remaining.try_for_each(|(key, value)| visit(key, value));
    }
    Ok(())
}

#[cfg(test)]
#[path = "view_test.rs"]
mod tests;
