//! JSON documents of integrations: webhooks, exports to other registries and third-party scanners. All times are
//! milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::event::EventInfo;
use crate::grant::GrantPattern;

/// Request to create or replace an integration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateIntegration<T> {
    pub registry: Option<String>,
    pub name: String,
    /// [`Webhook`](crate::integration::Webhook), [`Export`](crate::integration::Export) or
    /// [`Scanner`](crate::integration::Scanner).
    pub settings: T,
    /// Webhooks only: team whose leads manage it, such as `payments/*`. Absent: the one that it has, else a
    /// lead's own team, else none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<GrantPattern>,
}

/// Response to [`CreateIntegration`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationCreated {
    /// Name of the job that runs the integration.
    pub job: String,
    /// New webhooks only: key that signs the requests, as `whsec_` and base64 (Standard Webhooks). Shown only in this
    /// response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Team whose leads manage the webhook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<GrantPattern>,
}

/// All integrations of one kind in a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationList<T> {
    /// Sorted by name.
    #[serde(rename = "followers")]
    pub integrations: Vec<Integration<T>>,
}

/// Integration and its progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Integration<T> {
    pub name: String,
    pub settings: T,
    /// Name of the job that runs the integration.
    pub job: String,
    /// Time of the oldest event that is not processed yet.
    pub waits_since_ms: Option<u64>,
    /// Error of the last attempt, if it failed.
    pub failure: Option<String>,
    /// Number of events that were deleted before the integration could process them.
    pub missed: u64,
    /// Number of events that the other server has refused for good.
    #[serde(default)]
    pub refused: u64,
    /// Team whose leads manage the webhook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<GrantPattern>,
}

/// Name of an integration, for requests that test or delete it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IntegrationRef {
    pub registry: Option<String>,
    pub name: String,
    /// Webhooks only: its team, if several have a webhook of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<GrantPattern>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IntegrationTest {
    /// Error; absent: the test succeeded.
    pub failure: Option<String>,
}

/// Events whose processing was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetters {
    /// The oldest first.
    pub letters: Vec<DeadLetter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetter {
    pub event: EventInfo,
    /// Response of the receiver, or another error.
    pub reason: String,
    /// Time of the last attempt.
    pub at_ms: u64,
    /// Earliest time of the next automatic attempt. Absent: only a run that a person starts tries again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_ms: Option<u64>,
}
