//! `/access`: name, logins and permissions of the user.

use ::console::frame::Section;
use ::console::pages::settings::Topic;
use ::console::pages::{
    AccessChange, AccessCheck, AccessFacts, AccessPage, CHECKED_ACTIONS, RefusedToken, TokenFacts,
};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Resource;
use control::access::iam::personal_token;
use control::access::own_password;
use control::{Error, Result};
use proto::name::RepositoryName;

use super::reply;
use super::request::PageRequest;

/// `GET /access`.
pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    Ok(reply::html(StatusCode::OK, render(&page(request, None).await?)))
}

pub(super) async fn page(request: &PageRequest, refused: Option<RefusedToken<'_>>) -> Result<AccessPage> {
    let (control, actor) = (request.control(), &request.actor);
    let (tokens, rights) =
        (personal_token::list(control, actor).await?, personal_token::rights(control, actor)?);
    Ok(AccessPage::new(
        request.frame(Section::Access),
        &AccessFacts {
            caller: &request.actor.caller().to_string(),
            session_ends_ms: request.session.details.ends_ms,
            check: check_access(request)?.as_ref(),
            has_robots: request.may_open(Topic::Robots)?,
            tokens: TokenFacts {
                tokens: &tokens,
                may_create: rights.may_create,
                may_revoke: rights.may_revoke,
                refused,
            },
            can_change_password: own_password::can_change(control, actor)?,
            done: AccessChange::parse(request.query.get("done")),
            address: &request.address,
            now_ms: request.now_ms(),
        },
    ))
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
