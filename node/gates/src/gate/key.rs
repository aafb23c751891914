//! Verifies signatures with a public key.

pub(crate) use proto::public_key::KeyError;
use proto::public_key::{self, Scheme};
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ED25519, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
};

/// Two keys are equal even if their PEM is formatted differently.
#[derive(Clone, PartialEq, Eq)]
pub struct PublicKey(public_key::PublicKey);

impl PublicKey {
    /// Parses one key in PEM.
    pub fn read(pem: &str) -> Result<Self, KeyError> {
        public_key::PublicKey::read(pem).map(Self)
    }

    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        let algorithm: &dyn VerificationAlgorithm = match self.0.scheme() {
            Scheme::P256 => &ECDSA_P256_SHA256_ASN1,
            Scheme::Ed25519 => &ED25519,
            Scheme::Rsa => &RSA_PKCS1_2048_8192_SHA256,
        };
        UnparsedPublicKey::new(algorithm, self.0.bytes()).verify(message, signature).is_ok()
    }
}
