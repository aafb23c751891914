//! Cluster keys: texts with a shared secret, by which nodes recognize each other before they form or join a cluster.
//!
//! A cluster key is `shoal-cluster1.<name>.<yyyymmdd>.<secret>`: the cluster's name, the day on which the key was made,
//! and 43 random letters and digits. Two weaker keys are computed from the secret, so that a script can make them, too:
//!
//! - edge key: `shoal-edge1.<name>.<yyyymmdd>.<hex>`, with the SHA-256 of `shoal edge 1` followed by the secret;
//! - metrics key: `<hex>`, the SHA-256 of `shoal metrics 1` followed by the secret.
//!
//! Operators' commands log in with a token that is valid for a minute, `shoal-operator1.<seconds since 1970>.<hex>`:
//! its expiry, and the HMAC of everything before the last dot.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::day::Day;
use crate::identity::ClusterName;

/// Begins a cluster key. The number is the version of the format.
const CLUSTER_PREFIX: &str = "shoal-cluster1";
/// Begins an edge key.
const EDGE_PREFIX: &str = "shoal-edge1";
/// Begins an operator's token.
pub const OPERATOR_PREFIX: &str = "shoal-operator1.";
/// Lifetime of an operator's token in seconds.
const OPERATOR_SECONDS: u64 = 60;
/// Tolerated difference between the clocks of an operator and a node, in seconds.
const LEEWAY_SECONDS: u64 = 60;
/// Length of the secret in a cluster key. 43 letters and digits have 256 bits.
pub const SECRET_LENGTH: usize = 43;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a cluster key: write the whole line from `shoal cluster key`, which begins with {CLUSTER_PREFIX}"
)]
pub struct ClusterKeyError;

/// Rights of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// The holder can create a cluster, and join it as a full node.
    Cluster,
    /// The holder can join as an edge.
    Edge,
}

#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey {
    pub kind: KeyKind,
    pub name: ClusterName,
    /// Day on which the key was made.
    pub day: Day,
    secret: Zeroizing<String>,
}

impl ClusterKey {
    /// Makes a cluster key. The secret has [`SECRET_LENGTH`] random letters and digits.
    ///
    /// # Errors
    /// The secret has another form.
    pub fn new(name: ClusterName, day: Day, secret: String) -> Result<Self, ClusterKeyError> {
        let secret = Zeroizing::new(secret);
        let is_valid =
            secret.len() == SECRET_LENGTH && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if is_valid { Ok(Self { kind: KeyKind::Cluster, name, day, secret }) } else { Err(ClusterKeyError) }
    }

    /// Returns the edge key that belongs to this key; an edge key returns itself.
    #[must_use]
    pub fn edge_key(&self) -> Self {
        let secret = match self.kind {
            KeyKind::Cluster => Zeroizing::new(self.derive("shoal edge 1")),
            KeyKind::Edge => self.secret.clone(),
        };
        Self { kind: KeyKind::Edge, name: self.name.clone(), day: self.day, secret }
    }

    /// Returns the key with which metrics can be read. An edge key has none.
    pub fn metrics_key(&self) -> Option<String> {
        (self.kind == KeyKind::Cluster).then(|| self.derive("shoal metrics 1"))
    }

    /// Returns whether the text is the metrics key. Takes the same time for all texts of one length.
    pub fn is_metrics_key(&self, text: &str) -> bool {
        self.metrics_key().is_some_and(|key| self.verifies(text.as_bytes(), &self.sign(key.as_bytes())))
    }

    /// Makes a token for an operator's request at this time, in seconds since 1970.
    pub fn operator_token(&self, now_s: u64) -> String {
        let text = format!("{OPERATOR_PREFIX}{}", now_s + OPERATOR_SECONDS);
        let proof = HEXLOWER.encode(&self.sign(text.as_bytes()));
        format!("{text}.{proof}")
    }

    /// Returns whether the text is an operator's token that is valid at this time. Always false for an edge key.
    pub fn is_operator_token(&self, text: &str, now_s: u64) -> bool {
        let Some((signed, proof)) = text.rsplit_once('.') else { return false };
        let expires_s = signed.strip_prefix(OPERATOR_PREFIX).and_then(|text| text.parse::<u64>().ok());
        let is_current = expires_s.is_some_and(|expires_s| {
            let latest_s = now_s + OPERATOR_SECONDS + LEEWAY_SECONDS;
            (now_s.saturating_sub(LEEWAY_SECONDS)..=latest_s).contains(&expires_s)
        });
        let proof = HEXLOWER.decode(proof.as_bytes()).unwrap_or_default();
        is_current && self.kind == KeyKind::Cluster && self.verifies(signed.as_bytes(), &proof)
    }

    fn derive(&self, purpose: &str) -> String {
        let text = Zeroizing::new(format!("{purpose}{}", self.secret.as_str()));
        HEXLOWER.encode(&Sha256::digest(text.as_bytes()).0)
    }

    /// Returns an HMAC of the message, which proves that the sender knows the secret.
    pub fn sign(&self, message: &[u8]) -> [u8; 32] {
        self.hmac(message).finalize().into_bytes().0
    }

    /// Returns whether the HMAC of a message is valid. Takes constant time.
    pub fn verifies(&self, message: &[u8], proof: &[u8]) -> bool {
        self.hmac(message).verify_slice(proof).is_ok()
    }

