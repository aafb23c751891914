//! Creates users and robot tokens with the logins that they have in another registry.

use auth::actor::Actor;
use auth::robot::{adopted, credentials};
use cluster_core::access::Resource;
use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::{CreateRobotToken, CreateUser};
use cluster_core::record::{Entity, EntityKind, Redacted};
use cluster_core::state::principal::policy;
use proto::admin::iam::{GrantRequest, GrantTarget, RobotGrant};
use proto::grant::{Grant, GrantPattern};
use proto::identity::AccountId;

use super::robot_owner::{self, RobotOwner};
use super::{IamRequest, kind_of, robot};
use crate::{Control, Error, Result};

/// Creates a user whose password has this hash of bcrypt. The caller has checked the hash.
pub(crate) async fn create_user(
    control: &Control,
    actor: &Actor,
    account: &AccountId,
    name: &str,
    hash: String,
) -> Result<()> {
    let iam = IamRequest { control, actor: actor.clone(), account: account.clone() };
    let user = Entity {
        account: account.clone(),
        kind: EntityKind::User,
        name: name.parse().map_err(Error::invalid)?,
    };
    iam.check_permission("iam:CreateUser", Resource::Entity(user.clone()))?;
    let command = CreateUser { account: user.account, name: user.name, password_hash: Some(Redacted(hash)) };
    control.change_principal(PrincipalCommand::CreateUser(command)).await
}

/// Whether the receiver has exactly this grant on repositories of its own account.
pub(crate) fn has_grant(
    control: &Control,
    actor: &Actor,
    account: &AccountId,
    request: &GrantRequest,
) -> Result<bool> {
    let iam = IamRequest { control, actor: actor.clone(), account: account.clone() };
    let grant =
        Grant { right: request.right, repositories: request.repositories.clone(), owner: account.clone() };
    let GrantTarget::Entity(principal) = &request.to else {
        let (grants, _) =
            super::grant::visible_grants(control, actor, &control.metadata.read_local()?, account)?;
        return Ok(grants
            .registry_grants
            .iter()
            .any(|given| (&given.to, &given.grant) == (&request.to, &grant)));
    };
    let Ok(entity) = iam.entity(kind_of(principal.kind), &principal.name) else { return Ok(false) };
    let policies = policy::policies(&control.metadata.read_local()?, &entity)?;
    Ok(policies.iter().any(|(_, text)| Grant::all_in(text, None).contains(&grant)))
}

/// Returns the team that [`create_robot`] gives a robot. `None`: it would be the caller's own.
pub(crate) async fn team_of_robot(
    control: &Control,
    actor: &Actor,
    account: &AccountId,
    grants: &[RobotGrant],
) -> Result<Option<GrantPattern>> {
    robot_owner::team_of_imported(
        &IamRequest { control, actor: actor.clone(), account: account.clone() },
        grants,
    )
    .await
}

/// Creates a robot token that accepts this name and password. `grants` must not be empty: a token without
/// a policy may do all that its owner may.
pub(crate) async fn create_robot(
    control: &Control,
    actor: &Actor,
    account: &AccountId,
    (name, password): (&str, &str),
    grants: Vec<RobotGrant>,
    expires_ms: Option<u64>,
) -> Result<()> {
    let iam = IamRequest { control, actor: actor.clone(), account: account.clone() };
    let team = robot_owner::team_of_imported(&iam, &grants).await?;
    let RobotOwner { owner, team, grants, .. } = robot_owner::of_new(&iam, None, team, grants)?;
    let policy =
        robot::policy(&iam, None, grants)?.ok_or_else(|| Error::invalid("the robot has no permissions"))?;
    let (id, secret) = adopted(account, name, password);
    let secret_hash = Redacted(credentials(&secret).1);
    let command = CreateRobotToken {
        id,
        owner,
        name: name.to_owned(),
        secret_hash,
        policy: Some(policy),
        expires_ms,
        team,
    };
    control.change_principal(PrincipalCommand::CreateRobotToken(command)).await
}
