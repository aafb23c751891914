//! Scans a view as if some changes had been written to it.

use std::ops::ControlFlow;

use super::Visit;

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
