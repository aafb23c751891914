//! JSON documents that all kinds of settings share: their fields, changes of some fields, and what a change did.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Effect of a change on one setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// Whether the setting did not exist before.
    pub is_new: bool,
    pub changes: Vec<FieldChange>,
    /// Whether the change drops something, lowers a requirement or deletes backups.
    pub needs_confirmation: bool,
    /// Consequences, and patterns that match nothing.
    pub notes: Vec<String>,
}

/// A value that a change adds, changes or drops. Each entry of a list counts by itself. Values are texts for people,
/// without secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldChange {
    /// Name of the command's option, such as `except-tag`.
    pub field: String,
    /// Absent: the value is added.
    pub before: Option<String>,
    /// Absent: the value is dropped.
    pub after: Option<String>,
}

impl fmt::Display for FieldChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = &self.field;
        match (&self.before, &self.after) {
            (None, Some(after)) => write!(f, "adds {field}: {after}"),
            (Some(before), None) => write!(f, "drops {field}: {before}"),
            (Some(before), Some(after)) if before != after => {
                write!(f, "changes {field}: {before} -> {after}")
            }
            // Two secrets look the same.
            _ => write!(f, "changes {field}"),
        }
    }
}

impl Difference {
    /// Returns one line for each change and each note.
    pub fn lines(&self) -> Vec<String> {
        let notes = self.notes.iter().map(|note| format!("note: {note}"));
        self.changes.iter().map(ToString::to_string).chain(notes).collect()
    }

    /// Like [`Self::lines`], without the fields of a new setting: its author has just named them.
    pub fn remarks(&self) -> Vec<String> {
        self.lines().split_off(if self.is_new { self.changes.len() } else { 0 })
    }
}

/// Response to a change of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Changed{T}")]
pub struct Changed<T> {
    #[serde(flatten)]
    pub result: T,
    #[serde(default)]
    pub difference: Difference,
}

/// Request to change some fields of a setting, and keep the others. It may contain passwords.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SettingUpdate {
    pub registry: Option<String>,
    /// Name, pattern or prefix of the setting. The backup schedule has none.
    pub name: String,
    /// JSON merge patch (RFC 7396) of the settings: a list replaces the whole list, and `null` removes a member.
    pub changes: Map<String, Value>,
    /// Fields to remove, by the names that `show` gives them.
    pub unset: Vec<String>,
}

/// One setting, whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShownSetting {
    pub name: String,
    /// The document to which the `changes` of an update apply, without passwords.
    pub settings: Value,
    /// All fields, also those that are not set.
    pub fields: Vec<ShownField>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShownField {
    /// See [`FieldChange::field`].
    pub field: String,
    /// Texts for people. Empty: the field is not set.
    pub values: Vec<String>,
}
