//! Pages of a listing: limited parts of a range of keys, in order.

use std::error::Error;
use std::ops::ControlFlow;
use std::str::FromStr;

use proto::digest::Digest;
use proto::identity::NodeId;

use super::records::{StateError, StateResult, decode, inconsistent};
use crate::key;
use crate::record::Record;
use crate::view::{ReverseView, View, ViewMut, Visit, key_after};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// In the byte order of their keys.
    pub items: Vec<T>,
    /// Whether more items follow.
    pub more: bool,
}

impl<T> Page<T> {
    pub(super) fn try_map<U, E>(self, convert: impl FnMut(T) -> Result<U, E>) -> Result<Page<U>, E> {
        let items = self.items.into_iter().map(convert).collect::<Result<_, E>>()?;
        Ok(Page { items, more: self.more })
    }
}

/// Key and value in a listing. Its id is the part of the key after the prefix of the listing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row<'a> {
    pub(super) key: &'a [u8],
    pub(super) id: &'a [u8],
    pub(super) value: &'a [u8],
}

impl<'a> Row<'a> {
    pub(super) fn new(prefix: &[u8], key: &'a [u8], value: &'a [u8]) -> Self {
        Self { key, id: &key[prefix.len()..], value }
    }

    pub(super) fn record<R: Record, E: Error>(self) -> Result<R, StateError<E>> {
        decode(self.key, self.value)
    }

    /// Parses the id as text.
    pub(super) fn parse<T: FromStr, E: Error>(self) -> Result<T, StateError<E>> {
        self.check(std::str::from_utf8(self.id).ok().and_then(|text| text.parse().ok()))
    }

    pub(super) fn digest<E: Error>(self) -> Result<Digest, StateError<E>> {
        self.check(Digest::from_bytes(self.id))
    }

    pub(super) fn number<E: Error>(self) -> Result<u64, StateError<E>> {
        self.check(self.id.try_into().ok().map(u64::from_be_bytes))
    }

    pub(super) fn node<E: Error>(self) -> Result<NodeId, StateError<E>> {
        self.check(NodeId::new(self.number()?))
    }

    /// Unwraps a value that was parsed from the key. `None` becomes an error that names the key.
    pub(super) fn check<T, E: Error>(self, parsed: Option<T>) -> Result<T, StateError<E>> {
        parsed.ok_or_else(|| inconsistent(self.key.to_vec(), "the key is invalid"))
    }
}

