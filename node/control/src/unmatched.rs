//! Notes for patterns that match no repository, with the pattern that was probably meant.

use auth::actor::Actor;
use cluster_core::state;
use cluster_core::state::repository::NameSearch;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::settings::matches_wildcards;

use crate::Control;

/// Maximum number of names that one search reads. If there are more, a pattern may match one of these.
const MAX_NAMES: usize = 5_000;
/// Maximum number of notes for one setting.
pub(crate) const MAX_NOTES: usize = 5;

/// Returns a note for each pattern that matches none of the repositories that the caller may see. A note is only
/// advice, so there is none if the names cannot be read.
pub(crate) fn notes(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    patterns: &[impl AsRef<str>],
) -> Vec<String> {
    let sees_all = actor.may(Ecr::DescribeRepositories, registry).unwrap_or(false);
    let names = |prefix: &str| -> Option<Vec<String>> {
        let reader = control.metadata.read_local().ok()?;
        let search = NameSearch { prefix, substring: "", after: None, limit: MAX_NAMES };
        let names = match sees_all {
            true => state::repository::search(&reader, registry, search, || false).ok()?.0,
            false => actor.visible_repositories(&reader, registry, search).ok()??.items,
        };
        Some(names.iter().map(ToString::to_string).collect())
    };
    let place = format!("in {registry}{}", if sees_all { "" } else { " that you can see" });
    let note = |pattern: &str| {
        let mut known = names(pattern.split('*').next()?)?;
        let is_unsure = known.len() == MAX_NAMES && pattern.contains('*');
        if is_unsure || matches_any(pattern, &known) {
            return None;
        }
        known.extend(names("").unwrap_or_default());
        note(pattern, &known, &place)
    };
    tokio::task::block_in_place(|| {
        patterns.iter().map(AsRef::as_ref).filter_map(note).take(MAX_NOTES).collect()
    })
}

/// Returns the note for a pattern that matches none of `names`. `place` says where these are.
pub(crate) fn note(pattern: &str, names: &[String], place: &str) -> Option<String> {
    if pattern == "*" || matches_any(pattern, names) {
        return None;
    }
    let advice =
        likely(pattern, names).map_or(" yet".to_owned(), |likely| format!(": did you mean '{likely}'?"));
    Some(format!("'{}' matches no repository {place}{advice}", pattern.escape_debug()))
}

fn matches_any(pattern: &str, names: &[String]) -> bool {
    names.iter().any(|name| matches_wildcards(pattern, name))
}

/// Returns a similar pattern that matches one of `names`.
fn likely(pattern: &str, names: &[String]) -> Option<String> {
    let lower = pattern.to_lowercase().replace(".*", "*");
    let without_host =
        lower.split_once('/').filter(|(host, _)| host.contains(['.', ':'])).map(|(_, rest)| rest);
    for text in [lower.as_str()].into_iter().chain(without_host) {
        let name = text.split([':', '@']).next()?.trim_matches(['/', '^', '$', ' ']);
        let stem = name.trim_end_matches(['*', '/']);
        let spellings = [name.to_owned(), format!("{stem}/*"), stem.to_owned()];
        if let Some(found) = spellings.into_iter().find(|spelling| matches_any(spelling, names)) {
            return Some(found);
        }
    }
    let stem = lower.trim_end_matches(['*', '/']);
    // One typing mistake for each four letters, and at most two.
    let (depth, tolerated) = (stem.matches('/').count(), (stem.len() / 4).min(2));
    let similar = names.iter().filter_map(|name| {
        let start = name.match_indices('/').nth(depth).map_or(name.as_str(), |(at, _)| &name[..at]);
        let is_close = start.len().abs_diff(stem.len()) <= tolerated;
        let distance =
            is_close.then(|| strsim::osa_distance(start, stem)).filter(|found| *found <= tolerated)?;
        Some((distance, if start == name { name.clone() } else { format!("{start}/*") }))
    });
    let lacks_start = || names.iter().find(|name| name.ends_with(&format!("/{stem}"))).cloned();
    similar.min().map(|(_, pattern)| pattern).or_else(lacks_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_likely_pattern_matches_something() {
        let names = ["payments/api", "payments/ledger", "web"].map(str::to_owned);
        for (expected, patterns) in [
            (
                Some("payments/*"),
                "payments payments/ Payments/* payment/* paymnets ^payments/.* r.example:5000/payments/*",
            ),
            (Some("payments/api"), "payments/api:v1 payments/api/* payments/apo api"),
            (Some("web"), "web/*"),
            (None, "shop/* wab é /"),
        ] {
            for pattern in patterns.split(' ') {
                assert_eq!(likely(pattern, &names).as_deref(), expected, "{pattern}");
            }
        }
        assert_eq!([note("pay*", &names, "here"), note("*", &[], "here")], [None, None]);
    }
}
