//! Robot tokens, which are Docker credentials for machines.

use auth::{AuthError, robot};
use cluster::StateReader;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::CreateRobotToken;
use cluster_core::record::{Owner, Redacted, RobotTokenRecord};
use cluster_core::state;
use cluster_core::state::principal::robot_token::{self, TokenId};
use cluster_core::state::principal::user;
use proto::admin::iam::{RobotGrant, RobotToken, RobotTokenInfo, RobotTokens};
use proto::grant::{Grant, GrantPattern};
use proto::policy::action::ActionName;

use super::robot_owner::{self, RobotOwner, is_delegated};
use super::{Error, IamRequest, IamResponse, PAGE_SIZE, Result, named, respond, respond_done, with_notes};
use crate::Control;
use crate::access::delegation::{Delegation, is_named};
use crate::random::random;

pub(super) const LIST_ACTION: &str = "shoal:ListRobotTokens";
pub(super) const REVOKE_ACTION: &str = "shoal:RevokeRobotToken";
/// Maximum lifetime of a robot token that expires, in seconds. Without `--ttl` or `--until`, it works until it is
/// revoked.
pub(super) const MAX_TTL: u64 = 10 * 366 * 24 * 3600;

/// Returns the policy that limits a token: the one in the request, or one made from `grants`.
pub(super) fn policy(
    iam: &IamRequest<'_>,
    policy: Option<String>,
    grants: Vec<RobotGrant>,
) -> Result<Option<String>> {
    if policy.is_some() && !grants.is_empty() {
        return Err(Error::invalid("a robot token has either a policy or grants"));
    }
    grants.into_iter().try_fold(policy, |policy, RobotGrant { right, repositories }| {
        let grant = Grant { right, repositories, owner: iam.account.clone() };
        grant.add_to(policy.as_deref(), None).map(Some).map_err(Error::invalid)
    })
}

/// Returns the log time after these seconds.
pub(super) async fn time_after(iam: &IamRequest<'_>, seconds: u64) -> Result<u64> {
    // Advances log time, as for join tokens. Otherwise an idle cluster would shorten the token's lifetime.
    iam.control.metadata.tick().await?;
    Ok(state::log_time(&iam.control.metadata.read().await?)? + seconds * 1000)
}

/// Returns the command that creates a token with a new id and secret, and the response that has them.
pub(super) async fn issue(
    iam: &IamRequest<'_>,
    (owner, team): (Owner, Option<GrantPattern>),
    name: String,
    policy: Option<String>,
    ttl_seconds: Option<u64>,
) -> Result<(CreateRobotToken, RobotToken)> {
    let expires_ms = match ttl_seconds {
        None => None,
        Some(ttl) if (1..=MAX_TTL).contains(&ttl) => Some(time_after(iam, ttl).await?),
        Some(_) => {
            return Err(Error::Invalid(format!("the lifetime of a robot token is 1 to {MAX_TTL} seconds")));
        }
    };
    let end_ms = user::credentials_end_ms(&iam.control.metadata.read_local()?, &owner)?
        .filter(|end_ms| *end_ms > 0 && team.is_none());
    let (id, secret) = (random()?, random()?);
    let (password, hash) = robot::credentials(&secret);
    let token = RobotToken {
        id: robot::format_id(id),
        user: robot::user_name(id),
        password,
        expires_ms: expires_ms.into_iter().chain(end_ms).min(),
        team: team.clone(),
        warning: None,
    };
    Ok((CreateRobotToken { id, owner, name, secret_hash: Redacted(hash), policy, expires_ms, team }, token))
}

/// Creates a robot token. Only this response contains the password.
pub(super) async fn create(
    iam: &IamRequest<'_>,
    RobotOwner { owner, team, grants, notes }: RobotOwner,
    name: String,
    given_policy: Option<String>,
    ttl_seconds: Option<u64>,
) -> IamResponse {
    let policy = policy(iam, given_policy, grants)?;
    if name.is_empty() || name.chars().any(char::is_control) {
        return Err(Error::invalid("a robot token needs a name without control characters"));
    }
    policy.as_deref().map_or(Ok(()), |policy| super::policy::check(iam, policy))?;
    let (command, token) = issue(iam, (owner, team), name, policy, ttl_seconds).await?;
    let id = command.id;
    iam.control.change_principal(PrincipalCommand::CreateRobotToken(command)).await?;
    // The password must not get lost over a warning.
    let warnings = Vec::from_iter(
        warning_of_namesake(iam, id).unwrap_or_default().into_iter().chain(iam.warning_of_host()),
    );
    let warning = (!warnings.is_empty()).then(|| warnings.join("; also, "));
    Ok(with_notes(respond(&RobotToken { warning, ..token })?, notes))
}

/// Returns a warning if the owner of a new token has another one of its name, which goes on working.
fn warning_of_namesake(iam: &IamRequest<'_>, id: TokenId) -> Result<Option<String>> {
    let reader = iam.control.metadata.read_local()?;
    let Some(new) = robot_token::robot_token(&reader, &id)? else { return Ok(None) };
    let others = robot_token::namesakes(&reader, &new)?;
    Ok(others.iter().find(|(other, token)| *other != id && !token.is_replaced).map(|(other, _)| {
        format!(
            "this is a second robot of this name, and the one with the id {} goes on working: --replace gives a robot \
             a new secret instead",
            robot::format_id(*other)
        )
    }))
}

