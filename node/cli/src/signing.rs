//! Reads and creates the keys that sign and verify bundles.
//!
//! Keys are PEM files, as openssl and cosign use them. Signatures are compatible with `cosign sign-blob` and `openssl
//! dgst -sha256 -sign`.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, Ed25519KeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::public_key::{self, PublicKey, decode_pem, encode_pem, public_pem};
use proto::text_file;

const LABEL: &str = "PRIVATE KEY";
/// Largest key file in bytes.
const MAX_FILE: u64 = 64 << 10;

/// Error while reading, creating or using a key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("{} cannot be used: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The file has no private key that can sign bundles.
    #[error(
        "{} is not an unencrypted private key for ECDSA on P-256 or Ed25519 that begins with -----BEGIN {LABEL}-----: \
         create one with `shoal bundle key`, or convert another with `openssl pkcs8 -topk8 -nocrypt`", .0.display()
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
        let der = decode_pem(LABEL, pem)?;
        let p256 = || EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &der).map(Self::P256);
        Ed25519KeyPair::from_pkcs8(&der).map(Self::Ed25519).or_else(|_| p256()).ok()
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
        STANDARD.decode(signature).is_ok_and(|signature| self.key.verifies(message, &signature))
    }
}

/// Creates a key pair: the private key at `path`, which must not exist, and the public key beside it. Returns the path
/// of the public key.
pub(crate) fn create_key_pair(path: &Path) -> Result<PathBuf, KeyError> {
    let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING);
    let encoded = key.and_then(|key| Ok((key.to_pkcs8v1()?, public_pem(&key)?)));
    let (private, public_key) = encoded.map_err(|_| KeyError::NoRandomness)?;
    write_new(path, 0o600, &encode_pem(LABEL, private.as_ref()))?;
    let mut public = path.as_os_str().to_owned();
    public.push(".pub");
    let public = PathBuf::from(public);
    // Without its public key, the private key is useless: nobody could check its signatures.
    write_new(&public, 0o644, &public_key).inspect_err(|_| drop(std::fs::remove_file(path)))?;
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
