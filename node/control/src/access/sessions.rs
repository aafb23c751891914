//! Sessions of people in a browser.

use auth::actor::Actor;
use auth::client_info::ClientInfo;
use auth::console_session::ConsoleSession;
use auth::login::login;
use auth::{AuthError, AuthMethod, Identity, Secret};
use cluster_core::command::PrincipalCommand;
use macros::boxed;
use proto::admin::caller::CallerInfo;
use proto::identity::RegistryId;
use runtime::telemetry::log::error_chain;

use crate::{Control, Error, Result};

/// Returns the user and the token of a new session. Only a user's own password starts one.
#[boxed]
pub async fn start(
    control: &Control,
    registry: &RegistryId,
    client: ClientInfo,
    user: &str,
    password: &Secret,
) -> Result<(Identity, String), AuthError> {
    let authenticator = &control.node.authenticator;
    // The index is read first, so that a change of the password during the check also ends this session.
    let index = control.metadata.applied_index();
    let identity = authenticator.log_in(user, password, client, registry).await?;
    if identity.auth_method != AuthMethod::Password {
        return Err(AuthError::Invalid);
    }
    let login = login(&control.metadata.read_local()?, identity.caller.clone())?.ok_or(AuthError::Invalid)?;
    let token = authenticator.tokens.issue_console_session(&login, index).map_err(|error| {
        // This fails only if the operating system provides no random numbers.
        tracing::error!(reason = %error_chain(&error), "cannot issue a session token");
        AuthError::Invalid
    })?;
    Ok((identity, token))
}

/// Returns the session of a token. `None`: it is invalid, has expired or was ended.
#[boxed]
pub async fn find(control: &Control, token: &str) -> Result<Option<ConsoleSession>> {
    match control.node.authenticator.verify_console_session(token).await {
        Ok(session) => Ok(Some(session)),
        Err(AuthError::Unavailable(error)) => Err(error.into()),
        Err(error @ AuthError::NoAuthority(_)) => Err(error.into()),
        Err(_) => Ok(None),
    }
}

/// Returns a code with which the `shoal login` that knows the verifier of `challenge` becomes the user of `session`.
pub fn command_code(control: &Control, session: &ConsoleSession, challenge: &str) -> Result<String> {
    let code = control.node.authenticator.tokens.issue_code(session, challenge.to_owned());
    code.map_err(|_| Error::Unavailable("a code cannot be issued now"))
}

/// Ends a session at all nodes. An edge cannot store that in the cluster, but no other node accepts its tokens.
#[boxed]
pub async fn end(control: &Control, session: &ConsoleSession) -> Result<()> {
    if control.is_edge() {
        return Ok(());
    }
    let revoke = PrincipalCommand::RevokeAuthorization { id: session.id, until_ms: session.ends_ms };
    control.change_principal(revoke).await
}

/// Needs no permission.
#[boxed]
pub async fn whoami(_control: &Control, actor: &Actor) -> Result<CallerInfo> {
    let identity = actor.identity();
    Ok(CallerInfo {
        name: identity.short_name(),
        arn: identity.name(),
        account: actor.caller().account().map(ToString::to_string),
        expires_ms: identity.expires_s.map(|seconds| seconds.saturating_mul(1000)),
    })
}
