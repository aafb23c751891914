//! Evaluates IAM policies: decides whether a caller may perform an action on a resource, and gives the reason.
//!
//! Combines identity-based policies (of the caller) with resource-based ones (IAM user guide, "Policy evaluation
//! logic"). Pure and total: every request gets a decision, whatever the policies are.
//!
//! Cost: one pass over each policy. Matching a pattern takes at worst the product of the lengths of pattern and text
//! (an ARN, an action, a value of the request), so the size of the policies bounds the time of a decision. Only
//! conditions and policy variables allocate memory.

mod caller;
mod condition;
mod context;
mod decision;
pub(crate) mod possible;
mod statement;
mod tag_denial;
mod web_identity;

pub use caller::Caller;
pub use context::Context;
pub use decision::{AllowReason, Decision, DenyReason, PolicyOrigin, Ruling};
pub use tag_denial::{Tags, denies_tags};
pub use web_identity::{WebIdentity, evaluate_web_identity};

use std::cell::OnceCell;

use proto::arn::Arn;
use proto::grant::is_grant_to_all;
use proto::identity::{AccountId, RegistryId};
use proto::name::RepositoryName;
use proto::policy::action::ActionName;
use proto::policy::{Effect, Policy};

use statement::{Grantee, MatchedStatement, PolicyOutcome};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    owner: AccountId,
    /// `None` if the action's only resource is `*`.
    arn: Option<Arn>,
}

impl Resource {
    /// Names a repository, existing or not. Its ARN has the service of the action.
    pub fn repository(action: &ActionName, registry: &RegistryId, name: &RepositoryName) -> Self {
        let arn = Arn::repository(action.service(), registry, name);
        Self { owner: registry.account.clone(), arn: Some(arn) }
    }

    /// Names a whole registry or account, for actions whose only resource is `*`.
    pub fn account(owner: AccountId) -> Self {
        Self { owner, arn: None }
    }

    /// Names any other resource that has an ARN, such as a user or a role.
    pub fn with_arn(owner: AccountId, arn: Arn) -> Self {
        Self { owner, arn: Some(arn) }
    }

    /// Returns the ARN, or `*`.
    pub fn as_str(&self) -> &str {
        self.arn.as_ref().map_or("*", Arn::as_str)
    }
}

/// Request as IAM policies see it.
pub struct Request<'a> {
    caller: &'a Caller,
    action: &'a ActionName,
    resource: Resource,
    build_context: &'a dyn Fn() -> Context,
    context: OnceCell<Context>,
}

impl<'a> Request<'a> {
    /// Builds a request. `build_context` is called at most once, when a policy has a condition or a variable. Most have
    /// none, and the condition keys take longer to build than the rest of a decision.
    pub fn new(
        caller: &'a Caller,
        action: &'a ActionName,
        resource: Resource,
        build_context: &'a dyn Fn() -> Context,
    ) -> Self {
        Self { caller, action, resource, build_context, context: OnceCell::new() }
    }

    /// Returns the condition keys. Those that follow from the caller, such as `aws:PrincipalArn`, replace those of
    /// `build_context`.
    fn context(&self) -> &Context {
        self.context.get_or_init(|| {
            let mut context = (self.build_context)();
            self.caller.set_condition_keys(&mut context);
            context
        })
    }
}

/// Policy of the caller: of the user, one of its groups, or the role.
#[derive(Clone, Copy, Debug)]
pub struct AttachedPolicy<'p> {
    /// Name that a decision's reason shows.
    pub name: &'p str,
    pub policy: &'p Policy,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Policies<'p> {
    /// Policies of the caller. A root user has none.
    pub identity: &'p [AttachedPolicy<'p>],
    /// Policy of the session or token. It can only narrow what the caller may do.
    pub session: Option<&'p Policy>,
    pub repository: Option<&'p Policy>,
    /// Policy of the registry that the resource is or lies in.
    pub registry: Option<&'p Policy>,
    /// Trust policy of the role that the caller wants to assume.
    pub trust: Option<&'p Policy>,
}

/// Actions that only policies of the caller can allow.
const IDENTITY_POLICY_ACTIONS: [&str; 2] = ["ecr:GetAuthorizationToken", "ecr-public:GetAuthorizationToken"];

/// Services whose resources have policies. A registry's policy cannot grant actions on the cluster (`shoal:`) or the
/// account (`iam:`), even with the action `*`.
const RESOURCE_POLICY_SERVICES: [&str; 2] = ["ecr", "ecr-public"];

/// Action that always needs a trust policy.
const ASSUME_ROLE: &str = "sts:AssumeRole";
/// Service of the actions that a trust policy can allow.
const TRUST_POLICY_SERVICE: &str = "sts";

fn has_resource_policies(action: &ActionName) -> bool {
    !IDENTITY_POLICY_ACTIONS.contains(&action.as_str())
        && RESOURCE_POLICY_SERVICES.iter().any(|service| action.service().eq_ignore_ascii_case(service))
}

