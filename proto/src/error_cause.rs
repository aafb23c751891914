//! Causes of errors of the OCI API that its codes do not tell apart, and that commands act on.

use serde::{Deserialize, Serialize};

/// The member `cause` of an error, beside `code` and `message`. It is not in `detail`, which some clients print.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCause {
    Gate,
    Recall,
    UserDisabled,
    /// A mirror has no cache of the wanted registry.
    NoCache,
}

impl ErrorCause {
    /// Returns the cause of the first error in a response body, if it is a known one.
    pub fn of_response(body: &[u8]) -> Option<Self> {
        let body: serde_json::Value = serde_json::from_slice(body).ok()?;
        Self::deserialize(&body["errors"][0]["cause"]).ok()
    }
}
