//! The web console: pages for browsers at `/`. Each page calls operations of the crate `control` for the signed-in
//! user, and the crate `console` turns their results into HTML.
//!
//! A new page needs a path in [`router`], a variant in `route`, a module here that is named after what it shows, and a
//! struct and a template in the crate `console`. A new form that changes something needs a variant in `route`, and a
//! line in `submission`; one in the settings needs only an entry in the forms of its topic, and a call.

mod access;
mod authorize;
mod cluster;
mod edges;
mod events;
mod form;
mod history;
mod image_changes;
mod image_comparison;
mod image_copy;
mod image_deletions;
mod image_name;
mod image_search;
mod images;
mod jobs;
mod new_repository;
mod nodes;
mod operation;
mod overview;
mod password;
mod personal_tokens;
mod provider_sign_in;
mod reply;
mod report_cache;
mod repositories;
mod request;
mod route;
mod search;
mod search_text;
mod session;
mod settings;
mod sign_in;
mod submission;
mod teams;
mod topic_access;
mod usage;

use control::Result;
use std::sync::Arc;

use ::console::frame::{Frame, Section};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};

use node_core::api::observe::log_request;
use request::{PageRequest, Visitor};
use route::Route;

pub(crate) use request::ConsoleState;

/// Names of providers can contain `/`.
const PROVIDER_PATH: &str = "/sign-in/{*provider}";

/// Returns the routes of the console. `POST /` belongs to Amazon ECR's API.
pub(crate) fn router(state: Arc<ConsoleState>) -> Router {
    Router::new()
        .route("/", get(show))
        .route("/repositories", get(show))
        .route("/repositories/{*name}", get(show).post(submission::submit))
        .route("/teams", get(show))
        .route("/teams/{*name}", get(show))
        .route("/search", get(show))
        .route("/cluster", get(show))
        .route("/edges", get(show))
        .route("/rollouts", get(show))
        .route("/nodes/{id}", get(show).post(submission::submit))
        .route("/jobs", get(show))
        .route("/jobs/{*name}", get(show).post(submission::submit))
        .route("/events", get(show))
        .route("/usage", get(show))
        .route("/findings", get(show))
        .route("/access", get(show).post(submission::submit))
        .route("/access/{form}", get(show).post(submission::submit))
        .route("/settings", get(show))
        .route("/settings/{topic}", get(show).post(submission::submit))
        .route("/authorize", get(show).post(submission::submit))
        .route("/new-repository", get(show).post(submission::submit))
        .route("/sign-in", get(sign_in::show).post(sign_in::submit))
        .route(PROVIDER_PATH, get(provider_sign_in::step))
        .route("/sign-out", get(show).post(submission::submit))
        .route("/assets/{*file}", get(reply::asset))
        .layer(middleware::map_response(reply::with_security_headers))
        .layer(middleware::from_fn(log))
        .with_state(state)
}

/// Returns the routes of requests that edges forward to this node.
pub(crate) fn forwarded_routes(state: Arc<ConsoleState>) -> Router {
    Router::new()
        .route(PROVIDER_PATH, get(provider_sign_in::step))
        .route("/authorize", post(submission::submit))
        .with_state(state)
}

async fn log(request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let (request_parts, path) = (parts.clone(), parts.uri.path().to_owned());
    log_request(&request_parts, "Console", &path, next.run(Request::from_parts(parts, body))).await
}

/// Shows a page to a signed-in user. Sends others to the sign-in, which leads back to the page.
async fn show(State(state): State<Arc<ConsoleState>>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let Some(visitor) = Visitor::new(state, &parts) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let request = match visitor.sign_in_with_cookie(&parts.headers).await {
        Ok(Some(request)) => request,
        Ok(None) => return reply::to_sign_in(&parts.uri),
        Err(error) => return reply::error(Frame::default(), error),
    };
    let route = Route::parse(parts.uri.path()).map(|route| route.with_parameters(&request.query));
    let Some(route) = route else {
        return reply::not_found(request.frame(Section::Overview));
    };
    // Boxed, so that the size of this future is not added to every future that awaits it.
    let result = Box::pin(page(&request, &route)).await;
    request.respond(result)
}

async fn page(request: &PageRequest, route: &Route) -> Result<Response> {
    match route {
        Route::Overview => overview::show(request).await,
        Route::Repositories => repositories::list(request).await,
        Route::Repository(name) => repositories::show(request, name).await,
        Route::Teams => teams::list(request).await,
        Route::Team(team) => teams::show(request, team).await,
        Route::Cluster => cluster::show(request).await,
        Route::Node(node) => nodes::show(request, *node).await,
        Route::NodeChange(node, operation) => nodes::confirm(request, *node, *operation),
        Route::Edges => edges::list(request).await,
        Route::Rollouts => edges::rollouts(request).await,
        Route::Jobs => jobs::list(request).await,
        Route::Job(job) => jobs::show(request, job).await,
        Route::JobChange(job, operation) => jobs::confirm(request, job, *operation),
        Route::Events => events::show(request).await,
        Route::Usage => usage::show(request).await,
        Route::ImageSearch => image_search::show(request).await,
        Route::Access | Route::NewToken => access::show(request).await,
        Route::RevokeToken => personal_tokens::confirm_revocation(request).await,
        Route::Password => password::show(request),
        Route::Settings => Ok(settings::open_first(request)),
        Route::Topic(topic) => settings::list(request, *topic).await,
        Route::TopicChange(topic, form) => settings::show_form(request, *topic, form).await,
        Route::Authorize => authorize::ask(request),
        Route::DeleteImages(name) => image_deletions::confirm(request, name).await,
        Route::NewRepository => Ok(new_repository::show(request)),
        Route::History(name) => history::show(request, name).await,
        Route::Image(image) => images::show(request, image).await,
        Route::Findings(image) => images::findings(request, image).await,
        Route::Packages(image) => images::packages(request, image).await,
        Route::Comparison(image) => image_comparison::show(request, image).await,
        Route::CompareImages(name) => image_comparison::of_selection(request, name),
        Route::ImageChange(image, kind) => image_changes::confirm(request, image, *kind).await,
        Route::SignOut => Ok(reply::redirect("/")),
        Route::Search => search::show(request).await,
    }
}
