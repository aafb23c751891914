//! Robot tokens, which are Docker credentials for machines.

use cluster::StateReader;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::CreateRobotToken;
use cluster_core::record::{Owner, Redacted, RobotTokenRecord};
use cluster_core::state;
use cluster_core::state::principal::robot_token::{self, TokenId};
use cluster_core::state::principal::user;
use proto::admin::iam::{RobotGrant, RobotToken, RobotTokenInfo, RobotTokens};
use proto::grant::Grant;

use super::{Error, IamRequest, IamResponse, PAGE_SIZE, Result, named, respond};
use crate::access::delegation::Delegation;
use crate::random::random;
use node_core::auth::robot;

const LIST_ACTION: &str = "shoal:ListRobotTokens";
/// Maximum lifetime of an expiring token in seconds: ten years.
const MAX_TTL: u64 = 10 * 366 * 24 * 3600;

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

fn is_own(iam: &IamRequest<'_>, owner: &Owner) -> bool {
    *iam.actor.caller() == owner.clone().into()
}

/// Returns the owner of a new token. Users need no Allow for a token of their own that is limited to repositories which
/// they administer: it can never do more than they can.
pub(super) fn authorize_creation(
    iam: &IamRequest<'_>,
    user: Option<&str>,
    grants: &[RobotGrant],
) -> Result<Owner> {
    let (owner, delegation) = (iam.owner(user)?, iam.delegation()?);
    let is_covered =
        !grants.is_empty() && grants.iter().all(|grant| delegation.covers(grant.repositories.as_str()));
    delegation.require(named("shoal:CreateRobotToken")?, owner.clone(), is_own(iam, &owner) && is_covered)?;
    Ok(owner)
}

/// Whether a caller that administers repositories manages this token: its own, or a user's that is limited to them.
fn is_delegated(iam: &IamRequest<'_>, delegation: &Delegation<'_>, token: &RobotTokenRecord) -> bool {
    let grants =
        token.policy.as_deref().filter(|_| token.owner.user().is_some()).and_then(Grant::only_ones_in);
    let is_covered = grants.is_some_and(|grants| grants.iter().all(|grant| delegation.covers_grant(grant)));
    delegation.is_any() && (is_own(iam, &token.owner) || is_covered)
}

/// Creates a robot token. Only this response contains the password.
pub(super) async fn create(
    iam: &IamRequest<'_>,
    owner: Owner,
    name: String,
    policy: Option<String>,
    ttl_seconds: Option<u64>,
) -> IamResponse {
    if name.is_empty() || name.chars().any(char::is_control) {
        return Err(Error::invalid("a robot token needs a name without control characters"));
    }
    policy.as_deref().map_or(Ok(()), |policy| super::policy::check(iam, policy))?;
    let expires_ms = match ttl_seconds {
        None => None,
        Some(ttl) if (1..=MAX_TTL).contains(&ttl) => {
            // Advances log time, as for join tokens. Otherwise an idle cluster would shorten the token's lifetime.
            iam.control.metadata.tick().await?;
            Some(state::log_time(&iam.control.metadata.read().await?)? + ttl * 1000)
        }
        Some(_) => {
            return Err(Error::Invalid(format!("the lifetime of a robot token is 1 to {MAX_TTL} seconds")));
        }
    };
    let end_ms =
        user::credentials_end_ms(&iam.control.metadata.read_local()?, &owner)?.filter(|end_ms| *end_ms > 0);
    let (id, secret) = (random()?, random()?);
    let (password, hash) = robot::credentials(&secret);
    let command = CreateRobotToken { id, owner, name, secret_hash: Redacted(hash), policy, expires_ms };
    iam.control.change_principal(PrincipalCommand::CreateRobotToken(command)).await?;
    let expires_ms = expires_ms.into_iter().chain(end_ms).min();
    respond(&RobotToken { id: robot::format_id(id), user: robot::user_name(id), password, expires_ms })
}

