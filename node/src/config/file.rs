//! Reads the settings in the configuration file.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

/// Maximum size of the configuration file in bytes.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Text of a setting, and its origin for messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Value {
    pub(super) text: String,
    pub(super) origin: String,
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {:?}", self.origin, self.text)
    }
}

/// All settings that have a value.
pub(super) type Values = BTreeMap<&'static str, Value>;

/// Reads the settings with these names. Other names in the file are mistakes. Blocks.
pub(super) fn read(path: &Path, names: &[&'static str], mistakes: &mut Vec<String>) -> Values {
    let shown = path.display();
    let text = match std::fs::metadata(path) {
        Ok(meta) if meta.len() > MAX_FILE_SIZE => {
            mistakes.push(format!("{shown}: larger than {MAX_FILE_SIZE} bytes, which is the limit"));
            return Values::new();
        }
        _ => std::fs::read_to_string(path),
    };
    let text = match text {
        Ok(text) => text,
        Err(error) => {
            mistakes.push(format!("{shown}: cannot be read: {error}"));
            return Values::new();
        }
    };
    match text.parse::<toml::Table>() {
        Ok(table) => table
            .iter()
            .filter_map(|(key, value)| setting(path, names, (key.as_str(), value), mistakes))
            .collect(),
        Err(error) => {
            mistakes.push(format!("{shown}: not TOML: {}", error.to_string().trim_end()));
            Values::new()
        }
    }
}

fn setting(
    path: &Path,
    names: &[&'static str],
    (key, value): (&str, &toml::Value),
    mistakes: &mut Vec<String>,
) -> Option<(&'static str, Value)> {
    let origin = format!("{}: {key}", path.display());
    // A configuration file cannot include another one, so `config` is not allowed in it.
    let names: Vec<_> = names.iter().copied().filter(|name| *name != "config").collect();
    let Some(name) = names.iter().copied().find(|name| *name == key) else {
        mistakes.push(format!("{origin}: unknown setting; the known ones are {}", names.join(", ")));
        return None;
    };
    let text = match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Boolean(on) => on.to_string(),
        toml::Value::Integer(number) => number.to_string(),
        other => {
            mistakes
                .push(format!("{origin}: expected a text, a number or true/false, not {}", other.type_str()));
            return None;
        }
    };
    Some((name, Value { text, origin }))
}
