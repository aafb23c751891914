//! Gives a robot a new secret: a token with the same name, owner and permissions takes the place of the old one.

use auth::robot::format_id;
use cluster_core::command::PrincipalCommand;
use cluster_core::record::RobotTokenRecord;
use cluster_core::state::principal::robot_token::TokenId;
use proto::admin::iam::{ReplacedRobotToken, RobotGrant};

use super::robot::{self, MAX_TTL};
use super::{Error, IamRequest, IamResponse, Result, respond, robot_owner};

/// Longest time for which the old login of a replaced robot still works, in days.
const MAX_OVERLAP_DAYS: u64 = 90;

/// The caller may revoke `old`. She gets the new password, so she must also be allowed to create such a token.
pub(super) async fn replace(
    iam: &IamRequest<'_>,
    (id, old): (TokenId, RobotTokenRecord),
    expected: Vec<RobotGrant>,
    overlap_seconds: Option<u64>,
    ttl_seconds: Option<u64>,
) -> IamResponse {
    if old.personal.is_some() {
        return Err(Error::conflict("a personal token gets no new secret: make another one in the console"));
    }
    let grants = robot_owner::grants_of(&old).unwrap_or_default();
    let owner = if let Some(team) = &old.team {
        robot_owner::authorize_for_team(iam, team, &grants)?;
        iam.owner(None)?
    } else {
        robot_owner::authorize_for_user(iam, &old.owner, &grants)?;
        old.owner.clone()
    };
    check_expected(iam, &grants, &expected)?;
    if old.is_replaced {
        return Err(Error::conflict(
            "this token has been replaced already: name its successor, which `shoal robot list` shows",
        ));
    }
    let until_ms = match overlap_seconds {
        None | Some(0) => None,
        Some(seconds) if seconds <= MAX_OVERLAP_DAYS * 24 * 3600 => {
            Some(robot::time_after(iam, seconds).await?)
        }
        Some(_) => return Err(Error::Invalid(format!("the overlap is at most {MAX_OVERLAP_DAYS} days"))),
    };
    let lifetime = |end_ms: u64| end_ms.saturating_sub(old.created_ms).div_ceil(1000).clamp(1, MAX_TTL);
    let ttl_seconds = ttl_seconds.or(old.expires_ms.map(lifetime));
    let (successor, token) =
        robot::issue(iam, (owner, old.team), old.name.clone(), old.policy, ttl_seconds).await?;
    iam.control
        .change_principal(PrincipalCommand::ReplaceRobotToken { old: id, until_ms, successor })
        .await?;

    let (name, replaced_id) = (old.name, format_id(id));
    let replaced_until_ms =
        until_ms.map(|until_ms| old.expires_ms.map_or(until_ms, |own_ms| own_ms.min(until_ms)));
    tracing::info!(old = replaced_id, new = token.id, until_ms = replaced_until_ms, "robot token replaced");
    respond(&ReplacedRobotToken { token, name, replaced_id, replaced_until_ms })
}

/// A script may repeat the permissions with which it has made the robot. Others would silently have no effect.
fn check_expected(iam: &IamRequest<'_>, grants: &[RobotGrant], expected: &[RobotGrant]) -> Result<()> {
    let (needed, _) = robot_owner::without_base_images(iam, expected)?;
    let is_same = needed.iter().all(|grant| grants.contains(grant))
        && grants.iter().all(|grant| expected.contains(grant));
    if expected.is_empty() || is_same {
        return Ok(());
    }
    Err(Error::conflict(
        "the robot has other permissions, and a new secret changes none: leave them out, or first change them with \
         `shoal robot transfer`",
    ))
}
