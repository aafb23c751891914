//! The OCI and Docker registry API, version 2.
//!
//! Each request is parsed into one operation, authenticated and authorized here. One file per resource does the rest.

mod access;
mod blob;
mod blob_body;
mod catalog;
mod conditions;
mod download;
mod edge;
mod error;
mod error_table;
mod image_error;
mod manifest;
mod manifest_body;
mod metering;
mod mirror;
mod mount;
mod operation;
mod outbox;
mod query;
mod referrers;
mod remote_upload;
mod reply;
mod request;
mod sign_in;
mod tags;
mod token;
mod token_reply;
mod upload;
mod upstream;
mod upstream_layer;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderName;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{any, get, post};
use cluster::ReadError;
use cluster_core::state::image::order::registry_mark;
use proto::route::REGISTRY_HEADER;

use edge::EdgeRoute;
use error::{Code, OciError, OciResult};
use operation::Operation;
use request::OciRequest;
pub use request::OciState;

use super::observe::record_user;

/// Maximum length of the path and query of a request, in bytes. A longer one gets 414.
const MAX_TARGET: usize = 8 << 10;

/// Returns the routes below `/v2`, of the token endpoint and of downloads.
pub fn router(api: Arc<OciState>) -> Router {
    let mut router = Router::new();
    if api.forwarder.is_none() {
        router = router.route(mirror::REFUSAL_PATH, post(mirror::count_refusal_of_edge));
    }
    router
        .route("/token", any(token_endpoint))
        .route("/v2", any(api_endpoint))
        .route("/v2/", any(api_endpoint))
        .route("/v2/{*rest}", any(api_endpoint))
        .route("/download/{token}", get(download::serve_layer))
        .with_state(api)
}

async fn token_endpoint(State(api): State<Arc<OciState>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    reply::respond(&api, &parts, "Token", "/token", token::handle(&api, &parts, body)).await
}

async fn api_endpoint(State(api): State<Arc<OciState>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let (api, parts) = (&*api, &parts);
    let target = parts.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let operation = if target > MAX_TARGET {
        let error = OciError::new(Code::NameInvalid, "the request target is too long");
        Err(error.status(StatusCode::URI_TOO_LONG))
    } else {
        Operation::parse(&parts.method, parts.uri.path()).map_err(OciError::from)
    };
    let name = operation.as_ref().map_or("None", Operation::name);
    // Boxed, because otherwise each future that awaits it would contain it again.
    let work = Box::pin(async { handle(api, parts, body, operation?).await });
    reply::respond(api, parts, name, parts.uri.path(), work).await
}

/// Authenticates, authorizes and answers a request.
async fn handle(api: &OciState, parts: &Parts, body: Body, operation: Operation) -> OciResult {
    let mut request = OciRequest::begin(api, parts)?;
    let (operation, whole_name) = mirror::resolve_mirror(&mut request, operation)?;
    let Some(whole_name) = whole_name else { return answer(&mut request, operation, body).await };
    let result = Box::pin(answer(&mut request, operation.clone(), body)).await;
    if result.as_ref().map_or_else(OciError::http_status, Response::status) != StatusCode::NOT_FOUND {
        return result;
    }
    Box::pin(answer(&mut request, operation.with_repository(whole_name), Body::empty())).await
}

async fn answer(request: &mut OciRequest<'_>, operation: Operation, body: Body) -> OciResult {
    let api = request.state;
    let identity = access::authorize(request, &operation).await;
    request.identity = identity.inspect_err(|error| mirror::note_refusal(request, None, error))?;
    let request = &*request;
    edge::wait_for_index(request).await?;
    let route = match api.images.store().edge() {
        Some(edge) => Box::pin(edge::route(request, edge, &operation, body)).await?,
        None => EdgeRoute::here(body),
    };
    let repository = operation.repository().map(|name| request.repository(name));
    let is_pull = matches!(operation, Operation::ReadManifest(..));
    let result = match route.leader {
        Some(leader) => Box::pin(edge::forward(request, leader, route.body)).await,
        None => {
            let result = execute(request, operation, route.body).await;
            if let Err(error) = &result {
                mirror::note_refusal(
                    request,
                    repository.as_ref().filter(|_| is_pull).map(|id| &id.name),
                    error,
                );
            }
            edge::add_consistency_headers(request, route.consistency, result)
        }
    };
    if result.is_err() {
        record_user(&request.identity.name());
    }
    if let Some(repository) = repository {
        metering::count_response(request, &repository, is_pull, &result);
    }
    result
}

fn root(request: &OciRequest<'_>) -> OciResult {
    let reader = request.state.images.store().metadata().read_local()?;
    let mark = registry_mark(&reader, &request.registry_id).map_err(ReadError::from)?;
    let mut response = reply::json(StatusCode::OK, "{}".into());
    reply::append_header(&mut response, HeaderName::from_static(REGISTRY_HEADER), &mark);
    Ok(response)
}

/// The large futures are boxed. Otherwise each read of a manifest would allocate and copy the memory of the largest.
async fn execute(request: &OciRequest<'_>, operation: Operation, body: Body) -> OciResult {
    match operation {
        Operation::Base => root(request),
        Operation::Catalog => Box::pin(catalog::list(request)).await,
        Operation::Extensions(name) => {
            let mut response = reply::json(StatusCode::OK, r#"{"extensions":[]}"#.into());
            if let Some(name) = name {
                mirror::warn_if_cached_only(request, &name, &mut response);
            }
            Ok(response)
        }
        Operation::ListTags(name) => Box::pin(tags::list(request, &name)).await,
        Operation::ListReferrers(name, subject) => Box::pin(referrers::list(request, &name, &subject)).await,
        Operation::ReadBlob { repository, digest, head } => {
            Box::pin(blob::read(request, &repository, digest, head)).await
        }
        Operation::DeleteBlob(name, digest) => Box::pin(blob::delete(request, &name, digest)).await,
        Operation::ReadManifest(name, reference) => manifest::read(request, &name, &reference).await,
        Operation::PutManifest(name, reference) => {
            Box::pin(manifest::put(request, &name, reference, body)).await
        }
        Operation::DeleteManifest(name, reference) => {
            Box::pin(manifest::delete(request, &name, reference)).await
        }
        Operation::StartUpload(name) => Box::pin(upload::start(request, &name, body)).await,
        Operation::Upload { repository, id, verb } => {
            Box::pin(upload::session(request, &repository, id, verb, body)).await
        }
    }
}
