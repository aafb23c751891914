//! Decides whether a robot token belongs to a user or a team, and who may manage it.

use cluster_core::access::Resource;
use cluster_core::record::{Entity, EntityKind, Owner, RobotTokenRecord};
use cluster_core::state::principal::{policy, user};
use proto::admin::iam::RobotGrant;
use proto::grant::{Grant, GrantPattern};
use proto::policy::action::ActionName;

use super::administrator::is_administrator;
use super::{Error, IamRequest, Result, named};
use crate::access::delegation::Delegation;

pub(super) const CREATE_ACTION: &str = "shoal:CreateRobotToken";
/// A team's robot has permissions of its own, as a role has. So others than its leads need this action too.
const GRANT_ACTION: &str = "iam:PutRolePolicy";

/// See [`RobotTokenRecord`].
pub(super) struct RobotOwner {
    pub(super) owner: Owner,
    pub(super) team: Option<GrantPattern>,
}

pub(super) fn is_own(iam: &IamRequest<'_>, owner: &Owner) -> bool {
    *iam.actor.caller() == owner.clone().into()
}

fn patterns(grants: &[RobotGrant]) -> Vec<GrantPattern> {
    grants.iter().map(|grant| grant.repositories.clone()).collect()
}

fn account(iam: &IamRequest<'_>) -> Resource {
    Resource::Account(iam.account.clone())
}

/// Whether the caller leads the team, and no Deny limits her own use of these rights.
fn is_lead(iam: &IamRequest<'_>, team: &GrantPattern, grants: &[RobotGrant]) -> Result<bool> {
    let delegation = iam.delegation()?;
    grants.iter().try_fold(delegation.covers(team.as_str()), |is_lead, grant| {
        Ok(is_lead && delegation.may_give(grant.right, &grant.repositories)?)
    })
}

/// Returns the owner of a new token. Fails unless the caller may create it.
pub(super) async fn of_new(
    iam: &IamRequest<'_>,
    user: Option<&str>,
    team: Option<GrantPattern>,
    grants: &[RobotGrant],
) -> Result<RobotOwner> {
    let (owner, delegation) = (iam.owner(user)?, iam.delegation()?);
    let team = match (user, team) {
        (Some(_), Some(_)) => {
            return Err(Error::invalid("a robot token belongs to a user or to a team, not to both"));
        }
        (None, None) => match delegation.own_team_of(&patterns(grants))? {
            Some(team) if is_lead(iam, &team, grants)? => Some(team),
            _ => None,
        },
        (_, team) => team.map(|name| delegation.named_team(name, &patterns(grants))).transpose()?,
    };
    if let Some(team) = &team {
        authorize_for_team(iam, team, grants).await?;
    } else {
        // A lead needs no Allow for a token of her own on her repositories: it can never do more than she can.
        let is_covered =
            !grants.is_empty() && grants.iter().all(|grant| delegation.covers(grant.repositories.as_str()));
        delegation.require(named(CREATE_ACTION)?, owner.clone(), is_own(iam, &owner) && is_covered)?;
    }
    Ok(RobotOwner { owner, team })
}

/// Returns the team of a robot that is imported. `None`: the caller or the cluster can create only personal ones.
pub(super) async fn team_of_imported(
    iam: &IamRequest<'_>,
    grants: &[RobotGrant],
) -> Result<Option<GrantPattern>> {
    let team = team_for(iam, None, grants)?;
    let is_allowed = is_lead(iam, &team, grants)?
        || iam.actor.may(named(CREATE_ACTION)?, account(iam))?
            && iam.actor.may(named(GRANT_ACTION)?, account(iam))?;
    Ok(is_allowed.then_some(team))
}

/// Returns the team that is `named`, or else the smallest one that has all repositories of the grants.
pub(super) fn team_for(
    iam: &IamRequest<'_>,
    named: Option<GrantPattern>,
    grants: &[RobotGrant],
) -> Result<GrantPattern> {
    let (delegation, patterns) = (iam.delegation()?, patterns(grants));
    named.map_or_else(|| delegation.likely_team_of(&patterns), |name| delegation.named_team(name, &patterns))
}

