//! Names of users, groups and roles in calls and responses.

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json_object::refuse_arrays;

/// Kind of principal, or of another owner of policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Display, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum IamEntityKind {
    /// Person or machine with its own credentials.
    #[display("user")]
    User,
    /// Set of users. Its policies apply to all of them.
    #[display("group")]
    Group,
    /// Principal that others can assume for a limited time.
    #[display("role")]
    Role,
}

/// User, group or role in the account of the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Display, JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
#[schemars(!remote)]
#[display("{kind}/{name}")]
pub struct IamEntityRef {
    pub kind: IamEntityKind,
    pub name: String,
}

refuse_arrays!(IamEntityRef);
