//! Helpers for the documents about certificates.

use member::keyring::KeyringError;
use member::secrets::SecretsError;
use proto::secret::{EncryptedSecret, SecretKind};
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};

use crate::documents::{Setting, refused};
use crate::{Control, DocumentRefusal, Error, Result};

/// Author of the changes that nodes make by themselves.
pub(super) const AUTHOR: &str = "certificates";

/// A private key that only full nodes can decrypt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SealedKey(#[serde(with = "proto::secret::as_base64")] EncryptedSecret);

impl SealedKey {
    /// Encrypts `text` for the document `id`.
    pub(super) async fn seal(control: &Control, id: &DocumentId, text: &str) -> Result<Self> {
        let owner = SecretKind::CertificateKey.owner(control.default_registry(), id);
        Ok(Self(control.store.outbound().secrets.seal(&owner, text.as_bytes()).await?))
    }

    /// `None`: the key is lost for good, as after a restore without `secrets.keys`.
    pub(super) async fn open(&self, control: &Control, id: &DocumentId) -> Result<Option<String>> {
        let owner = SecretKind::CertificateKey.owner(control.default_registry(), id);
        match control.store.outbound().secrets.unseal(&owner, &self.0).await {
            Ok(bytes) => Ok(String::from_utf8(bytes).ok()),
            Err(SecretsError::KeyLost | SecretsError::Keyring(KeyringError::Damaged)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

pub(super) fn document_id(text: &str) -> Result<DocumentId> {
    text.parse().map_err(Error::invalid)
}

/// Returns a document by this node's state, which needs no quorum.
pub(super) fn read_local<T: Setting>(control: &Control, id: &DocumentId) -> Result<Option<T>> {
    let record = control.store.document(control.default_registry(), T::KIND, id)?;
    record
        .map(|record| T::from_text(&record.text).ok_or_else(|| refused::<T>(id, DocumentRefusal::Unreadable)))
        .transpose()
}