/// Lists the robot tokens without their passwords.
pub(super) async fn list(iam: &IamRequest<'_>, user: Option<&str>) -> IamResponse {
    let (owner, delegation) = (iam.owner(user)?, iam.delegation()?);
    delegation.require(named(LIST_ACTION)?, owner.clone(), is_own(iam, &owner) && delegation.is_any())?;
    let reader = iam.control.read().await?;
    iam.owner_exists(&reader, &owner)?;
    respond_tokens(&reader, robot_token::robot_tokens_of_owner(&reader, &owner, None, PAGE_SIZE)?.items)
}

/// Lists the tokens of the account that the caller may list, or manages as an administrator of repositories.
pub(super) async fn list_managed(iam: &IamRequest<'_>) -> IamResponse {
    let (own, delegation, action) = (iam.owner(None)?, iam.delegation()?, named(LIST_ACTION)?);
    delegation.require(action.clone(), own, delegation.is_any())?;
    let reader = iam.control.read().await?;
    tokio::task::block_in_place(|| {
        let mut tokens = Vec::new();
        for (id, token) in robot_token::robot_tokens(&reader, &iam.account, None, usize::MAX)?.items {
            if iam.actor.may(action.clone(), token.owner.clone())? || is_delegated(iam, &delegation, &token) {
                tokens.push((id, token));
            }
        }
        respond_tokens(&reader, tokens)
    })
}

fn respond_tokens(reader: &StateReader, tokens: Vec<(TokenId, RobotTokenRecord)>) -> IamResponse {
    let now = state::log_time(reader)?;
    let to_info = |(id, record): (TokenId, RobotTokenRecord)| {
        let end_ms = user::credentials_end_ms(reader, &record.owner)?;
        Ok(RobotTokenInfo {
            id: robot::format_id(id),
            name: record.name,
            created_ms: record.created_ms,
            // The end of a disabled user's credentials is no time.
            expires_ms: record.expires_ms.into_iter().chain(end_ms.filter(|end_ms| *end_ms > 0)).min(),
            is_expired: record.expires_ms.into_iter().chain(end_ms).any(|until| until < now),
            user: record.owner.user().map(ToString::to_string),
            policy: record.policy,
        })
    };
    respond(&RobotTokens { tokens: tokens.into_iter().map(to_info).collect::<Result<_>>()? })
}

/// Revokes the token with this id, or else the only one with this name.
pub(super) async fn revoke(iam: &IamRequest<'_>, user: Option<&str>, id_or_name: &str) -> IamResponse {
    let (owner, delegation, action) = (iam.owner(user)?, iam.delegation()?, named("shoal:RevokeRobotToken")?);
    let reader = iam.control.metadata.read().await?;
    let mut tokens = robot_token::robot_tokens_of_owner(&reader, &owner, None, PAGE_SIZE)?.items;
    if !iam.actor.may(action.clone(), owner.clone())? {
        tokens.retain(|(_, token)| is_delegated(iam, &delegation, token));
    }
    let by_id = robot::parse_id(id_or_name).filter(|wanted| tokens.iter().any(|(id, _)| id == wanted));
    let named = || tokens.iter().filter(|(_, token)| token.name == id_or_name).map(|(id, _)| *id).collect();
    let ids: Vec<TokenId> = by_id.map_or_else(named, |id| vec![id]);
    delegation.require(
        action,
        owner.clone(),
        delegation.is_any() && (is_own(iam, &owner) || !ids.is_empty()),
    )?;
    iam.owner_exists(&reader, &owner)?;
    drop(reader);
    match ids[..] {
        [id] => iam.change(PrincipalCommand::RevokeRobotToken { id }).await,
        [] => Err(Error::NotFound(
            "this user has no such robot token: see `shoal robot list`, or name the token's user with --of",
        )),
        _ => {
            let ids: Vec<String> = ids.into_iter().map(robot::format_id).collect();
            Err(Error::Conflict(format!(
                "several robot tokens have this name, so none was revoked: give one of the ids {}",
                ids.join(", ")
            )))
        }
    }
}
