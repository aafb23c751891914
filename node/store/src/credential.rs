//! Credentials for other registries. They are stored as documents of a registry, and only full nodes can decrypt their
//! secrets.

use cluster::StateReader;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use macros::boxed;
use member::secrets::{SecretStore, SecretsError};
use outgoing::{Login, Url};
use proto::identity::RegistryId;
use proto::secret::{EncryptedSecret, SecretOwner};
use proto::settings::DocumentId;
use serde::{Deserialize, Serialize};

use crate::error::{RegistryError, Result};

/// A credential as it is stored, in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCredential {
    /// URL of the only server to which the credential is sent. `None`: it is never sent.
    pub server: Option<String>,
    pub user: String,
    /// Another host that issues tokens for the registry.
    pub realm: Option<String>,
    #[serde(flatten)]
    password: EncryptedSecret,
    /// Whether it was created together with a pull-through cache, and so is deleted with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_cache: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    #[error("there is no such credential")]
    Missing,
    /// Without this check, anyone who can set the server of a rule could have passwords sent to their own server.
    #[error("the credential is for another server: see `shoal credential list`")]
    OtherServer,
    #[error("the credential cannot be decrypted")]
    Secrets(#[from] SecretsError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
}

cluster_core::json_document!(StoredCredential, Credential);

impl StoredCredential {
    pub(super) fn read(text: &str) -> Result<Self> {
        serde_json::from_str(text).map_err(|_| RegistryError::Unexpected)
    }

    /// Fails if the credential is not for `server`.
    pub fn check(&self, server: &Url) -> Result<(), CredentialError> {
        let own: Option<Url> = self.server.as_deref().and_then(|own| own.parse().ok());
        let is_own = own.is_some_and(|own| own.origin() == server.origin());
        if is_own { Ok(()) } else { Err(CredentialError::OtherServer) }
    }
}

/// Encrypts a login for `server`, ready to be stored.
#[boxed]
pub async fn seal(
    secrets: &SecretStore,
    owner: &SecretOwner,
    server: Option<String>,
    login: &Login,
) -> Result<StoredCredential, CredentialError> {
    Ok(StoredCredential {
        server,
        user: login.user.clone(),
        realm: login.realm.clone(),
        password: secrets.seal(owner, login.password.as_bytes()).await?,
        is_of_cache: false,
    })
}

/// Reads a credential without decrypting it. `None`: it does not exist.
pub fn find(
    reader: &StateReader,
    registry: &RegistryId,
    id: &DocumentId,
) -> Result<Option<StoredCredential>> {
    let found = state::document::document(reader, registry, RegistryDocument::Credential, id)?;
    found.map(|found| StoredCredential::read(&found.text)).transpose()
}

/// Decrypts a credential.
#[boxed]
pub async fn login(
    secrets: &SecretStore,
    owner: &SecretOwner,
    stored: StoredCredential,
) -> Result<Login, CredentialError> {
    let StoredCredential { user, realm, password, .. } = stored;
    let password = secrets.unseal(owner, &password).await?;
    Ok(Login { user, password: String::from_utf8_lossy(&password).into_owned(), realm })
}

/// Returns the id of the credential that an ARN of AWS Secrets Manager names. AWS adds a hyphen and six random
/// characters to the name.
pub fn id_from_arn(arn: &str) -> Option<DocumentId> {
    let (_, name) = arn.split_once(":secret:")?;
    let plain = match name.rsplit_once('-') {
        Some((plain, end)) if end.len() == 6 && end.bytes().all(|byte| byte.is_ascii_alphanumeric()) => plain,
        _ => name,
    };
    plain.parse().ok()
}

pub fn arn(registry: &RegistryId, id: &DocumentId) -> String {
    let RegistryId { account, region } = registry;
    format!("arn:aws:secretsmanager:{region}:{account}:secret:{id}-Shoal1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arn_leads_back_to_its_credential() {
        let registry = "000000000000/local".parse().expect("a registry");
        let id: DocumentId = "ecr-pullthroughcache/hub-team".parse().expect("an id");
        assert_eq!(id_from_arn(&arn(&registry, &id)), Some(id.clone()));
        let short = "arn:aws:secretsmanager:local:000000000000:secret:ecr-pullthroughcache/hub-team";
        assert_eq!(id_from_arn(short), Some(id));
        assert_eq!(id_from_arn("arn:aws:s3:::x"), None);
    }
}
