//! Public keys that verify signatures of images and bundles, in the PEM form of cosign and openssl.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rsa;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P384_SHA384_ASN1, ECDSA_P521_SHA512_ASN1, ED25519, EcdsaKeyPair,
    KeyPair as _, ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256, VerificationAlgorithm,
};
use pem::{EncodeConfig, LineEnding, Pem};

const LABEL: &str = "PUBLIC KEY";

/// One for each kind of key, with the hash that cosign uses for it.
const ALGORITHMS: [&dyn VerificationAlgorithm; 5] = [
    &ECDSA_P256_SHA256_ASN1,
    &ECDSA_P384_SHA384_ASN1,
    &ECDSA_P521_SHA512_ASN1,
    &ED25519,
    &RSA_PKCS1_2048_8192_SHA256,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a key is PEM that begins with -----BEGIN {LABEL}-----: ECDSA on P-256, P-384 or P-521, Ed25519, or RSA with 2048 to \
     8192 bits"
)]
pub struct KeyError;

/// Two keys are equal even if their PEM is formatted differently.
#[derive(Clone, Debug)]
pub struct PublicKey(ParsedPublicKey);

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref() == other.0.as_ref()
    }
}

impl PublicKey {
    /// Parses a single key in PEM.
    pub fn read(pem: &str) -> Result<Self, KeyError> {
        let der = decode_pem(LABEL, pem).ok_or(KeyError)?;
        let key = ALGORITHMS.into_iter().find_map(|algorithm| ParsedPublicKey::new(algorithm, &der).ok());
        let has_wrong_size =
            rsa::PublicKey::from_der(&der).is_ok_and(|key| !(2048..=8192).contains(&(8 * key.modulus_len())));
        // With a second encoding, a gate could list a key twice, and count its signature twice.
        let is_canonical = |key: &ParsedPublicKey| key.as_der().is_ok_and(|own| *own.as_ref() == *der);
        key.filter(|key| is_canonical(key) && !has_wrong_size).map(Self).ok_or(KeyError)
    }

    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        self.0.verify_sig(message, signature).is_ok()
    }
}

/// Returns the content of the only PEM block in `text`, if it has this label.
pub fn decode_pem(label: &str, text: &str) -> Option<Vec<u8>> {
    // The parser would take a blank line for the end of headers, which keys do not have.
    let [block] = <[Pem; 1]>::try_from(pem::parse_many(text.replace('\n', " ")).ok()?).ok()?;
    (block.tag() == label).then(|| block.into_contents())
}

pub fn encode_pem(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Returns the public key of `pair` in PEM.
pub fn public_pem(pair: &EcdsaKeyPair) -> Result<String, Unspecified> {
    Ok(encode_pem(LABEL, pair.public_key().as_der()?.as_ref()))
}
