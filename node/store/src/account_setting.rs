//! Account settings: named settings of one registry (`PutAccountSetting`).

use cluster_core::record::RegistryDocument;
use cluster_core::state::{self, StateResult};
use cluster_core::view::View;
use proto::identity::RegistryId;
use proto::policy::Extensions;
use serde_json::Value;

use crate::Store;
use crate::error::Result;

/// Whether a push can mount blobs from other repositories.
const BLOB_MOUNTING: &str = "BLOB_MOUNTING";
/// Shoal's own setting: whether the registry behaves exactly like ECR, without extensions.
const STRICT_MODE: &str = "SHOAL_STRICT";
const SWITCH_VALUES: &[&str] = &["DISABLED", "ENABLED"];

/// All settings with their allowed values.
pub const ACCOUNT_SETTINGS: [(&str, &[&str]); 4] = [
    ("BASIC_SCAN_TYPE_VERSION", &["AWS_NATIVE"]),
    ("REGISTRY_POLICY_SCOPE", &["V2"]),
    (BLOB_MOUNTING, SWITCH_VALUES),
    (STRICT_MODE, SWITCH_VALUES),
];

/// Settings of a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountSettings {
    /// Whether the registry behaves exactly like ECR: it refuses extensions of ECR's document formats, a push creates a
    /// repository only if a template allows it, and blobs are mounted only if `BLOB_MOUNTING` is enabled.
    pub is_strict: bool,
    /// Whether blobs that the caller may read can be mounted.
    pub mounts_blobs: bool,
}

impl AccountSettings {
    /// Reads the settings. Those that were never set have their defaults.
    ///
    /// # Errors
    /// The state could not be read.
    pub fn read<V: View>(view: &V, registry: &RegistryId) -> StateResult<Self, V> {
        let is_strict = read_switch(view, registry, STRICT_MODE)?.unwrap_or(false);
        let mounts_blobs = read_switch(view, registry, BLOB_MOUNTING)?.unwrap_or(!is_strict);
        Ok(Self { is_strict, mounts_blobs })
    }

    /// Returns the default value of the setting `name`.
    pub fn default_of(self, name: &str) -> Option<&'static str> {
        let (_, values) = ACCOUNT_SETTINGS.iter().find(|(known, _)| *known == name)?;
        match name {
            BLOB_MOUNTING => Some(if self.mounts_blobs { "ENABLED" } else { "DISABLED" }),
            _ => values.first().copied(),
        }
    }

    /// Whether documents of the registry may contain Shoal's extensions of ECR's formats.
    pub fn extensions(self) -> Extensions {
        if self.is_strict { Extensions::Refused } else { Extensions::Allowed }
    }
}

pub fn account_settings(store: &Store, registry: &RegistryId) -> Result<AccountSettings> {
    Ok(AccountSettings::read(&store.metadata.read_local()?, registry)?)
}

/// Returns whether a setting is enabled. `None`: it was never set.
fn read_switch<V: View>(view: &V, registry: &RegistryId, name: &str) -> StateResult<Option<bool>, V> {
    let Ok(id) = name.parse() else { return Ok(None) };
    let stored = state::document::document(view, registry, RegistryDocument::AccountSetting, &id)?;
    let stored = stored.and_then(|stored| serde_json::from_str::<Value>(&stored.text).ok());
    Ok(stored.and_then(|stored| stored["value"].as_str().map(|value| value == "ENABLED")))
}
