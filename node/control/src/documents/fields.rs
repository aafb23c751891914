//! Shows and compares settings field by field. Pure functions on their JSON.
//!
//! The comparison walks the JSON itself, so it misses no member. A [`Field`] only gives a member its name and format.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::admin::setting::{Difference, FieldChange, ShownField};
use proto::digest::{Algorithm, Digest};
use serde_json::Value;

/// A member of a setting.
#[derive(Clone, Copy)]
pub struct Field {
    /// Name of the command's option.
    pub(super) name: &'static str,
    /// JSON pointer (RFC 6901).
    pub(super) path: &'static str,
    pub(super) format: Format,
}

#[derive(Clone, Copy)]
pub(crate) enum Format {
    Plain,
    /// A number that protects less if it is lower.
    Minimum,
    /// Bytes a second. 0 counts as not set.
    Rate,
    Seconds,
    Secret,
    /// A URL whose path may be a password. Differences go to the audit log, so they have only its origin.
    SecretUrl,
    /// An object whose existence is a condition. Its members are fields, too.
    Condition,
    /// The function returns `None` for a value that counts as not set.
    With(fn(&Value) -> Option<String>),
}

pub(crate) const fn field(name: &'static str, path: &'static str) -> Field {
    Field { name, path, format: Format::Plain }
}

impl Field {
    pub(crate) const fn shown_as(self, format: Format) -> Self {
        Self { format, ..self }
    }
}

/// The fields of one kind of setting, in groups that several kinds can share.
pub type Fields = &'static [&'static [Field]];

pub(super) fn all(fields: Fields) -> impl Iterator<Item = &'static Field> {
    fields.iter().copied().flatten()
}

/// Returns the first digits of a text's SHA-256, which stand for a key or a long document.
pub(crate) fn fingerprint(text: &str) -> String {
    format!("sha256:{:.12}", Digest::of(Algorithm::Sha256, text.as_bytes()).hex())
}

impl Format {
    /// `None`: the value counts as not set.
    fn text(self, value: &Value) -> Option<String> {
        Some(match (self, value) {
            (_, Value::Null | Value::Bool(false)) => return None,
            (_, Value::String(text)) if text.is_empty() => return None,
            (Self::With(text), _) => text(value)?,
            (Self::Rate, _) => format!("{}/s", proto::size::format(value.as_u64().filter(|rate| *rate > 0)?)),
            (Self::Seconds, _) => {
                humantime::format_duration(Duration::from_secs(value.as_u64()?)).to_string()
            }
            (Self::Secret, _) => "(secret)".to_owned(),
            (Self::Condition, _) => "required".to_owned(),
            (_, Value::Bool(true)) => "yes".to_owned(),
            (_, Value::String(text)) => text.clone(),
            _ => value.to_string(),
        })
    }

    fn text_in_difference(self, value: &Value) -> Option<String> {
        let text = self.text(value)?.replace(char::is_control, " ");
        Some(match self {
            Self::SecretUrl => text.parse().map_or("(secret)".to_owned(), |url: outgoing::Url| {
                format!("{}/…", url.origin().ascii_serialization())
            }),
            _ => text,
        })
    }
}

/// The values of one field that are set.
struct Values<'a> {
    format: Format,
    is_list: bool,
    values: Vec<&'a Value>,
}

/// Values by the position and the name of their field. Members without a [`Field`] are last, and named by their path.
type Flat<'a> = BTreeMap<(usize, String), Values<'a>>;

fn flatten(fields: Fields, setting: &Value) -> Flat<'_> {
    let (mut flat, mut pending) = (Flat::new(), vec![(String::new(), setting)]);
    while let Some((path, value)) = pending.pop() {
        let (key, format) = match all(fields).enumerate().find(|(_, field)| field.path == path) {
            Some((position, field)) => ((position, field.name.to_owned()), field.format),
            None => ((usize::MAX, path.trim_start_matches('/').replace('/', ".")), Format::Plain),
        };
        let (is_list, mut values) = match (format, value) {
            (Format::Secret, _) => (false, vec![value]),
            (_, Value::Array(entries)) => (true, entries.iter().collect()),
            (_, Value::Object(members)) => {
                pending.extend(members.iter().map(|(name, member)| (format!("{path}/{name}"), member)));
                (false, Vec::from_iter(matches!(format, Format::Condition).then_some(&Value::Bool(true))))
            }
            _ => (false, vec![value]),
        };
        values.retain(|value| format.text(value).is_some());
        if !values.is_empty() {
            flat.insert(key, Values { format, is_list, values });
        }
    }
    flat
}

