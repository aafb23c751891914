//! Order of Ruby's `Gem::Version`: numbers and words. A version with a word is a pre-release.

use std::cmp::Ordering;

use super::number::{Number, compare_padded, tokens};

/// Part of a version, the lowest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Segment<'a> {
    Word(&'a str),
    Number(Number<'a>),
}

const ZERO: Segment<'static> = Segment::Number(Number::ZERO);

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    Some(compare_padded(&parse(a)?, &parse(b)?, &ZERO))
}

fn parse(text: &str) -> Option<Vec<Segment<'_>>> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'-';
    if !text.starts_with(|first: char| first.is_ascii_digit()) || !text.bytes().all(is_allowed) {
        return None;
    }
    let mut segments = Vec::new();
    for (index, section) in text.split('-').enumerate() {
        if index > 0 {
            push(&mut segments, Segment::Word("pre"));
        }
        for token in section.split('.').flat_map(tokens) {
            push(&mut segments, Number::parse(token).map_or(Segment::Word(token), Segment::Number));
        }
    }
    Some(segments)
}

/// Adds a segment. Removes zeros before the first word, because `1.0.a` equals `1.a`.
fn push<'a>(segments: &mut Vec<Segment<'a>>, segment: Segment<'a>) {
    let is_first_word = matches!(segment, Segment::Word(_))
        && segments.iter().all(|segment| matches!(segment, Segment::Number(_)));
    while is_first_word && segments.last() == Some(&ZERO) {
        segments.pop();
    }
    segments.push(segment);
}
