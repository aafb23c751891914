//! Usage of each day: traffic, and the size of the layers that came into use or went out of use.

use proto::identity::RegistryId;

use super::super::page::{first_keys, page_with_prefix};
use super::super::records::{ApplyContext, StateResult, read, write};
use crate::command::Response;
use crate::command::image::MAX_USAGE_ENTRIES;
use crate::key::{self, RepositoryId};
use crate::record::{Traffic, UsageRecord};
use crate::view::{View, ViewMut};

/// Time for which usage is kept, in days.
pub const RETENTION_DAYS: u32 = 400;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Converts a time to days since 1970.
pub fn day(time_ms: u64) -> u32 {
    u32::try_from(time_ms / DAY_MS).unwrap_or(u32::MAX)
}

/// Adds the traffic that a node has served, and deletes old days.
pub(in crate::state) fn add_traffic<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    traffic: Vec<(Option<RepositoryId>, Traffic)>,
) -> StateResult<Response, V> {
    let today = day(context.now_ms);
    for (id, traffic) in traffic.into_iter().take(MAX_USAGE_ENTRIES) {
        update_usage(view, today, id.as_ref(), |usage| usage.traffic += traffic)?;
    }
    let end = key::usage_of_day(today.saturating_sub(RETENTION_DAYS));
    let old = first_keys(view, key::USAGE, &end, MAX_USAGE_ENTRIES)?;
    old.into_iter().for_each(|key| view.delete(key));
    Ok(Response::ImageChanged)
}

/// Adds the usage of all later days to that of `today`.
pub(in crate::state) fn merge_later_days<V: ViewMut>(view: &mut V, today: u32) -> StateResult<(), V> {
    let (from, to) = (key::usage_of_day(today.saturating_add(1)), key::prefix_end(key::USAGE));
    for old in first_keys(view, &from, &to, usize::MAX)? {
        let new = [&key::usage_of_day(today), &old[from.len()..]].concat();
        let later: UsageRecord = read(view, &old)?.unwrap_or_default();
        let mut usage: UsageRecord = read(view, &new)?.unwrap_or_default();
        usage.added_bytes = usage.added_bytes.saturating_add(later.added_bytes);
        usage.removed_bytes = usage.removed_bytes.saturating_add(later.removed_bytes);
        usage.traffic += later.traffic;
        view.delete(old);
        write(view, new, &usage);
    }
    Ok(())
}

pub(super) fn update_usage<V: ViewMut>(
    view: &mut V,
    day: u32,
    id: Option<&RepositoryId>,
    change: impl FnOnce(&mut UsageRecord),
) -> StateResult<(), V> {
    let key = key::usage(day, id);
    let mut usage: UsageRecord = read(view, &key)?.unwrap_or_default();
    change(&mut usage);
    write(view, key, &usage);
    Ok(())
}

/// Returns the usage on a day of each repository of one registry or all, in the order of their names.
pub(super) fn usage_of_day<V: View>(
    view: &V,
    day: u32,
    registry: Option<&RegistryId>,
) -> StateResult<Vec<(RepositoryId, UsageRecord)>, V> {
    let start = registry.map(|registry| format!("{registry}/")).unwrap_or_default();
    // Starts after the empty name, to skip the row for traffic between nodes.
    let range = (start.as_str(), Some(""));
    let page = page_with_prefix(view, &key::usage_of_day(day), range, usize::MAX, |row| {
        Ok((row.parse()?, row.record()?))
    })?;
    Ok(page.items)
}

/// Returns the traffic that nodes sent to each other on a day.
pub fn traffic_between_nodes<V: View>(view: &V, day: u32) -> StateResult<Traffic, V> {
    Ok(read::<UsageRecord, V>(view, &key::usage(day, None))?.unwrap_or_default().traffic)
}
