//! Order of Composer versions: PHP's `version_compare`, with missing numbers as zero.

use std::cmp::Ordering;

use super::number::{Number, tokens};

/// Part of a version, the lowest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    /// Any other word, such as a branch name.
    Unknown,
    Dev,
    Alpha,
    Beta,
    Candidate,
    End,
    Patch,
    Number(Number<'a>),
}

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    let (a, b) = (a.to_ascii_lowercase(), b.to_ascii_lowercase());
    Some(parse(&a)?.cmp(&parse(&b)?))
}

fn parse(text: &str) -> Option<Vec<Part<'_>>> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let text = text.split_once('+').map_or(text, |(text, _build)| text);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_/~".contains(&byte);
    if text.is_empty() || !text.bytes().all(is_allowed) {
        return None;
    }
    let mut parts = Vec::new();
    for token in text.split(['.', '-', '_']).flat_map(tokens) {
        push(&mut parts, Number::parse(token).map_or_else(|| word(token), Part::Number));
    }
    push(&mut parts, Part::End);
    Some(parts)
}

/// Adds a part. Before the first part that is no number, removes trailing zeros, because `1.0` equals `1`.
fn push<'a>(parts: &mut Vec<Part<'a>>, part: Part<'a>) {
    let ends_numbers =
        !matches!(part, Part::Number(_)) && parts.iter().all(|part| matches!(part, Part::Number(_)));
    while ends_numbers && parts.last() == Some(&Part::Number(Number::ZERO)) {
        parts.pop();
    }
    parts.push(part);
}

/// Maps a word to its part by its first letters, as PHP does.
fn word(text: &str) -> Part<'_> {
    match text.as_bytes() {
        [b'd', b'e', b'v', ..] => Part::Dev,
        [b'a', ..] => Part::Alpha,
        [b'b', ..] => Part::Beta,
        [b'r', b'c', ..] => Part::Candidate,
        [b'p', ..] => Part::Patch,
        _ => Part::Unknown,
    }
}
