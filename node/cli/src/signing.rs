//! Reads and creates the keys that sign and verify bundles.
//!
//! Keys are PEM files, as openssl and cosign use them. Signatures are compatible with `cosign sign-blob` and `openssl
//! dgst -sha256 -sign`.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::public_key::{self, PublicKey, Scheme, p256_pem};
use proto::text_file;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ED25519, EcdsaKeyPair, Ed25519KeyPair,
    KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
};

const BEGIN: &str = "-----BEGIN PRIVATE KEY-----";
const END: &str = "-----END PRIVATE KEY-----";
/// Largest key file in bytes.
const MAX_FILE: u64 = 64 << 10;

/// Error while reading, creating or using a key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("{} cannot be used: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The file has no private key that can sign bundles.
    #[error(
        "{} is not an unencrypted private key for ECDSA on P-256 or Ed25519 that begins with {BEGIN}: create one with \
         `shoal bundle key`, or convert another with `openssl pkcs8 -topk8 -nocrypt`", .0.display()
    )]
    InvalidPrivateKey(PathBuf),
    /// The file has no public key.
    #[error("{} cannot be used: {source}", .path.display())]
    InvalidPublicKey { path: PathBuf, source: public_key::KeyError },
    #[error("the key cannot be used: the system returned no random numbers")]
    NoRandomness,
}

pub(crate) enum SigningKey {
    P256(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// Public key that verifies signatures.
pub(crate) struct TrustedKey {
    /// File name of the key.
    pub(crate) name: String,
    key: PublicKey,
}

fn read(path: &Path) -> Result<String, KeyError> {
    File::open(path)
        .and_then(|file| text_file::read(file, MAX_FILE))
        .map_err(|source| KeyError::Io { path: path.to_owned(), source })
}

impl SigningKey {
    /// Reads a private key from a PEM file.
    pub(crate) fn read(path: &Path) -> Result<Self, KeyError> {
        Self::parse(&read(path)?).ok_or_else(|| KeyError::InvalidPrivateKey(path.to_owned()))
    }

    fn parse(pem: &str) -> Option<Self> {
        let text = pem.trim().strip_prefix(BEGIN)?.strip_suffix(END)?;
        let der = STANDARD.decode(text.split_ascii_whitespace().collect::<String>()).ok()?;
        // openssl writes Ed25519 keys without the public key, so ring cannot check that the two match.
        let ed25519 = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der).map(Self::Ed25519);
        let p256 = || {
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &der, &SystemRandom::new())
                .map(Self::P256)
        };
        ed25519.or_else(|_| p256()).ok()
    }

    /// Signs `message` and returns the signature in base64.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<String, KeyError> {
        match self {
            Self::Ed25519(key) => Ok(STANDARD.encode(key.sign(message))),
            Self::P256(key) => {
                let signature =
                    key.sign(&SystemRandom::new(), message).map_err(|_| KeyError::NoRandomness)?;
                Ok(STANDARD.encode(signature))
            }
        }
    }
}

impl TrustedKey {
    /// Reads a public key from a PEM file.
    pub(crate) fn read(path: &Path) -> Result<Self, KeyError> {
        let key = PublicKey::read(&read(path)?);
        let key = key.map_err(|source| KeyError::InvalidPublicKey { path: path.to_owned(), source })?;
        Ok(Self { name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(), key })
    }

    /// Returns whether `signature`, in base64, is this key's signature of exactly `message`.
    pub(crate) fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        let algorithm: &dyn VerificationAlgorithm = match self.key.scheme() {
            Scheme::P256 => &ECDSA_P256_SHA256_ASN1,
            Scheme::Ed25519 => &ED25519,
            Scheme::Rsa => &RSA_PKCS1_2048_8192_SHA256,
        };
        let key = UnparsedPublicKey::new(algorithm, self.key.bytes());
        STANDARD.decode(signature).is_ok_and(|signature| key.verify(message, &signature).is_ok())
    }
}

/// Creates a key pair: the private key at `path`, which must not exist, and the public key beside it. Returns the path
/// of the public key.
pub(crate) fn create_key_pair(path: &Path) -> Result<PathBuf, KeyError> {
    let random = SystemRandom::new();
    let der = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random);
    let der = der.map_err(|_| KeyError::NoRandomness)?;
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, der.as_ref(), &random);
    let key = key.map_err(|_| KeyError::NoRandomness)?;
    let text = STANDARD.encode(der.as_ref());
    let lines = text.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line).into_owned() + "\n");
    write_new(path, 0o600, &format!("{BEGIN}\n{}{END}\n", lines.collect::<String>()))?;
    let mut public = path.as_os_str().to_owned();
    public.push(".pub");
    let public = PathBuf::from(public);
    // Without its public key, the private key is useless: nobody could check its signatures.
    write_new(&public, 0o644, &p256_pem(key.public_key().as_ref()))
        .inspect_err(|_| drop(std::fs::remove_file(path)))?;
    Ok(public)
}

/// Creates a file. Never replaces an existing one, which may be the only copy of another key.
fn write_new(path: &Path, mode: u32, text: &str) -> Result<(), KeyError> {
    let file = crate::platform::create_new(path, mode);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|source| KeyError::Io { path: path.to_owned(), source })
}

#[cfg(test)]
#[path = "signing_test.rs"]
mod tests;
