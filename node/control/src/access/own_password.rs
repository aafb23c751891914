//! Lets the user of a session change her own password. The session alone is not enough: she must know the present one.

use auth::actor::Actor;
use auth::login::login;
use auth::{AuthError, AuthMethod, Secret};
use cluster_core::access::Caller;
use cluster_core::record::Owner;
use macros::boxed;
use proto::admin::iam::IamCall;
use proto::identity::RegistryId;

use super::iam::{self, AccountQuery};
use super::sessions;
use crate::{Control, Error, Result};

const WRONG_PASSWORD: &str = "the present password is wrong";

/// Whether the caller has a password, and may change it at this node. Writes no audit entry.
pub fn can_change(control: &Control, actor: &Actor) -> Result<bool> {
    let owner = match actor.caller().clone() {
        Caller::Root(account) => Owner::Root(account),
        Caller::User(account, name) => Owner::User(account, name),
        _ => return Ok(false),
    };
    let action = iam::PASSWORD_ACTION.parse().map_err(Error::invalid)?;
    Ok(!control.is_edge()
        && login(&control.metadata.read_local()?, actor.caller().clone())?.is_some()
        && actor.may_with_password(action, owner.into())?)
}

/// Sets the password, which ends all sessions of the user. Returns the token of a new one. `None`: she has to sign in.
///
/// `present` is checked as at a sign-in, and counts towards the same limit of wrong passwords.
#[boxed]
pub async fn change(
    control: &Control,
    actor: &Actor,
    registry: &RegistryId,
    present: &Secret,
    new: &Secret,
) -> Result<Option<String>> {
    control.refuse_on_edge()?;
    if login(&control.metadata.read_local()?, actor.caller().clone())?.is_none() {
        return Err(Error::conflict("you have no password here: change it at your identity provider"));
    }
    // With its account, a name such as `AWS` is also that of a user.
    let account = actor.caller().account().ok_or(Error::LoginNeeded)?;
    let (user, client) = (format!("{account}/{}", actor.identity().login_name(account)), actor.client());
    let identity = match control.node.authenticator.log_in(&user, present, client, registry).await {
        Ok(identity)
            if identity.auth_method == AuthMethod::Password && identity.caller == *actor.caller() =>
        {
            identity
        }
        Ok(_) | Err(AuthError::Invalid) => {
            control.node.metrics.requests.refused_logins.inc();
            return Err(Error::invalid(WRONG_PASSWORD));
        }
        Err(error) => return Err(error.into()),
    };
    let change = IamCall::UpdateLoginProfile { user: None, password: Some(new.expose().to_owned()) };
    iam::call(control, &control.actor(identity, client), AccountQuery { account: None }, change).await?;
    if control.metadata.wait_until_current().await.is_err() {
        return Ok(None);
    }
    Ok(sessions::start(control, registry, client, &user, new).await.ok().map(|(_, token)| token))
}
