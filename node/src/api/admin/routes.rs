//! Routes of the admin API.

use std::sync::Arc;

use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::{delete, get, post};
use axum::{BoxError, Router};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use proto::integration::{Export, Scanner, Webhook};

use super::operation::{Body, Path, Query, call};
use super::request::AdminState;
use super::{advisories, backup, events, harbor_scanner, health, leadership, support, uploads};
use control::access::{accounts, audit, iam, secrets};
use control::backup::schedule_changes;
use control::caches::host_names;
use control::edges::{prefetch_rules, queued_pushes};
use control::integrations::{self, IntegrationSettings};
use control::lifecycle::{self, patterns, policies};
use control::nodes::{self, join_tokens, layout};
use control::repositories::{self, quotas, regions, usage};
use control::scans::{self, on_push, sbom, search};
use control::storage::{damaged, holders, link, scrub_status};
use control::{caches, credentials, gates, images, jobs};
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
        .route("/api/v1/status", get(call(nodes::status::show, ())))
        .route("/api/v1/support", get(support::show))
        .route("/api/v1/tokens", get(call(join_tokens::list, ())).post(call(join_tokens::create, Body)))
        .route("/api/v1/tokens/{id}", delete(call(join_tokens::revoke, Path)))
        .route("/api/v1/iam", post(call(iam::call, (Query, Body))))
        .route("/api/v1/accounts", get(call(accounts::list, Query)).post(call(accounts::create, Body)))
        .route("/api/v1/accounts/{id}/root", post(call(accounts::set_root_password, (Path, Body))))
        .route("/api/v1/quotas", get(call(quotas::list, Query)).post(call(quotas::set, (Query, Body))))
        .route("/api/v1/jobs", get(call(jobs::list, Query)))
        .route("/api/v1/jobs/summary", get(call(jobs::summary, ())))
        .route("/api/v1/jobs/{*job}", get(call(jobs::show, Path)).post(call(jobs::change, (Path, Body))))
        .route("/api/v1/layout", post(call(layout::apply, Body)))
        .route("/api/v1/layout/plan", post(call(layout::plan, Body)))
        .route("/api/v1/events", get(events::list))
        .route("/api/v1/usage", get(call(usage::show, Query)))
        .route(
            "/api/v1/credentials",
            get(call(credentials::list, Query))
                .post(call(credentials::set, Body))
                .delete(call(credentials::remove, Query)),
        )
        .merge(image_routes())
        .merge(upload_routes())
        .merge(node_routes())
        .merge(backup_routes())
        .merge(integration_routes::<Webhook>("/api/v1/webhooks"))
        .merge(integration_routes::<Export>("/api/v1/exports"))
        .merge(integration_routes::<Scanner>("/api/v1/scanners"))
        .route("/api/v1/scans", get(call(scans::list, Query)).post(call(scans::start, Body)))
        .route("/api/v1/scans/search", get(call(search::find, Query)))
        .route("/api/v1/findings", get(call(scans::findings, Query).for_robots()))
        .route("/api/v1/findings/others", get(call(scans::external_reports, Query).for_robots()))
        .route(
            "/api/v1/gates",
            get(call(gates::list, Query)).post(call(gates::set, Body)).delete(call(gates::remove, Query)),
        )
        .route("/api/v1/gates/exceptions", post(call(gates::set_exception, Body)))
        .route("/api/v1/gates/check", get(call(gates::check, Query).for_robots()))
        .route("/api/v1/gates/keys", get(call(gates::keys, Query)))
        .route("/scanner/api/v1/metadata", get(harbor_scanner::metadata))
        .route("/scanner/api/v1/scan", post(harbor_scanner::scan))
        .route("/scanner/api/v1/scan/{id}/report", get(harbor_scanner::report))
        .route("/api/v1/sbom", get(call(sbom::show, Query)).post(call(sbom::attach, Body)))
        .route("/api/v1/blobs/damaged", get(call(damaged::list, ())))
        .route("/api/v1/blobs/holders", get(call(holders::blob_holders, Query)))
        .route("/api/v1/pulls", get(call(holders::image_sources, Query)))
        .route(
            "/api/v1/prefetches",
            get(call(prefetch_rules::list, ()))
                .post(call(prefetch_rules::set, Body))
                .delete(call(prefetch_rules::remove, Query)),
        )
        .route("/api/v1/prefetches/progress", get(call(prefetch_rules::progress, Query)))
        .route("/api/v1/audit", get(call(audit::list, Query)))
        .route("/api/v1/secrets", get(call(secrets::list, ())).post(call(secrets::rotate, ())))
        .route("/api/v1/link", get(call(link::show, ())))
        .route("/api/v1/scrub", get(call(scrub_status::show, ())).post(call(scrub_status::start, ())))
        .route("/api/v1/outbox", get(call(queued_pushes::list, ())))
        .route(
            "/api/v1/outbox/{id}",
            post(call(queued_pushes::retry, (Path, Body))).delete(call(queued_pushes::remove, Path)),
        )
        .layer(axum::extract::DefaultBodyLimit::max(MAX_DOCUMENT_SIZE))
        // The body is read before the client is authenticated, so its transfer must have a time limit.
        .layer(axum::middleware::map_request(async |request: Request| {
            request.map(|body| axum::body::Body::from_stream(refuse_array(with_min_speed(body))))
        }))
        .route(
            "/api/v1/advisories",
            get(call(scans::advisories::show, ()))
                .put(advisories::import)
                .post(call(scans::advisories::roll_back, ())),
        )
        .layer(middleware::from_fn(log))
        .with_state(admin)
}

