//! Order of dpkg versions (deb-version(7)): epoch, upstream version, revision. The latter two alternate between
//! non-digits and numbers.

use std::cmp::Ordering;

use super::number::{Number, compare_padded, split_number, split_while};

/// Non-digits, followed by a number.
type Part<'a> = (Vec<u16>, Number<'a>);

/// End of the non-digits. It sorts after `~` and before all other characters.
const END: u16 = 1;

struct Version<'a> {
    epoch: Number<'a>,
    upstream: Vec<Part<'a>>,
    revision: Vec<Part<'a>>,
}

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    let (a, b) = (parse(a)?, parse(b)?);
    let missing = (vec![END], Number::default());
    Some(
        a.epoch
            .cmp(&b.epoch)
            .then_with(|| compare_padded(&a.upstream, &b.upstream, &missing))
            .then_with(|| compare_padded(&a.revision, &b.revision, &missing)),
    )
}

fn parse(text: &str) -> Option<Version<'_>> {
    let (epoch, rest) = text.split_once(':').unwrap_or(("0", text));
    let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, ""));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".+-~:_".contains(&byte);
    if upstream.is_empty() || epoch.is_empty() || !rest.bytes().all(is_allowed) {
        return None;
    }
    Some(Version { epoch: Number::parse(epoch)?, upstream: parts(upstream), revision: parts(revision) })
}

fn parts(mut text: &str) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (non_digits, rest) = split_while(text, |character| !character.is_ascii_digit());
        let (number, rest) = split_number(rest);
        parts.push((non_digits.bytes().map(weight).chain([END]).collect(), number));
        text = rest;
    }
    parts
}

fn weight(byte: u8) -> u16 {
    match byte {
        b'~' => 0,
        letter if letter.is_ascii_alphabetic() => u16::from(letter),
        other => u16::from(other) + 256,
    }
}
