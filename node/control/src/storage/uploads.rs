//! Unfinished uploads of layers. Each is on one node, and only that node knows it.

use std::cmp::Reverse;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::record::{NodeKind, NodeState};
use cluster_core::state;
use futures::future::join_all;
use proto::admin::upload::{OpenUpload, Uploads};
use proto::identity::NodeId;
use proto::upload::UploadId;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::names::find_node;
use crate::{Control, Error, Result};

/// Maximum number of uploads in a response.
const MAX_UPLOADS: usize = 1000;

pub const NO_UPLOAD: Error =
    Error::NotFound("there is no such upload: it has ended, or its node was removed");

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UploadQuery {
    /// Node whose uploads are listed. Absent: all nodes that may have uploads.
    pub node: Option<String>,
}

/// Lists uploads, the longest idle first. `ask` gets the list of another node, or `None` if it does not respond.
pub async fn list<F: Future<Output = Option<Uploads>>>(
    control: &Control,
    actor: &Actor,
    query: UploadQuery,
    ask: impl Fn(NodeId) -> F,
) -> Result<Uploads> {
    actor.require_on_cluster(Action::ReadAudit)?;
    let nodes = match query.node {
        Some(node) => vec![find_node(&control.metadata.read_local()?, &node)?],
        None => nodes_with_uploads(control)?,
    };
    let (here, others): (Vec<NodeId>, Vec<NodeId>) =
        nodes.iter().partition(|node| **node == control.this_node());
    let mut all = if here.is_empty() { Uploads::default() } else { uploads_here(control) };
    let replies: Vec<F> = others.iter().copied().map(ask).collect();
    for (node, reply) in others.iter().zip(join_all(replies).await) {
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
    Ok(all)
}

pub enum Cancellation {
    Done(OpenUpload),
    /// Only the node that has this upload can end it.
    Elsewhere(UploadId),
}

/// Ends an upload. Its client must begin again.
pub fn cancel(control: &Control, actor: &Actor, id: &str) -> Result<Cancellation> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let id: UploadId = id.parse().map_err(|_| NO_UPLOAD)?;
    if id.node() != control.this_node() {
        return Ok(Cancellation::Elsewhere(id));
    }
    let upload = control.store.blobs().cancel_upload(id).ok_or(NO_UPLOAD)?;
    tracing::info!(upload = %id, repository = upload.owner.repository, "an operator cancelled an upload");
    Ok(Cancellation::Done(upload_info(upload)))
}

/// Returns this node and the full nodes that are not lost. Other edges are left out: they have uploads of their own
/// only while they cannot reach the cluster.
fn nodes_with_uploads(control: &Control) -> Result<Vec<NodeId>> {
    let this = control.this_node();
    let mut nodes = state::node::nodes(&control.metadata.read_local()?)?;
    nodes.retain(|(id, node)| *id == this || (node.kind == NodeKind::Full && node.state != NodeState::Lost));
    Ok(nodes.into_iter().map(|(id, _)| id).collect())
}

fn uploads_here(control: &Control) -> Uploads {
    let mut open = control.store.blobs().open_uploads();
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
