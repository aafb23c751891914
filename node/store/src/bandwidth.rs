//! Bandwidth policy: limits the speed of this node's transfers by time of day, and its traffic with other regions per
//! month.
//!
//! Pure functions of the settings, the time and the use so far. `jobs/bandwidth` measures the use and applies the
//! limits.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::ops::Range;

use peer::exchange::{CrossRegionPolicy, PeerLocality, Rates};
use proto::daily_window::DailyWindow;
use proto::deltas::DeltaMode;
use serde::{Deserialize, Serialize};
use time::{Date, Duration, OffsetDateTime};

const DAY_MINUTES: u16 = 24 * 60;

/// The last fifth of a budget is reserved for transfers that a client waits for. Other transfers can wait for the next
/// month, or use nodes of the same region.
const RESERVE_DIVISOR: u64 = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BandwidthPolicy {
    /// Rates to nodes of this zone, of this region and of other regions, in each direction.
    pub rates: [HourlyRate; 3],
    /// Budget for traffic with other regions, both directions together.
    pub budget: Option<Budget>,
    /// UTC offset of this node, in minutes.
    pub utc_offset_minutes: i16,
    pub deltas: DeltaMode,
}

/// Bytes per second. `None`: unlimited.
pub type Rate = Option<NonZeroU64>;

/// A rate, with exceptions for some hours of each day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HourlyRate {
    pub default_rate: Rate,
    pub hours: Vec<(DailyWindow, Rate)>,
}

