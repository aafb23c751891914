//! Parses the limits for transfers between nodes: rates, parallel responses and the monthly budget, by distance.

use std::num::NonZeroU64;
use std::str::FromStr;

use peer::exchange::{MIN_RATE, ServeLimits};
use proto::daily_window::minutes;
use store::bandwidth::{BandwidthPolicy, Budget, HourlyRate, Rate};

use super::source::Values;
use super::value::{Size, parse, parse_optional};

/// Highest value of `--site-slots`, `--region-slots` and `--wide-area-slots`.
///
/// Each response takes a stream, and memory for a piece.
const MAX_SLOTS: usize = 1024;

/// Maximum number of daily time windows in one such rate.
const MAX_WINDOWS: usize = 24;

/// Last day on which a month of the budget may begin. Every month has this day.
const MAX_START_DAY: u8 = 28;

/// Parses the limits for serving blobs to other nodes, and the bandwidth policy of the connections to them.
pub(super) fn resolve(values: &Values, mistakes: &mut Vec<String>) -> Option<(ServeLimits, BandwidthPolicy)> {
    let defaults = ServeLimits::default();
    let rates = ["site_rate", "region_rate", "wide_area_rate"].map(|name| {
        let expected = "bytes a second such as 10MiB, 64KiB or more, or unlimited, with other rates for some hours \
                        such as \"10MiB, 08:00-18:00 1MiB\"";
        parse::<HourlyRateText>(values, name, "unlimited", expected, mistakes).map(|rate| rate.0)
    });
    let names = ["site_slots", "region_slots", "wide_area_slots"];
    let slots = std::array::from_fn(|class| {
        let expected = format!("a number from 1 to {MAX_SLOTS}");
        let default = defaults.max_responses[class].to_string();
        parse::<Slots>(values, names[class], &default, &expected, mistakes).map(|slots| slots.0)
    });
    let expected = "bytes a month such as 20GiB/month, or \"20GiB/month from 15\" if the month begins on that day \
                    (1 to 28)";
    let budget: Option<MonthlyBudget> = parse_optional(values, "wide_area_budget", expected, mistakes);
    let deltas = parse(values, "deltas", "auto", "auto, always or never", mistakes);
    let UtcOffset(utc_offset_minutes) =
        parse(values, "utc_offset", "+00:00", "hours and minutes such as +02:00", mistakes)?;
    let ([Some(zone), Some(region), Some(wide)], [Some(zone_slots), Some(region_slots), Some(wide_slots)]) =
        (rates, slots)
    else {
        return None;
    };
    let budget = budget.map(|budget| budget.0);
    let policy = BandwidthPolicy { rates: [zone, region, wide], budget, utc_offset_minutes, deltas: deltas? };
    let rates = policy.rates.each_ref().map(HourlyRate::slowest);
    Some((ServeLimits { rates, max_responses: [zone_slots, region_slots, wide_slots], ..defaults }, policy))
}

fn parse_rate(text: &str) -> Result<Rate, ()> {
    if text == "unlimited" {
        return Ok(None);
    }
    let Size(rate) = text.parse()?;
    NonZeroU64::new(rate).filter(|rate| rate.get() >= MIN_RATE).map(Some).ok_or(())
}

/// Rates such as `10MiB, 08:00-18:00 1MiB`. At most one rate has no hours, and applies to the rest of the day. Without
/// such a rate, the rest of the day is unlimited.
struct HourlyRateText(HourlyRate);

impl FromStr for HourlyRateText {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (mut default_rate, mut hours) = (None, Vec::new());
        for part in text.split(',').map(str::trim) {
            // A rate may have a space too, as in `10 MiB`. Only hours have a colon.
            match part.split_once(char::is_whitespace).filter(|(hours, _)| hours.contains(':')) {
                Some((window, rate)) => {
                    hours.push((window.parse().map_err(|_| ())?, parse_rate(rate.trim())?));
                }
                None if default_rate.is_none() => default_rate = Some(parse_rate(part)?),
                None => return Err(()),
            }
        }
        let is_valid = hours.len() <= MAX_WINDOWS;
        is_valid.then_some(Self(HourlyRate { default_rate: default_rate.flatten(), hours })).ok_or(())
    }
}

