//! `/api/v1/secrets`: the keys that encrypt secrets, and their rotation.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::{Command, PrincipalCommand, PrincipalRefusal, Response};
use cluster_core::record::AccessKeyRecord;
use cluster_core::state::principal::access_key;
use proto::admin::encryption_keys::{EncryptionKey, EncryptionKeys, KeyRotation};
use proto::credential::AccessKeyId;

use super::admin_state::AdminState;
use super::problem::{AdminResult, UNEXPECTED_RESPONSE};
use super::request::{AdminRequest, JsonResponse};
use node_core::adapters::secrets::SecretsError;
use node_core::auth::keyring::KeyringError;

/// Access keys read from the state at once.
const PAGE_SIZE: usize = 500;
/// Maximum number of passes in which a rotation searches for secrets with an older key.
const MAX_PASSES: usize = 5;

/// `GET /api/v1/secrets`: lists the encryption keys of this node, and the number of access keys that each encrypts.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<EncryptionKeys> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    for_each_access_key(&admin, |_, record| *counts.entry(record.secret.key_number).or_default() += 1)?;
    // Also lists keys that another node created and this node has not received yet.
    let mut numbers = admin.secrets.key_numbers();
    numbers.reverse();
    let unknown: Vec<u32> = counts.keys().copied().filter(|number| !numbers.contains(number)).collect();
    let key = |number: u32| EncryptionKey {
        key: format!("{number:08x}"),
        access_keys: counts.get(&number).copied().unwrap_or(0),
    };
    Ok(Json(EncryptionKeys { keys: unknown.into_iter().chain(numbers).map(key).collect() }))
}

/// `POST /api/v1/secrets`: creates an encryption key on a majority of the voters, and encrypts the secrets of all
/// access keys with it. After a crash in between, some secrets still have the old key, which every node keeps. The next
/// request completes the rotation without creating another key.
pub(super) async fn rotate(admin: AdminRequest) -> JsonResponse<KeyRotation> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    admin.metadata.wait_until_current().await?;
    let current_number = admin.secrets.newest_key_number().await?;
    let (mut access_keys, mut damaged) = (0, BTreeSet::new());
    // A secret that cannot be decrypted keeps its old key for ever, so it is no sign of an interrupted rotation.
    let mut is_new = true;
    for (id, record) in keys_to_reseal(&admin, current_number)? {
        if unseal(&admin, &id, &record, &mut damaged).await?.is_some() {
            is_new = false;
            break;
        }
    }
    let number = if is_new { admin.secrets.rotate().await? } else { current_number };
    // Another node may have encrypted a secret with the old key meanwhile. The next pass finds it.
    for _ in 0..MAX_PASSES {
        admin.metadata.wait_until_current().await?;
        let mut old = keys_to_reseal(&admin, number)?;
        old.retain(|(id, _)| !damaged.contains(id));
        if old.is_empty() {
            break;
        }
        for (id, record) in old {
            if let Some(secret) = unseal(&admin, &id, &record, &mut damaged).await? {
                access_keys += u64::from(reseal(&admin, id, &record, &secret).await?);
            }
        }
    }
    let (key, damaged) = (format!("{number:08x}"), damaged.len() as u64);
    tracing::info!(key, is_new, access_keys, damaged, "encryption key rotated");
    Ok(Json(KeyRotation { key, is_new, access_keys, damaged }))
}

/// Decrypts the secret of an access key. If it is damaged or its key is lost, adds the id to `damaged` instead.
async fn unseal(
    admin: &AdminState,
    id: &AccessKeyId,
    record: &AccessKeyRecord,
    damaged: &mut BTreeSet<AccessKeyId>,
) -> AdminResult<Option<Vec<u8>>> {
    match admin.secrets.unseal(id.as_str(), &record.secret).await {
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

fn keys_to_reseal(admin: &AdminState, number: u32) -> AdminResult<Vec<(AccessKeyId, AccessKeyRecord)>> {
    let mut others = Vec::new();
    for_each_access_key(admin, |id, record| {
        if record.secret.key_number != number {
            others.push((id, record));
        }
    })?;
    Ok(others)
}

fn for_each_access_key(
    admin: &AdminState,
    mut visit: impl FnMut(AccessKeyId, AccessKeyRecord),
) -> AdminResult<()> {
    let reader: StateReader = admin.metadata.read_local()?;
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
async fn reseal(
    admin: &AdminState,
    id: AccessKeyId,
    record: &AccessKeyRecord,
    secret: &[u8],
) -> AdminResult<bool> {
    let encrypted = admin.secrets.seal(id.as_str(), secret).await?;
    let command = PrincipalCommand::ReencryptAccessKey {
        id,
        previous_key_number: record.secret.key_number,
        secret: encrypted,
    };
    match admin.propose(Command::Principal(Box::new(command))).await? {
        Response::PrincipalChanged => Ok(true),
        Response::PrincipalRefused(PrincipalRefusal::Changed | PrincipalRefusal::NotFound(_)) => Ok(false),
        Response::PrincipalRefused(refusal) => Err(refusal.into()),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}
