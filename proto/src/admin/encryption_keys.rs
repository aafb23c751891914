//! JSON documents of the keys that encrypt stored secrets. They never contain a key itself.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Encryption keys of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EncryptionKeys {
    /// The newest first.
    pub keys: Vec<EncryptionKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EncryptionKey {
    /// Number of the key, as 8 hexadecimal digits.
    pub key: String,
    /// Number of access keys whose secrets it encrypts.
    pub access_keys: u64,
    /// Number of the stored secrets that it encrypts, by their kind.
    #[serde(default)]
    pub secrets: BTreeMap<String, u64>,
    /// Whether secrets need the key, and no node that responds has it.
    #[serde(default)]
    pub is_missing: bool,
}

/// Result of rotating the encryption keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyRotation {
    /// Number of the newest key, which now encrypts all secrets.
    pub key: String,
    /// Whether this request created the key. `false`: the request completed an earlier rotation that was interrupted.
    pub is_new: bool,
    /// Number of access keys whose secrets were encrypted again.
    pub access_keys: u64,
    /// Number of the secrets that were encrypted again, by their kind.
    #[serde(default)]
    pub secrets: BTreeMap<String, u64>,
    /// Number of secrets that cannot be decrypted. They are left unchanged.
    pub damaged: u64,
    /// Names of the secrets that cannot be decrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<String>,
}
