//! Finds out whether policies could allow a caller any request of a kind. It never decides on a request.
//!
//! The answer errs towards yes: a condition that depends on the request, such as its address, counts as met in an Allow
//! and as not met in a Deny.

use std::cell::Cell;

use proto::identity::AccountId;
use proto::policy::action::ActionName;
use proto::policy::condition::Condition;
use proto::policy::key::ConditionKey;
use proto::policy::{Effect, Element, Policy, Statement};

use super::statement::{Grantee, match_principals};
use super::{Caller, Context, condition};

/// Resources of one account.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Resources<'a> {
    /// The account itself, which has no ARN.
    Account,
    /// Parts of an ARN in which `*` stands for any run of characters.
    Matching([&'a str; 6]),
    /// Like `Matching`, without the caller's own ARN.
    Others([&'a str; 6]),
}

/// Share of the resources that a statement must match.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Some,
    All,
}

/// Requests of one caller to resources of one account.
pub(crate) struct PossibleRequests<'a> {
    caller: &'a Caller,
    identity_policies: &'a [Policy],
    is_own_account: bool,
    /// Condition keys that all of these requests have in common.
    context: Context,
}

impl<'a> PossibleRequests<'a> {
    pub(crate) fn new(caller: &'a Caller, identity_policies: &'a [Policy], owner: &AccountId) -> Self {
        let mut context = Context::default();
        caller.set_condition_keys(&mut context);
        context.insert(ConditionKey::ResourceAccount, owner.to_string());
        Self { caller, identity_policies, is_own_account: caller.account() == Some(owner), context }
    }

    /// Returns whether the action could be allowed on one of the resources, by the rules of [`super::evaluate`].
    pub(crate) fn could_allow(
        &self,
        action: &ActionName,
        resources: Resources<'_>,
        resource_policies: &[&Policy],
    ) -> bool {
        let grantee = |policy: &Policy, effect| {
            let statements = policy.statements.iter().filter(|statement| statement.effect == effect);
            let grantees = statements.filter_map(|statement| self.grantee(statement, action, resources));
            grantees.max_by_key(|grantee| *grantee == Grantee::Caller)
        };
        let by_identity = self.caller.is_root()
            || self.identity_policies.iter().any(|policy| grantee(policy, Effect::Allow).is_some());
        let mut by_resource = resource_policies.iter().filter_map(|policy| grantee(policy, Effect::Allow));
        let is_allowed = if self.is_own_account {
            by_identity || by_resource.any(|grantee| grantee == Grantee::Caller)
        } else {
            by_identity && by_resource.next().is_some()
        };
        let mut policies = self.identity_policies.iter().chain(resource_policies.iter().copied());
        is_allowed && policies.all(|policy| grantee(policy, Effect::Deny).is_none())
    }

    /// Returns whether a Deny that is meant for the caller could match a request for one of the resources. A Deny of a
    /// resource's policy for everyone is not meant for the caller.
    pub(crate) fn could_deny(
        &self,
        action: &ActionName,
        resources: Resources<'_>,
        resource_policies: &[&Policy],
    ) -> bool {
        let is_personal = |statement: &&Statement| match_principals(&Caller::Anonymous, statement).is_none();
        let of_resources = resource_policies.iter().flat_map(|policy| &policy.statements).filter(is_personal);
        let own = self.identity_policies.iter().flat_map(|policy| &policy.statements);
        own.chain(of_resources).filter(|statement| statement.effect == Effect::Deny).any(|statement| {
            match_principals(self.caller, statement).is_some()
                && statement.actions.matches(|pattern| pattern.matches(action))
                && self.matches_resources(statement, resources, Reach::Some)
                && statement.conditions.iter().all(|condition| self.is_met(condition).unwrap_or(true))
        })
    }

    /// Returns the grantee of an Allow that matches some of the requests, or of a Deny that matches all of them.
    fn grantee(
        &self,
        statement: &Statement,
        action: &ActionName,
        resources: Resources<'_>,
    ) -> Option<Grantee> {
        let grantee = match_principals(self.caller, statement)?;
        let allows = statement.effect == Effect::Allow;
        let is_match = statement.actions.matches(|pattern| pattern.matches(action))
            && self.matches_resources(statement, resources, if allows { Reach::Some } else { Reach::All })
            && statement.conditions.iter().all(|condition| self.is_met(condition).unwrap_or(allows));
        is_match.then_some(grantee)
    }

    fn matches_resources(&self, statement: &Statement, resources: Resources<'_>, reach: Reach) -> bool {
        let lookup = |key: &_| self.context.variable(key);
        // `NotResource` matches some resources unless an entry has all of them, and all unless an entry has some.
        let needs_all = (reach == Reach::All) == matches!(statement.resources, Element::Only(_));
        statement.resources.matches(|pattern| match resources {
            Resources::Account => pattern.matches(None, &lookup),
            Resources::Matching(arns) | Resources::Others(arns) if needs_all => {
                pattern.matches_all(arns, &lookup)
            }
            Resources::Matching(arns) => pattern.matches_some(arns, &lookup),
            Resources::Others(arns) => {
                let own = self.context.variable(&ConditionKey::PrincipalArn).and_then(proto::arn::arn_parts);
                pattern.matches_some(arns, &lookup)
                    && !own.is_some_and(|own| pattern.matches_only(own, &lookup))
            }
        })
    }

    /// `None`: that depends on the request, through the key or through a variable.
    fn is_met(&self, condition: &Condition) -> Option<bool> {
        let is_known = Cell::new(true);
        let lookup = |key: &_| {
            let value = self.context.variable(key);
            is_known.set(is_known.get() && value.is_some());
            value
        };
        condition.comparison.matches(self.context.variable(&condition.key)?, &lookup);
        is_known.get().then(|| condition::is_met(condition, &self.context))
    }
}
