//! Numbers with any count of digits, and helpers to compare parts of versions.

use std::cmp::Ordering;

/// Number stored as its digits without leading zeros, so that more digits mean a greater number. Zero has no digits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Number<'a> {
    length: usize,
    digits: &'a str,
}

impl<'a> Number<'a> {
    pub(super) const ZERO: Number<'static> = Number { length: 0, digits: "" };

    /// Parses a number. Returns `None` if `text` has other characters than digits.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let digits = text.trim_start_matches('0');
        text.bytes().all(|byte| byte.is_ascii_digit()).then_some(Self { length: digits.len(), digits })
    }

    pub(super) fn is_zero(self) -> bool {
        self.length == 0
    }
}

/// Splits a text after its first characters that match `matches`.
pub(super) fn split_while(text: &str, matches: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|character| !matches(character)).unwrap_or(text.len()))
}

/// Splits a text after its first digits.
pub(super) fn split_number(text: &str) -> (Number<'_>, &str) {
    let (digits, rest) = split_while(text, |character| character.is_ascii_digit());
    (Number::parse(digits).unwrap_or_default(), rest)
}

/// Splits a text between digits and other characters.
pub(super) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let is_number = text.starts_with(|first: char| first.is_ascii_digit());
        let (token, rest) = split_while(text, |character| character.is_ascii_digit() == is_number);
        text = rest;
        (!token.is_empty()).then_some(token)
    })
}

/// Compares two lists as if the shorter one continued with `padding`.
pub(super) fn compare_padded<T: Ord>(a: &[T], b: &[T], padding: &T) -> Ordering {
    (0..a.len().max(b.len()))
        .map(|index| a.get(index).unwrap_or(padding).cmp(b.get(index).unwrap_or(padding)))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}
