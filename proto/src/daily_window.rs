//! Daily time windows, written as `22:00-06:00`.

use std::str::FromStr;

use derive_more::Display;

use crate::text::serialize_as_text;

const DAY_MINUTES: u16 = 24 * 60;

/// Part of each day. A window that ends before it begins passes midnight. The time zone is defined by the code that
/// uses the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
#[display("{:02}:{:02}-{:02}:{:02}", from / 60, from % 60, until / 60, until % 60)]
pub struct DailyWindow {
    /// Start and end in minutes after midnight.
    from: u16,
    until: u16,
}

serialize_as_text!(DailyWindow);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("hours are written as 22:00-06:00")]
pub struct DailyWindowError;

impl DailyWindow {
    /// Returns the length in minutes.
    pub fn length(self) -> u16 {
        if self.from < self.until { self.until - self.from } else { DAY_MINUTES - self.from + self.until }
    }

    /// Returns the milliseconds within the window, from a fixed day before 1970 up to this local time.
    pub(crate) fn covered_ms(self, time_ms: u64) -> u64 {
        let [day, from, length] =
            [DAY_MINUTES, self.from, self.length()].map(|minutes| u64::from(minutes) * 60_000);
        let shifted = time_ms.saturating_add(day - from);
        shifted / day * length + length.min(shifted % day)
    }

    /// Returns whether the window contains a time, in minutes after midnight.
    pub fn has(self, minute: u16) -> bool {
        if self.from < self.until {
            (self.from..self.until).contains(&minute)
        } else {
            minute >= self.from || minute < self.until
        }
    }
}

/// Parses a time such as `08:30`, at most `24:00`, and returns minutes after midnight.
pub fn minutes(text: &str) -> Result<u16, DailyWindowError> {
    let number = |digits: &str| {
        let is_number = digits.len() == 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u16>().ok().filter(|_| is_number).ok_or(DailyWindowError)
    };
    let (hour, minute) = text.split_once(':').ok_or(DailyWindowError)?;
    let (hour, minute) = (number(hour)?, number(minute)?);
    let minutes = hour * 60 + minute;
    if minute < 60 && minutes <= DAY_MINUTES { Ok(minutes) } else { Err(DailyWindowError) }
}

impl FromStr for DailyWindow {
    type Err = DailyWindowError;

    fn from_str(text: &str) -> Result<Self, DailyWindowError> {
        let (from, until) = text.split_once('-').ok_or(DailyWindowError)?;
        let (from, until) = (minutes(from)?, minutes(until)?);
        if from != until && from < DAY_MINUTES { Ok(Self { from, until }) } else { Err(DailyWindowError) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hours_go_over_midnight() {
        let hours: DailyWindow = "22:30-06:00".parse().expect("hours");
        let has = |times: [&str; 4]| times.map(|time| hours.has(minutes(time).expect("a time")));
        assert_eq!(has(["22:30", "23:59", "00:00", "05:59"]), [true; 4]);
        assert_eq!(has(["22:29", "06:00", "12:00", "06:01"]), [false; 4]);
        assert_eq!(hours.to_string(), "22:30-06:00");
        assert!("18:00-24:00".parse::<DailyWindow>().expect("until midnight").has(DAY_MINUTES - 1));
        for text in [
            "",
            "22:00",
            "24:00-06:00",
            "6:00-7:00",
            "06:00-06:00",
            "06:60-07:00",
            "+6:00-07:00",
            "00:00-24:01",
        ] {
            assert_eq!(text.parse::<DailyWindow>(), Err(DailyWindowError), "{text}");
        }
    }
}