/// A monthly transfer budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    pub bytes: u64,
    /// Day of the month on which the budget starts again, 1 to 28.
    pub day: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BudgetUse {
    /// Start of the current month, in milliseconds since 1970.
    pub since_ms: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CurrentLimits {
    pub rates: Rates,
    pub wide_area: CrossRegionPolicy,
}

fn slower(one: Rate, other: Rate) -> Rate {
    one.into_iter().chain(other).min()
}

impl HourlyRate {
    /// Returns the rate at a minute of the day. Where hours overlap, the lowest rate applies.
    fn rate_at(&self, minute: u16) -> Rate {
        let now = self.hours.iter().filter(|(hours, _)| hours.has(minute)).map(|(_, rate)| *rate);
        now.reduce(slower).unwrap_or(self.default_rate)
    }

    /// Returns the lowest rate of all hours.
    pub fn slowest(&self) -> Rate {
        self.hours.iter().map(|(_, rate)| *rate).fold(self.default_rate, slower)
    }
}

impl Budget {
    /// Whether the rest of the budget is reserved for transfers that a client waits for.
    fn is_nearly_used_up(self, used_bytes: u64) -> bool {
        used_bytes >= self.bytes - self.bytes / RESERVE_DIVISOR
    }

    /// Returns the budget month that contains `today`, up to the first day of the next one.
    fn month(self, today: Date) -> Range<Date> {
        // Every month has the days 1 to 28, so the fallback never applies.
        let begin_in = |date: Date| date.replace_day(self.day).unwrap_or(date);
        let first = |date: Date| date.replace_day(1).unwrap_or(date);
        let here = begin_in(today);
        let began = if here <= today { here } else { begin_in(first(today) - Duration::DAY) };
        began..begin_in(first(began) + Duration::days(31))
    }
}

impl BandwidthPolicy {
    fn local(&self, now_ms: u64) -> OffsetDateTime {
        let seconds = i64::try_from(now_ms / 1000)
            .unwrap_or(i64::MAX)
            .saturating_add(i64::from(self.utc_offset_minutes) * 60);
        // A clock that is thousands of years ahead is treated as 1970.
        OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
    }

    /// Returns the start and end of the current budget month, in milliseconds since 1970.
    pub fn month(&self, budget: Budget, now_ms: u64) -> Range<u64> {
        let Range { start, end } = budget.month(self.local(now_ms).date());
        let ms = |date: Date| {
            let seconds =
                date.midnight().assume_utc().unix_timestamp() - i64::from(self.utc_offset_minutes) * 60;
            u64::try_from(seconds).unwrap_or(0) * 1000
        };
        ms(start)..ms(end)
    }

    /// Adds `more` bytes to `used`, or starts a new month. If the clock is set back, the use so far stays counted.
    pub fn add_use(&self, used: BudgetUse, more: u64, now_ms: u64) -> BudgetUse {
        let Some(budget) = self.budget else { return used };
        let since_ms = self.month(budget, now_ms).start;
        let before = if since_ms > used.since_ms { 0 } else { used.bytes };
        BudgetUse { since_ms, bytes: before.saturating_add(more) }
    }

    /// Describes the settings that limit nothing. `links`: how near the nodes are that they should cover.
    pub fn unused_limits(&self, links: &BTreeSet<PeerLocality>) -> Vec<String> {
        let [site, region, wide_area] = self.rates.each_ref().map(|rate| rate.slowest().is_some());
        let far = "other regions, but the cluster is in the region of this node: let the node join with a --region of its own";
        let settings = [
            (
                "--site-rate",
                site,
                PeerLocality::Zone,
                "this --zone, which has no other node: see --region-rate and --wide-area-rate",
            ),
            (
                "--region-rate",
                region,
                PeerLocality::Region,
                "other zones of this --region, which have no node: see --site-rate and --wide-area-rate",
            ),
            ("--wide-area-rate", wide_area, PeerLocality::OtherRegion, far),
            ("--wide-area-budget", self.budget.is_some(), PeerLocality::OtherRegion, far),
        ];
        let unused = settings.into_iter().filter(|(_, is_set, link, _)| *is_set && !links.contains(link));
        unused.map(|(flag, .., covered)| format!("{flag} covers only traffic with {covered}")).collect()
    }

    /// Returns the limits at this time, after `used_bytes` of the budget.
    pub fn limits_at(&self, now_ms: u64, used_bytes: u64) -> CurrentLimits {
        let now = self.local(now_ms);
        let minute = (u16::from(now.hour()) * 60 + u16::from(now.minute())) % DAY_MINUTES;
        let wide_area = match self.budget {
            Some(budget) if used_bytes >= budget.bytes => CrossRegionPolicy::Closed,
            Some(budget) if budget.is_nearly_used_up(used_bytes) => CrossRegionPolicy::Awaited,
            _ => CrossRegionPolicy::Open,
        };
        CurrentLimits { rates: self.rates.each_ref().map(|rates| rates.rate_at(minute)), wide_area }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(bytes: u64) -> Rate {
        NonZeroU64::new(bytes)
    }

    fn ms(day: &str, hour: u64, minute: u64) -> u64 {
        let days = day.parse::<proto::day::Day>().unwrap().since(proto::day::Day::of_ms(0));
        (u64::try_from(days).unwrap() * 24 * 60 + hour * 60 + minute) * 60_000
    }

    fn terms(ahead: i16, day: u8) -> BandwidthPolicy {
        let office = ("08:00-18:00".parse().unwrap(), rate(1));
        let night = ("22:00-06:00".parse().unwrap(), None);
        let lunch = ("12:00-13:00".parse().unwrap(), rate(9));
        let wide = HourlyRate { default_rate: rate(5), hours: vec![office, night, lunch] };
        let rates = [HourlyRate::default(), HourlyRate::default(), wide];
        let budget = Some(Budget { bytes: 1000, day });
        BandwidthPolicy { rates, budget, utc_offset_minutes: ahead, ..BandwidthPolicy::default() }
    }

    #[test]
    fn rates_follow_the_clocks_of_the_site() {
        let wide = |terms: &BandwidthPolicy, hour, minute| {
            terms.limits_at(ms("2026-03-01", hour, minute), 0).rates[2]
        };
        let utc = terms(0, 1);
        for (hour, minute, expected) in [
            (7, 59, rate(5)),
            (8, 0, rate(1)),
            (12, 30, rate(1)),
            (17, 59, rate(1)),
            (18, 0, rate(5)),
            (22, 0, None),
            (0, 0, None),
            (6, 0, rate(5)),
        ] {
            assert_eq!(wide(&utc, hour, minute), expected, "{hour}:{minute}");
        }
        assert_eq!(wide(&terms(120, 1), 6, 0), rate(1), "it is 08:00 at the site");
        assert_eq!(wide(&terms(-210, 1), 11, 29), rate(5), "it is 07:59 at the site");
        assert_eq!(utc.limits_at(0, 0).rates[..2], [None, None]);
        assert_eq!(utc.rates.map(|rates| rates.slowest()), [None, None, rate(1)]);
    }

    #[test]
    fn the_last_fifth_is_for_who_waits_and_then_nothing_goes() {
        let open = |used| terms(0, 1).limits_at(0, used).wide_area;
        assert_eq!([open(0), open(799)], [CrossRegionPolicy::Open; 2]);
        assert_eq!([open(800), open(999)], [CrossRegionPolicy::Awaited; 2]);
        assert_eq!([open(1000), open(u64::MAX)], [CrossRegionPolicy::Closed; 2]);
        assert_eq!(BandwidthPolicy::default().limits_at(0, u64::MAX), CurrentLimits::default());
    }

    #[test]
    fn months_begin_on_their_day_at_midnight_of_the_site() {
        let month = |terms: &BandwidthPolicy, now| terms.month(terms.budget.unwrap(), now);
        let calendar = terms(0, 1);
        assert_eq!(
            month(&calendar, ms("2026-12-31", 23, 59)),
            ms("2026-12-01", 0, 0)..ms("2027-01-01", 0, 0)
        );
        assert_eq!(month(&calendar, ms("2027-01-01", 0, 0)), ms("2027-01-01", 0, 0)..ms("2027-02-01", 0, 0));
        let billed = terms(60, 15);
        assert_eq!(
            month(&billed, ms("2028-03-14", 22, 59)),
            ms("2028-02-14", 23, 0)..ms("2028-03-14", 23, 0)
        );
        assert_eq!(month(&billed, ms("2028-03-14", 23, 0)).start, ms("2028-03-14", 23, 0));
        let late = terms(0, 28);
        assert_eq!(month(&late, ms("2026-01-30", 0, 0)), ms("2026-01-28", 0, 0)..ms("2026-02-28", 0, 0));
    }

    #[test]
    fn a_new_month_begins_at_zero_and_a_clock_that_is_set_back_takes_nothing_away() {
        let terms = terms(0, 1);
        let (march, april) = (ms("2026-03-20", 0, 0), ms("2026-04-02", 0, 0));
        let used = terms.add_use(BudgetUse::default(), 5, march);
        assert_eq!(used, BudgetUse { since_ms: ms("2026-03-01", 0, 0), bytes: 5 });
        let next = terms.add_use(used, 7, april);
        assert_eq!(next, BudgetUse { since_ms: ms("2026-04-01", 0, 0), bytes: 7 });
        assert_eq!(terms.add_use(next, 1, march).bytes, 8);
    }

    #[test]
    fn limits_that_cover_no_node_are_named() {
        let warnings = terms(0, 1).unused_limits(&[PeerLocality::Zone, PeerLocality::Region].into());
        let flags: Vec<_> = warnings.iter().filter_map(|warning| warning.split(' ').next()).collect();
        assert_eq!(flags, ["--wide-area-rate", "--wide-area-budget"]);
        assert!(terms(0, 1).unused_limits(&[PeerLocality::OtherRegion].into()).is_empty());
    }
}
