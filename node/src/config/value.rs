//! Parses one value, or adds a mistake that names the expected value.

use std::str::FromStr;

use super::source::Values;

pub(super) fn parse<T: FromStr>(
    values: &Values,
    name: &str,
    default: &str,
    expected: &str,
    mistakes: &mut Vec<String>,
) -> Option<T> {
    let text = values.get(name).map_or(default, |value| value.text.trim());
    let parsed = text.parse().ok();
    if let (None, Some(value)) = (&parsed, values.get(name)) {
        mistakes.push(format!("{value}: expected {expected}"));
    }
    parsed
}

/// Like [`parse`], for settings without a default.
pub(super) fn parse_optional<T: FromStr>(
    values: &Values,
    name: &str,
    expected: &str,
    mistakes: &mut Vec<String>,
) -> Option<T> {
    values.get(name)?;
    parse(values, name, "", expected, mistakes)
}

/// Name as a cloud writes it in the labels of machines. Upper case becomes lower case, `_` and `.` become `-`.
pub(super) struct CloudLabel<T>(pub(super) T);

impl<T: FromStr> FromStr for CloudLabel<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        text.to_ascii_lowercase().replace(['_', '.'], "-").parse().map(Self)
    }
}

/// Size in bytes, as [`proto::size::parse`] reads it.
pub(super) struct Size(pub(super) u64);

impl FromStr for Size {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        proto::size::parse(text).map(Self).map_err(drop)
    }
}
