//! `/access/password`: the user changes her own password.

use ::console::frame::Section;
use ::console::pages::{AccessChange, PasswordPage};
use ::console::render;
use auth::Secret;
use auth::console_session::SESSION_SECONDS;
use axum::http::StatusCode;
use axum::response::Response;
use control::access::own_password;
use control::{Error, Result};

use super::form::Parameters;
use super::request::PageRequest;
use super::{reply, sign_in};
use crate::api::status_code::status_code;

pub(super) fn show(request: &PageRequest) -> Result<Response> {
    let frame = request.frame(Section::Access);
    if !own_password::can_change(request.control(), &request.actor)? {
        return Ok(reply::redirect(&frame.page("/access")));
    }
    Ok(reply::html(StatusCode::OK, render(&PasswordPage { frame, problem: None })))
}

/// The change ends the browser's session, so the response has the cookie of a new one. Without that, the next page leads
/// through the sign-in.
pub(super) async fn change(request: &PageRequest, form: &Parameters) -> Result<Response> {
    let frame = request.frame(Section::Access);
    let [present, new] = ["present", "new"].map(|name| Secret::new(form.get(name).to_owned()));
    let changed = if form.get("new") == form.get("repeated") {
        own_password::change(request.control(), &request.actor, &request.registry, &present, &new).await
    } else {
        Err(Error::invalid("the two new passwords differ: type them again"))
    };
    match changed {
        Ok(token) => {
            let cookie = match token {
                Some(token) => request.cookie.store(&token, SESSION_SECONDS),
                None => request.cookie.store("", 0),
            };
            let response = reply::redirect(&AccessChange::PasswordChanged.done_address(&frame));
            Ok(sign_in::with_cookie(response, &cookie))
        }
        Err(error @ Error::Denied(_)) => Err(error),
        Err(error) => {
            let page = PasswordPage { frame, problem: Some(error.to_string()) };
            Ok(reply::refusal(status_code(&error), render(&page), error.to_string(), None))
        }
    }
}