/// Returns a grant of a user's token that the user does not have, so that the token would gain it in a team.
pub(super) fn grant_beyond_user<'g>(
    iam: &IamRequest<'_>,
    token: &RobotTokenRecord,
    grants: &'g [Grant],
) -> Result<Option<&'g Grant>> {
    let Some(Owner::User(account, name)) = token.personal_owner() else { return Ok(None) };
    let reader = iam.control.metadata.read_local()?;
    let groups = user::user(&reader, account, name)?.map(|user| user.groups).unwrap_or_default();
    let mut held = Vec::new();
    for (kind, name) in
        groups.into_iter().map(|group| (EntityKind::Group, group)).chain([(EntityKind::User, name.clone())])
    {
        let entity = Entity { account: account.clone(), kind, name };
        if is_administrator(&reader, &entity)? {
            return Ok(None);
        }
        held.extend(
            policy::policies(&reader, &entity)?.iter().flat_map(|(_, text)| Grant::all_in(text, None)),
        );
    }
    let covers = |own: &Grant, grant: &Grant| {
        own.owner == grant.owner
            && own.right >= grant.right
            && own.repositories.includes(grant.repositories.as_str())
    };
    Ok(grants.iter().find(|grant| !held.iter().any(|own| covers(own, grant))))
}

/// Fails unless the caller may give the team a robot with these rights.
pub(super) async fn authorize_for_team(
    iam: &IamRequest<'_>,
    team: &GrantPattern,
    grants: &[RobotGrant],
) -> Result<()> {
    let actor = iam.actor.with_detail(&format!("for the team {team}"));
    let delegation = Delegation::of(iam.control, &actor, &iam.account)?;
    if let Some(grant) = grants.iter().find(|grant| !team.includes(grant.repositories.as_str())) {
        let outside = &grant.repositories;
        return Err(Error::Invalid(format!(
            "{outside} does not belong to the team {team}: give the robot permissions within the team, such as --push '{team}'"
        )));
    }
    if is_lead(iam, team, grants)? {
        delegation.require(named(CREATE_ACTION)?, iam.owner(None)?, true)?;
    } else {
        delegation.require(named(CREATE_ACTION)?, account(iam), false)?;
        delegation.require(named(GRANT_ACTION)?, account(iam), false)?;
    }
    if grants.is_empty() {
        return Err(Error::invalid(
            "a team's robot needs permissions in place of a policy: give --pull, --push or --admin",
        ));
    }
    Ok(())
}

/// Returns the resource on which actions on a token are decided.
pub(super) fn resource(iam: &IamRequest<'_>, token: &RobotTokenRecord) -> Resource {
    token.personal_owner().map_or_else(|| account(iam), |owner| owner.clone().into())
}

/// Whether a lead manages this token: her team's, her own, or a user's that is limited to her repositories.
pub(super) fn is_delegated(
    iam: &IamRequest<'_>,
    delegation: &Delegation<'_>,
    token: &RobotTokenRecord,
) -> bool {
    if let Some(team) = &token.team {
        return delegation.covers(team.as_str());
    }
    let grants =
        token.policy.as_deref().filter(|_| token.owner.user().is_some()).and_then(Grant::only_ones_in);
    let is_covered = grants.is_some_and(|grants| grants.iter().all(|grant| delegation.covers_grant(grant)));
    delegation.is_any() && (is_own(iam, &token.owner) || is_covered)
}

pub(super) fn manages(
    iam: &IamRequest<'_>,
    delegation: &Delegation<'_>,
    action: &ActionName,
    token: &RobotTokenRecord,
) -> Result<bool> {
    if token.personal.is_some() && is_own(iam, &token.owner) {
        return Ok(true);
    }
    Ok(is_delegated(iam, delegation, token) || iam.actor.may(action.clone(), resource(iam, token))?)
}

/// Fails unless the caller may run `action` on some tokens of `owner`. She needs no Allow for her own personal tokens,
/// and a lead for none of her own.
pub(super) fn require_for_some(
    iam: &IamRequest<'_>,
    delegation: &Delegation<'_>,
    action: ActionName,
    owner: &Owner,
) -> Result<()> {
    if delegation.is_any() {
        return delegation.require(action, owner.clone(), is_own(iam, owner));
    }
    Ok(iam.actor.require_for_personal_tokens(action, owner.clone().into())?)
}
