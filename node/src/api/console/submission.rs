//! Receives forms that change something. A form is sent to the page about what it changes, such as an image, and its
//! field `do` names the change.

use control::{Error, Result};
use std::sync::Arc;

use ::console::frame::{Frame, Section};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use node_core::api::body::read_all;

use super::form::Parameters;
use super::request::{ConsoleState, PageRequest, Visitor};
use super::route::Route;
use super::sign_in::{self, MAX_FORM};
use super::{
    authorize, image_changes, image_deletions, jobs, new_repository, nodes, password, personal_tokens, reply,
    settings,
};

/// Makes the change for a signed-in user, if a page of the same session sent the form.
pub(super) async fn submit(State(state): State<Arc<ConsoleState>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let Some(visitor) = Visitor::new(state, &parts) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let request = match visitor.sign_in_with_cookie(&parts.headers).await {
        Ok(Some(request)) => request,
        // The form is lost, but the user returns to its page.
        Ok(None) => return reply::to_sign_in(&parts.uri),
        Err(error) => return reply::error(Frame::default(), error),
    };
    // A form that is too large or incomplete counts as empty: `check_form` refuses it, because its token is missing.
    let body = read_all(body, MAX_FORM).await.unwrap_or_default();
    let form = Parameters::parse(&body);
    if let Err(error) = request.check_form(&parts.headers, &form) {
        return reply::error(request.frame(Section::Overview), error);
    }
    let (path, form) = match parts.uri.path() {
        "/access" => ("/settings/robots", robot_form(&form)),
        path => (path, form),
    };
    let Some(route) = Route::parse(path).map(|route| route.with_parameters(&form)) else {
        return reply::not_found(request.frame(Section::Overview));
    };
    if route == Route::Authorize
        && authorize::is_for_leader(&request)
        && let Some(response) = request.ask_leader(&parts, body.into()).await
    {
        return response;
    }
    // Boxed, because this future is large, and every future that awaits it would contain it.
    let result = Box::pin(change(&request, &route, &form)).await;
    request.respond(result)
}

/// Translates a form sent to `/access`, where scripts create and revoke robots with other field names.
fn robot_form(sent: &Parameters) -> Parameters {
    let change = match sent.get("do") {
        "new-token" => "create",
        "revoke-token" => "revoke",
        _ => "",
    };
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.extend_pairs([("do", change), ("permission", sent.get("right"))]);
    form.extend_pairs(["id", "name", "repositories", "days"].map(|name| (name, sent.get(name))));
    Parameters::parse(form.finish().as_bytes())
}

async fn change(request: &PageRequest, route: &Route, form: &Parameters) -> Result<Response> {
    match route {
        Route::NewRepository => new_repository::create(request, form).await,
        Route::ImageChange(image, kind) => image_changes::change(request, image, *kind, form).await,
        Route::NodeChange(node, operation) => nodes::change(request, *node, *operation).await,
        Route::JobChange(job, operation) => jobs::change(request, job, *operation).await,
        Route::DeleteImages(name) => image_deletions::delete(request, name, form).await,
        Route::TopicChange(topic, change) => settings::submit(request, *topic, change, form).await,
        Route::NewToken => personal_tokens::create(request, form).await,
        Route::RevokeToken => personal_tokens::revoke(request, form).await,
        Route::Password => password::change(request, form).await,
        Route::Authorize => authorize::answer(request, form),
        Route::SignOut => sign_in::sign_out(request).await,
        _ => Err(Error::NotFound("there is no such change")),
    }
}
