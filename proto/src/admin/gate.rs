//! JSON documents of gates, which decide whether images may be pulled.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::Regions;
use crate::day::Day;
use crate::finding::Severity;
use crate::gate::{ExceptionTarget, Gate, GateMode, TrustedKey};
use crate::json_object::refuse_arrays;

/// Request to create or replace a gate. Its exceptions stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewGate {
    pub registry: Option<String>,
    /// Repositories that the gate covers, such as `prod/*`.
    pub pattern: String,
    /// Mode and conditions of the gate. Exceptions in it are ignored.
    pub gate: Gate,
}

/// Request to change how a gate counts findings without a severity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UnratedRequest {
    pub registry: Option<String>,
    pub pattern: String,
    /// See [`crate::gate::ScanCondition::unrated`].
    pub unrated: Severity,
}

/// Request to add or remove an exception of a gate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateExceptionRequest {
    pub registry: Option<String>,
    pub pattern: String,
    /// Vulnerability, package or image that the gate ignores.
    #[serde(rename = "of")]
    pub target: ExceptionTarget,
    /// Absent: remove the exception.
    pub terms: Option<ExceptionTerms>,
}

/// Reason and duration of an exception.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
pub struct ExceptionTerms {
    pub reason: String,
    /// Person or team that is responsible for the exception.
    pub owner: String,
    /// Last day on which the exception applies.
    pub until: Day,
}

refuse_arrays!(ExceptionTerms);

/// All gates of a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Gates {
    /// Sorted by pattern.
    pub gates: Vec<GateInfo>,
    /// Why the gate that was just set does not work yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GateInfo {
    /// Repositories that the gate covers, such as `prod/*`.
    pub pattern: String,
    /// `scan.unrated` is left out if it is `HIGH`.
    pub gate: Gate,
    /// Severity with which findings without one count. `UNDEFINED`: they pass. Absent: the gate does not look at
    /// severities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrated: Option<Severity>,
    /// `gate.all_regions` is left out, like `scan.unrated`.
    #[serde(flatten)]
    pub regions: Regions,
    /// Time of the last change, milliseconds since 1970.
    pub changed_ms: u64,
}

/// Public keys for the signatures that the cluster makes in a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SigningKeys {
    /// The name of each key is the ARN of its signing profile.
    pub keys: Vec<TrustedKey>,
}

/// Decision of a gate on one image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GateCheck {
    pub digest: String,
    /// Pattern of the gate that applies; absent: no gate covers the repository.
    pub gate: Option<String>,
    pub mode: Option<GateMode>,
    pub is_allowed: bool,
    /// Only some platforms of this index lack a complete scan. Clients can pull the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_passing_platform: bool,
    /// Conditions that the image does not meet; at most 100.
    pub reasons: Vec<String>,
    /// Names of the gate's trusted keys and identities that signed the image.
    pub signers: Vec<String>,
}
