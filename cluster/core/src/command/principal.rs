//! Commands about accounts, users, groups, roles and their credentials.
//!
//! The proposer has checked that the caller may do this, and has parsed the policies with `proto::policy`. Applying a
//! command checks only sizes and counts ([`super::Limit`]). Repeating a creation with the same contents succeeds and
//! changes nothing.

use std::collections::BTreeSet;

use proto::arn::EntityName;
use proto::credential::{AccessKeyId, PolicyName};
use proto::grant::GrantPattern;
use proto::identity::AccountId;
use proto::oidc::ProviderName;

use crate::format_level;
use crate::record::{EncryptedSecret, Entity, KeyState, Owner, Redacted};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateAccount {
    /// Id of the account. The default account exists from the start.
    pub account: AccountId,
    /// Name for people.
    pub name: String,
    /// PHC string.
    pub root_password_hash: Redacted<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordChange {
    Keep,
    /// Replace the password. Has the hash of the new one, a PHC string.
    Set(Redacted<String>),
    /// Remove the password, so that the user cannot log in with one. Refused for root.
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetLogin {
    pub owner: Owner,
    pub password: PasswordChange,
    pub tokens: TokenChange,
}

/// Whether a command invalidates the tokens that were issued before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenChange {
    Keep,
    Invalidate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateUser {
    pub account: AccountId,
    pub name: EntityName,
    /// Password for the console, as a PHC string.
    pub password_hash: Option<Redacted<String>>,
}

/// Person at a provider. Issuer and subject identify them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersonId {
    pub provider: ProviderName,
    pub issuer: String,
    pub subject: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignIn {
    pub account: AccountId,
    pub person: PersonId,
    /// Path and name of the user, if the person has none yet. A name that is taken gets a number.
    pub name: EntityName,
    /// Groups that the provider decides on. The user's other groups stay.
    pub linked_groups: BTreeSet<EntityName>,
    /// Linked groups in which the person is. At least one must exist.
    pub groups: BTreeSet<EntityName>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetMembership {
    pub account: AccountId,
    pub user: EntityName,
    pub group: EntityName,
    pub membership: Membership,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The user is in the group and has its policies.
    Member,
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateRole {
    pub account: AccountId,
    pub name: EntityName,
    /// Policy that says who may assume the role.
    pub trust_policy: String,
    pub max_session_seconds: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateRole {
    pub account: AccountId,
    pub name: EntityName,
    pub trust_policy: Option<String>,
    pub max_session_seconds: Option<u32>,
    pub tokens: TokenChange,
}

/// Condition for deleting a user, group or role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// Delete only if nothing belongs to it: no password, access keys, robot tokens, policies, groups or members (IAM
    /// API, DeleteConflict).
    IfEmpty,
    /// Also delete everything that belongs to it, in the same entry. Even then a group must have no members.
    Forced,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateAccessKey {
    /// Random id.
    pub id: AccessKeyId,
    pub owner: Owner,
    pub secret: EncryptedSecret,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateRobotToken {
    /// Random id.
    pub id: [u8; 16],
    /// User or root in whose name the program acts.
    pub owner: Owner,
    /// Name for people.
    pub name: String,
    /// SHA-256 of the secret, which has 32 random bytes.
    pub secret_hash: Redacted<[u8; 32]>,
    /// Policy that narrows what the owner may do.
    pub policy: Option<String>,
    /// Log time. `None`: the token does not expire.
    pub expires_ms: Option<u64>,
    /// See `RobotTokenRecord::team`. Needs level [`TEAMS`](crate::format_level::TEAMS).
    pub team: Option<GrantPattern>,
}

/// The fields are those of [`CreateRobotToken`] and [`PersonalToken`](crate::record::PersonalToken).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatePersonalToken {
    pub id: [u8; 16],
    pub owner: Owner,
    pub name: String,
    pub secret_hash: Redacted<[u8; 32]>,
    pub expires_ms: u64,
    pub login_index: u64,
    pub provider: Option<ProviderName>,
    pub provider_generation: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrincipalCommand {
    /// Creates an account with its root user.
    CreateAccount(CreateAccount),
    /// Changes the password of a user or root, invalidates its tokens, or both.
    SetLogin(SetLogin),
    /// Creates a user without policies, groups or keys.
    CreateUser(CreateUser),
    /// Creates or updates the user of a person whom a provider has identified. A disabled user stays as it is. Needs
    /// level [`SIGN_ON`](crate::format_level::SIGN_ON), like the next two.
    SignIn(SignIn),
    /// Lets a person sign in as an existing user, in place of any other person, whose tokens become invalid.
    LinkUser { account: AccountId, user: EntityName, person: PersonId },
    /// Disables a user and invalidates its tokens, or enables it again.
    SetUserDisabled { account: AccountId, user: EntityName, is_disabled: bool },
    /// Replaces the hash of a user's password by another hash of the same password. Does nothing if the stored hash is
    /// not `before`. Needs level [`IMPORTS`](crate::format_level::IMPORTS).
    RehashPassword { account: AccountId, user: EntityName, before: Redacted<String>, hash: Redacted<String> },
    /// Makes a linked user a local one, and invalidates its tokens. Needs level
    /// [`PASSWORD_EXPIRY`](crate::format_level::PASSWORD_EXPIRY), like the next one.
    UnlinkUser { account: AccountId, user: EntityName },
    /// Lets the passwords of linked users expire from now on, unless they do already.
    BeginPasswordExpiry,
    /// Creates a group without members or policies.
    CreateGroup { account: AccountId, name: EntityName },
    /// Adds a user to a group or removes it.
    SetMembership(SetMembership),
    /// Creates a role without policies, except its trust policy.
    CreateRole(CreateRole),
    /// Changes a role. Fields with `None` stay as they are.
    UpdateRole(UpdateRole),
    /// Deletes a user, group or role, completely or not at all.
    Delete { entity: Entity, deletion: Deletion },
    /// Attaches a policy to a user, group or role. Replaces a policy of the same name.
    PutPolicy { entity: Entity, name: PolicyName, text: String },
    /// Deletes a policy of a user, group or role.
    DeletePolicy { entity: Entity, name: PolicyName },
    /// Compare-and-swap: replaces the policy text `before` by `text`. In both, `None` means no policy. Refused if the
    /// stored policy equals neither. Needs level [`CONDITIONAL_POLICIES`](crate::format_level::CONDITIONAL_POLICIES).
    ReplacePolicy { entity: Entity, name: PolicyName, before: Option<String>, text: Option<String> },
    /// Creates an access key for a user or root.
    CreateAccessKey(CreateAccessKey),
    /// Enables or disables an access key.
    SetAccessKeyState { id: AccessKeyId, state: KeyState },
    /// Stores the secret of an access key that was encrypted again, with another encryption key. Refused if the stored
    /// secret is not encrypted with the key `previous_key_number`.
    ReencryptAccessKey { id: AccessKeyId, previous_key_number: u32, secret: EncryptedSecret },
    /// Deletes an access key.
    DeleteAccessKey { id: AccessKeyId },
    /// Creates a token with which a program can log in. Also deletes expired tokens of the owner: from level
    /// [`TIME_REWIND`](crate::format_level::TIME_REWIND) only those of the same name, unless it needs their room.
    CreateRobotToken(CreateRobotToken),
    /// Gives a robot token to a team, with this policy. Needs level [`TEAMS`](crate::format_level::TEAMS).
    TransferRobotToken { id: [u8; 16], team: GrantPattern, policy: String },
    /// Creates `successor`, and ends the token `old` at `until_ms`, or deletes it if that is `None`. Tokens that `old`
    /// has replaced end no later. Refused if `old` is replaced already, or differs from `successor` in name, user or team,
    /// or policy. Needs level [`ROBOT_REPLACEMENT`](crate::format_level::ROBOT_REPLACEMENT).
    ReplaceRobotToken { old: [u8; 16], until_ms: Option<u64>, successor: CreateRobotToken },
    /// Deletes a robot token.
    RevokeRobotToken { id: [u8; 16] },
    /// Revokes the authorization token with this id, which expires at `until_ms`.
    RevokeAuthorization { id: [u8; 16], until_ms: u64 },
    /// Creates a robot token that ends with its user's sessions. Needs level
    /// [`PERSONAL_TOKENS`](crate::format_level::PERSONAL_TOKENS), like the next one.
    CreatePersonalToken(CreatePersonalToken),
    /// Stores when a personal token was used, unless a later use is known. Does nothing for other tokens.
    RecordTokenUse { id: [u8; 16], at_ms: u64 },
}

impl PrincipalCommand {
    pub(super) fn required_level(&self) -> u32 {
        match *self {
            Self::ReplacePolicy { .. } => format_level::CONDITIONAL_POLICIES,
            Self::SignIn(_) | Self::LinkUser { .. } | Self::SetUserDisabled { .. } => format_level::SIGN_ON,
            Self::CreatePersonalToken(_) | Self::RecordTokenUse { .. } => format_level::PERSONAL_TOKENS,
            Self::RehashPassword { .. } => format_level::IMPORTS,
            Self::UnlinkUser { .. } | Self::BeginPasswordExpiry => format_level::PASSWORD_EXPIRY,
            Self::CreateRobotToken(ref create) if create.team.is_some() => format_level::TEAMS,
            Self::TransferRobotToken { .. } => format_level::TEAMS,
            Self::ReplaceRobotToken { .. } => format_level::ROBOT_REPLACEMENT,
            _ => format_level::OLDEST,
        }
    }

    /// Whether the command can make the state larger. Such commands are refused while the disk is nearly full. Commands
    /// that take rights away must always work, so they return false. That includes all changes of roles and policies:
    /// any new text may deny more than the old one, and its size is limited for each user, group and role.
    pub fn can_grow_state(&self) -> bool {
        match self {
            Self::CreateAccount(_)
            | Self::CreateUser(_)
            | Self::CreateGroup { .. }
            | Self::CreateRole(_)
            | Self::CreatePersonalToken(_)
            | Self::CreateAccessKey(_)
            | Self::CreateRobotToken(_) => true,
            Self::ReplaceRobotToken { until_ms, .. } => until_ms.is_some(),
            Self::SetMembership(set) => set.membership == Membership::Member,
            _ => false,
        }
    }

    /// Returns the length in bytes of the texts that can be long.
    pub(super) fn text_len(&self) -> usize {
        let len = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let password = |hash: &Option<Redacted<String>>| hash.as_ref().map_or(0, |hash| hash.0.len());
        match self {
            Self::CreateAccount(create) => create.name.len() + create.root_password_hash.0.len(),
            Self::SetLogin(SetLogin { password: PasswordChange::Set(hash), .. }) => hash.0.len(),
            Self::CreateUser(create) => password(&create.password_hash),
            Self::SignIn(SignIn { person, linked_groups, groups, .. }) => {
                let names: usize = linked_groups.iter().chain(groups).map(|group| group.as_str().len()).sum();
                person.issuer.len() + person.subject.len() + names
            }
            Self::LinkUser { person, .. } => person.issuer.len() + person.subject.len(),
            Self::CreatePersonalToken(create) => create.name.len() + create.provider_generation.len(),
            Self::CreateRole(create) => create.trust_policy.len(),
            Self::UpdateRole(update) => len(&update.trust_policy),
            Self::PutPolicy { text, .. } | Self::TransferRobotToken { policy: text, .. } => text.len(),
            Self::ReplacePolicy { before, text, .. } => len(before) + len(text),
            Self::CreateAccessKey(CreateAccessKey { secret, .. })
            | Self::ReencryptAccessKey { secret, .. } => secret.bytes.len(),
            Self::CreateRobotToken(create) | Self::ReplaceRobotToken { successor: create, .. } => {
                create.name.len() + len(&create.policy)
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::EntityKind;

    #[test]
    fn commands_that_may_take_rights_away_need_no_free_space() {
        let account: AccountId = "000000000001".parse().unwrap();
        let name: EntityName = "deploy".parse().unwrap();
        let entity = Entity { account: account.clone(), kind: EntityKind::Role, name: name.clone() };
        let policy: PolicyName = "grants".parse().unwrap();
        let text = || "{}".to_owned();
        for command in [
            PrincipalCommand::PutPolicy { entity: entity.clone(), name: policy.clone(), text: text() },
            PrincipalCommand::ReplacePolicy {
                entity,
                name: policy,
                before: Some(text()),
                text: Some(text()),
            },
            PrincipalCommand::UpdateRole(UpdateRole {
                account: account.clone(),
                name: name.clone(),
                trust_policy: Some(text()),
                max_session_seconds: None,
                tokens: TokenChange::Invalidate,
            }),
        ] {
            assert!(!command.can_grow_state(), "{command:?}");
        }
        assert!(PrincipalCommand::CreateGroup { account, name }.can_grow_state());
    }
}
