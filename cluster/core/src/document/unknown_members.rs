//! Carries the members that only a newer release knows from one version of a document to the next.

use serde_json::Value;

/// Returns `text` with the members of `previous` that this release does not know. `known` is `previous` as this release
/// writes it.
pub(super) fn with_unknown_members(text: String, previous: &str, known: &str) -> String {
    let [Ok(new), Ok(previous), Ok(known)] = [&*text, previous, known].map(str::parse::<Value>) else {
        return text;
    };
    let mut merged = new.clone();
    add_unknown(&mut merged, &previous, &known);
    if merged == new { text } else { merged.to_string() }
}

fn add_unknown(new: &mut Value, previous: &Value, known: &Value) {
    match (new, previous, known) {
        (Value::Object(new), Value::Object(previous), Value::Object(known)) => {
            for (name, previous) in previous {
                match (new.get_mut(name), known.get(name)) {
                    (Some(new), Some(known)) => add_unknown(new, previous, known),
                    (None, None) => drop(new.insert(name.clone(), previous.clone())),
                    _ => {}
                }
            }
        }
        // Items have no names, so only an unchanged one can be recognized.
        (Value::Array(new), Value::Array(previous), Value::Array(known)) if previous != known => {
            for new in new {
                if let Some((previous, known)) = previous.iter().zip(known).find(|(_, known)| *known == new) {
                    add_unknown(new, previous, known);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(new: &str, previous: &str, known: &str) -> String {
        with_unknown_members(new.to_owned(), previous, known)
    }

    #[test]
    fn a_change_keeps_unknown_members_but_not_those_that_it_removes() {
        let (previous, known) = (r#"{"a":1,"b":2,"later":[3]}"#, r#"{"a":1,"b":2}"#);
        assert_eq!(merged(r#"{"a":9}"#, previous, known), r#"{"a":9,"later":[3]}"#);
        assert_eq!(merged(r#"{ "b": 1, "a": 9 }"#, known, known), r#"{ "b": 1, "a": 9 }"#, "the exact text");
        assert_eq!(merged("7", "5", "5"), "7");
    }

    #[test]
    fn unknown_members_stay_as_long_as_their_object_or_item() {
        let previous = r#"{"a":{"b":1,"later":2},"list":[{"c":1,"later":3},{"c":2,"later":4}]}"#;
        let known = r#"{"a":{"b":1},"list":[{"c":1},{"c":2}]}"#;
        assert_eq!(
            merged(r#"{"a":{"b":9},"list":[{"c":2},{"c":9}]}"#, previous, known),
            r#"{"a":{"b":9,"later":2},"list":[{"c":2,"later":4},{"c":9}]}"#
        );
        assert_eq!(merged(r#"{"a":null}"#, previous, known), r#"{"a":null}"#);
    }
}
