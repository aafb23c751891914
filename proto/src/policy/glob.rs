//! Matches texts against patterns with `*` and `?`, in bounded time for every pattern.

/// Byte that stands for `*` in a pattern. UTF-8 texts never contain it, so ordinary text cannot become a wildcard.
pub(super) const ANY_CHARS: u8 = 0xff;
/// Byte that stands for `?` in a pattern.
pub(super) const ANY_CHAR: u8 = 0xfe;

/// Whether upper and lower case are different. Only ASCII letters have a case here: `K` (the Kelvin sign) does not
/// match `k`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    /// Compares byte for byte.
    Sensitive,
    /// Ignores the case of ASCII letters.
    Insensitive,
}

/// Greedy matching with backtracking to the last `*` only. It stops when the text is too short, because a longer match
/// of `*` would not help. So the time is at worst the product of both lengths.
pub(super) fn glob(pattern: &[u8], text: &[u8], case: Case) -> bool {
    let same = |a: u8, b: u8| match case {
        Case::Sensitive => a == b,
        Case::Insensitive => a.eq_ignore_ascii_case(&b),
    };
    let (mut pattern_at, mut text_at) = (0, 0);
    // Position in the pattern after the last `*`, and the position in the text from which the rest was tried last.
    let mut star: Option<(usize, usize)> = None;
    loop {
        match (pattern.get(pattern_at), text.get(text_at)) {
            (Some(&ANY_CHARS), _) => {
                pattern_at += 1;
                star = Some((pattern_at, text_at));
                if pattern_at == pattern.len() {
                    return true;
                }
            }
            (None, None) => return true,
            (Some(_), None) => return false,
            (Some(&ANY_CHAR), Some(&lead)) => {
                pattern_at += 1;
                text_at += char_len(lead);
            }
            (Some(&expected), Some(&byte)) if same(expected, byte) => {
                pattern_at += 1;
                text_at += 1;
            }
            (_, Some(_)) => {
                let Some((after_star, tried_at)) = star else { return false };
                let next = tried_at + text.get(tried_at).map_or(1, |lead| char_len(*lead));
                star = Some((after_star, next));
                (pattern_at, text_at) = (after_star, next);
            }
        }
    }
}

/// Returns the pattern for a text in which only `*` is a wildcard.
pub(crate) fn with_stars(text: &str) -> Vec<u8> {
    text.bytes().map(|byte| if byte == b'*' { ANY_CHARS } else { byte }).collect()
}

/// Returns whether some ASCII text matches both patterns. Takes the product of both lengths.
pub(crate) fn overlap(first: &[u8], second: &[u8]) -> bool {
    // `reached[at]`: some text leads to the current position in `first`, and to `at` in `second`.
    let mut reached = vec![false; second.len() + 1];
    reached[0] = true;
    for own in first.iter().map(Some).chain([None]) {
        let mut next = vec![false; reached.len()];
        for at in 0..reached.len() {
            let other = second.get(at);
            match (own, other) {
                _ if !reached[at] => {}
                (None, None) => return true,
                // A `*` either ends here, or takes in the next part of the other pattern.
                (Some(&ANY_CHARS), _) | (_, Some(&ANY_CHARS)) => {
                    next[at] = true;
                    reached[at + usize::from(other.is_some())] = true;
                }
                (Some(&a), Some(&b)) if a == b || a == ANY_CHAR || b == ANY_CHAR => next[at + 1] = true,
                _ => {}
            }
        }
        reached = next;
    }
    false
}

/// Returns the length in bytes of a character with this first byte.
fn char_len(lead: u8) -> usize {
    match lead {
        0..0x80 => 1,
        0x80..0xe0 => 2,
        0xe0..0xf0 => 3,
        _ => 4,
    }
}
