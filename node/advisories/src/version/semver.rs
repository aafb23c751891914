//! Order of semantic versioning 2. Also accepts missing numbers and a leading `v`, and supports NuGet's variant.

use std::cmp::Ordering;

use super::number::Number;

/// Dot-separated part of a pre-release. The order of the variants matters: numbers sort before texts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identifier<'a> {
    Number(Number<'a>),
    Text(&'a str),
}

pub(super) fn compare(a: &str, b: &str) -> Option<Ordering> {
    Some(parse(a, 3)?.cmp(&parse(b, 3)?))
}

pub(super) fn compare_nuget(a: &str, b: &str) -> Option<Ordering> {
    let (a, b) = (a.to_ascii_lowercase(), b.to_ascii_lowercase());
    Some(parse(&a, 4)?.cmp(&parse(&b, 4)?))
}

/// Sort key: the numbers, whether this is a release (which sorts after its pre-releases), and the identifiers of a
/// pre-release.
type Parsed<'a> = ([Number<'a>; 4], bool, Vec<Identifier<'a>>);

fn parse(text: &str, max_numbers: usize) -> Option<Parsed<'_>> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let text = text.split_once('+').map_or(text, |(text, _build)| text);
    let (core, pre_release) =
        text.split_once('-').map_or((text, None), |(core, pre_release)| (core, Some(pre_release)));
    let mut numbers = [Number::default(); 4];
    for (index, digits) in core.split('.').enumerate() {
        let number = Number::parse(digits).filter(|_| !digits.is_empty())?;
        *numbers.get_mut(index).filter(|_| index < max_numbers)? = number;
    }
    let identifiers = pre_release
        .map_or(Some(Vec::new()), |pre_release| pre_release.split('.').map(identifier).collect())?;
    Some((numbers, pre_release.is_none(), identifiers))
}

fn identifier(text: &str) -> Option<Identifier<'_>> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if text.is_empty() || !text.bytes().all(is_allowed) {
        return None;
    }
    Some(Number::parse(text).map_or(Identifier::Text(text), Identifier::Number))
}