type Tokens = Vec<(TokenId, RobotTokenRecord)>;

/// Returns the tokens that a request about `owner` can mean, as far as the caller may run `action` on them: first its own
/// and those that it made for teams, then those of all other teams.
fn tokens_of(
    iam: &IamRequest<'_>,
    reader: &StateReader,
    owner: &Owner,
    action: &ActionName,
) -> Result<[Tokens; 2]> {
    let (delegation, mut found) = (iam.delegation()?, [Vec::new(), Vec::new()]);
    let personal = robot_token::robot_tokens_of_owner(reader, owner, None, PAGE_SIZE)?.items;
    tokio::task::block_in_place(|| {
        for (id, token) in
            personal.into_iter().chain(robot_token::robot_tokens_of_teams(reader, &iam.account)?)
        {
            if robot_owner::manages(iam, &delegation, action, &token)? {
                found[usize::from(token.owner != *owner)].push((id, token));
            }
        }
        Ok(found)
    })
}

/// Lists the robot tokens without their passwords.
pub(super) async fn list(iam: &IamRequest<'_>, user: Option<&str>) -> IamResponse {
    let (owner, delegation, action) = (iam.owner(user)?, iam.delegation()?, named(LIST_ACTION)?);
    robot_owner::require_for_some(iam, &delegation, action.clone(), &owner)?;
    let reader = iam.control.read().await?;
    iam.owner_exists(&reader, &owner)?;
    let [mut tokens, others] = tokens_of(iam, &reader, &owner, &action)?;
    tokens.extend(
        others.into_iter().filter(|(_, token)| user.is_none() && is_delegated(iam, &delegation, token)),
    );
    respond_tokens(iam, &reader, tokens)
}

/// Lists the tokens of the account that the caller may list, or manages as a lead.
pub(super) async fn list_managed(iam: &IamRequest<'_>) -> IamResponse {
    let (own, delegation, action) = (iam.owner(None)?, iam.delegation()?, named(LIST_ACTION)?);
    delegation.require(action.clone(), own, delegation.is_any())?;
    let reader = iam.control.read().await?;
    tokio::task::block_in_place(|| {
        let mut tokens = Vec::new();
        for (id, token) in robot_token::robot_tokens(&reader, &iam.account, None, usize::MAX)?.items {
            if robot_owner::manages(iam, &delegation, &action, &token)? {
                tokens.push((id, token));
            }
        }
        respond_tokens(iam, &reader, tokens)
    })
}

fn respond_tokens(iam: &IamRequest<'_>, reader: &StateReader, tokens: Tokens) -> IamResponse {
    let tokens = tokens.into_iter().map(|(id, token)| robot_info(iam.control, reader, id, token));
    respond(&RobotTokens { tokens: tokens.collect::<Result<_>>()? })
}

pub(crate) fn robot_info(
    control: &Control,
    reader: &StateReader,
    id: TokenId,
    token: RobotTokenRecord,
) -> Result<RobotTokenInfo> {
    let (end_ms, now_ms) = (user::robot_end_ms(reader, &token)?, state::log_time(reader)?);
    let check_login = || control.node.authenticator.tokens.check_login(reader, &robot::identity(id, &token));
    let has_ended = token.personal.is_some() && matches!(check_login(), Err(AuthError::NoLongerValid));
    Ok(RobotTokenInfo {
        id: robot::format_id(id),
        name: token.name,
        created_ms: token.created_ms,
        // The end of a disabled user's credentials is no time.
        expires_ms: end_ms.filter(|end_ms| *end_ms > 0).or(token.expires_ms),
        is_expired: has_ended || end_ms.is_some_and(|end_ms| end_ms < now_ms),
        is_replaced: token.is_replaced,
        is_personal: token.personal.is_some(),
        used_ms: token.personal.and_then(|personal| personal.used_ms),
        team: token.team,
        user: token.owner.user().map(ToString::to_string),
        policy: token.policy,
    })
}