pub fn evaluate<'p>(request: &Request<'_>, policies: &Policies<'p>) -> Decision<'p> {
    let policies = applicable_policies(request, policies);
    let identity = statement::identity_outcome(request, policies.identity);
    let outcome = |policy: Option<&'p Policy>, origin| {
        policy.map(|policy| PolicyOutcome::evaluate(request, policy, origin))
    };
    let session = outcome(policies.session, PolicyOrigin::Session);
    let repository = outcome(policies.repository, PolicyOrigin::Repository);
    let registry = outcome(policies.registry, PolicyOrigin::Registry);
    let trust = outcome(policies.trust, PolicyOrigin::Trust);

    // A Deny that matches wins, whichever policy has it.
    let outcomes = [Some(identity), session, repository, registry, trust];
    if let Some(deny) = outcomes.into_iter().flatten().find_map(|outcome| outcome.deny) {
        return Decision::Deny(DenyReason::Explicit(deny));
    }
    if session.is_some_and(|session| session.allow.is_none()) {
        return Decision::Deny(DenyReason::NoSessionAllow);
    }
    let identity_allow =
        if request.caller.is_root() { Some(AllowReason::Root) } else { identity.allow.map(allow_reason) };
    match trust {
        Some(trust) => assume_role(request, identity_allow, trust),
        // The role does not exist.
        None if request.action.as_str().eq_ignore_ascii_case(ASSUME_ROLE) => {
            Decision::Deny(DenyReason::NotTrusted)
        }
        None => combine(request, identity_allow, strongest_allow(repository, registry)),
    }
}

/// Whether a grant to `all:users` or `all:anonymous` in the policy of a registry matches the request. Ignores Denys.
pub(super) fn is_granted_to_all(request: &Request<'_>, registry: &Policy) -> bool {
    registry.statements.iter().any(|statement| {
        statement.effect == Effect::Allow
            && statement.sid.as_deref().is_some_and(is_grant_to_all)
            && statement::matching_grantee(request, statement) == Some(Grantee::Caller)
    })
}

/// Decides whether the caller may assume the role. The trust policy must allow the caller, whatever the account. A
/// caller of another account, or one that the trust policy names only by its account, also needs a policy of its own
/// that allows it (IAM user guide, "How IAM roles differ from resource-based policies").
fn assume_role<'p>(
    request: &Request<'_>,
    identity_allow: Option<AllowReason<'p>>,
    trust: PolicyOutcome<'p>,
) -> Decision<'p> {
    let Some(trusted) = trust.allow else { return Decision::Deny(DenyReason::NotTrusted) };
    let is_same_account = request.caller.account() == Some(&request.resource.owner);
    match identity_allow {
        Some(AllowReason::Statement(identity)) => {
            Decision::Allow(AllowReason::IdentityAndResource { identity, resource: trusted.ruling })
        }
        Some(_) => Decision::Allow(allow_reason(trusted)),
        None if is_same_account && trusted.grantee == Grantee::Caller => {
            Decision::Allow(allow_reason(trusted))
        }
        None => Decision::Deny(DenyReason::NoIdentityAllow),
    }
}

/// Returns the policies without those that cannot affect the request.
fn applicable_policies<'p>(request: &Request<'_>, policies: &Policies<'p>) -> Policies<'p> {
    let mut policies = *policies;
    // Callers without an account have no policies, and a root user's own policies do not limit it.
    if request.caller.account().is_none() || request.caller.is_root() {
        policies.identity = &[];
    }
    if request.resource.arn.is_none() {
        policies.repository = None;
    }
    if !has_resource_policies(request.action) {
        (policies.repository, policies.registry) = (None, None);
    }
    if !request.action.service().eq_ignore_ascii_case(TRUST_POLICY_SERVICE) {
        policies.trust = None;
    }
    policies
}

fn allow_reason(statement: MatchedStatement<'_>) -> AllowReason<'_> {
    AllowReason::Statement(statement.ruling)
}

/// Returns the Allow of the repository's or the registry's policy. An Allow for the caller itself has precedence over
/// an Allow for its account.
fn strongest_allow<'p>(
    repository: Option<PolicyOutcome<'p>>,
    registry: Option<PolicyOutcome<'p>>,
) -> Option<MatchedStatement<'p>> {
    let allows = [repository, registry].map(|outcome| outcome?.allow);
    let direct = allows.into_iter().flatten().find(|statement| statement.grantee == Grantee::Caller);
    direct.or_else(|| allows.into_iter().flatten().next())
}

/// Combines the Allows of the caller's policies and of the resource's policies.
fn combine<'p>(
    request: &Request<'_>,
    identity_allow: Option<AllowReason<'p>>,
    resource: Option<MatchedStatement<'p>>,
) -> Decision<'p> {
    let Some(account) = request.caller.account() else {
        // Without an account there are no policies of the caller, so the resource's policies decide alone.
        let deny_reason = match request.caller {
            Caller::Anonymous => DenyReason::NotAuthenticated,
            _ => DenyReason::NoResourceAllow,
        };
        return resource.map(allow_reason).map_or(Decision::Deny(deny_reason), Decision::Allow);
    };
    if *account == request.resource.owner {
        // An Allow for the caller's whole account gives its users no access: they need a policy of their own.
        let direct = resource.filter(|statement| statement.grantee == Grantee::Caller).map(allow_reason);
        return identity_allow.or(direct).map_or(Decision::Deny(DenyReason::NoAllow), Decision::Allow);
    }
    match (identity_allow, resource) {
        (Some(AllowReason::Statement(identity)), Some(resource)) => {
            Decision::Allow(AllowReason::IdentityAndResource { identity, resource: resource.ruling })
        }
        (Some(_), Some(resource)) => Decision::Allow(allow_reason(resource)),
        (None, _) => Decision::Deny(DenyReason::NoIdentityAllow),
        (_, None) => Decision::Deny(DenyReason::NoResourceAllow),
    }
}

#[cfg(test)]
#[path = "policy_test.rs"]
mod tests;