/// Returns all fields of a setting, also those that are not set.
pub(super) fn show(fields: Fields, setting: &Value) -> Vec<ShownField> {
    let unset =
        all(fields).enumerate().map(|(position, field)| ((position, field.name.to_owned()), Vec::new()));
    let mut texts: BTreeMap<_, _> = unset.collect();
    for (key, Values { format, values, .. }) in flatten(fields, setting) {
        texts.insert(key, values.into_iter().filter_map(|value| format.text(value)).collect());
    }
    texts.into_iter().map(|((_, field), values)| ShownField { field, values }).collect()
}

/// Returns what `after` adds, changes and drops. Null stands for a setting that does not exist.
pub(crate) fn compare(fields: Fields, before: &Value, after: &Value) -> Difference {
    let mut difference = Difference { is_new: before.is_null(), ..Difference::default() };
    let (before, after) = (flatten(fields, before), flatten(fields, after));
    for (key, Values { format, is_list, .. }) in before.iter().chain(&after).collect::<BTreeMap<_, _>>() {
        let [old, new] = [&before, &after].map(|flat| flat.get(key).map_or(&[][..], |found| &found.values));
        let pairs: Vec<_> = match (old, new) {
            ([old], [new]) if !is_list && old != new => {
                difference.needs_confirmation |=
                    matches!(format, Format::Minimum) && new.as_u64() < old.as_u64();
                vec![(Some(old), Some(new))]
            }
            _ => {
                let dropped =
                    old.iter().filter(|value| !new.contains(value)).map(|value| (Some(value), None));
                dropped
                    .chain(new.iter().filter(|value| !old.contains(value)).map(|value| (None, Some(value))))
                    .collect()
            }
        };
        for (old, new) in pairs {
            let [before, after] = [old, new].map(|value| format.text_in_difference(value?));
            difference.needs_confirmation |= after.is_none();
            difference.changes.push(FieldChange { field: key.1.clone(), before, after });
        }
    }
    difference
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const FIELDS: Fields = &[&[
        field("url", "/url").shown_as(Format::SecretUrl),
        field("tag", "/filter/tags"),
        field("rate", "/rate").shown_as(Format::Rate),
        field("keep", "/keep").shown_as(Format::Minimum),
        field("secret", "/sealed").shown_as(Format::Secret),
    ]];

    #[test]
    fn a_difference_names_each_value_and_no_secret() {
        let tags = |tags: &[&str]| json!({"filter": {"tags": tags}});
        for (before, after, lines, asks) in [
            (tags(&["a", "b"]), tags(&["b", "a"]), "", false),
            (tags(&["a"]), tags(&["b\nc"]), "drops tag: a; adds tag: b c", true),
            (json!({"rate": 0}), json!({"rate": 2048}), "adds rate: 2.0 KiB/s", false),
            (json!({"keep": 7}), json!({"keep": 28}), "changes keep: 7 -> 28", false),
            (json!({"keep": 28}), json!({"keep": 7}), "changes keep: 28 -> 7", true),
            (json!({"sealed": [1, 2]}), json!({"sealed": [3]}), "changes secret", false),
            (json!({"url": "https://a.example/KEY"}), json!({}), "drops url: https://a.example/…", true),
            (
                json!({"later": {"flag": true}}),
                json!({"later": {"flag": false}}),
                "drops later.flag: yes",
                true,
            ),
        ] {
            let difference = compare(FIELDS, &before, &after);
            assert_eq!(
                (difference.lines().join("; ").as_str(), difference.needs_confirmation),
                (lines, asks)
            );
        }
    }
}
