//! Finds Deny statements about tags, for operations that remove tags without naming them.

use proto::arn::Arn;
use proto::name::Tag;
use proto::policy::key::ConditionKey;
use proto::policy::{Effect, Statement};

use super::statement::match_principals;
use super::{Policies, Request, applicable_policies, condition};

/// The tags that an operation can reach.
#[derive(Clone, Copy, Debug)]
pub enum Tags<'a> {
    These(&'a [Tag]),
    /// Also tags that will be pushed later.
    Any,
}

/// Whether a statement with a condition on the tag denies the request for one of `tags`. Other statements do not count,
/// so no Allow is needed. A request on a whole registry stands for each of its repositories.
pub fn denies_tags(request: &Request<'_>, policies: &Policies<'_>, tags: Tags<'_>) -> bool {
    let Policies { identity, session, repository, registry, .. } = applicable_policies(request, policies);
    let attached = identity.iter().map(|attached| attached.policy);
    let all = attached.chain([session, repository, registry].into_iter().flatten());
    all.flat_map(|policy| &policy.statements).any(|statement| denies(request, statement, tags))
}

fn denies(request: &Request<'_>, statement: &Statement, tags: Tags<'_>) -> bool {
    let (of_tag, others): (Vec<_>, Vec<_>) =
        statement.conditions.iter().partition(|condition| condition.key == ConditionKey::ImageTag);
    let lookup = |key: &_| request.context().variable(key);
    let covers =
        |arn: &Arn| statement.resources.matches(|resource| resource.matches(Some(arn.parts()), &lookup));
    let applies = statement.effect == Effect::Deny
        && !of_tag.is_empty()
        && statement.actions.matches(|action| action.matches(request.action))
        && match_principals(request.caller, statement).is_some()
        && request.resource.arn.as_ref().is_none_or(covers)
        && others.iter().all(|condition| condition::is_met(condition, request.context()));
    let is_denied = |tag: &Tag| {
        let mut context = request.context().clone();
        context.insert(ConditionKey::ImageTag, tag.to_string());
        of_tag.iter().all(|condition| condition::is_met(condition, &context))
    };
    match tags {
        Tags::These(tags) => applies && tags.iter().any(is_denied),
        Tags::Any => applies,
    }
}
