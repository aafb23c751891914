//! JSON documents of accounts and principals. The calls follow Amazon's IAM API where it has them, without the parts
//! that Shoal does not need. Names of principals include their path.

mod entity;
mod grant;
mod response;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::grant::GrantPattern;
use crate::oidc::ProviderName;

pub use response::{
    AccessKey, AccessKeyInfo, AccessKeys, AccountInfo, Accounts, Done, Entities, Entity, EntityInfo,
    NewAccount, NewRootPassword, PersonInfo, PolicyText, ReplacedRobotToken, RobotToken, RobotTokenInfo,
    RobotTokens, SimulationResult,
};

pub use entity::{IamEntityKind, IamEntityRef};
pub use grant::{
    AllowedPrincipal, AllowedPrincipals, GrantInfo, GrantRequest, GrantTarget, Grants, RegistryGrant,
    RobotGrant, WhoCanRequest, WorkloadGrant, WorkloadRole,
};

/// Request body of `POST /api/v1/iam`. If an optional `user` is absent, the call applies to the caller, which is the
/// account's root or a user.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "call", deny_unknown_fields)]
pub enum IamCall {
    /// Creates a user. Response: [`Done`].
    CreateUser {
        name: String,
        /// Absent: the user cannot log in with a password.
        password: Option<String>,
    },
    /// Creates a group. Response: [`Done`].
    CreateGroup { name: String },
    /// Creates a role. Response: [`Done`].
    CreateRole {
        name: String,
        /// Policy document that says who may assume the role.
        trust_policy: String,
        /// Maximum duration of a session, 900 to 43,200 seconds.
        max_session_seconds: u32,
    },
    /// Changes a role and ends its sessions. Absent fields keep their value. Response: [`Done`].
    UpdateRole {
        name: String,
        trust_policy: Option<String>,
        /// Maximum duration of a session.
        max_session_seconds: Option<u32>,
    },
    /// Changes or removes the password of a user, and revokes the user's tokens. Response: [`Done`].
    UpdateLoginProfile {
        user: Option<String>,
        /// Absent: remove the password. Refused for root, which must have one.
        password: Option<String>,
    },
    /// Revokes all bearer and authorization tokens of a user. Response: [`Done`].
    RevokeSessions { user: Option<String> },
    /// Disables a user, or enables it again. A disabled user keeps everything, but none of its passwords, keys and
    /// tokens work. Response: [`Done`].
    SetUserDisabled { user: String, is_disabled: bool },
    /// Connects a user with a person at a provider, who signs in as this user from then on. Response: [`Done`].
    LinkUser {
        user: String,
        provider: ProviderName,
        /// The person's claim `sub`.
        subject: String,
    },
    /// Makes a linked user a local one, whose password does not expire. Ends its sessions. Response: [`Done`].
    UnlinkUser { user: String },
    /// Gives a user, group or role all permissions in its account, or takes them back. Response: [`Done`].
    SetAdministrator { entity: IamEntityRef, is_administrator: bool },
    /// Adds a user to a group, whose policies then apply to the user. Response: [`Done`].
    AddUserToGroup { user: String, group: String },
    /// Removes a user from a group. Response: [`Done`].
    RemoveUserFromGroup { user: String, group: String },
    /// Describes a user, group or role. Response: [`Entity`].
    Get(IamEntityRef),
    /// Lists users, groups or roles, one page at a time. Response: [`Entities`].
    List {
        kind: IamEntityKind,
        /// Cursor: the last name of the previous page, without its path.
        after: Option<String>,
    },
    /// Deletes a user, group or role. Response: [`Done`].
    Delete {
        kind: IamEntityKind,
        name: String,
        /// Also delete its policies, access keys and memberships. Otherwise the request fails if it has any.
        #[serde(default)]
        force: bool,
    },
    /// Attaches a policy, or replaces the one with the same name. Response: [`PolicyText`] with warnings.
    PutPolicy {
        entity: IamEntityRef,
        policy: String,
        /// Policy document as JSON text.
        document: String,
    },
    /// Reads a policy. Response: [`PolicyText`].
    GetPolicy { entity: IamEntityRef, policy: String },
    /// Deletes a policy. Response: [`Done`].
    DeletePolicy { entity: IamEntityRef, policy: String },
    /// Creates an access key. A user has at most two. Response: [`AccessKey`].
    CreateAccessKey { user: Option<String> },
    /// Lists access keys. Response: [`AccessKeys`].
    ListAccessKeys { user: Option<String> },
    /// Enables or disables an access key. Response: [`Done`].
    UpdateAccessKey { user: Option<String>, id: String, is_active: bool },
    /// Deletes an access key. Response: [`Done`].
    DeleteAccessKey { user: Option<String>, id: String },
    /// Creates a robot token. Response: [`RobotToken`].
    CreateRobotToken {
        /// User whose permissions the token has.
        user: Option<String>,
        /// Team that owns the token instead, such as `payments/*`. If both are absent, a lead's token belongs to her team
        /// that has all repositories of `grants`, and any other token to the caller.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        team: Option<GrantPattern>,
        /// Display name.
        name: String,
        /// Policy document that restricts the token further.
        policy: Option<String>,
        /// Rights to which the token is limited; excludes `policy`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        grants: Vec<RobotGrant>,
        /// Absent: the token does not expire.
        ttl_seconds: Option<u64>,
    },
    /// Creates a robot token with the name, owner and rights of another one, and ends that. Response:
    /// [`ReplacedRobotToken`].
    ReplaceRobotToken {
        user: Option<String>,
        /// Team that owns the token, if several have one of this name.
        team: Option<GrantPattern>,
        /// As for [`Self::RevokeRobotToken`].
        id: String,
        /// Unless empty, the call fails if the token has other rights than these.
        #[serde(default)]
        grants: Vec<RobotGrant>,
        /// Time for which the old token still works. Absent: it ends now.
        overlap_seconds: Option<u64>,
        /// Absent: the new token lasts as long as the old one was made to.
        ttl_seconds: Option<u64>,
    },
    /// Lists the robot tokens of a user, and those that it made for teams. A lead also gets her teams'.
    /// Response: [`RobotTokens`].
    ListRobotTokens { user: Option<String> },
    /// Lists the robot tokens that the caller may manage: all of the account, or else the caller's own and those that
    /// are limited to repositories which the caller administers. Response: [`RobotTokens`].
    ListManagedRobotTokens {},
    /// Revokes a robot token permanently. `id` may also be a name that only one token of the user has. Response: [`Done`].
    RevokeRobotToken { user: Option<String>, id: String },
    /// Gives a robot token to a team. It keeps its login and its own expiry. Response: [`RobotTokenInfo`].
    TransferRobotToken {
        user: Option<String>,
        /// As for [`Self::RevokeRobotToken`].
        id: String,
        /// Absent: the smallest team that has all its repositories.
        team: Option<GrantPattern>,
        /// Its new rights. Empty: it keeps those that it has.
        #[serde(default)]
        grants: Vec<RobotGrant>,
    },
    /// Grants a right on repositories, as a statement in an ordinary policy. Response: [`Done`].
    Grant(GrantRequest),
    /// Revokes a right that [`Self::Grant`] gave. Response: [`Done`].
    RevokeGrant(GrantRequest),
    /// Grants a right to a CI job or a pod, and creates its role and provider if needed. Response: [`WorkloadRole`].
    GrantWorkload(WorkloadGrant),
    /// Revokes a right that [`Self::GrantWorkload`] gave, and deletes the role with its last one. Response: [`Done`].
    RevokeWorkloadGrant(WorkloadGrant),
    /// Lists the grants of users, groups and roles: all, or those on repositories that the caller administers.
    /// Response: [`Grants`].
    ListGrants {},
    /// Lists the principals that have a right on a repository. Response: [`AllowedPrincipals`].
    WhoCan(WhoCanRequest),
    /// Evaluates the current policies for a hypothetical request. Response: [`SimulationResult`].
    Simulate {
        /// ARN of a user or root, or the 12 digits of an account for its root. `*`: an anonymous caller.
        principal: String,
        /// Such as `ecr:PutImage`.
        action: String,
        /// ARN of a repository, user, group or role; `*`: the account.
        resource: String,
        /// Additional condition keys and values. Those that follow from `principal` and `resource` are set already.
        #[serde(default)]
        context: Vec<(String, String)>,
    },
}

