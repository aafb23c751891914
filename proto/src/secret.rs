//! Secrets that the cluster stores encrypted: their one type, their kinds, and their forms in JSON.
//!
//! Nothing is encrypted for the state without a [`SecretKind`]. A rotation asks each kind where its secrets are.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::identity::RegistryId;

/// Secret, encrypted with a key that is not in the replicated state. New documents use its own form in JSON. The modules
/// below have those of earlier ones. They read damaged Base64 as a secret that no key decrypts.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedSecret {
    #[serde(rename = "sealed")]
    pub bytes: Vec<u8>,
    /// Number of the encryption key. No key has 0.
    #[serde(rename = "by")]
    pub key_number: u32,
}

impl fmt::Debug for EncryptedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncryptedSecret({:08x})", self.key_number)
    }
}

impl EncryptedSecret {
    /// Returns a text for a header, a cookie or a document.
    pub fn to_text(&self) -> String {
        URL_SAFE_NO_PAD.encode([self.key_number.to_be_bytes().as_slice(), &self.bytes].concat())
    }

    pub fn from_text(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (key_number, bytes) = bytes.split_first_chunk()?;
        Some(Self { bytes: bytes.to_vec(), key_number: u32::from_be_bytes(*key_number) })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretKind {
    AccessKey,
    /// Password for another registry or a bucket.
    Credential,
    WebhookSecret,
    WebhookUrl,
    WebhookAuthorization,
    SigningKey,
    /// Secret of this registry as a client of a provider.
    ClientSecret,
    /// Key of the cluster's authority, of an ACME account, or of a certificate from ACME.
    CertificateKey,
    RecoveryKey,
}

impl SecretKind {
    pub const ALL: [Self; 9] = [
        Self::AccessKey,
        Self::Credential,
        Self::WebhookSecret,
        Self::WebhookUrl,
        Self::WebhookAuthorization,
        Self::SigningKey,
        Self::ClientSecret,
        Self::CertificateKey,
        Self::RecoveryKey,
    ];

    /// Returns the name of the kind in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::AccessKey => "access-key",
            Self::Credential => "credential",
            Self::WebhookSecret => "webhook-secret",
            Self::WebhookUrl => "webhook-url",
            Self::WebhookAuthorization => "webhook-authorization",
            Self::SigningKey => "signing-key",
            Self::ClientSecret => "client-secret",
            Self::CertificateKey => "certificate-key",
            Self::RecoveryKey => "recovery-key",
        }
    }

    /// Returns the owner of the secret in the document or the record `id`. Stored secrets depend on these texts.
    pub fn owner(self, registry: &RegistryId, id: impl fmt::Display) -> SecretOwner {
        SecretOwner(match self {
            Self::AccessKey => return SecretOwner::access_key(id),
            Self::Credential => format!("credential {registry}/{id}"),
            Self::WebhookSecret => format!("credential {registry}/webhook/{id}"),
            Self::WebhookUrl => format!("credential {registry}/webhook-url/{id}"),
            Self::WebhookAuthorization => format!("credential {registry}/webhook-authorization/{id}"),
            Self::SigningKey => format!("signing key {registry}/{id}"),
            Self::ClientSecret => format!("arn:aws:iam::{}:oidc-provider/{id}", registry.account),
            Self::CertificateKey => format!("certificate {id}"),
            Self::RecoveryKey => return SecretOwner::recovery_key(),
        })
    }
}

/// Name for which a secret is encrypted. A secret that is copied into another record cannot be decrypted there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct SecretOwner(String);

impl SecretOwner {
    pub fn access_key(id: impl fmt::Display) -> Self {
        Self(id.to_string())
    }

    pub fn recovery_key() -> Self {
        Self("recovery key".to_owned())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// `{"bytes": BASE64, "key_number": NUMBER}`.
pub mod as_base64 {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Form {
        bytes: String,
        key_number: u32,
    }

    pub fn serialize<S: Serializer>(secret: &EncryptedSecret, serializer: S) -> Result<S::Ok, S::Error> {
        Form { bytes: STANDARD.encode(&secret.bytes), key_number: secret.key_number }.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<EncryptedSecret, D::Error> {
        let Form { bytes, key_number } = Form::deserialize(deserializer)?;
        Ok(EncryptedSecret { bytes: STANDARD.decode(bytes).unwrap_or_default(), key_number })
    }
}

/// The text of [`EncryptedSecret::to_text`].
pub mod as_text {
    use super::*;

    pub fn serialize<S: Serializer>(secret: &EncryptedSecret, serializer: S) -> Result<S::Ok, S::Error> {
        secret.to_text().serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<EncryptedSecret, D::Error> {
        Ok(as_optional_text::deserialize(deserializer)?.unwrap_or_default())
    }
}

/// Like [`as_text`], or `null`.
pub mod as_optional_text {
    use super::*;

    pub fn serialize<S: Serializer>(
        secret: &Option<EncryptedSecret>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        secret.as_ref().map(EncryptedSecret::to_text).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<EncryptedSecret>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        Ok(text.map(|text| EncryptedSecret::from_text(&text).unwrap_or_default()))
    }
}
