//! `/`: the state of the cluster, problems with their remedies, how to push, and the last changes.

use ::console::frame::Section;
use ::console::pages::{OverviewFacts, OverviewPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::Result;
use control::events;
use control::nodes::status::obstacles;
use node_core::telemetry::log::now_ms;

use super::reply;
use super::request::PageRequest;

/// Number of changes on the page.
const CHANGES: usize = 8;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let may_see_status = request.actor.may_on_cluster(Action::ReadMetrics)?;
    let status = if may_see_status { Some(request.cluster_status().await?) } else { None };
    let events = if request.actor.may_on_cluster(Action::ReadAudit)? {
        Some(events::newest(request.control(), &request.actor, &request.registry, None, CHANGES)?.events)
    } else {
        None
    };
    // Observing the obstacles to readiness again could take seconds while there is no quorum.
    let obstacles = match status.as_deref().and_then(|status| status.not_ready.clone()) {
        Some(obstacles) => obstacles,
        None => obstacles(request.control()).await,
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
