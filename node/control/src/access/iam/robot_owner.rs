//! Decides whether a robot token belongs to a user or a team, and who may manage it.

use cluster_core::access::Resource;
use cluster_core::record::{Entity, EntityKind, Owner, RobotTokenRecord};
use cluster_core::state::principal::{policy, user};
use proto::admin::iam::RobotGrant;
use proto::grant::{Grant, GrantPattern, Grantee, Right};
use proto::policy::action::ActionName;
use proto::policy::{Effect, Policy, PolicyKind};

use super::administrator::is_administrator;
use super::{Error, IamRequest, Result, grant, named};
use crate::access::delegation::Delegation;

pub(super) const CREATE_ACTION: &str = "shoal:CreateRobotToken";
/// A team's robot has permissions of its own, as a role has. So others than its leads need this action too.
const GRANT_ACTION: &str = "iam:PutRolePolicy";

/// See [`RobotTokenRecord`].
pub(super) struct RobotOwner {
    pub(super) owner: Owner,
    pub(super) team: Option<GrantPattern>,
    /// The grants that the token's policy gets.
    pub(super) grants: Vec<RobotGrant>,
    pub(super) notes: Vec<String>,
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

/// Whether the caller may give any team any robot.
fn may_create_all(iam: &IamRequest<'_>) -> Result<bool> {
    Ok(iam.actor.may(named(CREATE_ACTION)?, account(iam))?
        && iam.actor.may(named(GRANT_ACTION)?, account(iam))?)
}

/// Whether the caller leads the team, and no Deny limits her own use of these rights, or of the grants to all users,
/// which the robot has too.
fn is_lead(iam: &IamRequest<'_>, team: &GrantPattern, grants: &[RobotGrant]) -> Result<bool> {
    let delegation = iam.delegation()?;
    let is_lead = grants.iter().try_fold(delegation.covers(team.as_str()), |is_lead, grant| {
        Ok::<_, Error>(is_lead && delegation.may_give(grant.right, &grant.repositories)?)
    })?;
    grant::opened_to(iam, &[Grantee::UsersOf(iam.account.clone())])?
        .iter()
        .try_fold(is_lead, |is_lead, open| Ok(is_lead && !delegation.is_limited(Right::Pull, open)?))
}

/// Leaves out the pulls that a lead cannot give, but that a team's robot has through a grant to all. In its policy, they
/// would outlast that grant. Also returns a note for each.
pub(super) fn without_base_images(
    iam: &IamRequest<'_>,
    grants: &[RobotGrant],
) -> Result<(Vec<RobotGrant>, Vec<String>)> {
    let (delegation, may_give_all) = (iam.delegation()?, may_create_all(iam)?);
    let opened = grant::opened_to(iam, &Grantee::groups(&iam.account))?;
    let (base, own): (Vec<_>, _) = grants.iter().cloned().partition(|RobotGrant { right, repositories }| {
        *right == Right::Pull
            && !(may_give_all || delegation.covers(repositories.as_str()))
            && opened.iter().any(|open| open.includes(repositories.as_str()))
    });
    let note = |RobotGrant { repositories, .. }| {
        format!("the robot can pull from {repositories} as long as a grant opens that to all")
    };
    Ok((own, base.into_iter().map(note).collect()))
}

/// Returns the owner of a new token. Fails unless the caller may create it.
pub(super) fn of_new(
    iam: &IamRequest<'_>,
    user: Option<&str>,
    team: Option<GrantPattern>,
    grants: Vec<RobotGrant>,
) -> Result<RobotOwner> {
    let (owner, delegation) = (iam.owner(user)?, iam.delegation()?);
    let (of_team, notes) = without_base_images(iam, &grants)?;
    let team = match (user, team) {
        (Some(_), Some(_)) => {
            return Err(Error::invalid("a robot token belongs to a user or to a team, not to both"));
        }
        (None, None) => match delegation.own_team_of(&patterns(&of_team))? {
            Some(team) if is_lead(iam, &team, &of_team)? => Some(team),
            None if !iam.actor.may(named(CREATE_ACTION)?, owner.clone())? => {
                team_of_own_part(&delegation, &of_team)?
            }
            _ => None,
        },
        (_, team) => team.map(|name| delegation.named_team(name, &patterns(&of_team))).transpose()?,
    };
    let Some(team) = team else {
        authorize_for_user(iam, &owner, &grants)?;
        return Ok(RobotOwner { owner, team: None, grants, notes: Vec::new() });
    };
    authorize_for_team(iam, &team, &of_team)?;
    Ok(RobotOwner { owner, team: Some(team), grants: of_team, notes })
}

/// Returns the team for which a lead means a robot, if some of its grants go beyond her teams. The refusal for that team
/// says what she can do, unlike that of a personal token.
fn team_of_own_part(delegation: &Delegation<'_>, grants: &[RobotGrant]) -> Result<Option<GrantPattern>> {
    let mut own = patterns(grants);
    own.retain(|pattern| delegation.covers(pattern.as_str()));
    if own.len() < grants.len() { delegation.own_team_of(&own) } else { Ok(None) }
}

/// Fails unless the caller may give the user a token with these rights. Empty: it is not limited by grants.
pub(super) fn authorize_for_user(iam: &IamRequest<'_>, owner: &Owner, grants: &[RobotGrant]) -> Result<()> {
    let delegation = iam.delegation()?;
    // A lead needs no Allow for a token of her own on her repositories: it can never do more than she can.
    let is_covered =
        !grants.is_empty() && grants.iter().all(|grant| delegation.covers(grant.repositories.as_str()));
    delegation.require(named(CREATE_ACTION)?, owner.clone(), is_own(iam, owner) && is_covered)
}

/// Returns the team of a robot that is imported. `None`: the caller or the cluster can create only personal ones.
pub(super) async fn team_of_imported(
    iam: &IamRequest<'_>,
    grants: &[RobotGrant],
) -> Result<Option<GrantPattern>> {
    let team = team_for(iam, None, grants)?;
    let is_allowed = is_lead(iam, &team, grants)? || may_create_all(iam)?;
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

/// Like [`team_for`], for a token that exists. It stays with its team if it only gains pulls elsewhere.
pub(super) fn team_after_transfer(
    iam: &IamRequest<'_>,
    token: &RobotTokenRecord,
    named: Option<GrantPattern>,
    grants: &[RobotGrant],
) -> Result<GrantPattern> {
    let only_gains_pulls = |team: &GrantPattern| {
        let (inside, outside): (Vec<_>, Vec<_>) =
            grants.iter().partition(|grant| team.includes(grant.repositories.as_str()));
        !inside.is_empty() && outside.iter().map(|grant| grant.right).max() == Some(Right::Pull)
    };
    match &token.team {
        Some(team) if named.is_none() && only_gains_pulls(team) => Ok(team.clone()),
        _ => team_for(iam, named, grants),
    }
}

/// Returns the grants of a token, if it has nothing else, and they are on repositories of its own account.
pub(super) fn grants_of(token: &RobotTokenRecord) -> Option<Vec<RobotGrant>> {
    let own = |Grant { right, repositories, owner }| {
        (owner == *token.owner.account()).then_some(RobotGrant { right, repositories })
    };
    Grant::only_ones_in(token.policy.as_deref()?)?.into_iter().map(own).collect()
}

/// Returns a grant of a user's token that the user does not have in full, so that the token would gain it in a team.
pub(super) fn grant_beyond_user<'g>(
    iam: &IamRequest<'_>,
    token: &RobotTokenRecord,
    grants: &'g [RobotGrant],
) -> Result<Option<&'g RobotGrant>> {
    let Some(Owner::User(account, name)) = token.personal_owner() else { return Ok(None) };
    let reader = iam.control.metadata.read_local()?;
    let groups = user::user(&reader, account, name)?.map(|user| user.groups).unwrap_or_default();
    let (mut held, mut denials, mut has_all) = (Vec::new(), Vec::new(), false);
    for (kind, name) in
        groups.into_iter().map(|group| (EntityKind::Group, group)).chain([(EntityKind::User, name.clone())])
    {
        let entity = Entity { account: account.clone(), kind, name };
        has_all |= is_administrator(&reader, &entity)?;
        for (_, text) in policy::policies(&reader, &entity)? {
            held.extend(Grant::all_in(&text, None));
            let statements = Policy::parse_stored(text.as_bytes(), PolicyKind::Identity).statements;
            denials.extend(statements.into_iter().filter(|statement| statement.effect == Effect::Deny));
        }
    }
    let covers = |own: &Grant, grant: &RobotGrant| {
        own.owner == *account
            && own.right >= grant.right
            && own.repositories.includes(grant.repositories.as_str())
    };
    // Whatever the repositories and the conditions of a Deny are: the team's robot would be free of it.
    let is_limited = |grant: &RobotGrant| {
        let denies =
            |action| denials.iter().any(|denial| denial.actions.matches(|pattern| pattern.matches(&action)));
        grant.right.allowed_actions().any(denies)
    };
    Ok(grants
        .iter()
        .find(|grant| is_limited(grant) || !(has_all || held.iter().any(|own| covers(own, grant)))))
}

