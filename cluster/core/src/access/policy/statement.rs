//! Finds the policy statements that match a request.

use proto::arn::Arn;
use proto::policy::condition::Condition;
use proto::policy::{Effect, Element, Policy, Statement};

use super::caller::PrincipalMatch;
use super::{AttachedPolicy, Caller, PolicyOrigin, Request, Ruling, condition};

/// Grantee of a statement in a resource-based policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grantee {
    /// The caller's whole account. This is not enough for its users: they also need an Allow in their own policies.
    Account,
    Caller,
}

/// Allow statement that matches the request.
#[derive(Clone, Copy, Debug)]
pub(super) struct MatchedStatement<'p> {
    pub(super) ruling: Ruling<'p>,
    pub(super) grantee: Grantee,
}

/// Result of evaluating one policy, or all policies of the caller.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PolicyOutcome<'p> {
    /// First matching Deny.
    pub(super) deny: Option<Ruling<'p>>,
    /// First matching Allow for the caller itself, or else for its account.
    pub(super) allow: Option<MatchedStatement<'p>>,
}

impl<'p> PolicyOutcome<'p> {
    pub(super) fn evaluate(request: &Request<'_>, policy: &'p Policy, origin: PolicyOrigin<'p>) -> Self {
        let mut outcome = Self::default();
        for (index, statement) in policy.statements.iter().enumerate() {
            // Skip a statement that could not change the result.
            let allows = statement.effect == Effect::Allow;
            if allows && outcome.allow.is_some_and(|allow| allow.grantee == Grantee::Caller) {
                continue;
            }
            let Some(grantee) = matching_grantee(request, statement) else { continue };
            let ruling = Ruling { origin, index, sid: statement.sid.as_deref() };
            if !allows {
                outcome.deny = Some(ruling);
                break;
            }
            if outcome.allow.is_none() || grantee == Grantee::Caller {
                outcome.allow = Some(MatchedStatement { ruling, grantee });
            }
        }
        outcome
    }
}

pub(super) fn identity_outcome<'p>(
    request: &Request<'_>,
    policies: &'p [AttachedPolicy<'p>],
) -> PolicyOutcome<'p> {
    let outcomes = policies.iter().map(|attached| {
        PolicyOutcome::evaluate(request, attached.policy, PolicyOrigin::Identity(attached.name))
    });
    outcomes.fold(PolicyOutcome::default(), |first, second| PolicyOutcome {
        deny: first.deny.or(second.deny),
        allow: first.allow.or(second.allow),
    })
}

/// Returns the grantee of the statement. `None`: one of its elements does not match the request.
pub(super) fn matching_grantee(request: &Request<'_>, statement: &Statement) -> Option<Grantee> {
    let lookup = |key: &_| request.context().variable(key);
    if !statement.actions.matches(|action| action.matches(request.action)) {
        return None;
    }
    let grantee = match_principals(request.caller, statement)?;
    let arn = request.resource.arn.as_ref().map(Arn::parts);
    let is_met = |condition: &Condition| match request.context() {
        context if context.unknown.as_ref() == Some(&condition.key) => statement.effect == Effect::Allow,
        context => condition::is_met(condition, context),
    };
    let is_match = statement.resources.matches(|resource| resource.matches(arn, &lookup))
        && statement.conditions.iter().all(is_met);
    is_match.then_some(grantee)
}

/// Matches the caller with Principal or NotPrincipal. NotPrincipal is stricter than in IAM, which only warns about it
/// (user guide, "NotPrincipal"). A Deny exempts a caller only if it names the caller itself, not just its account or
/// role. An Allow excludes the caller if it names the caller, its account or its role.
pub(super) fn match_principals(caller: &Caller, statement: &Statement) -> Option<Grantee> {
    match &statement.principals {
        Element::Only(names) => {
            let best = names.iter().filter_map(|name| caller.matched_by(name)).max()?;
            Some(if best == PrincipalMatch::Account { Grantee::Account } else { Grantee::Caller })
        }
        Element::AllBut(names) => {
            let min_match = match statement.effect {
                Effect::Allow => PrincipalMatch::Account,
                Effect::Deny => PrincipalMatch::Name,
            };
            let is_excluded = names.iter().any(|name| caller.matched_by(name) >= Some(min_match));
            (!is_excluded).then_some(Grantee::Caller)
        }
    }
}
