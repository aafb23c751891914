//! Operations on nodes and jobs: a page asks for confirmation, and the next one shows the result.

use ::console::frame::Section;
use ::console::pages::{ChangePage, Operation};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::Result;

use super::reply;
use super::request::PageRequest;

/// Asks for confirmation of an operation on `subject`, whose own page is at `path`.
pub(super) fn confirm(
    request: &PageRequest,
    path: &str,
    subject: &str,
    operation: Operation,
) -> Result<Response> {
    request.actor.require_in_advance(Action::ManageCluster, request.cluster(), None)?;
    let page = ChangePage::confirm_operation(request.frame(Section::Cluster), path, subject, operation);
    Ok(reply::html(StatusCode::OK, render(&page)))
}

/// Returns to the page at `path`, which shows the result.
pub(super) fn show_result(request: &PageRequest, path: &str, operation: Operation) -> Response {
    reply::redirect(&operation.done_address(&request.frame(Section::Cluster), path))
}

/// Returns the operation that has led to this page.
pub(super) fn done(request: &PageRequest) -> Option<Operation> {
    Operation::parse(request.query.get("done"))
}
