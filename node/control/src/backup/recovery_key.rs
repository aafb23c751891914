//! Makes, stores and uses recovery keys.
//!
//! The schedule, the home of blobs and the downloaded backups each store the key that they use, so that a change of one
//! never changes another. A schedule or a download without a key takes one of the others. Buckets choose theirs in
//! [`super::bucket::setup`].

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::document::Document as _;
use cluster_core::record::RegistryDocument;
use cluster_core::{format_level, state};
use copies::bucket::CurrentBucket;
use macros::boxed;
use member::keyring::KeyringError;
use member::secrets::SecretsError;
use proto::admin::backup::{RecoveryKeyRequest, RecoveryKeyResponse};
use proto::encrypted_backup::{Encryptor, RecoveryKey, SavedKey};
use proto::secret::{EncryptedSecret, SecretOwner};
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};
use store::Store;

use super::schedule::CurrentSchedule;
use crate::documents::{Setting, retry};
use crate::{Control, Error, Result};

const SHARED_KEY_NOTE: &str = "the recovery key is one that the cluster has printed before. If you do not have it, add --new-recovery-key";

/// Recovery key of the backups that operators download.
#[derive(Serialize, Deserialize)]
struct DownloadKey {
    #[serde(with = "proto::secret::as_text")]
    encrypted_recovery_key: EncryptedSecret,
}

cluster_core::json_document!(DownloadKey, RecoveryKey);

impl Setting for DownloadKey {
    const NOUN: &'static str = "recovery key";
}

/// The recovery key that is to be stored.
pub(crate) struct ChosenKey {
    pub(crate) encrypted: EncryptedSecret,
    /// The key, if the operator does not have it yet.
    pub(crate) new: Option<RecoveryKey>,
    pub(crate) notes: Vec<String>,
}

/// Makes sure that downloaded backups have a recovery key.
#[boxed]
pub async fn prepare_download(
    control: &Control,
    actor: &Actor,
    request: RecoveryKeyRequest,
) -> Result<RecoveryKeyResponse> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let level = state::node::level(&control.metadata.read().await?)?;
    // The backup before the end of an upgrade must not fail for this.
    if level < format_level::NEXT && !request.new_recovery_key {
        return Ok(RecoveryKeyResponse::default());
    }
    let (documents, id) = (control.documents(actor, control.default_registry()), DocumentId::singleton());
    retry(|| async {
        let edit = documents.edit::<DownloadKey>(&id).await?;
        let present = edit.present.as_ref().map(|present| &present.encrypted_recovery_key);
        let ChosenKey { encrypted, new, notes } = choose(control, present, request.new_recovery_key).await?;
        if present != Some(&encrypted) {
            edit.store(DownloadKey { encrypted_recovery_key: encrypted }).await?;
        }
        Ok(RecoveryKeyResponse { recovery_key: new.map(|key| key.reveal()), notes })
    })
    .await
}

/// Returns the key for a download: its own, or else another one of the cluster.
pub(super) async fn for_download(control: &Control) -> Result<Option<RecoveryKey>> {
    let stored = stored_keys(control, &control.metadata.read_local()?)?;
    Ok(first_readable(&control.store, stored).await?.map(|(_, key)| key))
}

/// Keeps the `present` key, or else takes another one of the cluster, or else makes one.
pub(super) async fn choose(
    control: &Control,
    present: Option<&EncryptedSecret>,
    must_be_new: bool,
) -> Result<ChosenKey> {
    let mut stored = Vec::new();
    if !must_be_new {
        stored.extend(present.cloned());
        stored.extend(stored_keys(control, &control.metadata.read_local()?)?);
    }
    if let Some((encrypted, _)) = first_readable(&control.store, stored).await? {
        let notes = Vec::from_iter((present != Some(&encrypted)).then(|| SHARED_KEY_NOTE.to_owned()));
        return Ok(ChosenKey { encrypted, new: None, notes });
    }
    let key = random()?;
    Ok(ChosenKey { encrypted: encrypt(&control.store, &key).await?, new: Some(key), notes: Vec::new() })
}

/// Returns the keys of the downloads, of the schedule and of the home of blobs, in this order.
fn stored_keys(control: &Control, reader: &StateReader) -> Result<Vec<EncryptedSecret>> {
    let (kind, id) = (RegistryDocument::RecoveryKey, DocumentId::singleton());
    let download = state::document::document(reader, control.default_registry(), kind, &id)?;
    let keys = [
        download
            .and_then(|record| DownloadKey::from_text(&record.text))
            .map(|key| key.encrypted_recovery_key),
        CurrentSchedule::read(reader)?.and_then(|current| current.stored.encrypted_recovery_key),
        CurrentBucket::read(reader)?.map(|current| current.stored.encrypted_recovery_key),
    ];
    Ok(keys.into_iter().flatten().collect())
}

async fn first_readable(
    store: &Store,
    stored: Vec<EncryptedSecret>,
) -> Result<Option<(EncryptedSecret, RecoveryKey)>> {
    for encrypted in stored {
        if let Some(key) = decrypt(store, Some(&encrypted)).await? {
            return Ok(Some((encrypted, key)));
        }
    }
    Ok(None)
}

pub(super) fn random() -> Result<RecoveryKey> {
    let mut random = [0; 32];
    getrandom::fill(&mut random)
        .map_err(|_| Error::Unavailable("the operating system returned no random bytes"))?;
    Ok(RecoveryKey::new(random))
}

/// Encrypts a key for a document.
pub(super) async fn encrypt(store: &Store, key: &RecoveryKey) -> Result<EncryptedSecret> {
    Ok(store.outbound().secrets.seal(&SecretOwner::recovery_key(), key.reveal().as_bytes()).await?)
}

/// `None`: there is no key, or it is lost for good. An outage is an error, so that it never replaces a key.
pub(crate) async fn decrypt(
    store: &Store,
    encrypted: Option<&EncryptedSecret>,
) -> Result<Option<RecoveryKey>, SecretsError> {
    let Some(encrypted) = encrypted else { return Ok(None) };
    match store.outbound().secrets.unseal(&SecretOwner::recovery_key(), encrypted).await {
        Ok(text) => Ok(String::from_utf8(text).ok().and_then(|text| text.parse().ok())),
        Err(SecretsError::KeyLost | SecretsError::Keyring(KeyringError::Damaged)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Starts an encrypted file with the keys of the cluster's secrets. Call it after reading the state, so that they include
/// those of all its secrets.
pub(super) async fn encryptor(store: &Store, key: &RecoveryKey) -> Result<Encryptor, SecretsError> {
    let keys = store.outbound().secrets.all_keys().await?;
    let keys: Vec<_> =
        keys.into_iter().map(|key| SavedKey { number: key.number, bytes: key.bytes }).collect();
    let mut salt = [0; 32];
    getrandom::fill(&mut salt).map_err(|_| SecretsError::NoRandomness)?;
    Ok(Encryptor::new(key, salt, &keys))
}
