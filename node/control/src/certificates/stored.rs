//! Helpers for the documents about certificates.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_core::record::{EncryptedSecret, Redacted};
use member::keyring::KeyringError;
use member::secrets::SecretsError;
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};

use crate::documents::{Document, refused};
use crate::{Control, DocumentRefusal, Error, Result};

/// Author of the changes that nodes make by themselves.
pub(super) const AUTHOR: &str = "certificates";

/// A private key that only full nodes can decrypt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SealedKey {
    /// Base64.
    bytes: String,
    key_number: u32,
}

impl SealedKey {
    /// Encrypts `text` for the document `id`.
    pub(super) async fn seal(control: &Control, id: &DocumentId, text: &str) -> Result<Self> {
        let sealed = control.store.outbound().secrets.seal(&owner(id), text.as_bytes()).await?;
        Ok(Self { bytes: STANDARD.encode(sealed.bytes.0), key_number: sealed.key_number })
    }

    /// `None`: the key is lost for good, as after a restore without `secrets.keys`.
    pub(super) async fn open(&self, control: &Control, id: &DocumentId) -> Result<Option<String>> {
        let bytes = Redacted(STANDARD.decode(&self.bytes).unwrap_or_default());
        let sealed = EncryptedSecret { bytes, key_number: self.key_number };
        match control.store.outbound().secrets.unseal(&owner(id), &sealed).await {
            Ok(bytes) => Ok(String::from_utf8(bytes).ok()),
            Err(SecretsError::KeyLost | SecretsError::Keyring(KeyringError::Damaged)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

fn owner(id: &DocumentId) -> String {
    format!("certificate {id}")
}

pub(super) fn document_id(text: &str) -> Result<DocumentId> {
    text.parse().map_err(Error::invalid)
}

/// Returns a document by this node's state, which needs no quorum.
pub(super) fn read_local<T: Document>(control: &Control, id: &DocumentId) -> Result<Option<T>> {
    let record = control.store.document(control.default_registry(), T::KIND, id)?;
    record
        .map(|record| T::read(&record.text).ok_or_else(|| refused::<T>(id, DocumentRefusal::Unreadable)))
        .transpose()
}
