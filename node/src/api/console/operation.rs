//! Operations on nodes and jobs: a page asks for confirmation, and the next one shows the result.

use ::console::frame::Section;
use ::console::pages::{ChangePage, Operation};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;

use super::reply;
use super::request::PageRequest;
use crate::api::admin::{AdminError, AdminResult};

/// Policy action of all operations.
pub(super) const ACTION: &str = "shoal:ManageCluster";

/// Asks for confirmation of an operation on `subject`, whose own page is at `path`.
pub(super) fn confirm(
    request: &PageRequest,
    path: &str,
    subject: &str,
    operation: Operation,
) -> AdminResult<Response> {
    if !request.may_run(ACTION, request.cluster())? {
        return Err(AdminError::Denied);
    }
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
