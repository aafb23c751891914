//! Reasons for refusing commands about principals, and the limits of accounts and principals.

use crate::format_level;

/// Kind of resource that a refusal names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    Account,
    User,
    /// In the refusal to delete a user, this is the user's membership in a group.
    Group,
    Role,
    Policy,
    AccessKey,
    RobotToken,
    Password,
}

/// Why a command about principals changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PrincipalRefusal {
    /// The name or id is taken. Names are equal if they differ only in path or letter case.
    Exists(ResourceKind),
    NotFound(ResourceKind),
    /// The command would exceed this limit.
    LimitExceeded(Limit),
    /// Resources of this kind must be removed first, such as the users of a group. `Password` for a root user, whose
    /// password cannot be removed.
    InUse(ResourceKind),
    /// The policy, the robot token, or the encrypted secret of the access key, has changed since the sender of the
    /// command read it.
    Changed,
}

/// Limit of an account or principal. All are constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Limit {
    /// Maximum length of the name of an account or robot token, in bytes.
    ///
    /// Also of a password's hash, and of an encrypted secret.
    Text,
    /// Maximum number of users in an account.
    Users,
    /// Maximum number of groups in an account.
    Groups,
    /// Maximum number of roles in an account.
    Roles,
    /// Maximum number of groups that a user is in.
    GroupsOfUser,
    /// Maximum number of policies of a user, group or role.
    Policies,
    /// Maximum size of all policies of a user, group or role together, in bytes.
    PolicyBytes,
    /// Maximum size of a role's trust policy, in bytes.
    TrustPolicyBytes,
    /// Longest session that a role can allow, in seconds.
    ///
    /// It must allow at least [`MIN_SESSION_SECONDS`].
    SessionSeconds,
    /// Maximum number of access keys of a user or root.
    AccessKeys,
    /// Maximum number of robot tokens in an account. Personal tokens do not count.
    RobotTokens,
    /// Maximum number of robot tokens of a user, a team or root.
    RobotTokensOfOwner,
    /// Maximum size of a robot token's policy, in bytes.
    TokenPolicyBytes,
    /// Maximum number of revoked authorization tokens that have not expired.
    RevokedTokens,
}

/// Shortest session that a role can allow, in seconds. STS offers no shorter one.
pub const MIN_SESSION_SECONDS: u32 = 900;

impl Limit {
    /// Returns the highest value that a log entry of this level allows.
    pub(crate) fn max_value_at(self, entry_level: u32) -> u32 {
        match self {
            Self::Users if entry_level < format_level::SIGN_ON => 5_000,
            Self::GroupsOfUser if entry_level < format_level::SIGN_ON => 10,
            _ => self.max_value(),
        }
    }

    /// Returns the highest allowed value.
    pub fn max_value(self) -> u32 {
        match self {
            Self::Text => 512,
            Self::Users => 100_000,
            Self::GroupsOfUser => 50,
            // As in IAM's quotas.
            Self::Groups => 300,
            Self::Roles => 1_000,
            Self::Policies => 10,
            // IAM's quota for all inline policies of a role. Those for a user (2 048) and a group (5 120) are lower,
            // but they leave out managed policies, which Shoal does not have.
            Self::PolicyBytes => 10_240,
            // Highest value to which IAM's default quota of 2 048 can be raised.
            Self::TrustPolicyBytes => 4_096,
            // 12 hours, as in STS.
            Self::SessionSeconds => 43_200,
            Self::AccessKeys => 2,
            Self::RobotTokens => 10_000,
            Self::RobotTokensOfOwner => 100,
            // Size of a session policy in STS.
            Self::TokenPolicyBytes => 2_048,
            Self::RevokedTokens => 100_000,
        }
    }
}
