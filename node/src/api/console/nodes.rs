//! `/nodes/ID`: one node, and how to drain it.

use ::console::frame::Section;
use ::console::pages::{NodePage, Operation};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::access::Action;
use control::{Error, Result, nodes};
use proto::identity::NodeId;

use super::request::PageRequest;
use super::{operation, reply};

pub(super) async fn show(request: &PageRequest, node: NodeId) -> Result<Response> {
    let (id, frame) = (node.to_string(), request.frame(Section::Cluster));
    let document = nodes::show(request.control(), &request.actor, id, request.fleet()).await?;
    let may_change = request.may_change(Action::ManageCluster, request.cluster())?;
    let page = NodePage::new(frame, &document, may_change, operation::done(request), request.now_ms());
    Ok(reply::html(StatusCode::OK, render(&page)))
}

pub(super) fn confirm(request: &PageRequest, node: NodeId, operation: Operation) -> Result<Response> {
    operation::confirm(request, &format!("/nodes/{node}"), &node.to_string(), operation)
}

pub(super) async fn change(request: &PageRequest, node: NodeId, operation: Operation) -> Result<Response> {
    let path = format!("/nodes/{node}");
    let id = node.to_string();
    match operation {
        Operation::Drain => nodes::drain(request.control(), &request.actor, id).await?,
        Operation::Undrain => nodes::undrain(request.control(), &request.actor, id).await?,
        _ => return Err(Error::NotFound("there is no such change of a node")),
    };
    Ok(operation::show_result(request, &path, operation))
}
