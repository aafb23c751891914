//! The times inside documents, and what a repair of the cluster's time makes of each.
//!
//! Apply parses no document, so [`crate::state::rewind`] sets only the dates of the records back. The rules are the same
//! here: nothing gets a time before the present, so nothing looks older than it is.

use serde_json::Value;

use crate::record::RegistryDocument;

const HOUR_MS: u64 = 60 * 60 * 1000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Meaning of a time in a document. The unit is milliseconds since 1970, unless the variant names another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time {
    /// Date of an event that has happened.
    Past,
    /// Like `Past`, in seconds.
    PastSeconds,
    /// Due time, which a repair limits to this many milliseconds from now.
    DueWithin(u64),
    /// Time that keeps its distance to the time at this path.
    After(&'static str),
    /// A length of time, a date from outside, or an end whose start is not stored.
    Kept,
}

/// Returns the paths of the times in documents of a kind. They are JSON pointers (RFC 6901), in which `*` stands for
/// each item or member. `tests/tests/architecture/document_times.rs` finds the fields that are missing here.
pub fn times(kind: RegistryDocument) -> &'static [(&'static str, Time)] {
    use Time::{After, DueWithin, Kept, Past, PastSeconds};
    match kind {
        RegistryDocument::Backfill => &[("/started_ms", Past), ("/ended_ms", Past)],
        RegistryDocument::Backup => &[("/last/time_ms", Past), ("/ancestry/abandoned/*/until_ms", Kept)],
        RegistryDocument::Bucket => &[
            ("/backup/time_ms", Past),
            ("/backup/current_ms", Past),
            ("/backup/duration_ms", Kept),
            ("/sweep/time_ms", Past),
            ("/unused_objects/*", Past),
            ("/ancestry/abandoned/*/until_ms", Kept),
        ],
        RegistryDocument::Certificate => &[
            ("/certificate/min_renew_ms", DueWithin(HOUR_MS)),
            ("/certificate/expires_ms", Kept),
            ("/renew_ms", After("/certificate/min_renew_ms")),
            ("/advice_ms", DueWithin(DAY_MS)),
            ("/retry_ms", DueWithin(HOUR_MS)),
            ("/running/started_ms", Past),
        ],
        RegistryDocument::DeadLetter => &[
            ("/at_ms", Past),
            ("/retry_ms", After("/at_ms")),
            ("/event/time_ms", Past),
            ("/event/release_ms", After("/event/time_ms")),
        ],
        RegistryDocument::DeletionCount => &[("/since_ms", Past), ("/stopped_ms", Past)],
        RegistryDocument::Imported => &[
            ("/pass/started_ms", Past),
            ("/pass/ended_ms", Past),
            ("/last_pass/started_ms", Past),
            ("/last_pass/ended_ms", Past),
        ],
        RegistryDocument::Prefetch => &[("/deadline_ms", Kept), ("/until_ms", Kept)],
        RegistryDocument::Provider => &[("/logout_s", PastSeconds)],
        // The start of a cool-down only tells its holds from those of an earlier one, so both must stay equal.
        RegistryDocument::PullThroughCacheRule => &[("/coolDownStartMs", Kept)],
        RegistryDocument::TagWatch => &[
            ("/hold/start_ms", Kept),
            ("/used_ms", Past),
            ("/missing_since_ms", Past),
            ("/hold/checked_ms", Past),
            ("/hold/held_since_ms", Past),
            ("/hold/new_since_ms", Past),
            ("/hold/lasted_ms", Kept),
            ("/hold/waiting/*/first_ms", Past),
            ("/hold/waiting/*/last_ms", Past),
            ("/hold/waiting/*/lasted_ms", Kept),
        ],
        RegistryDocument::Vulndb => &[
            ("/updated_ms", Past),
            ("/sources/*/checked_ms", Past),
            ("/sources/*/files/compared_ms", Past),
            ("/sources/*/failure/since_ms", Past),
            ("/sources/*/failure/retry_ms", DueWithin(DAY_MS)),
        ],
        _ => &[],
    }
}

