//! Decides what a user with the grant `admin` on some repositories may hand on: never more than the user has.

use proto::grant::{Grant, GrantPattern, Right};
use proto::identity::RegistryId;
use proto::policy::Policy;
use proto::repository_pattern::RepositoryPattern;

use super::edge_passwords::{PatternPolicies, identity_policies};
use super::principal::policy::policies;
use super::principal::principal_info::principal_info;
use super::records::StateResult;
use crate::access::Caller;
use crate::access::policy::possible::{PossibleRequests, Resources};
use crate::view::View;

/// Returns the patterns on which a user has the grant `admin` in its own account, itself or through a group.
///
/// Hand-written policies are ignored, so that `ecr:*` means the same as at AWS. So are roles: a job could
/// otherwise give a lasting permission to whoever controls it.
pub fn administered<V: View>(view: &V, caller: &Caller) -> StateResult<Vec<GrantPattern>, V> {
    let Caller::User(account, _) = caller else { return Ok(Vec::new()) };
    let mut patterns = Vec::new();
    for source in principal_info(view, caller)?.unwrap_or_default().sources {
        let grants =
            policies(view, &source.entity)?.into_iter().flat_map(|(_, text)| Grant::all_in(&text, None));
        let own = grants.filter(|grant| grant.right == Right::Admin && grant.owner == *account);
        patterns.extend(own.map(|grant| grant.repositories));
    }
    patterns.sort();
    patterns.dedup();
    Ok(patterns)
}

/// Returns whether a Deny could keep the caller from using `right` on one of the repositories, existing or not. The
/// receiver of a grant would not be under that Deny. Of the policies of resources, those in `registry` are read.
pub fn is_limited<V: View>(
    view: &V,
    caller: &Caller,
    registry: &RegistryId,
    right: Right,
    repositories: &GrantPattern,
) -> StateResult<bool, V> {
    let Ok(pattern) = RepositoryPattern::of(registry.clone(), repositories.as_str()) else { return Ok(true) };
    let (own, of_resources) = (identity_policies(view, caller)?, PatternPolicies::read(view, &pattern)?);
    let of_resources: Vec<&Policy> = of_resources.all().collect();
    let requests = PossibleRequests::new(caller, &own, &registry.account);
    let resource = format!("repository/{repositories}");
    let arns = Resources::Matching(["arn", "aws", "ecr", "*", registry.account.as_str(), &resource]);
    Ok(right.allowed_actions().any(|action| requests.could_deny(&action, arns, &of_resources)))
}
