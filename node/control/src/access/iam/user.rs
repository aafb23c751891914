//! Users: passwords, sessions and groups.

use cluster_core::command::PrincipalCommand;
use cluster_core::command::principal::{
    CreateUser, Membership, PasswordChange, SetLogin, SetMembership, TokenChange,
};
use cluster_core::record::{EntityKind, Owner};

use super::{Error, IamRequest, IamResponse};
use crate::access::accounts;

pub(super) async fn create(iam: &IamRequest<'_>, name: &str, password: Option<String>) -> IamResponse {
    let user = iam.authorize_entity("iam:CreateUser", EntityKind::User, name)?;
    let password_hash = match password {
        Some(password) => Some(accounts::hash_password(iam.control, password).await?),
        None => None,
    };
    let command = CreateUser { account: user.account, name: user.name, password_hash };
    iam.change(PrincipalCommand::CreateUser(command)).await
}

/// Sets or removes a password. Ends all sessions that were created with the old one. Users need no Allow to set
/// their own password, but do to remove it, which would lock them out.
pub(super) async fn set_password(
    iam: &IamRequest<'_>,
    user: Option<&str>,
    password: Option<String>,
) -> IamResponse {
    const ACTION: &str = "iam:UpdateLoginProfile";
    let Some(password) = password else {
        return set_login(iam, iam.authorize_owner(ACTION, user)?, PasswordChange::Remove).await;
    };
    let (owner, action) = (iam.owner(user)?, ACTION.parse().map_err(Error::invalid)?);
    iam.actor.require_unless_own_login(action, owner.clone().into())?;
    let hash = accounts::hash_password(iam.control, password).await?;
    set_login(iam, owner, PasswordChange::Set(hash)).await
}

pub(super) async fn revoke_sessions(iam: &IamRequest<'_>, user: Option<&str>) -> IamResponse {
    let owner = iam.authorize_owner("shoal:RevokeSessions", user)?;
    set_login(iam, owner, PasswordChange::Keep).await
}

async fn set_login(iam: &IamRequest<'_>, owner: Owner, password: PasswordChange) -> IamResponse {
    let command = SetLogin { owner, password, tokens: TokenChange::Invalidate };
    iam.change(PrincipalCommand::SetLogin(command)).await
}

pub(super) async fn add_to_group(iam: &IamRequest<'_>, user: &str, group: &str) -> IamResponse {
    set_membership(iam, "iam:AddUserToGroup", (user, group), Membership::Member).await
}

pub(super) async fn remove_from_group(iam: &IamRequest<'_>, user: &str, group: &str) -> IamResponse {
    set_membership(iam, "iam:RemoveUserFromGroup", (user, group), Membership::None).await
}

/// Changes a membership. As in IAM, only the permission on the group is checked.
async fn set_membership(
    iam: &IamRequest<'_>,
    action: &str,
    (user, group): (&str, &str),
    membership: Membership,
) -> IamResponse {
    let group = iam.authorize_entity(action, EntityKind::Group, group)?;
    let user = user.parse().map_err(Error::invalid)?;
    let command = SetMembership { account: group.account, user, group: group.name, membership };
    iam.change(PrincipalCommand::SetMembership(command)).await
}
