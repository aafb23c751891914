//! Public keys of a provider (RFC 7517), and the signature algorithms that are accepted for them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum number of keys of a provider.
const MAX_KEYS: usize = 100;
/// Maximum length of a key's id in bytes.
const MAX_ID_SIZE: usize = 256;

/// Algorithms of public keys. `none` and those with a shared secret are never accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SignatureAlgorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    #[serde(rename = "EdDSA")]
    EdDsa,
}

/// Key that verifies signatures. Numbers are in base64url, as in a JWK.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey {
    pub kid: Option<String>,
    /// The only algorithm for this key, if the provider names one.
    pub alg: Option<SignatureAlgorithm>,
    #[serde(flatten)]
    pub material: KeyMaterial,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kty")]
pub enum KeyMaterial {
    #[serde(rename = "RSA")]
    Rsa { n: String, e: String },
    #[serde(rename = "EC")]
    EllipticCurve { crv: String, x: String, y: String },
    #[serde(rename = "OKP")]
    Edwards { crv: String, x: String },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    #[error("the keys are no JSON Web Key Set, which looks like {{\"keys\": […]}}")]
    Unreadable,
    #[error("the set has no public key for signatures: RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519")]
    Empty,
    #[error("the set has more than {MAX_KEYS} keys")]
    TooMany,
}

/// Parses a JSON Web Key Set. Leaves out keys for encryption, secret keys and unknown kinds. The result is sorted, so
/// that another order is no change.
pub fn parse_key_set(document: &[u8]) -> Result<Vec<PublicKey>, KeySetError> {
    #[derive(Deserialize)]
    struct KeySet {
        keys: Vec<Value>,
    }
    let set: KeySet = serde_json::from_slice(document).map_err(|_| KeySetError::Unreadable)?;
    let for_signatures =
        set.keys.into_iter().filter(|key| key.get("use").is_none_or(|purpose| purpose == "sig"));
    let mut keys: Vec<PublicKey> =
        for_signatures.filter_map(|key| serde_json::from_value(key).ok()).collect();
    keys.retain(PublicKey::is_usable);
    keys.sort_by(|a, b| a.kid.cmp(&b.kid));
    match keys.len() {
        0 => Err(KeySetError::Empty),
        1..=MAX_KEYS => Ok(keys),
        _ => Err(KeySetError::TooMany),
    }
}

impl PublicKey {
    fn is_usable(&self) -> bool {
        let size = |number: &str| URL_SAFE_NO_PAD.decode(number).map_or(0, |bytes| bytes.len());
        let is_whole = match &self.material {
            KeyMaterial::Rsa { n, e } => (256..=1025).contains(&size(n)) && (1..=8).contains(&size(e)),
            KeyMaterial::EllipticCurve { crv, x, y } => {
                matches!((crv.as_str(), size(x), size(y)), ("P-256", 32, 32) | ("P-384", 48, 48))
            }
            KeyMaterial::Edwards { crv, x } => crv == "Ed25519" && size(x) == 32,
        };
        is_whole && self.kid.as_ref().is_none_or(|id| id.len() <= MAX_ID_SIZE)
    }

    /// Whether this key can make signatures of `algorithm`.
    pub fn supports(&self, algorithm: SignatureAlgorithm) -> bool {
        use SignatureAlgorithm::{EdDsa, Es256, Es384};
        let fits = match &self.material {
            KeyMaterial::Rsa { .. } => !matches!(algorithm, Es256 | Es384 | EdDsa),
            KeyMaterial::EllipticCurve { crv, .. } => algorithm == if crv == "P-256" { Es256 } else { Es384 },
            KeyMaterial::Edwards { .. } => algorithm == EdDsa,
        };
        fits && self.alg.is_none_or(|own| own == algorithm)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn number(bytes: usize) -> String {
        URL_SAFE_NO_PAD.encode(vec![0xc3; bytes])
    }

    #[test]
    fn only_public_keys_for_signatures_are_kept() {
        let rsa = |id: &str, bytes| json!({"kid": id, "kty": "RSA", "n": number(bytes), "e": "AQAB", "d": "private"});
        let mut encrypts = rsa("encrypts", 256);
        encrypts["use"] = "enc".into();
        let others = [
            rsa("short", 128),
            encrypts,
            json!({"kid": "secret", "kty": "oct", "k": number(32)}),
            json!({"kid": "curve", "kty": "EC", "crv": "P-521", "x": number(66), "y": number(66)}),
        ];
        let parse = |keys: &[Value]| parse_key_set(json!({"keys": keys}).to_string().as_bytes());
        assert_eq!(parse(&others), Err(KeySetError::Empty));
        let keys = parse(&[&[rsa("b", 256), rsa("a", 512)][..], &others].concat()).unwrap();
        assert_eq!(keys.iter().map(|key| key.kid.as_deref()).collect::<Vec<_>>(), [Some("a"), Some("b")]);
        assert!(!serde_json::to_string(&keys).unwrap().contains("private"));
        assert_eq!(parse(&vec![rsa("a", 256); 101]), Err(KeySetError::TooMany));
        assert_eq!(parse_key_set(b"<html>"), Err(KeySetError::Unreadable));
    }

    #[test]
    fn a_key_verifies_only_algorithms_of_its_kind() {
        use SignatureAlgorithm::{EdDsa, Es256, Es384, Ps256, Rs256};
        let supported = |key: Value| {
            let key: PublicKey = serde_json::from_value(key).unwrap();
            [Rs256, Ps256, Es256, Es384, EdDsa]
                .into_iter()
                .filter(|alg| key.supports(*alg))
                .collect::<Vec<_>>()
        };
        assert_eq!(supported(json!({"kty": "RSA", "n": "", "e": ""})), [Rs256, Ps256]);
        assert_eq!(supported(json!({"kty": "RSA", "n": "", "e": "", "alg": "RS256"})), [Rs256]);
        assert_eq!(supported(json!({"kty": "EC", "crv": "P-384", "x": "", "y": ""})), [Es384]);
        assert_eq!(supported(json!({"kty": "OKP", "crv": "Ed25519", "x": ""})), [EdDsa]);
    }
}
