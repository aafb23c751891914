//! Applies an update to the JSON of a setting. Pure functions.

use proto::admin::setting::SettingUpdate;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::fields::{Fields, all};
use crate::{Error, Result};

/// Removes a member of `changes` that is no field of the setting, such as a password, and returns it.
pub(crate) fn take_input<T: DeserializeOwned>(update: &mut SettingUpdate, name: &str) -> Result<Option<T>> {
    serde_json::from_value(update.changes.remove(name).unwrap_or_default())
        .map_err(|_| Error::Invalid(format!("changes: {name} has the wrong type")))
}

/// Returns `setting` with the changes, and without the fields to unset.
pub(super) fn apply(fields: Fields, mut setting: Value, update: &SettingUpdate) -> Result<Value> {
    let changes = Value::Object(update.changes.clone());
    for name in &update.unset {
        // Options that take a file have both names.
        let name = name.trim_start_matches('-').trim_end_matches("-file");
        let Some(field) = all(fields).find(|field| field.name == name) else {
            let names: Vec<&str> = all(fields).map(|field| field.name).collect();
            return Err(Error::Invalid(format!("--unset takes one of: {}", names.join(", "))));
        };
        if changes.pointer(field.path).is_some() {
            return Err(Error::Invalid(format!("{name} is both given and unset: choose one")));
        }
        let (parent, member) = field.path.rsplit_once('/').unwrap_or_default();
        if let Some(Value::Object(members)) = setting.pointer_mut(parent) {
            members.remove(member);
        }
    }
    merge(fields, "", &mut setting, &update.changes)?;
    Ok(setting)
}

/// Merges as RFC 7396 says, but refuses members that are no fields: a misspelt one would change nothing.
fn merge(fields: Fields, path: &str, target: &mut Value, patch: &Map<String, Value>) -> Result<()> {
    let mut members = target.as_object().cloned().unwrap_or_default();
    for (name, value) in patch {
        let path = format!("{path}/{name}");
        let is_known = all(fields).any(|field| format!("{}/", field.path).starts_with(&format!("{path}/")));
        if !is_known || name.contains('/') {
            return Err(Error::Invalid(format!("changes: the setting has no member {path:.100}")));
        }
        match value {
            Value::Null => drop(members.remove(name)),
            Value::Object(patch) => merge(fields, &path, members.entry(name).or_insert(Value::Null), patch)?,
            value => drop(members.insert(name.clone(), value.clone())),
        }
    }
    *target = Value::Object(members);
    Ok(())
}

/// Parses what [`apply`] has made of the setting `before`.
pub(super) fn parse<T: DeserializeOwned>(fields: Fields, before: &Value, setting: &Value) -> Result<T> {
    let with_former_value = |path: &str| {
        let (mut restored, (parent, member)) = (setting.clone(), path.rsplit_once('/')?);
        restored.pointer_mut(parent)?.as_object_mut()?.entry(member).or_insert(before.pointer(path)?.clone());
        T::deserialize(restored).ok()
    };
    T::deserialize(setting).map_err(|error| {
        match all(fields).find(|field| with_former_value(field.path).is_some()) {
            Some(field) => Error::Invalid(format!("{} cannot be unset: give it another value", field.name)),
            None => Error::Invalid(format!("changes: {error}")),
        }
    })
}
