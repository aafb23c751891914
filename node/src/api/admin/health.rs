//! `/readyz`, `/healthz` and `/metrics`.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use cluster_core::access::Action;
use cluster_core::readiness::{self, NodeFacts, Obstacle};

use super::problem::AdminResult;
use super::request::AdminRequest;
use super::request::AdminState;
use control::nodes::readiness::lines;

/// `GET /readyz`: whether this node can take pushes; on an edge, whether it can answer pulls.
pub(super) async fn ready(State(admin): State<Arc<AdminState>>) -> Response {
    respond("ready\n", &readiness::obstacles(&admin.monitors.readiness.observe().await))
}

/// `GET /readyz/started`: like `/readyz`, but full disks do not fail it.
pub(super) async fn started(State(admin): State<Arc<AdminState>>) -> Response {
    respond("ready\n", &readiness::start_obstacles(&admin.monitors.readiness.observe().await))
}

/// `GET /readyz/pulls`: whether this node can answer pulls by digest, which need no quorum.
pub(super) async fn ready_for_pulls(State(admin): State<Arc<AdminState>>) -> Response {
    respond("ready\n", &readiness::pull_obstacles(&admin.monitors.readiness.observe_locally().await))
}

/// `GET /readyz`, sent by a node whose disk is full: whether this node can take over its uploads. Does not ask other
/// nodes, because two nodes with full disks would each report that the other has room.
pub(super) async fn ready_for_uploads(State(admin): State<Arc<AdminState>>) -> Response {
    let facts = NodeFacts { has_room_elsewhere: false, ..admin.monitors.readiness.observe_locally().await };
    respond("ready\n", &readiness::push_obstacles(&facts))
}

/// `GET /healthz`: whether this process can go on without a restart. Waits for nothing, so that a supervisor does not
/// end a node whose disk or network is slow.
pub(super) async fn alive(State(admin): State<Arc<AdminState>>) -> Response {
    respond("ok\n", &readiness::restart_reasons(&admin.monitors.readiness.latest()))
}

/// Returns 200 with the text `success`, or 503 with a line for each obstacle.
fn respond(success: &'static str, obstacles: &[Obstacle]) -> Response {
    match obstacles {
        [] => success.into_response(),
        _ => (StatusCode::SERVICE_UNAVAILABLE, lines(obstacles).join("\n") + "\n").into_response(),
    }
}

pub(super) async fn metrics(admin: AdminRequest) -> AdminResult<Response> {
    if !admin.has_metrics_key().await {
        admin.actor().await?.require_on_cluster(Action::ReadMetrics)?;
    }
    let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    Ok(([(header::CONTENT_TYPE, content_type)], admin.control.node().metrics.encode()).into_response())
}
