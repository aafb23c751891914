//! Reads the settings in the configuration file.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io;
use std::path::Path;

use proto::text_file::{self, Syntax, SyntaxError};

/// Settings whose value is a list. Flags and variables separate its entries by commas.
const LISTS: [&str; 9] = [
    "trusted_proxies",
    "host_names",
    "tls_names",
    "peer_addresses",
    "peers",
    "outgoing_networks",
    "site_rate",
    "region_rate",
    "wide_area_rate",
];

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

/// Reads a file that a user has written. Blocks.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    text_file::read(File::open(path)?, text_file::MAX_SIZE)
}

/// Reads the settings with these names. Other names in the file are mistakes. Blocks.
pub(super) fn read(path: &Path, names: &[&'static str], mistakes: &mut Vec<String>) -> Values {
    let shown = path.display();
    let text = match read_text(path) {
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
            let offset = error.span().map_or(0, |span| span.start);
            mistakes
                .push(format!("{shown}: {}", SyntaxError::new(&text, Syntax::Toml, offset, error.message())));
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
        toml::Value::Array(entries) if LISTS.contains(&name) => {
            let Some(entries) = entries.iter().map(toml::Value::as_str).collect::<Option<Vec<_>>>() else {
                mistakes.push(format!("{origin}: expected a list of texts, each in quotes"));
                return None;
            };
            // An empty list counts as unset, like an empty variable.
            Some(entries.join(",")).filter(|text| !text.is_empty())?
        }
        other => {
            mistakes
                .push(format!("{origin}: expected a text, a number or true/false, not {}", other.type_str()));
            return None;
        }
    };
    Some((name, Value { text, origin }))
}
