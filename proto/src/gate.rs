//! Gates: rules that decide which images of a registry may be pulled. Each gate applies to the repositories that match
//! its pattern.
//!
//! This module defines the conditions of a gate and their limits. It does not check images.

pub mod words;

use std::collections::BTreeSet;
use std::str::FromStr;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::advisory_source::Feed;
use crate::day::Day;
use crate::digest::Digest;
use crate::finding::Severity;
use crate::json_object::refuse_arrays;
use crate::settings::matches_wildcards;
use crate::text::{consists_of, text_type};

/// Maximum number of gates in a registry.
pub const MAX_GATES: usize = 100;
/// Maximum number of trusted keys and identities in a gate.
pub const MAX_KEYS: usize = 32;
/// Maximum number of exceptions in a gate.
pub const MAX_EXCEPTIONS: usize = 500;
/// Maximum number of reasons that a decision lists.
pub const MAX_REASONS: usize = 100;
/// Maximum length of a name, reason or owner, bytes.
pub const MAX_TEXT: usize = 256;
/// Maximum length of a key in PEM, bytes. An RSA key with 8192 bits has 1,500.
pub const MAX_PEM: usize = 4096;
/// Maximum length of a trust root, bytes. That of Sigstore's public instance has 7,000.
pub const MAX_TRUST_ROOT: usize = 64 << 10;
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
        "a gate has 1 to {MAX_KEYS} keys and identities with different names, and needs signatures of at least one and at most all"
    )]
    Keys,
    #[error(
        "an identity needs the URL of an issuer without *, and a subject that names somebody, such as \
         https://github.com/acme/*; it is no regular expression"
    )]
    Identity,
    #[error("a trust root has at most {MAX_TRUST_ROOT} bytes, and is only for gates with an identity")]
    TrustRoot,
    #[error("a probability is a number from 0 to 1, such as 0.1")]
    Probability,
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
    /// Whether the gate applies in all regions of the account. Such a gate is stored in the default region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_regions: bool,
    /// Only written. Without it, a node of level 26 asks for no signature of images that contain only JSON.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    pub uses_roles: bool,
}

/// Condition on an image's scan. If no field is set, the image only has to be scanned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct ScanCondition {
    /// Maximum age of the newest advisory, in each ecosystem of which the image has packages.
    pub max_age_days: Option<u32>,
    /// Lowest severity that is refused.
    pub severity: Option<Severity>,
    /// Refuse only findings that a newer version of the package fixes.
    #[serde(default)]
    pub only_fixed: bool,
    /// Refuse only vulnerabilities that are known to be exploited.
    #[serde(default)]
    pub only_exploited: bool,
    /// Refuse only vulnerabilities with at least this EPSS score. With `only_exploited`, one of the two is enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_epss: Option<Probability>,
    /// Severity with which findings without one count. With `UNDEFINED`, they pass, and so do findings without an EPSS
    /// score. Absent: `HIGH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrated: Option<Severity>,
}

impl ScanCondition {
    /// Unknown is not clean.
    pub const DEFAULT_UNRATED: Severity = Severity::High;

    /// Fills in `unrated` if the condition is about findings, so that conditions of the same meaning are equal.
    #[must_use]
    pub fn with_defaults(self) -> Self {
        Self { unrated: self.unrated.or(self.severity.and(Some(Self::DEFAULT_UNRATED))), ..self }
    }

    /// Names the data that the condition needs besides advisories, if `has` denies its feed.
    pub fn missing_data(&self, has: impl Fn(Feed) -> bool) -> Option<&'static str> {
        let needs = [
            (self.only_exploited, Feed::Kev, "CISA's list of exploited vulnerabilities (KEV)"),
            (self.min_epss.is_some(), Feed::Epss, "the scores of EPSS"),
        ];
        let missing = needs.into_iter().find(|(is_needed, feed, _)| *is_needed && !has(*feed));
        missing.filter(|_| self.severity.is_some()).map(|(_, _, name)| name)
    }
}