/// Budget such as `20GiB/month from 15`. By default, a month begins on day 1.
struct MonthlyBudget(Budget);

impl FromStr for MonthlyBudget {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (bytes, month) = text.split_once('/').ok_or(())?;
        let Size(bytes) = bytes.trim().parse()?;
        let day = match month.trim().strip_prefix("month").ok_or(())? {
            "" => 1,
            from => from.trim_start().strip_prefix("from ").ok_or(())?.trim().parse().map_err(|_| ())?,
        };
        (bytes > 0 && (1..=MAX_START_DAY).contains(&day)).then_some(Self(Budget { bytes, day })).ok_or(())
    }
}

/// Offset of local time from UTC in minutes.
struct UtcOffset(i16);

impl FromStr for UtcOffset {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (sign, rest) = match (text.strip_prefix('+'), text.strip_prefix('-')) {
            (Some(rest), _) => (1, rest),
            (_, Some(rest)) => (-1, rest),
            _ => return Err(()),
        };
        let minutes = minutes(rest).ok().and_then(|all| i16::try_from(all).ok()).ok_or(())?;
        // Real offsets are at most 14 hours.
        (minutes <= 15 * 60).then_some(Self(sign * minutes)).ok_or(())
    }
}

/// Number of parallel responses.
struct Slots(usize);

impl FromStr for Slots {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let slots = text.parse().map_err(|_| ())?;
        (1..=MAX_SLOTS).contains(&slots).then_some(Self(slots)).ok_or(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_read_with_their_hours_and_nothing_else_is() {
        let mib = |count: u64| NonZeroU64::new(count << 20);
        let parse = |text: &str| text.parse::<HourlyRateText>().map(|rate| rate.0);
        let office = "08:00-18:00".parse().unwrap();
        let read = parse("5MiB, 08:00-18:00 1MiB,22:30-24:00  unlimited").unwrap();
        let hours = vec![(office, mib(1)), ("22:30-24:00".parse().unwrap(), None)];
        assert_eq!(read, HourlyRate { default_rate: mib(5), hours });
        let alone = HourlyRate { default_rate: None, hours: vec![(office, mib(1))] };
        assert_eq!(parse("08:00-18:00 1MiB"), Ok(alone));
        assert_eq!(parse("unlimited"), Ok(HourlyRate::default()));
        let wrong =
            ["", "1MiB,", "1MiB, 2MiB", "63KiB", "8:00-18:00 1MiB", "08:00-08:00 1MiB", "24:00-08:00 1MiB"];
        for wrong in
            wrong.into_iter().chain(["08:60-09:00 1MiB", "08:00-25:00 1MiB", "08:00 1MiB", "08:00-18:00"])
        {
            assert_eq!(parse(wrong), Err(()), "{wrong}");
        }
    }

    #[test]
    fn budgets_and_offsets_are_read() {
        let parse = |text: &str| text.parse::<MonthlyBudget>().map(|budget| budget.0);
        assert_eq!(parse("20GiB/month"), Ok(Budget { bytes: 20 << 30, day: 1 }));
        assert_eq!(parse("20GiB/month from 15"), Ok(Budget { bytes: 20 << 30, day: 15 }));
        for wrong in
            ["", "20GiB", "0/month", "20GiB/day", "20GiB/month from 29", "20GiB/month from", "20GiB/months"]
        {
            assert_eq!(parse(wrong), Err(()), "{wrong}");
        }
        let ahead = |text: &str| text.parse::<UtcOffset>().map(|ahead| ahead.0);
        assert_eq!([ahead("+02:00"), ahead("-03:30"), ahead("+00:00")], [Ok(120), Ok(-210), Ok(0)]);
        assert_eq!([ahead("02:00"), ahead("+2"), ahead("+16:00"), ahead("CET")], [Err(()); 4]);
    }
}