/// Returns the text of a document with its times set back to `now_ms`. `None`: none of them is too late.
pub fn set_back(kind: RegistryDocument, text: &str, now_ms: u64) -> Option<String> {
    let before: Value = text.parse().ok()?;
    let mut after = before.clone();
    for (path, time) in times(kind) {
        let number = |document: &Value, path| document.pointer(path).and_then(Value::as_u64).unwrap_or(0);
        let (latest, moved_ms) = match *time {
            Time::Past => (now_ms, 0),
            Time::PastSeconds => (now_ms / 1000, 0),
            Time::DueWithin(wait_ms) => (now_ms.saturating_add(wait_ms), 0),
            // The other time comes first in the list.
            Time::After(other) => (u64::MAX, number(&before, other) - number(&after, other)),
            Time::Kept => continue,
        };
        change_numbers(&mut after, path, &|time| time.min(latest).saturating_sub(moved_ms));
    }
    (after != before).then(|| after.to_string())
}

fn change_numbers(value: &mut Value, path: &str, change: &dyn Fn(u64) -> u64) {
    match path.split_once("/*") {
        None => {
            if let Some(value) = value.pointer_mut(path)
                && let Some(number) = value.as_u64()
            {
                *value = change(number).into();
            }
        }
        Some((parent, rest)) => match value.pointer_mut(parent) {
            Some(Value::Array(items)) => items.iter_mut().for_each(|item| change_numbers(item, rest, change)),
            Some(Value::Object(members)) => {
                members.values_mut().for_each(|member| change_numbers(member, rest, change));
            }
            _ => {}
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: u64 = 1000 * DAY_MS;
    const LATE: u64 = 2000 * DAY_MS;

    fn repaired(kind: RegistryDocument, document: &Value) -> Option<Value> {
        let text = set_back(kind, &document.to_string(), NOW)?;
        assert_eq!(set_back(kind, &text, NOW), None, "a second repair");
        text.parse().ok()
    }

    #[test]
    fn only_the_dates_in_the_future_change() {
        let watch = |late| {
            let waiting = json!([{"first_ms": 5, "last_ms": late, "lasted_ms": LATE}, {"first_ms": late}]);
            json!({"used_ms": late, "missing_since_ms": null, "hold": {"start_ms": LATE, "waiting": waiting}, "later": LATE})
        };
        assert_eq!(repaired(RegistryDocument::TagWatch, &watch(LATE)), Some(watch(NOW)));
        let bucket = |late| json!({"unused_objects": {"blobs/a": late, "blobs/b": 5}});
        assert_eq!(repaired(RegistryDocument::Bucket, &bucket(LATE)), Some(bucket(NOW)));
        let provider = |ms| json!({"logout_s": ms / 1000});
        assert_eq!(repaired(RegistryDocument::Provider, &provider(LATE)), Some(provider(NOW)));
        for text in ["", "sha256:0", "7", "[1]"] {
            assert_eq!(set_back(RegistryDocument::Imported, text, 0), None, "{text}");
        }
    }

    #[test]
    fn a_retry_keeps_its_delay() {
        let letter = |at_ms| json!({"at_ms": at_ms, "retry_ms": at_ms + HOUR_MS});
        assert_eq!(repaired(RegistryDocument::DeadLetter, &letter(LATE)), Some(letter(NOW)));
    }

    #[test]
    fn a_certificate_that_was_ordered_at_a_wrong_time_is_renewed_before_it_expires() {
        let order = |min_renew_ms, renew_ms| json!({"certificate": {"min_renew_ms": min_renew_ms, "expires_ms": NOW + 90 * DAY_MS}, "renew_ms": renew_ms});
        let soon_ms = NOW + HOUR_MS;
        assert_eq!(
            repaired(RegistryDocument::Certificate, &order(LATE, LATE)),
            Some(order(soon_ms, soon_ms))
        );
        assert_eq!(repaired(RegistryDocument::Certificate, &order(soon_ms, NOW + 60 * DAY_MS)), None);
    }
}
