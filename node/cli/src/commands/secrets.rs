//! `shoal encryption-key`: manages the keys that encrypt stored secrets. The encryption keys are never shown.

use std::collections::BTreeMap;

use clap::Subcommand;
use proto::admin::encryption_keys::{EncryptionKey, EncryptionKeys, KeyRotation};

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{columns, pairs};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the encryption keys of the full nodes, newest first, with the secrets that each encrypts, and keys that are missing.
    List(CommonArgs),
    /// Create a new encryption key on all full nodes, and encrypt all stored secrets with it.
    ///
    /// The secrets themselves do not change. If a rotation is interrupted, the next one finishes it and creates no
    /// further key. Old encryption keys stay on the nodes, for existing STS sessions and for backups.
    Rotate(CommonArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(options) => options.get("secrets", table),
        Command::Rotate(options) => options.post("secrets", &(), |rotated: &KeyRotation| {
            let title = if rotated.is_new { "new key" } else { "key of an earlier rotation" };
            let unreadable = rotated.unreadable.iter().map(|name| ("cannot be read", name.clone()));
            let rows = [(title, rotated.key.clone()), ("encrypted again", describe(&rotated.secrets))];
            pairs(
                rows.into_iter()
                    .chain([("secrets that cannot be read", rotated.damaged.to_string())])
                    .chain(unreadable),
            )
        }),
    }
}

fn describe(secrets: &BTreeMap<String, u64>) -> String {
    let counts: Vec<String> = secrets.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    if counts.is_empty() { "-".to_owned() } else { counts.join(", ") }
}

fn table(keys: &EncryptionKeys) -> String {
    let row = |key: &EncryptionKey| {
        let state = if key.is_missing { "MISSING" } else { "present" };
        vec![key.key.clone(), key.access_keys.to_string(), state.to_owned(), describe(&key.secrets)]
    };
    let advice = "\nPut the lines of the missing keys at the top of secrets.keys in the data directory of a full node, and \
        restart it. Keep the lines that are there. `shoal backup restore --recovery-key-file` writes the old secrets.keys \
        into its new directory. Or set these secrets anew.\n";
    let advice = if keys.keys.iter().any(|key| key.is_missing) { advice } else { "" };
    columns(&["KEY", "ACCESS KEYS", "STATE", "SECRETS"], keys.keys.iter().map(row)) + advice
}
