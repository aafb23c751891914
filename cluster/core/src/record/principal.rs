//! Records of accounts, users, groups, roles and policies.

use proto::arn::{Arn, EntityName};
use proto::identity::AccountId;
use proto::oidc::ProviderName;
use proto::wire::record as wire;

use super::{Redacted, record};
use crate::codec::{WireError, WireField, choice, message};

/// Account. The password of its root user is in [`super::RootRecord`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccountRecord {
    pub name: String,
    /// 0 for the default account, which exists since the cluster was created.
    pub created_ms: u64,
    /// Tokens of the root user are invalid if the state that issued them was older than this log index.
    pub tokens_valid_from_index: u64,
    pub users: u32,
    pub groups: u32,
    pub roles: u32,
    /// Number of robot tokens of the root user and all users.
    pub robot_tokens: u32,
}

/// Kind of an [`Entity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityKind {
    /// Person or machine with its own credentials.
    User,
    /// Users that share the group's policies.
    Group,
    /// Identity that other principals can assume for a limited time.
    Role,
}

/// User, group or role that has its own policies. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entity {
    pub account: AccountId,
    pub kind: EntityKind,
    /// Path and name. Entities whose names differ in path or case are different, but only one entity with the same
    /// [`EntityName::unique_name`] can exist.
    pub name: EntityName,
}

impl EntityKind {
    /// Returns the kind as written in ARNs. IAM's action names capitalize it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
        }
    }
}

impl Entity {
    pub fn arn(&self) -> Arn {
        Arn::principal(&self.account, &format!("{}/{}", self.kind.as_str(), self.name))
    }
}

/// Owner of an access key or a robot token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// Root user of an account.
    Root(AccountId),
    /// User of an account, by path and name.
    User(AccountId, EntityName),
}

impl Owner {
    pub fn account(&self) -> &AccountId {
        match self {
            Self::Root(account) | Self::User(account, _) => account,
        }
    }

    /// Returns the user, or `None` for a root user.
    pub fn user(&self) -> Option<&EntityName> {
        match self {
            Self::Root(_) => None,
            Self::User(_, user) => Some(user),
        }
    }
}

/// An empty user stands for the root user.
impl WireField<(String, String)> for Owner {
    fn to_wire(&self) -> (String, String) {
        (self.account().to_string(), self.user().map(ToString::to_string).unwrap_or_default())
    }

    fn from_wire((account, user): (String, String), _: &'static str) -> Result<Self, WireError> {
        let account = WireField::from_wire(account, "account")?;
        if user.is_empty() {
            return Ok(Self::Root(account));
        }
        Ok(Self::User(account, WireField::from_wire(user, "user")?))
    }
}

/// Fields that users, groups and roles have in common. Their policies are stored separately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityHead {
    /// Path and name.
    pub name: EntityName,
    pub created_ms: u64,
    /// Index of the log entry that last changed the entity's policies, or a user's groups. Caches compare it to detect
    /// changes.
    pub changed_index: u64,
    pub policies: u32,
    pub policy_bytes: u32,
}

impl EntityHead {
    pub(crate) fn new(name: EntityName, created_ms: u64, index: u64) -> Self {
        Self { name, created_ms, changed_index: index, policies: 0, policy_bytes: 0 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRecord {
    pub head: EntityHead,
    /// PHC string of the console password. `None`: the user cannot log in with a password.
    pub password_hash: Option<Redacted<String>>,
    /// Tokens are invalid if the state that issued them was older than this log index. It starts as the index of the
    /// entry that created the user, so that tokens of a deleted user of the same name are invalid. No clock is
    /// involved: each token contains the index of the state that issued it.
    pub tokens_valid_from_index: u64,
    /// Groups of the user: sorted, without duplicates.
    pub groups: Vec<EntityName>,
    /// A disabled user keeps everything, but cannot use any of it.
    pub is_disabled: bool,
    pub person: Option<Person>,
}

/// Person at a provider who signs in as a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    pub provider: ProviderName,
    /// Issuer and subject identify the person (OpenID Connect Core §5.7).
    pub issuer: String,
    pub subject: String,
    /// Log time of the last sign-in, or of the link to the user.
    pub signed_in_ms: u64,
}

/// Passwords of linked users expire since this time. Earlier sign-ins count as if they had happened then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PasswordExpiryRecord {
    pub(crate) since_ms: u64,
}

/// User as whom a person signs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserOfPersonRecord {
    pub name: EntityName,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRecord {
    pub head: EntityHead,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleRecord {
    pub head: EntityHead,
    /// Policy that decides who may assume the role.
    pub trust_policy: String,
    pub max_session_seconds: u32,
    /// Sessions are invalid if the state that issued them was older than this log index.
    pub tokens_valid_from_index: u64,
}

/// Policy of a user, group or role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyRecord {
    /// Policy document as it was received.
    pub text: String,
}

record!(
    AccountRecord = Account { name, created_ms, tokens_valid_from_index, users, groups, roles, robot_tokens }
);
message!(EntityHead = Entity { name, created_ms, changed_index, policies, policy_bytes });
record!(UserRecord = User { password_hash, tokens_valid_from_index, groups, is_disabled, person; head = entity });
message!(Person = Person { provider, issuer, subject, signed_in_ms });
record!(UserOfPersonRecord = UserOfPerson { name });
record!(PasswordExpiryRecord = PasswordExpiry { since_ms });
record!(GroupRecord = Group { ; head = entity });
record!(RoleRecord = Role {
    trust_policy, max_session_seconds, tokens_valid_from_index; head = entity
});
record!(PolicyRecord = Policy { text });
choice!(EntityKind: i32 => { User = 1, Group = 2, Role = 3 });
