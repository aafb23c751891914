//! The keys that encrypt secrets, and their rotation.

use std::collections::{BTreeMap, BTreeSet};

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::document;
use macros::boxed;
use member::keyring::{KeyringError, MAX_KEYS};
use member::secrets::SecretsError;
use proto::admin::encryption_keys::{EncryptionKey, EncryptionKeys, KeyRotation};
use proto::secret::SecretKind;
use store::{RegistryResult, Store};

use super::stored_secrets::{self, StoredSecret};
use crate::{Control, Error, Result};

/// Maximum number of passes in which a rotation searches for secrets with an older key.
const MAX_PASSES: usize = 5;

/// Lists the encryption keys of the full nodes and those that only secrets name, with the secrets that each encrypts.
#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<EncryptionKeys> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let mut uses: BTreeMap<u32, BTreeMap<String, u64>> = BTreeMap::new();
    for StoredSecret { kind, secret, .. } in all_secrets(control)? {
        *uses.entry(secret.key_number).or_default().entry(kind.as_str().to_owned()).or_default() += 1;
    }
    let secrets = &control.store.outbound().secrets;
    if !control.is_edge() {
        secrets.newest_key_number().await?;
    }
    let held = secrets.key_numbers();
    let unknown = uses.keys().filter(|number| !held.contains(number));
    let key = |number: &u32| {
        let secrets = uses.get(number).cloned().unwrap_or_default();
        EncryptionKey {
            key: format!("{number:08x}"),
            access_keys: count_access_keys(&secrets),
            secrets,
            // An edge has no keys, and cannot tell.
            is_missing: !held.contains(number) && !control.is_edge(),
        }
    };
    Ok(EncryptionKeys { keys: unknown.chain(held.iter().rev()).map(key).collect() })
}

/// Counts the stored secrets whose key is lost. Blocks.
pub(crate) fn count_unreadable(store: &Store, reader: &StateReader) -> RegistryResult<usize> {
    let secrets = &store.outbound().secrets;
    if store.edge().is_some() || !secrets.has_keys_of_all_voters() {
        return Ok(0);
    }
    let held = secrets.key_numbers();
    Ok(stored_secrets::all(reader)?.iter().filter(|stored| !held.contains(&stored.secret.key_number)).count())
}

fn count_access_keys(secrets: &BTreeMap<String, u64>) -> u64 {
    secrets.get(SecretKind::AccessKey.as_str()).copied().unwrap_or(0)
}

/// Creates an encryption key on a majority of the voters, and encrypts all secrets with it. After a crash in between, some
/// secrets still have the old key, which every node keeps. The next request completes the rotation.
#[boxed]
pub async fn rotate(control: &Control, actor: &Actor) -> Result<KeyRotation> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.metadata.wait_until_current().await?;
    let store = &control.store.outbound().secrets;
    let mut number = store.newest_key_number().await?;
    let is_new = !was_interrupted(control, number).await?;
    if is_new {
        make_room(control).await?;
        number = store.rotate().await?;
    }
    let (mut secrets, mut unreadable) = (BTreeMap::new(), BTreeSet::new());
    // Another node may have encrypted a secret with the old key meanwhile. The next pass finds it.
    for pass in 0.. {
        control.metadata.wait_until_current().await?;
        let mut old = all_secrets(control)?;
        old.retain(|stored| stored.secret.key_number != number && !unreadable.contains(&stored.name()));
        if old.is_empty() {
            break;
        }
        if pass == MAX_PASSES {
            return Err(Error::conflict(
                "some secrets still have an old key, because they keep changing: rotate again",
            ));
        }
        for stored in old {
            match unseal(control, &stored).await? {
                Some(secret) if reseal(control, &stored, &secret).await? => {
                    *secrets.entry(stored.kind.as_str().to_owned()).or_default() += 1;
                }
                Some(_) => {}
                None => {
                    tracing::warn!(secret = stored.name(), "a secret cannot be decrypted: set it anew");
                    unreadable.insert(stored.name());
                }
            }
        }
    }
    let (key, damaged) = (format!("{number:08x}"), unreadable.len() as u64);
    tracing::info!(key, is_new, ?secrets, damaged, "encryption key rotated");
    let (access_keys, unreadable) = (count_access_keys(&secrets), Vec::from_iter(unreadable));
    Ok(KeyRotation { key, is_new, access_keys, secrets, damaged, unreadable })
}

/// Only access keys show it, which a rotation takes last: earlier releases left all other secrets under the old keys. So
/// does every release with a secret that cannot be decrypted.
async fn was_interrupted(control: &Control, newest: u32) -> Result<bool> {
    for stored in all_secrets(control)? {
        let is_old = stored.kind == SecretKind::AccessKey && stored.secret.key_number != newest;
        if is_old && unseal(control, &stored).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Its id is the number of the key, and its text is empty.
struct RetiredKey(String);

cluster_core::text_document!(RetiredKey, RetiredKey);

/// Retires the oldest key that no secret needs, if the nodes can take no further one.
async fn make_room(control: &Control) -> Result<()> {
    let held = control.store.outbound().secrets.key_numbers();
    if held.len() < MAX_KEYS {
        return Ok(());
    }
    let needed: BTreeSet<u32> = all_secrets(control)?.iter().map(|stored| stored.secret.key_number).collect();
    let Some(oldest) = held[..MAX_KEYS - 1].iter().find(|number| !needed.contains(number)) else {
        return Ok(());
    };
    let id = oldest.to_string().parse().map_err(Error::invalid)?;
    control.propose(document::put(control.default_registry(), &id, &RetiredKey(String::new()))).await?;
    control.metadata.wait_until_current().await?;
    tracing::info!(key = format!("{oldest:08x}"), "an old encryption key moves to secrets.keys.retired");
    Ok(())
}

fn all_secrets(control: &Control) -> Result<Vec<StoredSecret>> {
    let reader = control.metadata.read_local()?;
    Ok(tokio::task::block_in_place(|| stored_secrets::all(&reader))?)
}

/// `None`: the secret is damaged, or its key is lost.
async fn unseal(control: &Control, stored: &StoredSecret) -> Result<Option<Vec<u8>>> {
    match control.store.outbound().secrets.unseal(&stored.owner(), &stored.secret).await {
        Ok(secret) => Ok(Some(secret)),
        Err(
            SecretsError::KeyLost
            | SecretsError::Keyring(KeyringError::Damaged | KeyringError::UnknownKey(_)),
        ) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Encrypts the secret with the newest key. Returns false if it was changed or deleted meanwhile.
async fn reseal(control: &Control, stored: &StoredSecret, secret: &[u8]) -> Result<bool> {
    let encrypted = control.store.outbound().secrets.seal(&stored.owner(), secret).await?;
    Ok(stored.replace(&control.metadata, encrypted).await?)
}
