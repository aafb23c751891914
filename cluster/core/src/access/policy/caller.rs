//! Callers, and how the principals in a policy match them.
//!
//! Implements Principal and NotPrincipal (IAM user guide, "Principal", "NotPrincipal").

use derive_more::Display;
use proto::arn::{EntityName, PrincipalArn, SessionName};
use proto::digest::{Algorithm, Digest};
use proto::identity::AccountId;
use proto::policy::key::ConditionKey;
use proto::policy::principal::{PrincipalName, ServiceName};

use super::Context;
use crate::record::Owner;

/// Sender of a request, after authentication. `Display` writes the ARN, for messages and logs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Display)]
pub enum Caller {
    /// Caller without a login. The principal `*` matches it, too.
    #[display("anonymous")]
    Anonymous,
    /// AWS service that acts in its own name.
    #[display("{_0}")]
    Service(ServiceName),
    #[display("arn:aws:iam::{_0}:root")]
    Root(AccountId),
    #[display("arn:aws:iam::{_0}:user/{_1}")]
    User(AccountId, EntityName),
    /// Caller that assumed a role of this account.
    #[display("arn:aws:sts::{account}:assumed-role/{name}")]
    Session { account: AccountId, role: EntityName, name: SessionName },
    /// Robot token of a team. `name` is the team's pattern, a slash and the token's name. Only conditions can name it.
    #[display("arn:aws:iam::{account}:team-robot/{name}")]
    TeamRobot { account: AccountId, name: String },
}

/// How a principal in a policy matches a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PrincipalMatch {
    /// The principal names the caller's account.
    Account,
    /// The principal names the role that the caller assumed.
    Role,
    /// The principal names the caller itself, or is `*`.
    Name,
}

impl Caller {
    /// Returns the account whose policies apply to the caller.
    pub fn account(&self) -> Option<&AccountId> {
        match self {
            Self::Anonymous | Self::Service(_) => None,
            Self::Root(account)
            | Self::User(account, _)
            | Self::Session { account, .. }
            | Self::TeamRobot { account, .. } => Some(account),
        }
    }

    pub fn is_root(&self) -> bool {
        matches!(self, Self::Root(_))
    }

    /// Returns the ARN by which policies name the caller. All sessions of a role have the ARN of the role (IAM user
    /// guide, `aws:PrincipalArn`). `None` for anonymous callers, services and the robots of teams.
    pub fn principal(&self) -> Option<PrincipalArn> {
        match self {
            Self::Anonymous | Self::Service(_) | Self::TeamRobot { .. } => None,
            Self::Root(account) => Some(PrincipalArn::Root(account.clone())),
            Self::User(account, name) => Some(PrincipalArn::User(account.clone(), name.clone())),
            Self::Session { account, role, .. } => Some(PrincipalArn::Role(account.clone(), role.clone())),
        }
    }

    /// Returns the value of `aws:userid` (IAM user guide, "Unique identifiers"). `created_ms` is the creation time of
    /// the user or role, so the id differs from those of earlier ones with the same name.
    pub fn user_id(&self, created_ms: u64) -> String {
        let unique_id = |prefix: &str| {
            let arn = self.principal().map(|arn| arn.to_string()).unwrap_or_default();
            let hash = Digest::of(Algorithm::Sha256, format!("{arn} {created_ms}").as_bytes());
            format!("{prefix}{}", hash.hex()[..16].to_ascii_uppercase())
        };
        match self {
            Self::Anonymous | Self::Service(_) | Self::TeamRobot { .. } => self.to_string(),
            Self::Root(account) => account.to_string(),
            Self::User(..) => unique_id("AIDA"),
            Self::Session { name, .. } => {
                let session = name.as_str().split_once('/').map_or("", |(_, session)| session);
                format!("{}:{session}", unique_id("AROA"))
            }
        }
    }

    /// Sets the condition keys that follow from the caller, except `aws:userid` and `aws:PrincipalOrgID`, which are not
    /// known here. No service sends requests on behalf of a caller, so `aws:ViaAWSService` is always false.
    pub(super) fn set_condition_keys(&self, context: &mut Context) {
        let kind = match self {
            Self::Anonymous => "Anonymous",
            Self::Service(_) => "Service",
            Self::Root(_) => "Account",
            Self::User(..) | Self::TeamRobot { .. } => "User",
            Self::Session { .. } => "AssumedRole",
        };
        let user = match self {
            Self::User(_, name) => Some(name.name().to_owned()),
            _ => None,
        };
        let is_service = matches!(self, Self::Service(_));
        context.set(ConditionKey::PrincipalIsAwsService, Some(is_service.to_string()));
        context.set(ConditionKey::ViaAwsService, Some(false.to_string()));
        context.set(ConditionKey::PrincipalType, Some(kind.to_owned()));
        let arn = match self {
            Self::TeamRobot { .. } => Some(self.to_string()),
            _ => self.principal().map(|arn| arn.to_string()),
        };
        context.set(ConditionKey::PrincipalArn, arn);
        context.set(ConditionKey::PrincipalAccount, self.account().map(ToString::to_string));
        context.set(ConditionKey::UserName, user);
    }

    /// Returns how `principal` matches the caller. `None`: it does not.
    pub(super) fn matched_by(&self, principal: &PrincipalName) -> Option<PrincipalMatch> {
        match principal {
            PrincipalName::Everyone => Some(PrincipalMatch::Name),
            PrincipalName::Service(service) => {
                matches!(self, Self::Service(name) if name == service).then_some(PrincipalMatch::Name)
            }
            PrincipalName::Aws(arn) => self.matched_by_arn(arn),
            PrincipalName::Federated(..) => None,
        }
    }

    fn matched_by_arn(&self, arn: &PrincipalArn) -> Option<PrincipalMatch> {
        let (account, kind) = match (self, arn) {
            (Self::Root(_), PrincipalArn::Root(account)) => (account, PrincipalMatch::Name),
            (_, PrincipalArn::Root(account)) => (account, PrincipalMatch::Account),
            (Self::User(_, user), PrincipalArn::User(account, name)) if user == name => {
                (account, PrincipalMatch::Name)
            }
            (Self::Session { role, .. }, PrincipalArn::Role(account, name)) if role == name => {
                (account, PrincipalMatch::Role)
            }
            (Self::Session { name: session, .. }, PrincipalArn::Session(account, name))
                if session == name =>
            {
                (account, PrincipalMatch::Name)
            }
            _ => return None,
        };
        (self.account() == Some(account)).then_some(kind)
    }
}

impl From<Owner> for Caller {
    fn from(owner: Owner) -> Self {
        match owner {
            Owner::Root(account) => Self::Root(account),
            Owner::User(account, user) => Self::User(account, user),
        }
    }
}
