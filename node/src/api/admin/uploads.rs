//! `/api/v1/uploads`: unfinished uploads of layers. Each is on one node. Other nodes forward requests for it.

use std::cmp::Reverse;

use axum::Json;
use axum::extract::Path;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use cluster_core::access::Action;
use cluster_core::record::{NodeKind, NodeState};
use cluster_core::state;
use futures::future::join_all;
use node_core::adapters::request_forwarder::ForwardError;
use proto::admin::upload::{OpenUpload, Uploads};
use proto::identity::NodeId;
use proto::upload::UploadId;
use serde::Deserialize;

use super::admin_state::AdminState;
use super::forward::{forward, get_document, this_node};
use super::nodes;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonResponse};

/// Maximum number of uploads in a response.
const MAX_UPLOADS: usize = 1000;

const NOT_FOUND: AdminError =
    AdminError::NotFound("there is no such upload: it has ended, or its node was removed");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UploadQuery {
    /// Node whose uploads are listed. Absent: all nodes that may have uploads.
    node: Option<String>,
}

/// `GET /api/v1/uploads`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Uploads> {
    let UploadQuery { node } = admin.query()?;
    admin.authorize_cluster(Action::ReadAudit).await?;
    let nodes = match node {
        Some(node) => vec![nodes::find(&admin.metadata.read_local()?, &node)?],
        None => nodes_with_uploads(&admin)?,
    };
    let admin = &admin;
    let replies = nodes.iter().map(|node| async move {
        if *node == this_node(admin) {
            return Some(uploads_here(admin));
        }
        get_document(admin, *node, format!("/api/v1/uploads?node={node}")).await
    });
    let mut all = Uploads::default();
    for (node, reply) in nodes.iter().zip(join_all(replies).await) {
        match reply {
            Some(found) => {
                all.uploads.extend(found.uploads);
                all.more |= found.more;
            }
            None => all.silent_nodes.push(node.to_string()),
        }
    }
    all.uploads.sort_by_key(|upload| Reverse(upload.idle_ms));
    all.more |= all.uploads.len() > MAX_UPLOADS;
    all.uploads.truncate(MAX_UPLOADS);
    Ok(Json(all))
}

/// `DELETE /api/v1/uploads/{id}`: ends an upload. Its client must begin again.
pub(super) async fn cancel(admin: AdminRequest, Path(id): Path<String>) -> AdminResult<Response> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let id: UploadId = id.parse().map_err(|_| NOT_FOUND)?;
    if id.node() != this_node(&admin) {
        let target = format!("/api/v1/uploads/{id}");
        return match forward(&admin, id.node(), Method::DELETE, target).await {
            Ok(response) => Ok(response),
            Err(ForwardError::UnknownNode) => Err(NOT_FOUND),
            Err(_) => Err(AdminError::Unavailable("the node that has the upload cannot be reached")),
        };
    }
    let upload = admin.registry.blobs.cancel_upload(id).ok_or(NOT_FOUND)?;
    tracing::info!(upload = %id, repository = upload.owner.repository, "an operator cancelled an upload");
    Ok(Json(upload_info(upload)).into_response())
}

/// Returns this node and the full nodes that are not lost. Other edges are left out: they have uploads of their own
/// only while they cannot reach the cluster.
fn nodes_with_uploads(admin: &AdminState) -> AdminResult<Vec<NodeId>> {
    let this = this_node(admin);
    let mut nodes = state::node::nodes(&admin.metadata.read_local()?)?;
    nodes.retain(|(id, node)| *id == this || (node.kind == NodeKind::Full && node.state != NodeState::Lost));
    Ok(nodes.into_iter().map(|(id, _)| id).collect())
}

fn uploads_here(admin: &AdminState) -> Uploads {
    let mut open = admin.registry.blobs.open_uploads();
    let more = open.len() > MAX_UPLOADS;
    open.truncate(MAX_UPLOADS);
    Uploads { uploads: open.into_iter().map(upload_info).collect(), more, silent_nodes: Vec::new() }
}

fn upload_info(upload: blobs::OpenUpload) -> OpenUpload {
    OpenUpload {
        id: upload.id.to_string(),
        uploaded_by: upload.owner.principal,
        repository: upload.owner.repository,
        bytes: upload.bytes,
        idle_ms: u64::try_from(upload.idle.as_millis()).unwrap_or(u64::MAX),
    }
}
