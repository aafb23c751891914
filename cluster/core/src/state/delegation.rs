//! Decides what a user with the grant `admin` on some repositories may hand on: never more than the user has.

use proto::grant::{GRANTS_POLICY, Grant, GrantPattern, Right};
use proto::identity::{AccountId, RegistryId};
use proto::policy::action::ActionName;
use proto::policy::{Policy, PolicyKind};
use proto::repository_pattern::RepositoryPattern;

use super::edge_passwords::{PatternPolicies, identity_policies};
use super::principal::policy::{policies, policies_named};
use super::principal::principal_info::principal_info;
use super::records::StateResult;
use crate::access::Caller;
use crate::access::policy::possible::{PossibleRequests, Resources};
use crate::key::RepositoryId;
use crate::record::{Entity, EntityKind};
use crate::view::View;

/// Actions that a lead may not open to everybody, herself included.
const OF_LEADS: [&str; 4] =
    ["ecr:SetRepositoryPolicy", "ecr:DeleteRepository", "ecr:BatchDeleteImage", "ecr:PutLifecyclePolicy"];

/// Returns the grants of a caller and of its groups.
pub fn grants<V: View>(view: &V, caller: &Caller) -> StateResult<Vec<Grant>, V> {
    let mut grants = Vec::new();
    for source in principal_info(view, caller)?.unwrap_or_default().sources {
        grants.extend(
            policies(view, &source.entity)?.into_iter().flat_map(|(_, text)| Grant::all_in(&text, None)),
        );
    }
    Ok(grants)
}

/// Returns the patterns on which a user has the grant `admin` in its own account, itself or through a group.
///
/// Hand-written policies are ignored, so that `ecr:*` means the same as at AWS. So are roles: a job could
/// otherwise give a lasting permission to whoever controls it.
pub fn administered<V: View>(view: &V, caller: &Caller) -> StateResult<Vec<GrantPattern>, V> {
    let Caller::User(account, _) = caller else { return Ok(Vec::new()) };
    let own = grants(view, caller)?
        .into_iter()
        .filter(|grant| grant.right == Right::Admin && grant.owner == *account);
    let mut patterns: Vec<GrantPattern> = own.map(|grant| grant.repositories).collect();
    patterns.sort();
    patterns.dedup();
    Ok(patterns)
}

/// Returns the users and groups of an account that have the grant `admin`, with its pattern. Blocks.
pub fn leads<V: View>(view: &V, account: &AccountId) -> StateResult<Vec<(GrantPattern, Entity)>, V> {
    let mut leads = Vec::new();
    for (entity, text) in policies_named(view, account, GRANTS_POLICY)? {
        let leads_team = |grant: &Grant| {
            grant.right == Right::Admin && grant.owner == *account && entity.kind != EntityKind::Role
        };
        let grants = Grant::all_in(&text, None).into_iter().filter(leads_team);
        leads.extend(grants.map(|grant| (grant.repositories, entity.clone())));
    }
    Ok(leads)
}

/// Returns the smallest of `teams` that has all repositories of `patterns`.
pub fn smallest_team<'a>(
    teams: impl IntoIterator<Item = GrantPattern>,
    patterns: impl Iterator<Item = &'a str> + Clone,
) -> Option<GrantPattern> {
    let has_all = |team: &GrantPattern| patterns.clone().all(|pattern| team.includes(pattern));
    teams
        .into_iter()
        .filter(has_all)
        .reduce(|best, team| if best.includes(team.as_str()) { team } else { best })
}

/// Returns whether a repository's policy would give the caller, after it has lost its grants, something that the policy
/// `before` does not: any action that is not for all users, or one of [`OF_LEADS`]. For a role, only the
/// latter count.
pub fn outlasts_grants(
    caller: &Caller,
    repository: &RepositoryId,
    before: Option<&str>,
    after: &str,
) -> bool {
    let (account, kind) = (&repository.registry.account, PolicyKind::of_repository(&repository.registry));
    let [before, after] =
        [before, Some(after)].map(|text| text.map(|text| Policy::parse_stored(text.as_bytes(), kind)));
    let resource = format!("repository/{}", repository.name);
    let arns = Resources::Matching(["arn", "aws", "ecr", "*", account.as_str(), &resource]);
    let allows = |caller: &Caller, policy: &Option<Policy>, action: &ActionName| {
        PossibleRequests::new(caller, &[], account).could_allow(action, arns, &Vec::from_iter(policy))
    };
    // Stands for a user whom the policy does not name.
    let anybody = "-/-".parse().map_or(Caller::Anonymous, |name| Caller::User(account.clone(), name));
    Right::Admin.allowed_actions().any(|action| {
        let is_shared = || matches!(caller, Caller::Session { .. }) || allows(&anybody, &after, &action);
        let is_for_all = !OF_LEADS.contains(&action.as_str()) && is_shared();
        allows(caller, &after, &action) && !allows(caller, &before, &action) && !is_for_all
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_team_with_all_repositories_is_chosen() {
        let choose = |patterns: &[&str]| {
            let teams = ["pay/*", "*", "pay/web/*", "shop/*"].map(|team| team.parse().unwrap());
            smallest_team(teams, patterns.iter().copied()).unwrap().to_string()
        };
        assert_eq!(choose(&["pay/web/app"]), "pay/web/*");
        assert_eq!(choose(&["pay/web/app", "pay/*"]), "pay/*");
        assert_eq!(choose(&["pay/api", "shop/api"]), "*");
    }

    #[test]
    fn a_lead_cannot_write_herself_into_the_policy_of_a_repository() {
        let repository: RepositoryId = "000000000001/home/pay/api".parse().unwrap();
        let ann = Caller::User(repository.registry.account.clone(), "ann".parse().unwrap());
        let policy = |principal: &str, action: &str| {
            format!(
                r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":"{action}"}}}}"#
            )
        };
        let (own, bob) = ("arn:aws:iam::000000000001:user/ann", "arn:aws:iam::000000000001:user/bob");
        for (principal, action, outlasts) in [
            (own, "ecr:*", true),
            (own, "ecr:BatchGetImage", true),
            ("*", "ecr:SetRepositoryPolicy", true),
            ("*", "ecr:BatchGetImage", false),
            (bob, "ecr:*", false),
            ("000000000001", "ecr:*", false),
        ] {
            let text = policy(principal, action);
            assert_eq!(outlasts_grants(&ann, &repository, None, &text), outlasts, "{text}");
            assert!(!outlasts_grants(&ann, &repository, Some(&text), &text), "an administrator wrote {text}");
        }
    }
}
