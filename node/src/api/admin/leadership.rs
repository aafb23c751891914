//! `/api/v1/leader`. Other nodes forward the request to the leader.

use std::time::Duration;

use axum::Json;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use control::nodes::leadership::{NOT_TRANSFERRED, Transfer};

use super::forward::forward;
use super::problem::AdminResult;
use super::request::AdminRequest;

/// Longest time for the leader to respond. It makes several attempts to transfer the leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// `POST /api/v1/leader`: returns the new leader.
pub(super) async fn transfer(admin: AdminRequest) -> AdminResult<Response> {
    let control = &admin.control;
    let transfer = Transfer::plan(control, &admin.actor().await?, admin.query()?)?;
    let leader = transfer.leader(control)?;
    if leader == control.this_node() {
        transfer.run(control).await?;
    } else if transfer.successor != Some(leader) {
        let target = match transfer.successor {
            Some(node) => format!("/api/v1/leader?node={node}"),
            None => "/api/v1/leader".to_owned(),
        };
        let reply = tokio::time::timeout(TRANSFER_TIMEOUT, forward(&admin, leader, Method::POST, target));
        let Ok(Ok(reply)) = reply.await else { return Err(NOT_TRANSFERRED.into()) };
        if reply.status() != StatusCode::OK {
            // The reply contains the reason.
            return Ok(reply);
        }
    }
    Ok(Json(transfer.new_leader(control).await?).into_response())
}

/// Like [`transfer`], for a request that another node has forwarded. Forwards nothing, so no request goes in circles.
pub(super) async fn transfer_if_leader(admin: AdminRequest) -> AdminResult<Response> {
    let control = &admin.control;
    let transfer = Transfer::plan(control, &admin.actor().await?, admin.query()?)?;
    transfer.run(control).await?;
    Ok(Json(transfer.new_leader(control).await?).into_response())
}