/// Returns the token with this id, or else the only one with this name, of `team` if that is given. A name means a
/// replaced token only if its successor is gone. Fails unless the caller may revoke it.
pub(super) async fn find(
    iam: &IamRequest<'_>,
    (user, id_or_name): (Option<&str>, &str),
    team: Option<&GrantPattern>,
) -> Result<(TokenId, RobotTokenRecord)> {
    let (owner, delegation, action) = (iam.owner(user)?, iam.delegation()?, named(REVOKE_ACTION)?);
    let reader = iam.control.metadata.read().await?;
    let [mut own, mut others] = tokens_of(iam, &reader, &owner, &action)?;
    others.retain(|_| user.is_none());
    for tokens in [&mut own, &mut others] {
        tokens.retain(|(_, token)| {
            team.is_none_or(|name| token.team.as_ref().is_some_and(|own| is_named(own, name)))
        });
    }
    let wanted = robot::parse_id(id_or_name);
    let by_id = own.iter().chain(&others).filter(|(id, _)| Some(*id) == wanted).cloned().collect();
    let by_name = |tokens: &Tokens, is_replaced| {
        let is_meant =
            |token: &RobotTokenRecord| token.name == id_or_name && token.is_replaced == is_replaced;
        tokens.iter().filter(|(_, token)| is_meant(token)).cloned().collect()
    };
    let found: [Tokens; 5] =
        [by_id, by_name(&own, false), by_name(&others, false), by_name(&own, true), by_name(&others, true)];
    let mut found = found.into_iter().find(|tokens| !tokens.is_empty()).unwrap_or_default();
    let Some((id, token)) = found.pop() else {
        robot_owner::require_for_some(iam, &delegation, action, &owner)?;
        iam.owner_exists(&reader, &owner)?;
        return Err(Error::NotFound(
            "this user has no such robot token that you may manage: see `shoal robot list`, or name the token's user with --of",
        ));
    };
    // A Deny on a lead's own user also applies to the tokens of her teams.
    let is_delegated = is_delegated(iam, &delegation, &token);
    let resource = if is_delegated && token.team.is_some() {
        iam.owner(None)?.into()
    } else {
        robot_owner::resource(iam, &token)
    };
    let actor = iam.actor.about(&iam.account, token.team.as_ref().map_or("", GrantPattern::as_str));
    if token.personal.is_some() {
        actor.require_for_personal_tokens(action, resource)?;
    } else {
        Delegation::of(iam.control, &actor, &iam.account)?.require(action, resource, is_delegated)?;
    }
    if found.is_empty() {
        return Ok((id, token));
    }
    let ids: Vec<String> = found.into_iter().map(|(id, _)| id).chain([id]).map(robot::format_id).collect();
    Err(Error::Conflict(format!(
        "several robot tokens have this name, so none was changed: give one of the ids {}",
        ids.join(", ")
    )))
}

/// Returns the tokens that `id_or_name` stands for. A name also stands for those that its token has replaced, which may
/// still work. The token itself is last, so that a repeated request finds the same ones.
fn with_replaced(
    iam: &IamRequest<'_>,
    id_or_name: &str,
    (id, token): (TokenId, &RobotTokenRecord),
) -> Result<Vec<TokenId>> {
    let mut earlier = robot_token::namesakes(&iam.control.metadata.read_local()?, token)?;
    earlier.retain(|(other, old)| {
        *other != id
            && old.is_replaced
            && (old.team.is_some() || old.policy == token.policy)
            && old.name == id_or_name
    });
    Ok(earlier.into_iter().map(|(id, _)| id).chain([id]).collect())
}

pub(super) async fn revoke(iam: &IamRequest<'_>, user: Option<&str>, id_or_name: &str) -> IamResponse {
    let (id, token) = find(iam, (user, id_or_name), None).await?;
    for id in with_replaced(iam, id_or_name, (id, &token))? {
        iam.control.change_principal(PrincipalCommand::RevokeRobotToken { id }).await?;
    }
    respond_done()
}

/// Gives a token to a team, with `given` grants or else with those that it has.
pub(super) async fn transfer(
    iam: &IamRequest<'_>,
    (user, id_or_name): (Option<&str>, &str),
    team: Option<GrantPattern>,
    given: Vec<RobotGrant>,
) -> IamResponse {
    const NO_GRANTS: &str = "this token is not limited by grants, but a team's robot must be: give it permissions with --pull, --push, --delete or --admin";
    let (id, token) = find(iam, (user, id_or_name), None).await?;
    if token.personal.is_some() {
        return Err(Error::conflict(
            "a personal token stays with its user: give the team a robot with `shoal robot create --team`",
        ));
    }
    let keeps_grants = given.is_empty();
    let wanted = if keeps_grants {
        robot_owner::grants_of(&token).ok_or_else(|| Error::invalid(NO_GRANTS))?
    } else {
        given
    };
    let (grants, notes) = robot_owner::without_base_images(iam, &wanted)?;
    if keeps_grants
        && let Some(RobotGrant { right, repositories }) =
            robot_owner::grant_beyond_user(iam, &token, &grants)?
    {
        return Err(Error::Conflict(format!(
            "no grant gives its user {right} on {repositories}, or a Deny limits it, so the robot would gain that: name the permissions that it should have, such as --{right} '{repositories}'"
        )));
    }
    let team = robot_owner::team_after_transfer(iam, &token, team, &grants)?;
    robot_owner::authorize_for_team(iam, &team, &grants)?;
    let policy = policy(iam, None, grants)?.ok_or_else(|| Error::invalid(NO_GRANTS))?;
    for id in with_replaced(iam, id_or_name, (id, &token))? {
        let (team, policy) = (team.clone(), policy.clone());
        iam.control.change_principal(PrincipalCommand::TransferRobotToken { id, team, policy }).await?;
    }
    let changed = RobotTokenRecord { team: Some(team), policy: Some(policy), ..token };
    Ok(with_notes(
        respond(&robot_info(iam.control, &iam.control.metadata.read_local()?, id, changed)?)?,
        notes,
    ))
}
