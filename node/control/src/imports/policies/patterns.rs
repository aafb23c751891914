//! Converts the patterns of other registries. A conversion is exact, or there is none.

use regex::bytes::RegexBuilder;

const MAX_PATTERN_LENGTH: usize = 1024;

fn is_tag_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-".contains(character)
}

/// Returns whether a glob of Go's `doublestar` matches a repository: `*` stays within one part of the name, `**` crosses
/// parts. `None`: the pattern has a feature beyond `?` and `{a,b}`.
pub(super) fn glob_matches(glob: &str, name: &str) -> Option<bool> {
    if glob.len() > MAX_PATTERN_LENGTH {
        return None;
    }
    let (mut regex, mut rest, mut is_in_braces) = (String::from("^(?:"), glob, false);
    while let Some(first) = rest.chars().next() {
        let done = &glob[..glob.len() - rest.len()];
        let begins_part =
            done.is_empty() || done.ends_with('/') || (is_in_braces && done.ends_with(['{', ',']));
        let ends_part = |after: &str| after.is_empty() || (is_in_braces && after.starts_with([',', '}']));
        let (length, translated) = match first {
            '*' if begins_part && rest.starts_with("**/") => (3, "(?:.*/)?".to_owned()),
            '*' if begins_part && rest.strip_prefix("**").is_some_and(ends_part) => (2, ".*".to_owned()),
            '*' => (1, "[^/]*".to_owned()),
            '?' => (1, "[^/]".to_owned()),
            '{' if !is_in_braces => (1, "(?:".to_owned()),
            ',' if is_in_braces => (1, "|".to_owned()),
            '}' if is_in_braces => (1, ")".to_owned()),
            plain if is_tag_character(plain) || plain == '/' => (1, regex::escape(&plain.to_string())),
            _ => return None,
        };
        is_in_braces = first == '{' || (is_in_braces && first != '}');
        regex += &translated;
        rest = &rest[length..];
    }
    Some(RegexBuilder::new(&(regex + ")$")).unicode(false).build().ok()?.is_match(name.as_bytes()))
}

/// Converts a glob for tags, such as `{v*,latest}`, to patterns of which one must match.
pub(super) fn tag_patterns_of_glob(glob: &str) -> Option<Vec<String>> {
    let alternatives = match glob.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        Some(list) => list.split(',').collect(),
        None => vec![if glob.is_empty() { "*" } else { glob }],
    };
    let convert = |text: &str| {
        let is_plain =
            !text.is_empty() && text.chars().all(|character| character == '*' || is_tag_character(character));
        is_plain.then(|| single_stars(text))
    };
    alternatives.into_iter().map(convert).collect()
}

/// Whether a regular expression must match a whole tag, even without `^` and `$`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Anchors {
    Implied,
    Written,
}

/// Converts a regular expression for tags to patterns of which one must match. It may have `.*`, `\.`, `^`, `$`, and
/// alternatives at its top level.
pub(super) fn tag_patterns_of_regex(regex: &str, anchors: Anchors) -> Option<Vec<String>> {
    let in_group = |prefix| regex.strip_prefix(prefix)?.strip_suffix(')');
    let regex = in_group("(?:").or_else(|| in_group("(")).unwrap_or(regex);
    let convert = |text: &str| {
        let (start, text) =
            text.strip_prefix('^').map_or((anchors == Anchors::Written, text), |rest| (false, rest));
        let (end, text) =
            text.strip_suffix('$').map_or((anchors == Anchors::Written, text), |rest| (false, rest));
        let text = if text == ".+" { ".*" } else { text };
        let mut pattern = String::from(if start { "*" } else { "" });
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            pattern.push(match character {
                '.' => characters.next().filter(|next| *next == '*')?,
                '\\' => characters.next().filter(|next| ".-_".contains(*next))?,
                plain if is_tag_character(plain) => plain,
                _ => return None,
            });
        }
        pattern += if end { "*" } else { "" };
        (!pattern.is_empty()).then(|| single_stars(&pattern))
    };
    regex.split('|').map(convert).collect()
}

fn single_stars(pattern: &str) -> String {
    let mut characters: Vec<char> = pattern.chars().collect();
    characters.dedup_by(|next, previous| *next == '*' && *previous == '*');
    characters.into_iter().collect()
}

/// Whether no tag can match both patterns. False if that is not obvious from their beginnings or ends.
pub(super) fn are_disjoint(one: &str, other: &str) -> bool {
    let (starts, ends) = (
        [one, other].map(|text| text.split('*').next().unwrap_or_default()),
        [one, other].map(|text| text.rsplit('*').next().unwrap_or_default()),
    );
    !(starts[0].starts_with(starts[1]) || starts[1].starts_with(starts[0]))
        || !(ends[0].ends_with(ends[1]) || ends[1].ends_with(ends[0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_stars_cross_the_parts_of_a_name() {
        for (glob, name, matches) in [
            ("**", "a/b", true),
            ("*", "a/b", false),
            ("infra/*", "infra/a/b", false),
            ("infra/**", "infra/a/b", true),
            ("**/app", "app", true),
            ("a**", "a/b", false),
            ("{web,api/**}", "api/v2/x", true),
            ("{web,api}", "web2", false),
            ("a.c", "abc", false),
        ] {
            assert_eq!(glob_matches(glob, name), Some(matches), "{glob} {name}");
        }
        assert_eq!([glob_matches("[ab]", "a"), glob_matches("{a", "a")], [None, None]);
    }

    #[test]
    fn expressions_are_converted_exactly_or_not_at_all() {
        let written =
            |regex| tag_patterns_of_regex(regex, Anchors::Written).map(|patterns| patterns.join(" "));
        assert_eq!(written("v2.*").as_deref(), Some("*v2*"));
        assert_eq!(written(r"^v1\..*|^latest$").as_deref(), Some("v1.* latest"));
        assert_eq!(
            tag_patterns_of_regex("(?:main|release-.*)", Anchors::Implied).unwrap(),
            ["main", "release-*"]
        );
        for regex in [r"\d+", "v1.0", "v.+", "[a-z]*", "ab*", "(a|b)c", "(a)|(b)", "^$"] {
            assert_eq!(written(regex), None, "{regex}");
        }
        assert_eq!(tag_patterns_of_glob("{v**,latest}").unwrap(), ["v*", "latest"]);
        assert_eq!([tag_patterns_of_glob("v?"), tag_patterns_of_glob("v{1,2}")], [None, None]);
    }

    #[test]
    fn patterns_that_may_overlap_are_not_disjoint() {
        assert!(are_disjoint("v1*", "v2*") && are_disjoint("*-dev", "*-prod"));
        assert!(!are_disjoint("v*", "v2*") && !are_disjoint("v*", "*-dev") && !are_disjoint("*", "a"));
    }
}
