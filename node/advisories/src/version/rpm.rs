//! Order of rpm versions: epoch, version, release. The latter two compare as in `rpmvercmp`.

use std::cmp::Ordering;

use super::number::{Number, split_number, split_while};

/// Part of a version, the lowest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    /// Tilde: a pre-release.
    Tilde,
    End,
    /// Caret: after the release.
    Caret,
    Letters(&'a str),
    Digits(Number<'a>),
}

/// Versions compare by their fields, in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Version<'a> {
    epoch: Number<'a>,
    version: Vec<Part<'a>>,
    release: Vec<Part<'a>>,
}

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    Some(parse(a)?.cmp(&parse(b)?))
}

fn parse(text: &str) -> Option<Version<'_>> {
    let epoch = text.split_once(':').and_then(|(epoch, rest)| Some((Number::parse(epoch)?, rest)));
    let (epoch, rest) = epoch.unwrap_or((Number::default(), text));
    let (version, release) = rest.split_once('-').unwrap_or((rest, ""));
    Some(Version { epoch, version: parts(version), release: parts(release) })
}

/// Splits a version. Other characters only separate the parts.
fn parts(mut text: &str) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    while let Some(first) = text.chars().next() {
        let after_first = &text[first.len_utf8()..];
        let (part, rest) = match first {
            '~' => (Some(Part::Tilde), after_first),
            '^' => (Some(Part::Caret), after_first),
            '0'..='9' => {
                let (number, rest) = split_number(text);
                (Some(Part::Digits(number)), rest)
            }
            'a'..='z' | 'A'..='Z' => {
                let (letters, rest) = split_while(text, |character| character.is_ascii_alphabetic());
                (Some(Part::Letters(letters)), rest)
            }
            _ => (None, after_first),
        };
        parts.extend(part);
        text = rest;
    }
    parts.push(Part::End);
    parts
}
