//! Routes of the admin API.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::{delete, get, post};
use axum::{BoxError, Router};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use proto::integration::{Export, Scanner, Webhook};

use super::admin_state::AdminState;
use super::{
    accounts, advisories, audit, backup, backup_schedule, bandwidth, blobs, caches, credentials, events,
    gates, harbor_scanner, health, holders, iam, images, integration, jobs, layout, leadership, lifecycle,
    lifecycle_patterns, lifecycle_policies, nodes, outbox, prefetches, quotas, regions, repositories, sbom,
    scan_on_push, scans, scrub, search, secrets, status, support, tokens, uploads, usage,
};
use node_core::api::body::{BodyError, with_min_speed};
use node_core::api::observe::log_request;

/// Maximum size of a request's document in bytes.
const MAX_DOCUMENT_SIZE: usize = 64 << 10;

/// Returns all routes. `/healthz` and `/readyz` need no login, because they name neither nodes nor images. All others
/// need a permission.
pub(crate) fn router(admin: Arc<AdminState>) -> Router {
    Router::new()
        .route("/healthz", get(health::alive))
        .route("/readyz", get(health::ready))
        .route("/readyz/pulls", get(health::ready_for_pulls))
        .route("/metrics", get(health::metrics))
        .route("/api/v1/status", get(status::show))
        .route("/api/v1/support", get(support::show))
        .route("/api/v1/tokens", get(tokens::list).post(tokens::create))
        .route("/api/v1/tokens/{id}", delete(tokens::revoke))
        .route("/api/v1/iam", post(iam::call))
        .route("/api/v1/accounts", get(accounts::list).post(accounts::create))
        .route("/api/v1/accounts/{id}/root", post(accounts::set_root_password))
        .route("/api/v1/quotas", get(quotas::list).post(quotas::set))
        .route("/api/v1/jobs", get(jobs::list))
        .route("/api/v1/jobs/summary", get(jobs::summary))
        .route("/api/v1/jobs/{*job}", get(jobs::show).post(jobs::change))
        .route("/api/v1/layout", post(layout::apply))
        .route("/api/v1/layout/plan", post(layout::plan))
        .route("/api/v1/events", get(events::list))
        .route("/api/v1/usage", get(usage::show))
        .route(
            "/api/v1/credentials",
            get(credentials::list).post(credentials::set).delete(credentials::remove),
        )
        .merge(image_routes())
        .merge(upload_routes())
        .merge(node_routes())
        .merge(backup_routes())
        .merge(integration::routes::<Webhook>("/api/v1/webhooks"))
        .merge(integration::routes::<Export>("/api/v1/exports"))
        .merge(integration::routes::<Scanner>("/api/v1/scanners"))
        .route("/api/v1/scans", get(scans::list).post(scans::start))
        .route("/api/v1/scans/search", get(search::find))
        .route("/api/v1/findings", get(scans::findings))
        .route("/api/v1/findings/others", get(scans::external_reports))
        .route("/api/v1/gates", get(gates::list).post(gates::set).delete(gates::remove))
        .route("/api/v1/gates/exceptions", post(gates::set_exception))
        .route("/api/v1/gates/check", get(gates::check))
        .route("/api/v1/gates/keys", get(gates::keys))
        .route("/scanner/api/v1/metadata", get(harbor_scanner::metadata))
        .route("/scanner/api/v1/scan", post(harbor_scanner::scan))
        .route("/scanner/api/v1/scan/{id}/report", get(harbor_scanner::report))
        .route("/api/v1/sbom", get(sbom::show).post(sbom::attach))
        .route("/api/v1/blobs/damaged", get(blobs::damaged))
        .route("/api/v1/blobs/holders", get(holders::blob_holders))
        .route("/api/v1/pulls", get(holders::image_sources))
        .route("/api/v1/prefetches", get(prefetches::list).post(prefetches::set).delete(prefetches::remove))
        .route("/api/v1/prefetches/progress", get(prefetches::progress))
        .route("/api/v1/audit", get(audit::list))
        .route("/api/v1/secrets", get(secrets::list).post(secrets::rotate))
        .route("/api/v1/link", get(bandwidth::show))
        .route("/api/v1/scrub", get(scrub::show).post(scrub::start))
        .route("/api/v1/outbox", get(outbox::list))
        .route("/api/v1/outbox/{id}", post(outbox::retry).delete(outbox::remove))
        .layer(axum::extract::DefaultBodyLimit::max(MAX_DOCUMENT_SIZE))
        // The body is read before the client is authenticated, so its transfer must have a time limit.
        .layer(axum::middleware::map_request(async |request: Request| {
            request.map(|body| Body::from_stream(refuse_array(with_min_speed(body))))
        }))
        .route(
            "/api/v1/advisories",
            get(advisories::show).put(advisories::import).post(advisories::roll_back),
        )
        .layer(middleware::from_fn(log))
        .with_state(admin)
}

