//! `/api/v1/leader`: lets another voter lead the cluster, for example before the machine of the leader is repaired.
//! Only the leader can do this, so other nodes forward the request to it.

use std::time::Duration;

use axum::Json;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use cluster_core::access::Action;
use cluster_core::state;
use proto::admin::LeadershipTransferQuery;
use proto::identity::NodeId;

use super::forward::{forward, this_node};
use super::nodes::{self, NOT_FOUND, describe_node};
use super::problem::{AdminError, AdminResult};
use super::request::AdminRequest;

/// Longest time for the leader to respond. It makes several attempts to transfer the leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

const NO_LEADER: AdminError =
    AdminError::Unavailable("no node leads now: `shoal status` shows which nodes are away");
const NOT_TRANSFERRED: AdminError = AdminError::Unavailable(
    "no other node took over: check with `shoal status` that the voters respond, and try again",
);

/// `POST /api/v1/leader`: returns the new leader.
pub(super) async fn transfer(admin: AdminRequest) -> AdminResult<Response> {
    let successor = find_successor(&admin).await?;
    let leader = admin.metadata.leader().ok_or(NO_LEADER)?;
    if leader == this_node(&admin) {
        transfer_from_here(&admin, successor).await?;
    } else if successor != Some(leader) {
        let target = match successor {
            Some(node) => format!("/api/v1/leader?node={node}"),
            None => "/api/v1/leader".to_owned(),
        };
        let reply = tokio::time::timeout(TRANSFER_TIMEOUT, forward(&admin, leader, Method::POST, target));
        let Ok(Ok(reply)) = reply.await else { return Err(NOT_TRANSFERRED) };
        match reply.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => {
                let text = "the leader runs an older release: stop it with SIGTERM, and another node leads";
                return Err(AdminError::conflict(text));
            }
            // The reply contains the reason.
            _ => return Ok(reply),
        }
    }
    // After this wait, this node knows the new leader too.
    admin.metadata.wait_until_current().await?;
    show_leader(&admin).await
}

/// Like [`transfer`], for a request that another node has forwarded. Forwards nothing, so no request goes in circles.
pub(super) async fn transfer_if_leader(admin: AdminRequest) -> AdminResult<Response> {
    let successor = find_successor(&admin).await?;
    transfer_from_here(&admin, successor).await?;
    show_leader(&admin).await
}

/// Returns the node that the caller has named, if any. Fails unless the caller may change the cluster, and the node can
/// lead.
async fn find_successor(admin: &AdminRequest) -> AdminResult<Option<NodeId>> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let LeadershipTransferQuery { node } = admin.query()?;
    admin.refuse_on_edge()?;
    let voters = admin.metadata.status().voters;
    let Some(text) = node else {
        return match voters[..] {
            [_] => Err(AdminError::conflict("the leader is the only voter: let another node join first")),
            _ => Ok(None),
        };
    };
    let reader = admin.metadata.read_local()?;
    let node = nodes::find(&reader, &text)?;
    state::node::node(&reader, node)?.ok_or(NOT_FOUND)?;
    if !voters.contains(&node.get()) {
        return Err(AdminError::Conflict(format!(
            "only a voter can lead: `shoal node pin {node}` makes the node a voter"
        )));
    }
    Ok(Some(node))
}

async fn transfer_from_here(admin: &AdminRequest, successor: Option<NodeId>) -> AdminResult<()> {
    let leads_already = successor == Some(this_node(admin));
    if leads_already || admin.metadata.transfer_leadership(successor).await {
        return Ok(());
    }
    Err(NOT_TRANSFERRED)
}

async fn show_leader(admin: &AdminRequest) -> AdminResult<Response> {
    let leader = admin.metadata.leader().ok_or(NO_LEADER)?;
    Ok(Json(describe_node(admin, leader).await?).into_response())
}