/// Returns the routes of one kind of integration.
fn integration_routes<T: IntegrationSettings>(path: &str) -> Router<Arc<AdminState>> {
    let settings = get(call(integrations::list::<T>, Query))
        .post(call(integrations::set::<T>, Body))
        .delete(call(integrations::remove::<T>, Query));
    Router::new()
        .route(path, settings)
        .route(&format!("{path}/test"), post(call(integrations::test::<T>, Body)))
        .route(&format!("{path}/dead"), get(call(integrations::dead_letters::<T>, Query)))
}

fn node_routes() -> Router<Arc<AdminState>> {
    Router::new()
        .route("/api/v1/leader", post(leadership::transfer))
        .route("/api/v1/nodes", get(call(nodes::list, ())))
        .route("/api/v1/nodes/{id}", get(call(nodes::show, Path)).delete(call(nodes::remove, (Path, Query))))
        .route("/api/v1/nodes/{id}/drain", post(call(nodes::drain, Path)))
        .route("/api/v1/nodes/{id}/undrain", post(call(nodes::undrain, Path)))
        .route("/api/v1/nodes/{id}/labels", post(call(nodes::label, (Path, Body))))
        .route(
            "/api/v1/nodes/{id}/pin",
            post(call(nodes::pin, (Path, Body))).delete(call(nodes::unpin, Path)),
        )
}

fn backup_routes() -> Router<Arc<AdminState>> {
    Router::new()
        .route("/api/v1/backup", get(backup::save))
        .route("/api/v1/backup/blobs/{digest}", get(backup::blob))
        .route(
            "/api/v1/backup/schedule",
            get(call(schedule_changes::show, ()))
                .post(call(schedule_changes::set, Body))
                .delete(call(schedule_changes::remove, ())),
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
            get(call(repositories::list, Query))
                .post(call(repositories::create, Body))
                .delete(call(repositories::delete, Query)),
        )
        .route("/api/v1/repositories/two-regions", post(call(regions::set_two_regions, Body)))
        .route("/api/v1/scans/on-push", get(call(on_push::list, Query)).post(call(on_push::set, Body)))
        .route(
            "/api/v1/images",
            get(call(images::list::list, Query)).delete(call(images::deletion::delete, Query)),
        )
        .route("/api/v1/images/show", get(call(images::details::show, Query)))
        .route("/api/v1/images/history", get(call(images::history::show, Query)))
        .route("/api/v1/images/undo", post(call(images::history::undo, Body)))
        .route("/api/v1/copies", post(call(images::copy, Body)))
        .route("/api/v1/protection", post(call(images::protect, Body)))
        .route(
            "/api/v1/caches",
            get(call(caches::list, Query))
                .post(call(caches::create, Body))
                .delete(call(caches::remove, Query)),
        )
        .route("/api/v1/host-names", get(call(host_names::list, ())).post(call(host_names::set, Body)))
        .route("/api/v1/caches/test", post(call(caches::test, Body)))
        .route("/api/v1/caches/refresh", post(call(caches::refresh, Body)))
        .route("/api/v1/lifecycle", post(call(lifecycle::plan, Body)))
        .route(
            "/api/v1/lifecycle/policy",
            get(call(policies::show, Query))
                .post(call(policies::set, Body))
                .delete(call(policies::remove, Query)),
        )
        .route(
            "/api/v1/lifecycle/patterns",
            get(call(patterns::list, Query))
                .post(call(patterns::set, Body))
                .delete(call(patterns::remove, Query)),
        )
        .route(
            "/api/v1/trash",
            get(call(images::trash::list, Query)).post(call(images::trash::restore, Body)),
        )
}
