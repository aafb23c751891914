//! Robot tokens, which are Docker credentials for machines.

use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::CreateRobotToken;
use cluster_core::record::{Redacted, RobotTokenRecord};
use cluster_core::state;
use cluster_core::state::principal::robot_token::{self, TokenId};
use proto::admin::iam::{RobotGrant, RobotToken, RobotTokenInfo, RobotTokens};
use proto::grant::Grant;

use super::{Error, IamRequest, IamResponse, PAGE_SIZE, Result, respond};
use crate::random::random;
use node_core::auth::robot;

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

/// Creates a robot token. Only this response contains the password.
pub(super) async fn create(
    iam: &IamRequest<'_>,
    user: Option<&str>,
    name: String,
    policy: Option<String>,
    ttl_seconds: Option<u64>,
) -> IamResponse {
    let owner = iam.authorize_owner("shoal:CreateRobotToken", user)?;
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
    let (id, secret) = (random()?, random()?);
    let (password, hash) = robot::credentials(&secret);
    let command = CreateRobotToken { id, owner, name, secret_hash: Redacted(hash), policy, expires_ms };
    iam.control.change_principal(PrincipalCommand::CreateRobotToken(command)).await?;
    respond(&RobotToken { id: robot::format_id(id), user: robot::user_name(id), password, expires_ms })
}

/// Lists the robot tokens without their passwords.
pub(super) async fn list(iam: &IamRequest<'_>, user: Option<&str>) -> IamResponse {
    let owner = iam.authorize_owner("shoal:ListRobotTokens", user)?;
    let reader = iam.control.read().await?;
    iam.owner_exists(&reader, &owner)?;
    let now = state::log_time(&reader)?;
    let tokens = robot_token::robot_tokens_of_owner(&reader, &owner, None, PAGE_SIZE)?.items;
    let to_info = |(id, record): (TokenId, RobotTokenRecord)| RobotTokenInfo {
        id: robot::format_id(id),
        name: record.name,
        created_ms: record.created_ms,
        expires_ms: record.expires_ms,
        is_expired: record.expires_ms.is_some_and(|until| until < now),
        policy: record.policy,
    };
    respond(&RobotTokens { tokens: tokens.into_iter().map(to_info).collect() })
}

/// Revokes the token with this id, or else the only one with this name.
pub(super) async fn revoke(iam: &IamRequest<'_>, user: Option<&str>, id_or_name: &str) -> IamResponse {
    let owner = iam.authorize_owner("shoal:RevokeRobotToken", user)?;
    let tokens = {
        let reader = iam.control.metadata.read().await?;
        iam.owner_exists(&reader, &owner)?;
        robot_token::robot_tokens_of_owner(&reader, &owner, None, PAGE_SIZE)?.items
    };
    let by_id = robot::parse_id(id_or_name).filter(|wanted| tokens.iter().any(|(id, _)| id == wanted));
    let named = || tokens.iter().filter(|(_, token)| token.name == id_or_name).map(|(id, _)| *id).collect();
    let ids: Vec<TokenId> = by_id.map_or_else(named, |id| vec![id]);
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
