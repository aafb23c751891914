//! Content digests, the immutable names of blobs and manifests.
//!
//! Parses digests (OCI image-spec, descriptor.md, "Digests") of the two registered algorithms that Shoal supports, and
//! computes them incrementally. Never does IO.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use derive_more::Display;

use crate::text::serialize_as_text;

/// Supported hash algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Algorithm {
    /// Used by nearly all clients.
    Sha256,
    Sha512,
}

impl Algorithm {
    const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the name before the colon of a digest.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "sha256",
            Self::Sha512 => "sha512",
        }
    }

    /// Returns the length of the hash in bytes.
    pub fn hash_len(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }

    fn code(self) -> u8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }
}

impl FromStr for Algorithm {
    type Err = DigestError;

    fn from_str(text: &str) -> Result<Self, DigestError> {
        let found = Self::ALL.into_iter().find(|algorithm| algorithm.name() == text);
        found.ok_or(DigestError::UnsupportedAlgorithm)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DigestError {
    /// The text has no colon.
    #[error("a digest has the form algorithm:hex")]
    Malformed,
    #[error("the digest algorithm is not supported: use sha256 or sha512")]
    UnsupportedAlgorithm,
    #[error("the encoded part is not lower-case hex of the algorithm's length")]
    BadEncoding,
}

/// Digest of some content. Digests are ordered by algorithm, then by hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
#[display("{}:{}", self.algorithm.name(), self.hex())]
pub struct Digest {
    algorithm: Algorithm,
    /// The hash, followed by zeros if it is shorter.
    bytes: [u8; 64],
}

impl Digest {
    /// Computes the digest of `content`.
    pub fn of(algorithm: Algorithm, content: &[u8]) -> Self {
        let mut hasher = Hasher::new(algorithm);
        hasher.update(content);
        hasher.finish()
    }

    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Returns the raw hash: 32 or 64 bytes.
    pub fn hash(&self) -> &[u8] {
        &self.bytes[..self.algorithm.hash_len()]
    }

    /// Returns the part after the colon.
    pub fn hex(&self) -> String {
        HEXLOWER.encode(self.hash())
    }

    /// Returns a compact form for sorted keys and for messages: one byte for the algorithm, then the hash. Its length
    /// follows from the first byte, so a composite key can continue after it.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(65);
        out.push(self.algorithm.code());
        out.extend_from_slice(self.hash());
        out
    }

    /// Parses the form of [`Digest::to_bytes`]; `None` for anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (&code, hash) = bytes.split_first()?;
        Self::from_hash(Algorithm::ALL.into_iter().find(|algorithm| algorithm.code() == code)?, hash)
    }

    fn from_hash(algorithm: Algorithm, hash: &[u8]) -> Option<Self> {
        if hash.len() != algorithm.hash_len() {
            return None;
        }
        let mut bytes = [0; 64];
        bytes[..hash.len()].copy_from_slice(hash);
        Some(Self { algorithm, bytes })
    }
}

impl FromStr for Digest {
    type Err = DigestError;

    fn from_str(text: &str) -> Result<Self, DigestError> {
        let (algorithm, encoded) = text.split_once(':').ok_or(DigestError::Malformed)?;
        let algorithm: Algorithm = algorithm.parse()?;
        let hash = HEXLOWER.decode(encoded.as_bytes()).map_err(|_| DigestError::BadEncoding)?;
        Self::from_hash(algorithm, &hash).ok_or(DigestError::BadEncoding)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

serialize_as_text!(Digest);

/// Computes a digest over content that arrives in parts. Uses AWS-LC, whose assembly is also fast on processors
/// without SHA instructions.
#[derive(Clone)]
pub struct Hasher {
    algorithm: Algorithm,
    state: aws_lc_rs::digest::Context,
}

impl Hasher {
    pub fn new(algorithm: Algorithm) -> Self {
        let function = match algorithm {
            Algorithm::Sha256 => &aws_lc_rs::digest::SHA256,
            Algorithm::Sha512 => &aws_lc_rs::digest::SHA512,
        };
        Self { algorithm, state: aws_lc_rs::digest::Context::new(function) }
    }

    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    pub fn update(&mut self, part: &[u8]) {
        self.state.update(part);
    }

    /// Returns the digest of all bytes added so far.
    pub fn finish(self) -> Digest {
        let (hash, mut bytes) = (self.state.finish(), [0; 64]);
        bytes[..hash.as_ref().len()].copy_from_slice(hash.as_ref());
        Digest { algorithm: self.algorithm, bytes }
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hasher").field(&self.algorithm()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn well_known_digests_are_computed() {
        assert_eq!(
            Digest::of(Algorithm::Sha256, b"{}").to_string(),
            "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"
        );
        assert!(Digest::of(Algorithm::Sha512, b"").to_string().starts_with("sha512:cf83e1357eefb8bd"));
    }

    #[test]
    fn hostile_texts_are_refused() {
        let good = "a".repeat(64);
        for text in [
            String::new(),
            "sha256".into(),
            "sha256:".into(),
            format!(":{good}"),
            "sha256:../../etc/x".into(),
            "sha256:baddigeststring".into(),
            format!("sha256:{}", &good[1..]),
            format!("sha256:{good}a"),
            format!("sha256:{}", good.to_uppercase()),
            format!("SHA256:{good}"),
            format!("md5:{}", &good[..32]),
            format!("sha512:{good}"),
            format!("sha256:{}\0", &good[1..]),
            format!("sha256:{}é", &good[2..]),
            format!(" sha256:{good}"),
        ] {
            assert!(text.parse::<Digest>().is_err(), "{text:?} was accepted");
        }
    }

    proptest! {
        #[test]
        fn any_content_round_trips_through_text_and_bytes(content: Vec<u8>, wide: bool) {
            let algorithm = if wide { Algorithm::Sha512 } else { Algorithm::Sha256 };
            let digest = Digest::of(algorithm, &content);
            prop_assert_eq!(digest.to_string().parse(), Ok(digest));
            prop_assert_eq!(Digest::from_bytes(&digest.to_bytes()), Some(digest));
        }

        #[test]
        fn parsing_never_panics_and_accepts_only_what_it_prints(text in "\\PC{0,140}") {
            if let Ok(digest) = text.parse::<Digest>() {
                prop_assert_eq!(digest.to_string(), text);
            }
        }
    }
}