/// Returns up to `limit` items from the keys that begin with `prefix`. `read` converts each row to an item. The page
/// begins after the id `after`.
pub(super) fn page<T, V: View>(
    view: &V,
    prefix: &[u8],
    after: Option<impl AsRef<[u8]>>,
    limit: usize,
    mut read: impl FnMut(Row<'_>) -> StateResult<T, V>,
) -> StateResult<Page<T>, V> {
    filtered_page(view, prefix, after, limit, |row| read(row).map(Some))
}

/// Like [`page`], from the first key.
pub(super) fn first_page<T, V: View>(
    view: &V,
    prefix: &[u8],
    limit: usize,
    read: impl FnMut(Row<'_>) -> StateResult<T, V>,
) -> StateResult<Page<T>, V> {
    page(view, prefix, None::<&[u8]>, limit, read)
}

/// Like [`page`], without the rows for which `select` returns `None`.
pub(super) fn filtered_page<T, V: View>(
    view: &V,
    prefix: &[u8],
    after: Option<impl AsRef<[u8]>>,
    limit: usize,
    select: impl FnMut(Row<'_>) -> StateResult<Option<T>, V>,
) -> StateResult<Page<T>, V> {
    let from = after.map_or_else(|| prefix.to_vec(), |after| key_after(&[prefix, after.as_ref()].concat()));
    collect_page(prefix, limit, select, |visit| view.scan(&from, &key::prefix_end(prefix), visit))
}

/// Like [`page`], for ids that are names and begin with `start`. `after` may be any text.
pub(super) fn names_with_prefix<T: FromStr, V: View>(
    view: &V,
    prefix: &[u8],
    start: &str,
    after: Option<&str>,
    limit: usize,
) -> StateResult<Page<T>, V> {
    page_with_prefix(view, prefix, (start, after), limit, |row| row.parse())
}

/// Like [`page`], for ids that are texts and begin with `start`. `after` may be any text.
pub(super) fn page_with_prefix<T, V: View>(
    view: &V,
    prefix: &[u8],
    (start, after): (&str, Option<&str>),
    limit: usize,
    mut read: impl FnMut(Row<'_>) -> StateResult<T, V>,
) -> StateResult<Page<T>, V> {
    let (from, to) = range_of_names(prefix, start, after);
    collect_page(prefix, limit, |row| read(row).map(Some), |visit| view.scan(&from, &to, visit))
}

/// Returns the first key, and the end, of the names that begin with `start` and follow `after`.
pub(super) fn range_of_names(prefix: &[u8], start: &str, after: Option<&str>) -> (Vec<u8>, Vec<u8>) {
    let range = [prefix, start.as_bytes()].concat();
    let after = after.map(|after| key_after(&[prefix, after.as_bytes()].concat()));
    let from = after.map_or_else(|| range.clone(), |after| after.max(range.clone()));
    (from, key::prefix_end(&range))
}

/// Like [`page`], but backwards, with the ids less than `before`.
pub(super) fn reverse_page<T, V: ReverseView>(
    view: &V,
    prefix: &[u8],
    before: Option<impl AsRef<[u8]>>,
    limit: usize,
    mut read: impl FnMut(Row<'_>) -> StateResult<T, V>,
) -> StateResult<Page<T>, V> {
    let to = before.map_or_else(|| key::prefix_end(prefix), |before| [prefix, before.as_ref()].concat());
    collect_page(prefix, limit, |row| read(row).map(Some), |visit| view.scan_reverse(prefix, &to, visit))
}

fn collect_page<T, E: Error + 'static>(
    prefix: &[u8],
    limit: usize,
    mut select: impl FnMut(Row<'_>) -> Result<Option<T>, StateError<E>>,
    scan: impl FnOnce(&mut Visit<'_>) -> Result<(), E>,
) -> Result<Page<T>, StateError<E>> {
    let mut page = Page { items: Vec::new(), more: false };
    try_scan(scan, |key, value| {
        if let Some(item) = select(Row::new(prefix, key, value))? {
            if page.items.len() == limit {
                page.more = true;
                return Ok(ControlFlow::Break(()));
            }
            page.items.push(item);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(page)
}

/// Calls `scan` with a callback that can fail.
pub(super) fn try_scan<E: Error + 'static>(
    scan: impl FnOnce(&mut Visit<'_>) -> Result<(), E>,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StateError<E>>,
) -> Result<(), StateError<E>> {
    let mut result = Ok(());
    let mut visit = |key: &[u8], value: &[u8]| {
        visit(key, value).unwrap_or_else(|error| {
            result = Err(error);
            ControlFlow::Break(())
        })
    };
    scan(&mut visit).map_err(StateError::View)?;
    result
}

/// Returns the first keys in `from..to`, at most `limit`, which is not 0.
pub(super) fn first_keys<V: View>(
    view: &V,
    from: &[u8],
    to: &[u8],
    limit: usize,
) -> StateResult<Vec<Vec<u8>>, V> {
    let mut keys = Vec::new();
    view.scan(from, to, &mut |key, _| {
        keys.push(key.to_vec());
        if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .map_err(StateError::View)?;
    Ok(keys)
}

/// Counts the keys that begin with `prefix`, without reading their values. `None`: there are more than `limit`.
pub(super) fn count_keys<V: View>(view: &V, prefix: &[u8], limit: u64) -> StateResult<Option<u64>, V> {
    let mut count = 0;
    view.scan_keys(prefix, &key::prefix_end(prefix), &mut |_| {
        count += 1;
        if count <= limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .map_err(StateError::View)?;
    Ok((count <= limit).then_some(count))
}

/// Returns all items from the keys that begin with `prefix`.
pub(super) fn all_rows<T, V: View>(
    view: &V,
    prefix: &[u8],
    read: impl FnMut(Row<'_>) -> StateResult<T, V>,
) -> StateResult<Vec<T>, V> {
    Ok(first_page(view, prefix, usize::MAX, read)?.items)
}

/// Deletes all keys that begin with `prefix`.
pub(super) fn delete_rows<V: ViewMut>(view: &mut V, prefix: &[u8]) -> StateResult<(), V> {
    all_rows(view, prefix, |row| Ok(row.key.to_vec()))?.into_iter().for_each(|key| view.delete(key));
    Ok(())
}

/// Returns whether `is_match` is true for one of the keys that begin with `prefix`.
pub(super) fn has_match<V: View>(
    view: &V,
    prefix: &[u8],
    mut is_match: impl FnMut(Row<'_>) -> StateResult<bool, V>,
) -> StateResult<bool, V> {
    Ok(filtered_page(view, prefix, None::<&[u8]>, 0, |row| Ok(is_match(row)?.then_some(())))?.more)
}

/// Returns whether at least `count` keys begin with `prefix`. Reads about that many.
pub(super) fn has_at_least<V: View>(view: &V, prefix: &[u8], count: u64) -> StateResult<bool, V> {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    Ok(first_page(view, prefix, count, |_| Ok(()))?.items.len() >= count)
}

/// Returns the first digests under `prefix`: at least one, so that every log entry makes progress.
pub(super) fn first_digests<V: View>(view: &V, prefix: &[u8], limit: u32) -> StateResult<Page<Digest>, V> {
    first_page(view, prefix, limit.max(1) as usize, |row| row.digest())
}

#[cfg(test)]
mod tests {
    use proto::name::Tag;

    use super::*;
    use crate::state::counting_view::CountingView;

    #[test]
    fn a_page_reads_no_more_if_the_list_is_a_hundred_times_longer() {
        for length in [100, 10_000] {
            let mut names = CountingView::default();
            (0..length).for_each(|number| names.view.put(format!("tag{number:04}").into_bytes(), Vec::new()));
            let first = names_with_prefix::<Tag, _>(&names, b"tag", "", None, 50).unwrap();
            let last = reverse_page(&names, b"tag", None::<&[u8]>, 50, |row| row.parse::<Tag, _>()).unwrap();
            assert_eq!((first.items.len(), last.items.len()), (50, 50));
            assert_eq!(names.take_rows(), 102, "each page and one row after it, of {length}");
        }
    }
}
