//! The absence that is expected of an edge, written as `30d`, `22:00-06:00` or `22:00-06:00,2d`.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use crate::daily_window::DailyWindow;
use crate::identity::NodeLabel;
use crate::text::serialize_as_text;

/// Shortest value of `--remove-after`.
pub const MIN_REMOVE_AFTER: Duration = Duration::from_secs(3600);
const LABEL_PREFIX: &str = "may-be-away=";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedAbsence {
    /// Absence within these hours does not count.
    hours: Option<DailyWindow>,
    duration: Duration,
}
serialize_as_text!(ExpectedAbsence);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an absence is a time such as 30d, hours such as 22:00-06:00, or both with a comma between them")]
pub struct AbsenceError;

impl Default for ExpectedAbsence {
    fn default() -> Self {
        Self { hours: None, duration: Duration::from_secs(15 * 60) }
    }
}

impl ExpectedAbsence {
    /// `None`: the label is about something else.
    pub fn of_label(label: &NodeLabel) -> Option<Result<Self, AbsenceError>> {
        label.as_str().strip_prefix(LABEL_PREFIX).map(str::parse)
    }

    /// Whether an absence is expected. Its times are milliseconds since 1970.
    pub fn allows(self, absence: Range<u64>, utc_offset_minutes: i16) -> bool {
        let counted = |ms: u64| {
            let local_ms = ms.saturating_add_signed(i64::from(utc_offset_minutes) * 60_000);
            i128::from(local_ms) - i128::from(self.hours.map_or(0, |hours| hours.covered_ms(local_ms)))
        };
        counted(absence.end) - counted(absence.start) <= self.duration.as_millis().cast_signed()
    }

    /// Returns the duration together with the hours of one day.
    pub fn length(self) -> Duration {
        self.duration
            .saturating_add(Duration::from_secs(60 * u64::from(self.hours.map_or(0, DailyWindow::length))))
    }
}

impl FromStr for ExpectedAbsence {
    type Err = AbsenceError;

    fn from_str(text: &str) -> Result<Self, AbsenceError> {
        let (mut hours, mut duration) = (None, None);
        for part in text.split(',').map(str::trim) {
            let is_repeated = match part.parse() {
                Ok(window) => hours.replace(window).is_some(),
                Err(_) => {
                    duration.replace(humantime::parse_duration(part).map_err(|_| AbsenceError)?).is_some()
                }
            };
            if is_repeated {
                return Err(AbsenceError);
            }
        }
        Ok(Self { hours, duration: duration.unwrap_or(Self::default().duration) })
    }
}

impl fmt::Display for ExpectedAbsence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.hours.iter().try_for_each(|hours| write!(f, "{hours},"))?;
        match self.duration.as_secs() {
            // humantime would write months of 30.44 days.
            seconds @ 1.. if seconds.is_multiple_of(86_400) => write!(f, "{}d", seconds / 86_400),
            _ => write!(f, "{}", humantime::format_duration(self.duration)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_outside_the_hours_counts() {
        let at = |hour: f64| ((2400.0 + hour) * 3_600_000.0) as u64;
        for (text, offset, from, until, is_expected) in [
            ("15m", 0, 12.0, 12.25, true),
            ("15m", 0, 12.0, 12.5, false),
            ("22:00-06:00", 0, 22.0, 30.2, true),
            ("22:00-06:00", 0, 22.0, 30.5, false),
            ("22:00-06:00", 0, 20.0, 23.0, false),
            ("22:00-06:00", 120, 20.0, 23.0, true),
            ("22:00-06:00", 0, 22.0, 47.0, false),
            ("17h, 22:00-06:00", 0, 22.0, 54.0, true),
            ("45d", 0, 9.0, 8.0, true),
        ] {
            let absence: ExpectedAbsence = text.parse().expect("valid");
            assert_eq!(
                absence.allows(at(from)..at(until), offset),
                is_expected,
                "{text} from {from} to {until}"
            );
            assert_eq!(absence.to_string().parse(), Ok(absence));
        }
        for wrong in ["", "30", "1h,2h", "22:00-22:00", "1h,", "-1h"] {
            assert_eq!(wrong.parse::<ExpectedAbsence>(), Err(AbsenceError), "{wrong}");
        }
    }
}
