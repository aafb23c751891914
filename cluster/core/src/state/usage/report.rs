//! Computes the usage over some days from the records of each day and from the current sizes.
//!
//! The state stores how many bytes were added and removed each day. The size on a past day is computed backwards from
//! the current size, so it does not depend on older days, whose records may be deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use proto::identity::RegistryId;

use super::super::records::StateResult;
use super::daily::{traffic_between_nodes, usage_of_day};
use super::stored::all_repository_bytes;
use crate::key::RepositoryId;
use crate::record::Traffic;
use crate::view::View;

/// Usage of a repository over some days, or of all repositories on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageSum {
    /// Sum of the bytes stored at the end of each day.
    pub byte_days: u64,
    /// Traffic to clients.
    pub traffic: Traffic,
}

/// Usage over some days.
#[derive(Debug, Default)]
pub struct UsageReport {
    /// Repositories without any usage are left out.
    pub repositories: BTreeMap<RepositoryId, UsageSum>,
    pub days: BTreeMap<u32, UsageSum>,
    /// Registries that have, or had, repositories.
    pub registries: BTreeSet<RegistryId>,
    /// Traffic that nodes sent to each other.
    pub between_nodes: Traffic,
}

/// Adds up the usage on `days` of the repositories that `keep` accepts, in one registry or all. `today` is the last
/// day in the state. Reads every day from the start of `days` until `today`, so it must run on a blocking thread.
pub fn report<V: View>(
    view: &V,
    days: RangeInclusive<u32>,
    today: u32,
    registry: Option<&RegistryId>,
    mut keep: impl FnMut(&RepositoryId) -> bool,
) -> StateResult<UsageReport, V> {
    let mut report = UsageReport::default();
    let mut stored = all_repository_bytes(view, registry)?;
    stored.retain(|(id, _)| keep(id));
    let mut total_bytes: u64 = stored.iter().map(|(_, bytes)| bytes).sum();
    let day_count = u64::from(days.end() - days.start()) + 1;
    let to_sum = |(id, bytes): (RepositoryId, u64)| {
        (id, UsageSum { byte_days: bytes * day_count, ..UsageSum::default() })
    };
    report.repositories = stored.into_iter().map(to_sum).collect();
    for day in (*days.start()..=today.max(*days.end())).rev() {
        let is_in_range = days.contains(&day);
        let mut sum_of_day = UsageSum { byte_days: total_bytes, ..UsageSum::default() };
        // Bytes added on this day were not stored on the days before it.
        let earlier_days = u64::from(day.min(days.end() + 1) - days.start());
        for (id, usage) in usage_of_day(view, day, registry)?.into_iter().filter(|(id, _)| keep(id)) {
            total_bytes = (total_bytes + usage.removed_bytes).saturating_sub(usage.added_bytes);
            let sum = report.repositories.entry(id).or_default();
            sum.byte_days = (sum.byte_days + earlier_days * usage.removed_bytes)
                .saturating_sub(earlier_days * usage.added_bytes);
            if is_in_range {
                sum.traffic += usage.traffic;
                sum_of_day.traffic += usage.traffic;
            }
        }
        if is_in_range {
            report.days.insert(day, sum_of_day);
            report.between_nodes += traffic_between_nodes(view, day)?;
        }
    }
    for RepositoryId { registry, .. } in report.repositories.keys() {
        // The repositories are in the order of their registries.
        if report.registries.last() != Some(registry) {
            report.registries.insert(registry.clone());
        }
    }
    report.repositories.retain(|_, sum| *sum != UsageSum::default());
    Ok(report)
}
