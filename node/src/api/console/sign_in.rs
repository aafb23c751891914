//! `/sign-in` and `/sign-out`.

use std::sync::Arc;

use ::console::frame::Frame;
use ::console::link::link;
use ::console::pages::SignInPage;
use ::console::render;
use auth::console_session::SESSION_SECONDS;
use auth::{AuthError, Secret};
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use control::access::providers::sign_in;
use control::access::sessions;
use control::{Error, Result};
use node_core::api::body::read_all;
use node_core::api::observe::record_user;

use super::form::{Parameters, safe_destination};
use super::reply;
use super::request::{ConsoleState, PageRequest, Visitor};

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
    if visitor.query.find("code_challenge").is_some() {
        // `shoal login` has opened the page. That one leads back here if nobody is signed in.
        return reply::redirect(&format!("/authorize?{}", parts.uri.query().unwrap_or_default()));
    }
    reply::html(StatusCode::OK, render(&form_page(&visitor, visitor.query.get("to"), "")))
}

pub(super) fn form_page(visitor: &Visitor, destination: &str, user: &str) -> SignInPage {
    let destination = safe_destination(destination);
    // The password form must work even if the providers cannot be read.
    let options = sign_in::options(visitor.control(), &visitor.registry.account).unwrap_or_default();
    let is_default = visitor.registry.account == visitor.control().default_registry().account;
    let registry = if is_default { String::new() } else { visitor.registry.to_string() };
    let parameters = [("to", if destination == "/" { "" } else { destination }), ("registry", &registry)];
    let providers =
        options.providers.iter().map(|option| (option.name.to_string(), link(&option.url, &parameters)));
    SignInPage {
        destination: destination.to_owned(),
        user: user.to_owned(),
        providers: providers.collect(),
        ..SignInPage::default()
    }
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
    let (password, client) = (Secret::new(form.get("password").to_owned()), (&visitor.connection).into());
    match sessions::start(visitor.control(), &visitor.registry, client, user, &password).await {
        Ok((identity, token)) => {
            record_user(&identity.caller);
            let cookie = visitor.cookie.store(&token, SESSION_SECONDS);
            with_cookie(reply::redirect(safe_destination(destination)), &cookie)
        }
        Err(error) => {
            visitor.control().node().metrics.requests.refused_logins.inc();
            let status = match &error {
                AuthError::Throttled => StatusCode::TOO_MANY_REQUESTS,
                AuthError::Unavailable(_) | AuthError::NoAuthority(_) => StatusCode::SERVICE_UNAVAILABLE,
                // Not 401: browsers would expect a challenge.
                _ => StatusCode::FORBIDDEN,
            };
            let page =
                SignInPage { problem: Some(error.to_string()), ..form_page(&visitor, destination, user) };
            reply::refusal(status, render(&page), error.to_string(), None)
        }
    }
}

fn invalid_form_error() -> Error {
    Error::Invalid("the form is too large, or not from this page: open the page again".to_owned())
}

/// Ends the session at all nodes, and deletes the cookie even if that fails.
pub(super) async fn sign_out(request: &PageRequest) -> Result<Response> {
    let response = match sessions::end(request.control(), &request.session.details).await {
        Ok(()) => reply::redirect("/sign-in"),
        Err(_) => reply::error(Frame::default(), Error::Unavailable(NOT_REVOKED)),
    };
    Ok(with_cookie(response, &request.cookie.store("", 0)))
}

pub(super) fn with_cookie(mut response: Response, cookie: &str) -> Response {
    if let Ok(cookie) = HeaderValue::from_str(cookie) {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    response
}
