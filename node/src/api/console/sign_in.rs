//! `/sign-in` and `/sign-out`.

use std::sync::Arc;

use ::console::frame::Frame;
use ::console::pages::SignInPage;
use ::console::render;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cluster_core::command::PrincipalCommand;
use node_core::api::body::read_all;
use node_core::api::observe::{Refusal, record_user};
use node_core::auth::console_session::SESSION_SECONDS;
use node_core::auth::login::login;
use node_core::auth::{AuthError, AuthMethod, Secret};
use node_core::telemetry::log::error_chain;

use super::form::{Parameters, safe_destination};
use super::reply;
use super::request::{ConsoleState, PageRequest, Visitor};
use crate::api::admin::{AdminError, AdminResult};

/// Largest form, in bytes.
pub(super) const MAX_FORM: usize = 64 << 10;
const NOT_REVOKED: &str = "This browser is signed out, but the cluster could not store that now. If somebody else may \
                           have copied the cookie, change your password.";

/// `GET /sign-in`.
pub(super) async fn show(State(state): State<Arc<ConsoleState>>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let Some(visitor) = Visitor::new(state, &parts) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    form_page(StatusCode::OK, visitor.query.get("to"), "", None)
}

fn form_page(status: StatusCode, destination: &str, user: &str, problem: Option<String>) -> Response {
    let page = SignInPage {
        frame: Frame::default(),
        destination: safe_destination(destination).to_owned(),
        user: user.to_owned(),
        problem,
    };
    reply::html(status, render(&page))
}

/// `POST /sign-in`: starts a session and goes on to the page that the user wanted.
pub(super) async fn submit(State(state): State<Arc<ConsoleState>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let Some(visitor) = Visitor::new(state, &parts) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let form = match read_all(body, MAX_FORM).await {
        Ok(form) if visitor.sent_own_form(&parts.headers) => Parameters::parse(&form),
        _ => return reply::error(Frame::default(), invalid_form_error()),
    };
    let (user, destination) = (form.get("user").trim(), form.get("to"));
    match start_session(&visitor, user, form.get("password")).await {
        Ok(token) => {
            let cookie = visitor.cookie.store(&token, SESSION_SECONDS);
            with_cookie(reply::redirect(safe_destination(destination)), &cookie)
        }
        Err(error) => {
            visitor.state.admin.metrics.requests.refused_logins.inc();
            let status = match &error {
                AuthError::Throttled => StatusCode::TOO_MANY_REQUESTS,
                AuthError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
                // Not 401: browsers would expect a challenge.
                _ => StatusCode::FORBIDDEN,
            };
            let text = error.to_string();
            let code = status.canonical_reason().unwrap_or_default();
            let mut response = form_page(status, destination, user, Some(text.clone()));
            response.extensions_mut().insert(Refusal { code, reason: text.into(), remedy: None });
            response
        }
    }
}

fn invalid_form_error() -> AdminError {
    AdminError::Invalid("the form is too large, or not from this page: open the page again".to_owned())
}

/// Returns the token of a new session. Only a user's own password starts one.
async fn start_session(visitor: &Visitor, user: &str, password: &str) -> Result<String, AuthError> {
    let admin = &visitor.state.admin;
    // The index is read first, so that a change of the password during the check also ends this session.
    let index = admin.metadata.applied_index();
    let password = Secret::new(password.to_owned());
    let address = visitor.connection.remote.ip();
    let identity = admin.authenticator.log_in(user, &password, address, &visitor.registry).await?;
    if identity.auth_method != AuthMethod::Password {
        return Err(AuthError::Invalid);
    }
    record_user(&identity.caller);
    let login = login(&admin.metadata.read_local()?, identity.caller)?.ok_or(AuthError::Invalid)?;
    admin.authenticator.tokens.issue_console_session(&login, index).map_err(|error| {
        // This fails only if the operating system provides no random numbers.
        tracing::error!(reason = %error_chain(&error), "cannot issue a session token");
        AuthError::Invalid
    })
}

/// Ends the session at all nodes, and deletes the cookie even if that fails.
pub(super) async fn sign_out(request: &PageRequest) -> AdminResult<Response> {
    let mut response = reply::redirect("/sign-in");
    // An edge cannot store the revocation in the cluster, so it only deletes the cookie. No other node accepts tokens
    // that an edge has issued.
    if !request.is_at_edge() {
        let (id, until_ms) = (request.session.details.id, request.session.details.ends_ms);
        let revoke = PrincipalCommand::RevokeAuthorization { id, until_ms };
        if request.state.admin.change_principal(revoke).await.is_err() {
            response = reply::error(Frame::default(), AdminError::Unavailable(NOT_REVOKED));
        }
    }
    Ok(with_cookie(response, &request.cookie.store("", 0)))
}

fn with_cookie(mut response: Response, cookie: &str) -> Response {
    if let Ok(cookie) = HeaderValue::from_str(cookie) {
        response.headers_mut().insert(header::SET_COOKIE, cookie);
    }
    response
}