fn node_routes() -> Router<Arc<AdminState>> {
    Router::new()
        .route("/api/v1/leader", post(leadership::transfer))
        .route("/api/v1/nodes", get(nodes::list))
        .route("/api/v1/nodes/{id}", get(nodes::show).delete(nodes::remove))
        .route("/api/v1/nodes/{id}/drain", post(nodes::drain))
        .route("/api/v1/nodes/{id}/undrain", post(nodes::undrain))
        .route("/api/v1/nodes/{id}/labels", post(nodes::label))
        .route("/api/v1/nodes/{id}/pin", post(nodes::pin).delete(nodes::unpin))
}

fn backup_routes() -> Router<Arc<AdminState>> {
    Router::new()
        .route("/api/v1/backup", get(backup::save))
        .route("/api/v1/backup/blobs/{digest}", get(backup::blob))
        .route(
            "/api/v1/backup/schedule",
            get(backup_schedule::show).post(backup_schedule::set).delete(backup_schedule::remove),
        )
}

/// Passes `body` on, but fails if it is a JSON array: serde would read the elements as the members of an object.
fn refuse_array(
    body: impl Stream<Item = Result<Bytes, BodyError>> + Send + Unpin,
) -> impl Stream<Item = Result<Bytes, BoxError>> + Send {
    let mut has_begun = false;
    body.map(move |part| -> Result<Bytes, BoxError> {
        let part = part?;
        let first = part.iter().find(|byte| !byte.is_ascii_whitespace());
        if !has_begun && first == Some(&b'[') {
            return Err("the document must be a JSON object, not an array".into());
        }
        has_begun |= first.is_some();
        Ok(part)
    })
}

async fn log(request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let (request_parts, path) = (parts.clone(), parts.uri.path().to_owned());
    log_request(&request_parts, "Admin", &path, next.run(Request::from_parts(parts, body))).await
}

/// Returns the routes of requests that other nodes forward to this one.
pub(crate) fn forwarded_routes(admin: Arc<AdminState>) -> Router {
    upload_routes()
        .route("/readyz", get(health::ready_for_uploads))
        .route("/api/v1/leader", post(leadership::transfer_if_leader))
        .route("/api/v1/support", get(support::show))
        .with_state(admin)
}

fn upload_routes() -> Router<Arc<AdminState>> {
    Router::new()
        .route("/api/v1/uploads", get(uploads::list))
        .route("/api/v1/uploads/{id}", delete(uploads::cancel))
}

/// Returns the routes for repositories, images, caches and lifecycle policies, and for scans after a push.
fn image_routes() -> Router<Arc<AdminState>> {
    Router::new()
        .route(
            "/api/v1/repositories",
            get(repositories::list).post(repositories::create).delete(repositories::delete),
        )
        .route("/api/v1/repositories/two-regions", post(regions::set_two_regions))
        .route("/api/v1/scans/on-push", get(scan_on_push::list).post(scan_on_push::set))
        .route("/api/v1/images", get(images::list::list).delete(images::deletion::delete))
        .route("/api/v1/images/show", get(images::details::show))
        .route("/api/v1/images/history", get(images::history::show))
        .route("/api/v1/images/undo", post(images::history::undo))
        .route("/api/v1/copies", post(images::copy))
        .route("/api/v1/protection", post(images::protect))
        .route("/api/v1/caches", get(caches::list).post(caches::create).delete(caches::remove))
        .route("/api/v1/caches/test", post(caches::test))
        .route("/api/v1/caches/refresh", post(caches::refresh))
        .route("/api/v1/lifecycle", post(lifecycle::plan))
        .route(
            "/api/v1/lifecycle/policy",
            get(lifecycle_policies::show).post(lifecycle_policies::set).delete(lifecycle_policies::remove),
        )
        .route(
            "/api/v1/lifecycle/patterns",
            get(lifecycle_patterns::list).post(lifecycle_patterns::set).delete(lifecycle_patterns::remove),
        )
        .route("/api/v1/trash", get(lifecycle::trash).post(lifecycle::restore))
}