/// Number from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, Display, JsonSchema)]
#[serde(try_from = "f64")]
pub struct Probability(#[schemars(range(min = 0.0, max = 1.0))] f64);

/// A probability is never NaN.
impl Eq for Probability {}

impl Probability {
    pub fn get(self) -> f64 {
        self.0
    }
}

impl TryFrom<f64> for Probability {
    type Error = GateError;

    fn try_from(number: f64) -> Result<Self, GateError> {
        if (0.0..=1.0).contains(&number) { Ok(Self(number)) } else { Err(GateError::Probability) }
    }
}

impl FromStr for Probability {
    type Err = GateError;

    fn from_str(text: &str) -> Result<Self, GateError> {
        text.parse::<f64>().map_err(|_| GateError::Probability)?.try_into()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct SignatureCondition {
    /// Number of keys and identities that must have signed the image.
    pub needed: u32,
    /// Keys whose signatures are accepted.
    #[serde(default)]
    pub keys: Vec<TrustedKey>,
    /// Signers whose keyless signatures are accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<TrustedIdentity>,
    /// Content of a `trusted_root.json` for keyless signatures. Absent: that of Sigstore's public instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_root: Option<String>,
}

impl SignatureCondition {
    /// Returns the names of the keys and identities.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.keys.iter().map(|key| key.name.clone()).chain(self.identities.iter().map(ToString::to_string))
    }

    fn check(&self) -> Result<(), GateError> {
        let Self { needed, keys, identities, trusted_root } = self;
        let count = keys.len() + identities.len();
        let fits = count <= MAX_KEYS
            && (1..=count).contains(&(*needed as usize))
            && keys.iter().all(|key| key.pem.len() <= MAX_PEM)
            && self.names().collect::<BTreeSet<_>>().len() == count;
        if !fits {
            return Err(GateError::Keys);
        }
        if !keys.iter().all(|key| is_text(&key.name)) {
            return Err(GateError::Text);
        }
        if !identities.iter().all(TrustedIdentity::is_valid) {
            return Err(GateError::Identity);
        }
        let is_unusable = |root: &String| root.len() > MAX_TRUST_ROOT || identities.is_empty();
        if trusted_root.as_ref().is_some_and(is_unusable) { Err(GateError::TrustRoot) } else { Ok(()) }
    }
}

/// Signers of keyless signatures, as the certificates of Sigstore name them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Display, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
#[display("{subject} of {issuer}")]
pub struct TrustedIdentity {
    /// OIDC issuer, such as `https://token.actions.githubusercontent.com`.
    pub issuer: String,
    /// Pattern of the whole subject, such as `https://github.com/acme/*`. `*` matches any run of characters.
    pub subject: String,
}

impl TrustedIdentity {
    pub fn matches(&self, issuer: &str, subject: &str) -> bool {
        self.issuer == issuer && matches_wildcards(&self.subject, subject)
    }

    /// Everybody can get a certificate from a public issuer, so a pattern for all subjects would accept any image.
    fn is_valid(&self) -> bool {
        let Self { issuer, subject } = self;
        let is_url = issuer.starts_with("https://") || issuer.starts_with("http://");
        let names_somebody = subject.bytes().any(|byte| byte.is_ascii_alphanumeric());
        // cosign takes a regular expression.
        let is_expression = subject.starts_with('^') || subject.ends_with('$');
        is_text(issuer)
            && is_text(subject)
            && !is_expression
            && is_url
            && !issuer.contains('*')
            && names_somebody
    }
}

fn is_text(text: &str) -> bool {
    (1..=MAX_TEXT).contains(&text.len()) && !text.chars().any(char::is_control)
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

refuse_arrays!(Gate, ScanCondition, SignatureCondition, TrustedKey, TrustedIdentity, Exception);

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
        if self.scan.is_none() && self.signatures.is_none() && self.mode != GateMode::Off {
            return Err(GateError::NoCondition);
        }
        self.signatures.iter().try_for_each(SignatureCondition::check)?;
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
