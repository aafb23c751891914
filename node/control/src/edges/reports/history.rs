//! Sums of the reported bytes, by region and time.

use std::collections::BTreeMap;

use proto::admin::edge_report::ByteCounts;
use proto::admin::edges::{FleetTraffic, RegionTraffic};
use serde::{Deserialize, Serialize};

const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
/// Time for which the traffic of edges is kept, in days.
const DAYS: u64 = 90;
/// Further regions share one name, so that the number of metrics is bounded.
const MAX_REGIONS: usize = 50;
const OTHER_REGIONS: &str = "other";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History(BTreeMap<String, Sums>);

/// The keys count from 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Sums {
    hours: BTreeMap<u64, ByteCounts>,
    days: BTreeMap<u64, ByteCounts>,
}

impl History {
    /// Returns the name under which a region is counted.
    pub(super) fn name_of<'a>(&self, region: &'a str) -> &'a str {
        if self.0.contains_key(region) { region } else { OTHER_REGIONS }
    }

    /// Drops old sums, and gives free names to `regions`.
    pub(super) fn renew<'a>(&mut self, regions: impl Iterator<Item = &'a str>, now_ms: u64) {
        self.0.retain(|_, sums| {
            sums.hours.retain(|hour, _| hour + 24 > now_ms / HOUR_MS);
            sums.days.retain(|day, _| day + DAYS > now_ms / DAY_MS);
            !sums.days.is_empty()
        });
        regions.for_each(|region| self.add_region(region));
    }

    fn add_region(&mut self, region: &str) {
        if self.0.len() < MAX_REGIONS + usize::from(self.0.contains_key(OTHER_REGIONS))
            && !self.0.contains_key(region)
        {
            self.0.insert(region.to_owned(), Sums::default());
        }
    }

    fn sums(&mut self, region: &str) -> &mut Sums {
        self.add_region(region);
        self.0.entry(self.name_of(region).to_owned()).or_default()
    }

    pub(super) fn book(&mut self, region: &str, bytes: ByteCounts, now_ms: u64) {
        let Sums { hours, days } = self.sums(region);
        for sum in [hours.entry(now_ms / HOUR_MS).or_default(), days.entry(now_ms / DAY_MS).or_default()] {
            *sum = sum.plus(bytes);
        }
    }

    /// Takes the sums of a node that has booked more of the same reports.
    pub(super) fn merge(&mut self, other: Self) {
        for (region, theirs) in other.0 {
            let Sums { hours, days } = self.sums(&region);
            for (own, theirs) in [(hours, theirs.hours), (days, theirs.days)] {
                for (time, bytes) in theirs {
                    own.entry(time).and_modify(|sum| *sum = sum.zip(bytes, u64::max)).or_insert(bytes);
                }
            }
        }
    }

    pub(super) fn describe(&self, now_ms: u64) -> FleetTraffic {
        let region = |(region, sums): (&String, &Sums)| RegionTraffic {
            region: region.clone(),
            last_24_hours: sums.hours.values().copied().fold(ByteCounts::default(), ByteCounts::plus),
            days: (0..DAYS)
                .rev()
                .map(|age| sums.days.get(&(now_ms / DAY_MS).wrapping_sub(age)).copied().unwrap_or_default())
                .collect(),
        };
        FleetTraffic { regions: self.0.iter().map(region).collect() }
    }
}
