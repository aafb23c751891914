//! Parses public keys for signatures of images and bundles, in the PEM form of cosign and openssl: ECDSA on P-256,
//! Ed25519 and RSA. This module does not check signatures.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

const BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const END: &str = "-----END PUBLIC KEY-----";

/// DER bytes before the key itself (RFC 5480, RFC 8410). They are constant for these two kinds of keys.
const P256_PREFIX: &[u8] = &[
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86,
    0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];
const ED25519_PREFIX: &[u8] = &[0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
/// DER bytes of the RSA algorithm (RFC 3279) with the tag of the next element. Two-byte lengths precede and follow
/// them.
const RSA_PREFIX: &[u8] =
    &[0x30, 0x0d, 0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01, 0x05, 0x00, 0x03, 0x82];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a key is PEM that begins with {BEGIN}: ECDSA on P-256, Ed25519, or RSA with 2048 to 8192 bits")]
pub struct KeyError;

/// Signature algorithm of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// ECDSA on P-256 with SHA-256; signatures are ASN.1.
    P256,
    /// Ed25519 (RFC 8032).
    Ed25519,
    /// RSA with PKCS #1 version 1.5 and SHA-256.
    Rsa,
}

/// Parsed public key. Comparison ignores how the PEM text was formatted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    scheme: Scheme,
    bytes: Vec<u8>,
}

impl PublicKey {
    /// Parses a single key in PEM.
    pub fn read(pem: &str) -> Result<Self, KeyError> {
        let text = pem.trim().strip_prefix(BEGIN).and_then(|rest| rest.strip_suffix(END)).ok_or(KeyError)?;
        let text: String = text.split_ascii_whitespace().collect();
        let der = STANDARD.decode(text).map_err(|_| KeyError)?;
        let (scheme, bytes) =
            if let Some(point) = der.strip_prefix(P256_PREFIX).filter(|point| point.len() == 65) {
                (Scheme::P256, point)
            } else if let Some(point) = der.strip_prefix(ED25519_PREFIX).filter(|point| point.len() == 32) {
                (Scheme::Ed25519, point)
            } else {
                (Scheme::Rsa, parse_rsa(&der).ok_or(KeyError)?)
            };
        Ok(Self { scheme, bytes: bytes.to_vec() })
    }

    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns the key without its envelope: a point of the curve, or modulus and exponent for RSA (RFC 8017,
    /// `RSAPublicKey`).
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Encodes an ECDSA key on P-256 as PEM. `point` is the uncompressed point.
pub fn p256_pem(point: &[u8]) -> String {
    let text = STANDARD.encode([P256_PREFIX, point].concat());
    // Base64 is ASCII, so this conversion never changes the text.
    let lines = text.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line).into_owned() + "\n");
    format!("{BEGIN}\n{}{END}\n", lines.collect::<String>())
}

/// Returns modulus and exponent of an RSA key. From 2048 bits on, all lengths take two bytes.
fn parse_rsa(der: &[u8]) -> Option<&[u8]> {
    let length = |bytes: &[u8; 2]| usize::from(u16::from_be_bytes(*bytes));
    let (total_length, rest) = der.strip_prefix(&[0x30, 0x82])?.split_first_chunk()?;
    let (key_length, rest) =
        rest.strip_prefix(RSA_PREFIX).filter(|_| rest.len() == length(total_length))?.split_first_chunk()?;
    rest.strip_prefix(&[0]).filter(|_| rest.len() == length(key_length))
}
