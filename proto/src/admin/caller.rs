//! JSON document that tells callers who they are.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CallerInfo {
    /// Name without the account, such as `user/alice`.
    pub name: String,
    /// Name in events and in the audit log.
    pub arn: String,
    pub account: Option<String>,
    /// End of the token with which the caller has logged in.
    pub expires_ms: Option<u64>,
}
