//! IAM policies: documents that say which principals may do what.
//!
//! Parses the policy language into types that are always valid (IAM user guide, "Grammar of the IAM JSON policy
//! language"). Policies are stored as the original text; this module never writes them. `cluster_core::access::policy`
//! decides whether a request is allowed.
//!
//! Limits: [`MAX_POLICY`] characters and [`MAX_DEPTH`] levels, both checked before the document is built. Parsing takes
//! time linear in the length of the text.

pub mod action;
pub mod condition;
mod error;
pub(crate) mod glob;
pub mod key;
pub mod pattern;
pub mod principal;
mod read;
pub mod value;
mod warning;

pub use error::{PolicyError, StatementError};
pub use warning::Warning;

use crate::identity::RegistryId;
use crate::oidc::ProviderName;
use crate::policy::action::ActionPattern;
use crate::policy::condition::Condition;
use crate::policy::key::ConditionKey;
use crate::policy::pattern::ArnPattern;
use crate::policy::principal::PrincipalName;

/// Maximum length of the policy of a repository or registry, in characters.
///
/// The parser applies it to all policies (ECR API, RepositoryPolicyText and RegistryPolicyText; IAM quotas for roles).
pub const MAX_POLICY: usize = 10_240;
/// Maximum nesting of objects and lists: document, statements, statement, Condition, operator, values.
pub const MAX_DEPTH: usize = 6;

/// Kind of resource to which a policy is attached. Each kind has its own rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind {
    /// User, group, role or session, which is the principal of the policy. Statements must name resources, and may name
    /// actions of any service.
    Identity,
    /// Repository of `ecr`. Statements must name principals. The resource is optional, because it is the repository.
    Repository,
    /// Repository of `ecr-public`.
    PublicRepository,
    /// Registry. Statements must name principals and resources.
    Registry,
    /// Trust policy of a role, which says who may assume it. Statements must name principals. The resource is always
    /// the role.
    Trust,
}

impl PolicyKind {
    /// Returns the kind of the policies of repositories in this registry.
    pub fn of_repository(registry: &RegistryId) -> Self {
        if registry.is_public() { Self::PublicRepository } else { Self::Repository }
    }

    /// Returns the message for a refused policy: ECR's own words, or IAM's for policies that are part of IAM.
    pub fn refusal(self) -> &'static str {
        match self {
            Self::Identity | Self::Trust => "Syntax errors in policy.",
            Self::Repository | Self::PublicRepository => "Invalid repository policy provided",
            Self::Registry => "Invalid registry policy provided",
        }
    }

    /// Returns the only service whose actions the policy may name; `None`: any service.
    fn service(self) -> Option<&'static str> {
        match self {
            Self::Identity => None,
            Self::Repository | Self::Registry => Some("ecr"),
            Self::PublicRepository => Some("ecr-public"),
            Self::Trust => Some("sts"),
        }
    }
}

/// Whether documents may use extensions of ECR's language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extensions {
    /// Allows condition keys such as `shoal:ImageTag`, and the extensions of lifecycle policies.
    Allowed,
    /// Strict mode: allows ECR's language only.
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// In the order of the document.
    pub statements: Vec<Statement>,
}

/// Effect of a statement on the requests that it matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Allow,
    /// Denies the request, even if another statement allows it.
    Deny,
}

/// Statement of a policy. It matches a request if all its elements match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// Statement id, for people.
    pub sid: Option<String>,
    pub effect: Effect,
    /// `Principal` or `NotPrincipal`. Policies of an identity have neither. In those, the element matches everyone,
    /// because they apply only to that identity.
    pub principals: Element<PrincipalName>,
    /// `Action` or `NotAction`.
    pub actions: Element<ActionPattern>,
    /// `Resource` or `NotResource`. If a repository's policy has neither, it matches everything.
    pub resources: Element<ArnPattern>,
    /// `Condition`. All conditions must be met.
    pub conditions: Vec<Condition>,
}

impl Statement {
    /// Returns whether a condition tests the key, or a condition or resource has it as a variable.
    pub fn uses(&self, key: &ConditionKey) -> bool {
        let (Element::Only(resources) | Element::AllBut(resources)) = &self.resources;
        self.conditions.iter().any(|condition| condition.uses(key))
            || resources.iter().any(|resource| resource.has_variable(key))
    }

    /// Returns whether only AWS services can match the statement, by its principals or by a condition.
    pub fn is_for_services(&self) -> bool {
        let is_service = |name: &PrincipalName| matches!(name, PrincipalName::Service(_));
        let needs_service = |condition: &Condition| {
            condition.key == ConditionKey::PrincipalIsAwsService
                && condition.comparison.matches("false", &|_| None) == condition.operator.negated
        };
        matches!(&self.principals, Element::Only(names) if names.iter().all(is_service))
            || self.conditions.iter().any(needs_service)
    }
}

/// Element of a statement, in its plain or negated form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Element<T> {
    /// Plain form, such as `Action`: matches if an entry matches.
    Only(Vec<T>),
    /// Negated form, such as `NotAction`: matches if no entry matches.
    AllBut(Vec<T>),
}

impl<T> Element<T> {
    /// Returns an element that matches everything.
    pub fn all() -> Self {
        Self::AllBut(Vec::new())
    }

    /// Returns whether the element matches, where `matches` tests one entry.
    pub fn matches(&self, matches: impl FnMut(&T) -> bool) -> bool {
        match self {
            Self::Only(entries) => entries.iter().any(matches),
            Self::AllBut(entries) => !entries.iter().any(matches),
        }
    }
}

impl Element<PrincipalName> {
    /// Returns the providers that `Principal` names.
    pub fn providers(&self) -> impl Iterator<Item = &ProviderName> {
        let names = match self {
            Self::Only(names) => names.as_slice(),
            Self::AllBut(_) => &[],
        };
        names.iter().filter_map(|name| match name {
            PrincipalName::Federated(_, provider) => Some(provider),
            _ => None,
        })
    }
}

#[cfg(test)]
#[path = "policy_test.rs"]
mod tests;