    #[expect(clippy::expect_used, reason = "the signature allows for MACs that are not HMAC")]
    fn hmac(&self, message: &[u8]) -> Hmac<Sha256> {
        let hmac = Hmac::<Sha256>::new_from_slice(self.secret.as_bytes());
        hmac.expect("HMAC takes keys of any length (RFC 2104)").chain_update(message)
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterKey")
            .field("kind", &self.kind)
            .field("name", &self.name)
            .field("day", &self.day)
            .finish_non_exhaustive()
    }
}

/// Writes the whole key, with its secret.
impl fmt::Display for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = match self.kind {
            KeyKind::Cluster => CLUSTER_PREFIX,
            KeyKind::Edge => EDGE_PREFIX,
        };
        let day = self.day.to_string().replace('-', "");
        write!(f, "{prefix}.{}.{day}.{}", self.name, self.secret.as_str())
    }
}

impl FromStr for ClusterKey {
    type Err = ClusterKeyError;

    fn from_str(text: &str) -> Result<Self, ClusterKeyError> {
        let parts: Vec<&str> = text.trim().split('.').collect();
        let [prefix, name, day, secret] = parts[..] else { return Err(ClusterKeyError) };
        let name = name.parse().map_err(|_| ClusterKeyError)?;
        let day = parse_day(day).ok_or(ClusterKeyError)?;
        match prefix {
            CLUSTER_PREFIX => Self::new(name, day, secret.to_owned()),
            EDGE_PREFIX if HEXLOWER.decode(secret.as_bytes()).is_ok_and(|hash| hash.len() == 32) => {
                Ok(Self { kind: KeyKind::Edge, name, day, secret: Zeroizing::new(secret.to_owned()) })
            }
            _ => Err(ClusterKeyError),
        }
    }
}

/// Parses a day without hyphens, such as `20261231`.
fn parse_day(text: &str) -> Option<Day> {
    if text.len() != 8 || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    format!("{}-{}-{}", &text[..4], &text[4..6], &text[6..]).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQ";

    fn key() -> ClusterKey {
        let (name, day) = ("images".parse().unwrap(), "2026-12-31".parse().unwrap());
        ClusterKey::new(name, day, SECRET.to_owned()).unwrap()
    }

    #[test]
    fn a_key_is_read_as_it_is_written_and_debug_hides_its_secret() {
        let key = key();
        assert_eq!(key.to_string(), format!("shoal-cluster1.images.20261231.{SECRET}"));
        for key in [key.clone(), key.edge_key()] {
            assert_eq!(format!("{key}\n").parse(), Ok(key.clone()));
            assert!(!format!("{key:?}").contains(key.secret.as_str()));
        }
        for wrong in ["", "shoal1.AAAA", &SECRET[1..], "shoal-cluster1.images.20261331.abc"] {
            assert_eq!(wrong.parse::<ClusterKey>(), Err(ClusterKeyError), "{wrong}");
        }
    }

    #[test]
    fn weaker_keys_are_hashes_that_a_script_can_compute() {
        // printf 'shoal edge 1%s' "$secret" | sha256sum
        let hash = |text: String| HEXLOWER.encode(&Sha256::digest(text.as_bytes()).0);
        let edge = key().edge_key();
        assert_eq!(edge.secret.as_str(), hash(format!("shoal edge 1{SECRET}")));
        assert_eq!(edge.edge_key(), edge);
        assert_eq!(edge.metrics_key(), None);
        let metrics = hash(format!("shoal metrics 1{SECRET}"));
        assert_eq!(key().metrics_key(), Some(metrics.clone()));
        assert!(key().is_metrics_key(&metrics) && !edge.is_metrics_key(&metrics));
        assert!(!key().is_metrics_key("") && !key().is_metrics_key(SECRET));
    }

    #[test]
    fn an_operators_token_is_valid_for_a_minute() {
        let token = key().operator_token(1_000_000);
        // A minute of difference between the clocks is tolerated.
        for (now_s, is_valid) in [(999_939, false), (999_940, true), (1_000_120, true), (1_000_121, false)] {
            assert_eq!(key().is_operator_token(&token, now_s), is_valid, "{now_s}");
        }
        assert!(token.starts_with("shoal-operator1.1000060."));
        assert!(!key().is_operator_token(&token.replace("60.", "61."), 1_000_000));
        assert!(!key().edge_key().is_operator_token(&token, 1_000_000));
        let of_edge = key().edge_key().operator_token(1_000_000);
        assert!(!key().is_operator_token(&of_edge, 1_000_000));
        assert!(!key().edge_key().is_operator_token(&of_edge, 1_000_000));
        for wrong in ["", ".", OPERATOR_PREFIX, "shoal-operator1.1000060", "shoal-operator1.1000060."] {
            assert!(!key().is_operator_token(wrong, 1_000_000), "{wrong}");
        }
    }

    #[test]
    fn only_the_same_key_verifies_a_proof() {
        let proof = key().sign(b"text");
        assert!(key().verifies(b"text", &proof));
        assert!(!key().verifies(b"texts", &proof));
        assert!(!key().edge_key().verifies(b"text", &proof));
        assert!(!key().verifies(b"text", &proof[1..]));
    }
}
