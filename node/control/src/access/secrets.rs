//! The keys that encrypt secrets, and their rotation.

use std::collections::{BTreeMap, BTreeSet};

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, PrincipalCommand, PrincipalRefusal, Response};
use cluster_core::record::AccessKeyRecord;
use cluster_core::state::principal::access_key;
use macros::boxed;
use member::keyring::KeyringError;
use member::secrets::SecretsError;
use proto::admin::encryption_keys::{EncryptionKey, EncryptionKeys, KeyRotation};
use proto::credential::AccessKeyId;

use crate::error::UNEXPECTED_RESPONSE;
use crate::{Control, Result};

/// Access keys read from the state at once.
const PAGE_SIZE: usize = 500;
/// Maximum number of passes in which a rotation searches for secrets with an older key.
const MAX_PASSES: usize = 5;

/// Lists the encryption keys of this node, and the number of access keys that each encrypts.
#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<EncryptionKeys> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    for_each_access_key(control, |_, record| *counts.entry(record.secret.key_number).or_default() += 1)?;
    // Also lists keys that another node created and this node has not received yet.
    let mut numbers = control.store.outbound().secrets.key_numbers();
    numbers.reverse();
    let unknown: Vec<u32> = counts.keys().copied().filter(|number| !numbers.contains(number)).collect();
    let key = |number: u32| EncryptionKey {
        key: format!("{number:08x}"),
        access_keys: counts.get(&number).copied().unwrap_or(0),
    };
    Ok(EncryptionKeys { keys: unknown.into_iter().chain(numbers).map(key).collect() })
}

/// Creates an encryption key on a majority of the voters, and encrypts the secrets of all
/// access keys with it. After a crash in between, some secrets still have the old key, which every node keeps. The next
/// request completes the rotation without creating another key.
#[boxed]
pub async fn rotate(control: &Control, actor: &Actor) -> Result<KeyRotation> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.metadata.wait_until_current().await?;
    let current_number = control.store.outbound().secrets.newest_key_number().await?;
    let (mut access_keys, mut damaged) = (0, BTreeSet::new());
    // A secret that cannot be decrypted keeps its old key for ever, so it is no sign of an interrupted rotation.
    let mut is_new = true;
    for (id, record) in keys_to_reseal(control, current_number)? {
        if unseal(control, &id, &record, &mut damaged).await?.is_some() {
            is_new = false;
            break;
        }
    }
    let number = if is_new { control.store.outbound().secrets.rotate().await? } else { current_number };
    // Another node may have encrypted a secret with the old key meanwhile. The next pass finds it.
    for _ in 0..MAX_PASSES {
        control.metadata.wait_until_current().await?;
        let mut old = keys_to_reseal(control, number)?;
        old.retain(|(id, _)| !damaged.contains(id));
        if old.is_empty() {
            break;
        }
        for (id, record) in old {
            if let Some(secret) = unseal(control, &id, &record, &mut damaged).await? {
                access_keys += u64::from(reseal(control, id, &record, &secret).await?);
            }
        }
    }
    let (key, damaged) = (format!("{number:08x}"), damaged.len() as u64);
    tracing::info!(key, is_new, access_keys, damaged, "encryption key rotated");
    Ok(KeyRotation { key, is_new, access_keys, damaged })
}

/// Decrypts the secret of an access key. If it is damaged or its key is lost, adds the id to `damaged` instead.
async fn unseal(
    control: &Control,
    id: &AccessKeyId,
    record: &AccessKeyRecord,
    damaged: &mut BTreeSet<AccessKeyId>,
) -> Result<Option<Vec<u8>>> {
    match control.store.outbound().secrets.unseal(id.as_str(), &record.secret).await {
        Ok(secret) => Ok(Some(secret)),
        Err(
            SecretsError::KeyLost
            | SecretsError::Keyring(KeyringError::Damaged | KeyringError::UnknownKey(_)),
        ) => {
            tracing::warn!(access_key = %id, "secret of an access key cannot be read");
            damaged.insert(id.clone());
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

fn keys_to_reseal(control: &Control, number: u32) -> Result<Vec<(AccessKeyId, AccessKeyRecord)>> {
    let mut others = Vec::new();
    for_each_access_key(control, |id, record| {
        if record.secret.key_number != number {
            others.push((id, record));
        }
    })?;
    Ok(others)
}

fn for_each_access_key(control: &Control, mut visit: impl FnMut(AccessKeyId, AccessKeyRecord)) -> Result<()> {
    let reader: StateReader = control.metadata.read_local()?;
    let mut after = None;
    loop {
        let page = access_key::list_all(&reader, after.as_ref(), PAGE_SIZE)?;
        after = page.items.last().map(|(id, _)| id.clone());
        page.items.into_iter().for_each(|(id, record)| visit(id, record));
        if !page.more {
            return Ok(());
        }
    }
}

/// Encrypts the secret with the newest key. Returns false if the access key was deleted or encrypted again meanwhile,
/// which needs no action.
async fn reseal(control: &Control, id: AccessKeyId, record: &AccessKeyRecord, secret: &[u8]) -> Result<bool> {
    let encrypted = control.store.outbound().secrets.seal(id.as_str(), secret).await?;
    let command = PrincipalCommand::ReencryptAccessKey {
        id,
        previous_key_number: record.secret.key_number,
        secret: encrypted,
    };
    match control.propose(Command::Principal(Box::new(command))).await? {
        Response::PrincipalChanged => Ok(true),
        Response::PrincipalRefused(PrincipalRefusal::Changed | PrincipalRefusal::NotFound(_)) => Ok(false),
        Response::PrincipalRefused(refusal) => Err(refusal.into()),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}
