//! Responses to the IAM calls, and JSON documents of accounts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::entity::IamEntityKind;
use crate::grant::{Grant, GrantPattern};

/// Response without content: the call succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Done {}

/// A user, group or role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Entity {
    pub kind: IamEntityKind,
    pub name: String,
    pub arn: String,
    pub created_ms: u64,
    /// Names of its policies.
    pub policies: Vec<String>,
    /// Rights granted by [`IamCall::Grant`](super::IamCall::Grant).
    #[serde(default)]
    pub grants: Vec<Grant>,
    /// Groups of a user, or at most 1000 users of a group.
    pub members: Vec<String>,
    /// Whether the group has more users than `members` lists.
    #[serde(default)]
    pub more: bool,
    /// Users only: whether the user can log in with a password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_password: Option<bool>,
    /// Linked users with a password only: when it stops working, unless they sign in through their provider before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_ends_ms: Option<u64>,
    /// Roles only: policy document that says who may assume the role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust_policy: Option<String>,
    /// Roles only: maximum duration of a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_session_seconds: Option<u32>,
    #[serde(default)]
    pub is_administrator: bool,
    #[serde(default)]
    pub is_disabled: bool,
    /// Users only: the person who signs in as this user through a provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<PersonInfo>,
}

/// Person at a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonInfo {
    pub provider: String,
    /// The claim `sub`.
    pub subject: String,
    /// Time of the last sign-in. The user's robot tokens and access keys stop 90 days after it.
    pub signed_in_ms: u64,
}

/// User, group or role in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntityInfo {
    pub name: String,
    pub arn: String,
    pub created_ms: u64,
    /// Whether it was made an administrator itself. A user can also be one through a group.
    #[serde(default)]
    pub is_administrator: bool,
    #[serde(default)]
    pub is_disabled: bool,
    /// Users only: their groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<PersonInfo>,
}

/// Page of users, groups or roles, sorted by name without the path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Entities {
    /// At most 1000.
    pub entities: Vec<EntityInfo>,
    /// Whether more follow on the next page.
    pub more: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyText {
    /// Policy document, as it was sent.
    pub document: String,
    /// Statements that have no effect, or that allow more than the author may expect.
    pub warnings: Vec<String>,
}

/// New access key. The secret is shown only in this response.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct AccessKey {
    /// Access key id; not secret.
    pub id: String,
    /// Secret access key, which signs requests.
    pub secret: String,
}

/// Access key without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessKeyInfo {
    pub id: String,
    /// Whether requests signed with the key are accepted.
    pub is_active: bool,
    pub created_ms: u64,
}

/// All access keys of a user, sorted by id; at most two.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessKeys {
    pub keys: Vec<AccessKeyInfo>,
}

/// New robot token. The password is shown only in this response.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct RobotToken {
    /// Id of the token; not secret.
    pub id: String,
    /// Value for `docker login --username`.
    pub user: String,
    /// Value for `docker login --password-stdin`.
    pub password: String,
    /// Absent: the token does not expire.
    pub expires_ms: Option<u64>,
    /// Team that owns the token, such as `payments/*`. Absent: a user owns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<GrantPattern>,
    /// Present if its owner has another token of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// New robot token that has taken the place of another one.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct ReplacedRobotToken {
    #[serde(flatten)]
    pub token: RobotToken,
    pub name: String,
    /// Id of the old token.
    pub replaced_id: String,
    /// End of the old token. Absent: it is revoked.
    pub replaced_until_ms: Option<u64>,
}

/// Robot token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RobotTokenInfo {
    pub id: String,
    /// Display name.
    pub name: String,
    pub created_ms: u64,
    /// Absent: the token does not expire. If its user signs in through a provider, this is at most 90 days after the
    /// last sign-in.
    pub expires_ms: Option<u64>,
    pub is_expired: bool,
    /// Whether a token with a new secret has taken its place.
    #[serde(default)]
    pub is_replaced: bool,
    /// Team that owns the token, such as `payments/*`. Absent: a user owns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<GrantPattern>,
    /// User with whose permissions the token acts, or who made it for its team; absent: root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Policy document that restricts the token.
    pub policy: Option<String>,
    /// Whether its user made it in the console. Such a token also ends with her sessions, and then counts as expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_personal: bool,
    /// Last login with a personal token, exact to 10 minutes. Absent: there was none, or the token is not personal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_ms: Option<u64>,
}

/// Robot tokens, sorted by user or team, and by id. A user or team has at most 100.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RobotTokens {
    pub tokens: Vec<RobotTokenInfo>,
}

impl RobotTokens {
    /// Says what happens to these tokens, which `user` has made, if it is disabled.
    pub fn notes_on_disabling(&self, user: &str) -> Vec<String> {
        let note = |RobotTokenInfo { id, name, team, policy, .. }: &RobotTokenInfo| match team {
            Some(team) => format!(
                "the robot {name} of the team {team} goes on working; if {user} may have kept its password: shoal robot revoke {id}"
            ),
            None if policy.as_deref().and_then(Grant::only_ones_in).is_none() => format!(
                "the robot {name} stops; to give it to a team: shoal robot transfer {id} --of={user} --push REPOSITORIES"
            ),
            None => {
                format!("the robot {name} stops; to give it to a team: shoal robot transfer {id} --of={user}")
            }
        };
        self.tokens.iter().filter(|token| !token.is_expired && !token.is_personal).map(note).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SimulationResult {
    pub is_allowed: bool,
    /// Policy statement that decided, or the missing permission.
    pub reason: String,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAccount {
    /// 12 digits.
    pub id: String,
    /// Display name.
    pub name: String,
    pub root_password: String,
}

/// Request to change the password of an account's root user. It revokes the root user's tokens.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRootPassword {
    pub root_password: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountInfo {
    /// 12 digits.
    pub id: String,
    /// Display name.
    pub name: String,
    /// 0 for the account that was created with the cluster.
    pub created_ms: u64,
    pub users: u32,
    pub groups: u32,
    pub roles: u32,
    /// Robot tokens of its root and users, including expired ones.
    pub robot_tokens: u32,
}

/// Page of accounts, sorted by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Accounts {
    /// At most 1000.
    pub accounts: Vec<AccountInfo>,
    /// Whether more follow on the next page.
    pub more: bool,
}
