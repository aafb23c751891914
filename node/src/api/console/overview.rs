//! `/`: the state of the cluster, problems with their remedies, how to push, and the last changes.

use ::console::frame::Section;
use ::console::pages::{OverviewFacts, OverviewPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use node_core::telemetry::log::now_ms;

use super::reply;
use super::request::PageRequest;
use crate::api::admin::{AdminResult, events, health};

/// Number of changes on the page.
const CHANGES: usize = 8;

pub(super) async fn show(request: &PageRequest) -> AdminResult<Response> {
    let status = request.cluster_status().await?;
    let events = if request.may_run("shoal:ReadAudit", request.cluster())? {
        let admin = request.get("/api/v1/events", &[])?;
        Some(events::newest(&admin, &request.registry, CHANGES).await?)
    } else {
        None
    };
    // Observing the obstacles to readiness again could take seconds while there is no quorum.
    let obstacles = match status.as_deref().and_then(|status| status.not_ready.clone()) {
        Some(obstacles) => obstacles,
        None => health::obstacles(&request.state.admin).await,
    };
    let facts = OverviewFacts {
        obstacles: &obstacles,
        status: status.as_deref(),
        events: events.as_deref(),
        address: &request.address,
        now_ms: now_ms(),
    };
    let frame = request.frame_with_status(Section::Overview, facts.status)?;
    let page = OverviewPage::new(frame, &facts);
    Ok(reply::html(StatusCode::OK, render(&page)))
}
