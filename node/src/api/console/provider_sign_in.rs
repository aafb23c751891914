//! `/sign-in/PROVIDER` and `/sign-in/PROVIDER/callback`: the two steps of a sign-in through a provider.

use std::sync::Arc;

use ::console::pages::SignInPage;
use ::console::render;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use control::Error;
use control::access::providers::sign_in::{
    self, Callback, FLOW_SECONDS, Finished, ProviderRedirect, SignInError,
};
use proto::oidc::ProviderName;

use super::form::safe_destination;
use super::reply;
use super::request::{ConsoleState, Visitor};
use super::sign_in::{form_page, with_cookie};
use crate::api::status_code::status_code;

pub(super) async fn step(State(state): State<Arc<ConsoleState>>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let Some(visitor) = Visitor::new(state, &parts) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    // Boxed, because these futures are large, and every future that awaits one would contain it.
    let result = if visitor.control().is_edge() {
        Box::pin(forward_to_leader(&visitor, &parts)).await
    } else {
        Box::pin(handle(&visitor, &parts)).await
    };
    result.unwrap_or_else(|error| failure_page(&visitor, error))
}

/// An edge has neither the client's secret nor the key of the cookie.
async fn forward_to_leader(visitor: &Visitor, parts: &Parts) -> Result<Response, SignInError> {
    visitor.control().check_member()?;
    let response = visitor.ask_leader(parts, Body::empty()).await;
    Ok(response
        .ok_or(Error::Unavailable("this edge cannot reach the cluster now, so only passwords work"))?)
}

async fn handle(visitor: &Visitor, parts: &Parts) -> Result<Response, SignInError> {
    let (control, query, cookie) = (visitor.control(), &visitor.query, visitor.cookie.of_sign_in());
    let parse =
        |name: &str| name.parse::<ProviderName>().map_err(|_| Error::NotFound("there is no such provider"));
    let to_provider = |begun: ProviderRedirect| {
        with_cookie(reply::redirect(&begun.redirect), &cookie.store(&begun.flow, FLOW_SECONDS))
    };
    let path = parts.uri.path().strip_prefix("/sign-in/").unwrap_or_default();
    let Some(name) = path.strip_suffix("/callback") else {
        let destination = safe_destination(query.get("to"));
        return Ok(to_provider(
            sign_in::begin(control, &visitor.registry.account, &parse(path)?, destination).await?,
        ));
    };
    let callback = Callback {
        state: query.get("state"),
        code: query.get("code"),
        issuer: query.get("iss"),
        error: query.get("error"),
        error_description: query.get("error_description"),
    };
    let flow = cookie.read(&parts.headers).unwrap_or_default();
    let signed_in =
        match sign_in::finish(control, (&visitor.connection).into(), &parse(name)?, flow, callback).await? {
            Finished::SignedIn(signed_in) => signed_in,
            Finished::Again(begun) => return Ok(to_provider(begun)),
        };
    let response =
        with_cookie(reply::redirect(safe_destination(&signed_in.destination)), &cookie.store("", 0));
    Ok(with_cookie(response, &visitor.cookie.store(&signed_in.token, signed_in.seconds)))
}

/// Returns the sign-in page with the problem, so that the person can start again or use a password.
fn failure_page(visitor: &Visitor, error: SignInError) -> Response {
    let reason = error.to_string();
    let mut page =
        SignInPage { problem: Some(reason.clone()), ..form_page(visitor, visitor.query.get("to"), "") };
    let status = match error {
        SignInError::StartAgain(_) => {
            page.title = "Start again";
            StatusCode::BAD_REQUEST
        }
        SignInError::Refused(_) => StatusCode::FORBIDDEN,
        SignInError::NotAdmitted { claims, command, .. } => {
            (page.claims, page.command) = (Some(claims), command);
            StatusCode::FORBIDDEN
        }
        SignInError::FailedCheck(_) => StatusCode::BAD_GATEWAY,
        SignInError::Unreachable(_) => StatusCode::SERVICE_UNAVAILABLE,
        SignInError::Other(error) => status_code(&error),
    };
    reply::refusal(status, render(&page), reason, None)
}
