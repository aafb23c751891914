//! `/usage`: bytes stored and sent.

use ::console::frame::Section;
use ::console::pages::UsagePage;
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::Result;
use control::repositories::usage::UsageQuery;

use super::reply;
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let (query, registry) = (&request.query, request.registry.to_string());
    // The cache has reports of other users, too.
    request.actor.require_on_cluster(Action::ReadMetrics)?;
    let report =
        UsageQuery { from: query.text("from"), to: query.text("to"), registry: request.registry_name() };
    let usage = request.state.usage.get(request.control(), &request.actor, report).await?;
    let is_by_traffic = query.get("order") == "sent";
    let page = UsagePage::new(request.frame(Section::Overview), &usage, &registry, is_by_traffic);
    Ok(reply::html(StatusCode::OK, render(&page)))
}
