//! Gates: rules that decide which images of a registry may be pulled. Each gate applies to the repositories that match
//! its pattern.
//!
//! This module defines the conditions of a gate and their limits. It does not check images.

use std::collections::BTreeSet;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::day::Day;
use crate::digest::Digest;
use crate::finding::Severity;
use crate::json_object::refuse_arrays;
use crate::name::RepositoryName;
use crate::settings::matches_wildcards;
use crate::text::{consists_of, text_type};

/// Maximum number of gates in a registry.
pub const MAX_GATES: usize = 100;
/// Maximum number of trusted keys in a gate.
pub const MAX_KEYS: usize = 32;
/// Maximum number of exceptions in a gate.
pub const MAX_EXCEPTIONS: usize = 500;
/// Maximum length of a name, reason or owner, bytes.
pub const MAX_TEXT: usize = 256;
/// Maximum length of a key in PEM, bytes. An RSA key with 8192 bits has 1,500.
pub const MAX_PEM: usize = 4096;
/// Maximum length of a pattern, bytes.
const MAX_PATTERN: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GateError {
    #[error(
        "a pattern has 1 to {MAX_PATTERN} characters of repository names; * matches any run of characters"
    )]
    Pattern,
    #[error("the gate is not valid, or was written by a newer release")]
    Malformed,
    /// The gate has no condition, so it would accept every image.
    #[error("a gate needs a condition: findings, the age of advisories, or signatures")]
    NoCondition,
    /// The number of required signatures is 0 or larger than the number of keys, there are too many keys, or two have
    /// the same name.
    #[error(
        "a gate has 1 to {MAX_KEYS} keys with different names, and needs signatures of at least one and at most all"
    )]
    Keys,
    #[error("a gate has at most {MAX_EXCEPTIONS} exceptions")]
    Exceptions,
    /// A name, reason or owner is empty or too long.
    #[error("names, reasons and owners have 1 to {MAX_TEXT} bytes and no control characters")]
    Text,
}

text_type! {
    /// Pattern of repository names. `*` matches any run of characters; the pattern must match the whole name.
    GatePattern if is_pattern, else GateError::Pattern
}

fn is_pattern(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-/*".contains(&byte);
    consists_of(text, MAX_PATTERN, is_allowed)
}

impl GatePattern {
    pub fn matches(&self, name: &RepositoryName) -> bool {
        matches_wildcards(&self.0, name.as_str())
    }

    /// Returns the rank of the pattern. Of several patterns that match a repository, the one with the highest rank
    /// applies: the one with the most characters besides `*`.
    pub fn specificity(&self) -> impl Ord + use<> {
        (self.0.bytes().filter(|byte| *byte != b'*').count(), self.0.clone())
    }
}

/// Effect of a gate on images that do not meet its conditions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum GateMode {
    /// Images can be pulled; the gate is not evaluated.
    Off,
    /// Images can be pulled, with a warning that names the reasons.
    Warn,
    /// Images cannot be pulled.
    #[default]
    Enforce,
}

/// Effect of a gate on images without a scan, and on those of which a part could not be compared with advisories. With
/// [`FailMode::Open`], the gate still refuses images for findings in the parts that were compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum FailMode {
    /// Such images do not meet the condition.
    #[default]
    Closed,
    /// Such images meet the condition.
    Open,
}

/// Conditions for pulling an image. All of them must be met.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct Gate {
    #[serde(default)]
    pub mode: GateMode,
    /// Applies if the image has no usable scan.
    #[serde(default)]
    pub fail: FailMode,
    pub scan: Option<ScanCondition>,
    pub signatures: Option<SignatureCondition>,
    /// Findings and images that the gate ignores.
    #[serde(default)]
    pub exceptions: Vec<Exception>,
}

/// Condition on an image's scan. If no field is set, the image only has to be scanned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct ScanCondition {
    /// Maximum age of the newest advisory.
    pub max_age_days: Option<u32>,
    /// Lowest severity that is refused.
    pub severity: Option<Severity>,
    /// Refuse only findings that a newer version of the package fixes.
    #[serde(default)]
    pub only_fixed: bool,
    /// Refuse only vulnerabilities that are known to be exploited.
    #[serde(default)]
    pub only_exploited: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct SignatureCondition {
    /// Number of keys that must have signed the image.
    pub needed: u32,
    /// Keys whose signatures are accepted.
    pub keys: Vec<TrustedKey>,
}

/// Public key whose signatures a gate accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct TrustedKey {
    pub name: String,
    /// The key in PEM, beginning with `-----BEGIN PUBLIC KEY-----`.
    pub pem: String,
    /// First day on which signatures of the key are accepted.
    pub from: Option<Day>,
    /// Last day on which signatures of the key are accepted.
    pub until: Option<Day>,
}

impl TrustedKey {
    /// Returns whether signatures of the key are accepted on that day.
    pub fn is_valid_on(&self, day: Day) -> bool {
        self.from.is_none_or(|from| from <= day) && self.until.is_none_or(|until| day <= until)
    }
}

/// Finding or image that a gate ignores for a limited time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct Exception {
    #[serde(rename = "of")]
    pub target: ExceptionTarget,
    pub reason: String,
    /// Person or team that is responsible for the exception.
    pub owner: String,
    /// Last day on which the exception applies.
    pub until: Day,
}

refuse_arrays!(Gate, ScanCondition, SignatureCondition, TrustedKey, Exception);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Display, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ExceptionTarget {
    /// Any id of a vulnerability, such as a CVE or GHSA id.
    #[display("vulnerability {_0}")]
    Vulnerability(String),
    /// Name of a package. All its findings are ignored.
    #[display("package {_0}")]
    Package(String),
    /// Digest of an image, or of an index with all its images.
    #[display("image {_0}")]
    Digest(Digest),
}

impl Gate {
    /// Parses and checks a gate in the stored JSON form.
    pub fn read(text: &str) -> Result<Self, GateError> {
        let gate: Self = serde_json::from_str(text).map_err(|_| GateError::Malformed)?;
        gate.check().map(|()| gate)
    }

    /// Checks the limits, and that the gate has a condition.
    pub fn check(&self) -> Result<(), GateError> {
        let is_text =
            |text: &str| (1..=MAX_TEXT).contains(&text.len()) && !text.chars().any(char::is_control);
        if self.scan.is_none() && self.signatures.is_none() && self.mode != GateMode::Off {
            return Err(GateError::NoCondition);
        }
        if let Some(SignatureCondition { needed, keys }) = &self.signatures {
            let names: BTreeSet<&str> = keys.iter().map(|key| key.name.as_str()).collect();
            let fits = keys.len() <= MAX_KEYS
                && (1..=keys.len()).contains(&(*needed as usize))
                && keys.iter().all(|key| key.pem.len() <= MAX_PEM)
                && names.len() == keys.len();
            if !fits {
                return Err(GateError::Keys);
            }
            if !keys.iter().all(|key| is_text(&key.name)) {
                return Err(GateError::Text);
            }
        }
        if self.exceptions.len() > MAX_EXCEPTIONS {
            return Err(GateError::Exceptions);
        }
        let has_texts = |exception: &Exception| {
            let has_target = match &exception.target {
                ExceptionTarget::Vulnerability(name) | ExceptionTarget::Package(name) => is_text(name),
                ExceptionTarget::Digest(_) => true,
            };
            has_target && is_text(&exception.reason) && is_text(&exception.owner)
        };
        if self.exceptions.iter().all(has_texts) { Ok(()) } else { Err(GateError::Text) }
    }
}

#[cfg(test)]
#[path = "gate_test.rs"]
mod tests;
