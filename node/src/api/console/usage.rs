//! `/usage`: bytes stored and sent.

use ::console::frame::Section;
use ::console::pages::UsagePage;
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use control::Result;

use super::reply;
use super::request::PageRequest;

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let (query, registry) = (&request.query, request.registry.to_string());
    let usage = request.usage(query.text("from"), query.text("to")).await?;
    let is_by_traffic = query.get("order") == "sent";
    let page = UsagePage::new(request.frame(Section::Cluster), &usage, &registry, is_by_traffic);
    Ok(reply::html(StatusCode::OK, render(&page)))
}
