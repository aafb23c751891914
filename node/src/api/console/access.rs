//! `/access`: name, rights and robot tokens of the user.

use ::console::frame::Section;
use ::console::pages::{AccessCheck, AccessFacts, AccessPage, CHECKED_ACTIONS, ChangePage, NewTokenPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::{Caller, Resource};
use cluster_core::record::Owner;
use control::access::iam::{self, AccountQuery};
use control::{Error, Result};
use node_core::telemetry::log::now_ms;
use proto::admin::iam::{Done, IamCall, RobotGrant, RobotToken, RobotTokenInfo, RobotTokens};
use proto::name::RepositoryName;
use proto::policy::action::ActionName;
use serde::de::DeserializeOwned;

use super::form::Parameters;
use super::reply;
use super::request::PageRequest;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// `GET /access`.
pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let own = own_resource(request.actor.caller())?;
    let named = |action: &str| action.parse::<ActionName>().map_err(Error::invalid);
    let may_list = request.actor.may(named("shoal:ListRobotTokens")?, own.clone())?;
    let tokens = if may_list { Some(list_tokens(request).await?) } else { None };
    let may_change = |action| request.may_change(named(action)?, own.clone());
    let page = AccessPage::new(
        request.frame(Section::Access),
        &AccessFacts {
            caller: &request.actor.caller().to_string(),
            session_ends_ms: request.session.details.ends_ms,
            check: check_access(request)?.as_ref(),
            tokens: tokens.as_deref(),
            can_create: may_change("shoal:CreateRobotToken")?,
            can_revoke: may_change("shoal:RevokeRobotToken")?,
            address: &request.address,
            now_ms: now_ms(),
        },
    );
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Checks whether the user may run the query's `action` on its `repository`. `None`: one of the two is missing, or the
/// action is unknown.
fn check_access(request: &PageRequest) -> Result<Option<AccessCheck>> {
    let (action, repository) = (request.query.get("action"), request.query.get("repository").trim());
    let known = CHECKED_ACTIONS.into_iter().find(|(name, _)| *name == action);
    let Some((action, _)) = known.filter(|_| !repository.is_empty()) else { return Ok(None) };
    let (is_allowed, command) = match repository.parse::<RepositoryName>() {
        Ok(name) => {
            let (repository, parsed) = (request.repository(&name), action.parse().map_err(Error::invalid)?);
            let resource = Resource::from(&repository).to_policy_resource(&parsed);
            let command = reply::policy_test(request.actor.caller(), action, resource.as_str());
            (Ok(request.actor.may(parsed, &repository)?), command)
        }
        Err(error) => (Err(error.to_string()), String::new()),
    };
    Ok(Some(AccessCheck { action, repository: repository.to_owned(), is_allowed, command }))
}

async fn list_tokens(request: &PageRequest) -> Result<Vec<RobotTokenInfo>> {
    let tokens: RobotTokens = call(request, IamCall::ListRobotTokens { user: None }).await?;
    Ok(tokens.tokens)
}

/// Returns the resource that policies check when users change their own credentials.
fn own_resource(caller: &Caller) -> Result<Resource> {
    match caller {
        Caller::Root(account) => Ok(Owner::Root(account.clone()).into()),
        Caller::User(account, name) => Ok(Owner::User(account.clone(), name.clone()).into()),
        // Only users and roots sign in.
        _ => Err(Error::LoginNeeded),
    }
}

/// Runs an operation on the user's own account.
async fn call<T: DeserializeOwned>(request: &PageRequest, call: IamCall) -> Result<T> {
    let response = iam::call(request.control(), &request.actor, AccountQuery { account: None }, call).await?;
    serde_json::from_value(response).map_err(|_| Error::Unavailable("the response cannot be read"))
}

/// Creates a robot token. Only this page shows its password.
pub(super) async fn create_token(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let name = form.get("name").trim();
    let grant = RobotGrant {
        right: form.get("right").parse().map_err(Error::invalid)?,
        repositories: form.get("repositories").trim().parse().map_err(Error::invalid)?,
    };
    let ttl_seconds = match form.get("days") {
        "" => None,
        days => Some(days.parse::<u64>().map_err(Error::invalid)?.saturating_mul(DAY_SECONDS)),
    };
    let create = IamCall::CreateRobotToken {
        user: None,
        name: name.to_owned(),
        policy: None,
        grants: vec![grant],
        ttl_seconds,
    };
    let token: RobotToken = call(request, create).await?;
    let frame = request.frame(Section::Access);
    let page = NewTokenPage::new(frame, name, &token, &request.address, now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Asks for confirmation before a robot token is revoked.
pub(super) async fn confirm_revocation(request: &PageRequest) -> Result<Response> {
    let tokens = list_tokens(request).await?;
    let token = tokens.iter().find(|token| token.id == request.query.get("id"));
    let token = token.ok_or(Error::NotFound("there is no such robot token"))?;
    let page = ChangePage::confirm_revocation(request.frame(Section::Access), token);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) async fn revoke_token(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let revoke = IamCall::RevokeRobotToken { user: None, id: form.get("id").to_owned() };
    let Done {} = call(request, revoke).await?;
    Ok(reply::redirect(&request.frame(Section::Access).link("/access", &[])))
}
