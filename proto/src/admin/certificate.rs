//! JSON documents about the certificate with which a node serves HTTPS.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::tls_name::TlsNames;

/// Path at which a node proves with the cluster key that its certificate is its own. It needs no login.
pub const PROOF_PATH: &str = "/certificate-proof";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CertificateSource {
    /// The node serves plain HTTP.
    None,
    /// `--tls-cert` and `--tls-key`.
    Files,
    /// The cluster's own authority.
    Private,
    Acme,
}

/// Certificate of the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateStatus {
    pub source: CertificateSource,
    /// Absent: the node serves plain HTTP, or a self-signed certificate until it gets its first one.
    pub certificate: Option<CertificateInfo>,
    /// Time of the next renewal, or of the next attempt after a failure.
    pub renew_ms: Option<u64>,
    /// Why the node got no new certificate.
    pub failure: Option<String>,
    /// The cluster's own authority, if it has one.
    pub authority: Option<AuthorityInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateInfo {
    pub names: TlsNames,
    pub issuer: String,
    pub valid_from_ms: u64,
    pub expires_ms: u64,
    /// SHA-256 of the certificate in DER, as `sha256:HEX`.
    pub fingerprint: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityInfo {
    /// Value for `shoal trust --fingerprint`.
    pub fingerprint: String,
    pub expires_ms: u64,
    /// Certificate of the authority.
    pub pem: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenewalRequest {
    /// Replace the cluster's own authority. Clients refuse all nodes until they trust the new one.
    #[serde(default)]
    pub authority: bool,
}

/// Names for which an edge gets a certificate from the cluster's own authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeTlsNames {
    pub names: TlsNames,
}

/// Certificate that a client with the cluster key can trust.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateProof {
    /// Certificate in DER, as Base64.
    pub certificate: String,
    /// Whether it is the cluster's own authority. Otherwise it is the node's certificate.
    pub is_authority: bool,
    /// HMAC of [`Self::message`] with the cluster key, as Base64.
    pub proof: String,
}

impl CertificateProof {
    /// Returns the bytes to sign. `nonce` is random text of the client, so that an old proof cannot be replayed. No
    /// other use of the cluster key signs bytes with this beginning.
    pub fn message(&self, nonce: &str) -> Vec<u8> {
        let Self { certificate, is_authority, .. } = self;
        format!("shoal proof of a TLS certificate 1\n{is_authority}\n{certificate}\n{nonce}").into_bytes()
    }
}