/// Fails unless the caller may give the team a robot with these rights.
pub(super) fn authorize_for_team(
    iam: &IamRequest<'_>,
    team: &GrantPattern,
    grants: &[RobotGrant],
) -> Result<()> {
    let actor = iam.actor.with_detail(&format!("for the team {team}")).about(&iam.account, team.as_str());
    let (delegation, is_lead) =
        (Delegation::of(iam.control, &actor, &iam.account)?, is_lead(iam, team, grants)?);
    let outside: Vec<_> = grants.iter().filter(|grant| !team.includes(grant.repositories.as_str())).collect();
    if let Some(RobotGrant { repositories, .. }) = outside.iter().find(|grant| grant.right != Right::Pull) {
        return Err(Error::Invalid(format!(
            "{repositories} does not belong to the team {team}: elsewhere, its robot can only pull"
        )));
    }
    if is_lead {
        delegation.require(named(CREATE_ACTION)?, iam.owner(None)?, true)?;
    } else if let Some(RobotGrant { repositories, .. }) =
        outside.iter().find(|grant| !delegation.covers(grant.repositories.as_str()))
        && delegation.covers(team.as_str())
        && !may_create_all(iam)?
    {
        actor.record_refusal(
            named(CREATE_ACTION)?,
            account(iam),
            "the robot would pull outside the caller's teams",
        );
        return Err(Error::Invalid(format!(
            "{repositories} does not belong to the team {team}, so only an administrator can give a robot this pull, or a \
             new secret for one that has it. All robots of teams have it after `shoal grant all:users pull '{repositories}'`"
        )));
    } else {
        delegation.require(named(CREATE_ACTION)?, account(iam), false)?;
        delegation.require(named(GRANT_ACTION)?, account(iam), false)?;
    }
    if grants.is_empty() {
        return Err(Error::invalid(
            "a team's robot needs permissions in its team, in place of a policy: give --pull, --push, --delete or --admin",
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