impl IamCall {
    /// Names the object of the call for logs: a policy, an access key, a robot token, a group member or
    /// the repositories of a grant.
    pub fn detail(&self) -> Option<&str> {
        match self {
            Self::AddUserToGroup { user, .. } | Self::RemoveUserFromGroup { user, .. } => Some(user),
            Self::PutPolicy { policy, .. }
            | Self::GetPolicy { policy, .. }
            | Self::DeletePolicy { policy, .. } => Some(policy),
            Self::UpdateAccessKey { id, .. }
            | Self::DeleteAccessKey { id, .. }
            | Self::RevokeRobotToken { id, .. }
            | Self::ReplaceRobotToken { id, .. }
            | Self::TransferRobotToken { id, .. } => Some(id),
            Self::CreateRobotToken { name, .. } => Some(name),
            Self::Grant(request) | Self::RevokeGrant(request) => Some(request.repositories.as_str()),
            Self::GrantWorkload(grant) | Self::RevokeWorkloadGrant(grant) => {
                Some(grant.repositories.as_str())
            }
            Self::LinkUser { subject, .. } => Some(subject),
            Self::SetUserDisabled { is_disabled, .. } => {
                Some(if *is_disabled { "disable" } else { "enable" })
            }
            Self::SetAdministrator { .. } => Some("administrator"),
            _ => None,
        }
    }
}
