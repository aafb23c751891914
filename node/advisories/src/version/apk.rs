//! Order of apk versions: numbers, a letter, suffixes, the package revision. The commit hash is ignored.

use std::cmp::Ordering;

use super::number::{Number, split_number, split_while};

/// Suffixes of pre-releases, the lowest first.
const PRE_RELEASE_SUFFIXES: [&str; 4] = ["alpha", "beta", "pre", "rc"];

/// Suffixes of versions after a release, the lowest first.
const POST_RELEASE_SUFFIXES: [&str; 5] = ["cvs", "svn", "git", "hg", "p"];

/// Part of a version, the lowest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    PreRelease(usize, Number<'a>),
    End,
    Revision(Number<'a>),
    PostRelease(usize, Number<'a>),
    Letter(u8, Number<'a>),
    /// Number with a leading zero, other than the first number. It compares as text, and is below all other numbers.
    Zero(&'a str),
    Number(Number<'a>),
}

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    Some(parse(a)?.cmp(&parse(b)?))
}

fn parse(text: &str) -> Option<Vec<Part<'_>>> {
    let (text, revision) = match text.rsplit_once("-r") {
        Some((text, revision)) if !revision.is_empty() => (text, Some(Number::parse(revision)?)),
        Some(_) => return None,
        None => (text, None),
    };
    let (text, hash) = text.split_once('~').unwrap_or((text, ""));
    let (numbers, suffixes) = text.split_at(text.find('_').unwrap_or(text.len()));
    if !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let mut parts = parse_numbers(numbers)?;
    for suffix in suffixes.split('_').skip(1) {
        parts.push(parse_suffix(suffix)?);
    }
    parts.extend(revision.map(Part::Revision));
    parts.push(Part::End);
    Some(parts)
}

fn parse_numbers(text: &str) -> Option<Vec<Part<'_>>> {
    let text_without_letter = text.trim_end_matches(|character: char| character.is_ascii_digit());
    let has_letter = text_without_letter.ends_with(|character: char| character.is_ascii_lowercase());
    let (numbers, letter) =
        if has_letter { text.split_at(text_without_letter.len() - 1) } else { (text, "") };
    let mut parts = Vec::new();
    for (index, digits) in numbers.split('.').enumerate() {
        let number = Number::parse(digits).filter(|_| !digits.is_empty())?;
        let is_text = index > 0 && digits.starts_with('0');
        parts.push(if is_text { Part::Zero(digits) } else { Part::Number(number) });
    }
    if let Some(first) = letter.bytes().next() {
        parts.push(Part::Letter(first, Number::parse(&letter[1..])?));
    }
    Some(parts)
}

fn parse_suffix(text: &str) -> Option<Part<'_>> {
    let (name, rest) = split_while(text, |character| character.is_ascii_lowercase());
    let (number, rest) = split_number(rest);
    let position_in = |names: &[&str]| names.iter().position(|suffix| *suffix == name);
    let pre_release = position_in(&PRE_RELEASE_SUFFIXES).map(|position| Part::PreRelease(position, number));
    pre_release
        .or_else(|| Some(Part::PostRelease(position_in(&POST_RELEASE_SUFFIXES)?, number)))
        .filter(|_| rest.is_empty())
}
