//! Texts for people: sizes, ages, and users' texts without characters that hide or reorder others.

use std::fmt::Write as _;

use proto::day::Day;

/// Maximum length of a user's text in a table, in characters.
const MAX_LENGTH: usize = 200;
const SECOND_MS: u64 = 1000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const YEAR_MS: u64 = 365 * DAY_MS;

/// Returns the first 200 characters of a user's text. Invisible characters are shown as codes.
pub fn shorten(text: &str) -> String {
    match text.char_indices().nth(MAX_LENGTH) {
        Some((end, _)) => visible(&text[..end]) + "…",
        None => visible(text),
    }
}

/// Splits a message for terminals into pairs of a text and the command in backticks after it, for `message_text.html`.
pub fn with_commands(mut message: &str) -> Vec<(&str, &str)> {
    let mut parts = Vec::new();
    while let Some((text, rest)) = message.split_once('`') {
        // A shortened message can end inside a command.
        let (command, rest) = rest.split_once('`').unwrap_or((rest, ""));
        parts.push((text, command));
        message = rest;
    }
    parts.push((message, ""));
    parts
}

/// Returns a user's text with invisible characters as codes, such as `[U+202E]`.
pub fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if c == '\n' || c == '\t' {
            shown.push(' ');
        } else if is_invisible(c) {
            // Writing to a string cannot fail.
            let _ = write!(shown, "[U+{:04X}]", u32::from(c));
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Whether a character is a control character, changes the writing direction, or has no width (Unicode 16.0,
/// general categories Cc, Cf, Zl and Zp, as far as they can mislead).
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

/// Writes a number of bytes with at most three significant digits, such as `14.2 GiB`.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let (mut value, mut unit) = (bytes as f64 / 1024.0, 0);
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let decimals = if value < 99.95 { 1 } else { 0 };
    format!("{value:.decimals$} {}", UNITS[unit])
}

/// Writes a number with a comma between thousands.
pub fn number(value: u64) -> String {
    let digits = value.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Writes a number with its noun, such as `1 image` and `2 images`.
pub fn count(value: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(value), if value == 1 { "" } else { "s" })
}

/// Returns the digest as tables show it, such as `sha256:3f1c9ab20d11`.
pub fn short_digest(digest: &str) -> String {
    let Some((algorithm, hash)) = digest.split_once(':') else { return shorten(digest) };
    format!("{algorithm}:{}", hash.chars().take(12).collect::<String>())
}

/// Returns the name of the user, role or robot token in an ARN. `actor` is no ARN if the cluster made the change
/// itself, and empty if the reader may not know the author.
pub fn author(actor: &str) -> String {
    match actor.strip_prefix("arn:").and_then(|arn| arn.rsplit([':', '/']).next()) {
        Some(name) if actor.contains(":robot/") || actor.contains(":team-robot/") => {
            format!("robot {}", shorten(name))
        }
        Some(name) => shorten(name),
        None if actor.is_empty() => "unknown".to_owned(),
        None => shorten(actor),
    }
}

/// A time, as `time.html` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisplayTime {
    /// Age, such as `3 min ago`.
    pub age: String,
    /// The time in RFC 3339 format, for the page's JavaScript.
    pub utc: String,
    /// Such as `2026-12-31 23:59 UTC`.
    pub text: String,
}

impl DisplayTime {
    /// Describes a time, as seen at `now_ms`. Both are milliseconds since 1970.
    pub fn new(time_ms: u64, now_ms: u64) -> Self {
        let day = Day::of_ms(time_ms);
        let (hour, minute) = (time_ms % DAY_MS / HOUR_MS, time_ms % HOUR_MS / MINUTE_MS);
        let second = time_ms % MINUTE_MS / SECOND_MS;
        let age = match (now_ms.checked_sub(time_ms), time_ms.saturating_sub(now_ms)) {
            (Some(0..MINUTE_MS), _) | (None, 0..MINUTE_MS) => "just now".to_owned(),
            (Some(past), _) => format!("{} ago", duration(past)),
            (None, future) => format!("in {}", duration(future)),
        };
        Self {
            age,
            utc: format!("{day}T{hour:02}:{minute:02}:{second:02}Z"),
            text: format!("{day} {hour:02}:{minute:02} UTC"),
        }
    }
}

/// Writes a duration in its largest unit.
pub(crate) fn duration(ms: u64) -> String {
    match ms {
        0..MINUTE_MS => format!("{} s", ms / SECOND_MS),
        MINUTE_MS..HOUR_MS => format!("{} min", ms / MINUTE_MS),
        HOUR_MS..DAY_MS => format!("{} h", ms / HOUR_MS),
        DAY_MS..YEAR_MS => count(ms / DAY_MS, "day"),
        _ => count(ms / YEAR_MS, "year"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_mislead_are_shown_as_codes() {
        assert_eq!(visible("a\u{202e}b\u{0}c\nd"), "a[U+202E]b[U+0000]c d");
        assert_eq!(visible("\u{2066}\u{200b}\u{feff}\u{e0041}"), "[U+2066][U+200B][U+FEFF][U+E0041]");
        assert_eq!(visible("größe 图像 <script>"), "größe 图像 <script>", "the templates escape markup");
    }

    #[test]
    fn long_texts_are_cut() {
        let long = "ä".repeat(1 << 20);
        assert_eq!(shorten(&long).chars().count(), MAX_LENGTH + 1);
        assert_eq!(shorten(&long[..2 * MAX_LENGTH]), long[..2 * MAX_LENGTH]);
    }

    #[test]
    fn sizes_have_two_or_three_digits() {
        for (bytes, text) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (222 << 20, "222 MiB"),
            ((1 << 30) - 1, "1.0 GiB"),
            (15 << 30, "15.0 GiB"),
            (u64::MAX, "16.0 EiB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn numbers_have_commas() {
        assert_eq!([0, 999, 1000, 1_234_567].map(number), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!((count(1, "image"), count(0, "image")), ("1 image".to_owned(), "0 images".to_owned()));
    }

    #[test]
    fn authors_have_short_names() {
        for (actor, name) in [
            ("arn:aws:iam::000000000000:user/dev/alice", "alice"),
            ("arn:aws:iam::000000000000:root", "root"),
            ("arn:aws:iam::000000000000:robot/alice/root", "robot root"),
            ("lifecycle", "lifecycle"),
            ("", "unknown"),
        ] {
            assert_eq!(author(actor), name);
        }
    }

    #[test]
    fn times_are_ages_with_the_exact_time_beside_them() {
        let now = 1_798_761_599_000;
        let at = |ago: u64| DisplayTime::new(now - ago, now);
        let exact = DisplayTime::new(now, now);
        assert_eq!(
            (exact.utc.as_str(), exact.text.as_str()),
            ("2026-12-31T23:59:59Z", "2026-12-31 23:59 UTC")
        );
        for (ago, age) in [
            (0, "just now"),
            (59_999, "just now"),
            (3 * MINUTE_MS, "3 min ago"),
            (HOUR_MS, "1 h ago"),
            (DAY_MS, "1 day ago"),
            (2 * YEAR_MS, "2 years ago"),
        ] {
            assert_eq!(at(ago).age, age);
        }
        assert_eq!(DisplayTime::new(now + 15 * HOUR_MS, now).age, "in 15 h");
        assert_eq!(DisplayTime::new(now + 1, now).age, "just now");
    }
}
