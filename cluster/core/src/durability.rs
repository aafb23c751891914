//! Decides when a blob is safe: when it has the copies that the acknowledgement of a push promises.

use std::collections::BTreeSet;

use proto::identity::{Region, Zone};

use crate::record::LayoutRecord;

/// Number of nodes, in different zones, that must have synced a blob before the push is acknowledged. A cluster with
/// fewer nodes or zones requires fewer.
pub const COPIES_AT_PUSH: u32 = 2;

/// Number of copies, and of their zones and regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyCount {
    pub copies: u32,
    pub zones: u32,
    pub regions: u32,
}

impl CopyCount {
    /// Counts one copy for each item. Zones of different regions are different, whatever their names.
    pub fn of<'a>(locations: impl IntoIterator<Item = (&'a Region, &'a Zone)>) -> Self {
        let locations = Vec::from_iter(locations);
        let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        Self {
            copies: count(locations.len()),
            zones: count(BTreeSet::from_iter(&locations).len()),
            regions: count(BTreeSet::from_iter(locations.iter().map(|(region, _)| region)).len()),
        }
    }

    pub fn meets(self, required: Required) -> bool {
        self.copies >= required.copies && self.zones >= required.zones
    }
}

/// Minimum number of copies, and of their zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Required {
    pub copies: u32,
    pub zones: u32,
}

impl Required {
    pub fn at_push(layout: &LayoutRecord) -> Self {
        Self { copies: COPIES_AT_PUSH, zones: COPIES_AT_PUSH }.within(layout)
    }

    /// Lowers the numbers to those of the cluster's homes and their zones.
    #[must_use]
    pub(crate) fn within(self, layout: &LayoutRecord) -> Self {
        Self { copies: self.copies.min(layout.homes), zones: self.zones.min(layout.zones) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_needs_two_nodes_in_two_zones_if_the_cluster_has_them() {
        let is_safe = |copies: &[(&str, &str)], homes, zones| {
            let copies: Vec<(Region, Zone)> = copies
                .iter()
                .map(|(region, zone)| (region.parse().unwrap(), zone.parse().unwrap()))
                .collect();
            let required = Required::at_push(&LayoutRecord { homes, zones, ..LayoutRecord::default() });
            CopyCount::of(copies.iter().map(|(region, zone)| (region, zone))).meets(required)
        };
        assert!(is_safe(&[("eu", "a")], 1, 1));
        assert!(!is_safe(&[("eu", "a")], 3, 1));
        assert!(is_safe(&[("eu", "a"), ("eu", "a")], 3, 1));
        assert!(!is_safe(&[("eu", "a"), ("eu", "a")], 3, 2));
        assert!(is_safe(&[("eu", "a"), ("eu", "c")], 3, 3));
        assert!(is_safe(&[("eu", "a"), ("us", "a")], 3, 3));
    }
}
