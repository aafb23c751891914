//! `/api/v1/nodes`: lists, changes and removes the nodes of the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::node::Removal;
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::format_level;
use cluster_core::record::{MAX_LABELS, NodeKind, NodeState, VoterPin};
use cluster_core::state;
use proto::admin::{Node, NodeLabelChange, Nodes, VotePin, VotePinRequest};
use proto::identity::{NodeId, NodeName};
use serde::Deserialize;

use super::admin_state::AdminState;
use super::cluster_view::ClusterView;
use super::problem::{AdminError, AdminResult, UNEXPECTED_RESPONSE};
use super::request::{AdminRequest, JsonBody, JsonResponse};

pub(super) const NOT_FOUND: AdminError = AdminError::NotFound("there is no such node");
/// Minimum length of an abbreviated node id, so that a typing error does not name another node.
const MIN_PREFIX: usize = 4;
/// Time limit for the leader to remove the vote of a removed node.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// `GET /api/v1/nodes`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Nodes> {
    admin.authorize_cluster(Action::ReadMetrics).await?;
    let view = ClusterView::read(&admin).await?;
    let totals = admin.totals()?;
    let nodes = state::node::nodes(&view.reader)?.into_iter();
    let nodes = nodes.map(|(node, record)| view.describe(node, record, &totals));
    Ok(Json(Nodes { nodes: nodes.collect::<Result<_, _>>()? }))
}

/// `GET /api/v1/nodes/{id}`.
pub(crate) async fn show(admin: AdminRequest, Path(id): Path<String>) -> JsonResponse<Node> {
    admin.authorize_cluster(Action::ReadMetrics).await?;
    let node = find(&admin.metadata.read_local()?, &id)?;
    let view = ClusterView::new(&admin, ClusterView::request_statuses(&admin).await)?;
    let record = state::node::node(&view.reader, node)?.ok_or(NOT_FOUND)?;
    view.describe(node, record, &admin.totals()?).map(Json)
}

/// `POST /api/v1/nodes/{id}/drain`: moves the node's copies to other nodes.
pub(crate) async fn drain(admin: AdminRequest, Path(id): Path<String>) -> JsonResponse<Node> {
    set_state(&admin, &id, NodeState::Draining).await
}

/// `POST /api/v1/nodes/{id}/undrain`: lets the node store copies again.
pub(crate) async fn undrain(admin: AdminRequest, Path(id): Path<String>) -> JsonResponse<Node> {
    set_state(&admin, &id, NodeState::Active).await
}

/// `POST /api/v1/nodes/{id}/pin`: makes the node vote always or never.
pub(super) async fn pin(
    admin: AdminRequest,
    Path(id): Path<String>,
    request: JsonBody<VotePinRequest>,
) -> JsonResponse<Node> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let node = find(&admin.metadata.read_local()?, &id)?;
    let Json(VotePinRequest { vote }) = request?;
    let record = state::node::node(&admin.metadata.read().await?, node)?.ok_or(NOT_FOUND)?;
    let pin = match vote {
        VotePin::Always if record.kind == NodeKind::Edge => {
            return Err(AdminError::conflict("an edge never votes"));
        }
        VotePin::Never if is_last_voter(&admin, node) => {
            return Err(AdminError::conflict("the node is the only voter: add another node first"));
        }
        VotePin::Always => VoterPin::Always,
        VotePin::Never => VoterPin::Never,
    };
    change_node(&admin, node, NodeCommand::PinVoter { node, pin: Some(pin) }).await
}

/// `DELETE /api/v1/nodes/{id}/pin`: lets the cluster decide on the node's vote again.
pub(super) async fn unpin(admin: AdminRequest, Path(id): Path<String>) -> JsonResponse<Node> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let node = find(&admin.metadata.read_local()?, &id)?;
    change_node(&admin, node, NodeCommand::PinVoter { node, pin: None }).await
}

/// Changes a node and describes it.
async fn change_node(admin: &AdminState, node: NodeId, change: NodeCommand) -> JsonResponse<Node> {
    match admin.propose(Command::Node(Box::new(change))).await? {
        Response::NodeUpdated => {
            admin.metadata.wait_until_current().await?;
            describe_node(admin, node).await.map(Json)
        }
        Response::NotFound => Err(NOT_FOUND),
        Response::NotSupportedYet { .. } => Err(AdminError::conflict(
            "some nodes run a release that does not support this: upgrade them first",
        )),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

/// `POST /api/v1/nodes/{id}/labels`: adds and removes labels.
pub(super) async fn label(
    admin: AdminRequest,
    Path(id): Path<String>,
    request: JsonBody<NodeLabelChange>,
) -> JsonResponse<Node> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let node = find(&admin.metadata.read_local()?, &id)?;
    let Json(NodeLabelChange { add, remove }) = request?;
    let record = state::node::node(&admin.metadata.read().await?, node)?.ok_or(NOT_FOUND)?;
    let kept = record.labels.iter().filter(|label| !remove.contains(label));
    if kept.chain(&add).collect::<BTreeSet<_>>().len() > MAX_LABELS {
        return Err(AdminError::Invalid(format!("a node has at most {MAX_LABELS} labels")));
    }
    change_node(&admin, node, NodeCommand::Label { node, added: add, removed: remove }).await
}

fn is_last_voter(admin: &AdminState, node: NodeId) -> bool {
    admin.metadata.status().voters == [node.get()]
}

async fn set_state(admin: &AdminRequest, id: &str, state: NodeState) -> JsonResponse<Node> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let node = find(&admin.metadata.read_local()?, id)?;
    if state == NodeState::Draining {
        check_drain(&admin.metadata.read().await?, node)?;
    }
    change_node(admin, node, NodeCommand::SetState { node, state }).await
}

/// Fails if no other node could store the copies of `node`. Succeeds if the node is draining already.
fn check_drain(reader: &StateReader, node: NodeId) -> AdminResult<()> {
    let record = state::node::node(reader, node)?.ok_or(NOT_FOUND)?;
    if record.kind == NodeKind::Edge {
        return Err(AdminError::conflict("an edge has no copies to move: remove it without draining"));
    }
    match state::node::home_candidates(reader)?.iter().any(|(home, _)| *home != node) {
        true => Ok(()),
        false => Err(AdminError::conflict("no other node could store the blobs: add one first")),
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct RemovalQuery {
    #[serde(default)]
    force: bool,
}

/// `DELETE /api/v1/nodes/{id}`: removes the node from the cluster.
pub(super) async fn remove(admin: AdminRequest, Path(id): Path<String>) -> JsonResponse<Node> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let query: RemovalQuery = admin.query()?;
    // The state must be current, because copies may have been lost or made a moment ago.
    let node = find(&admin.metadata.read().await?, &id)?;
    let removed = describe_node(&admin, node).await?;
    if is_last_voter(&admin, node) {
        return Err(AdminError::conflict("the node is the only voter: without it, no writes are possible"));
    }
    if !query.force
        && let Some(count @ 1..) = removed.copies_needed
    {
        return Err(still_needed(node, &format!("other nodes still have to copy {count} of its blobs")));
    }
    // Below this format level, only a forced removal works while any blob record lists the node.
    let is_kept_needlessly = removed.copies_needed == Some(0)
        && state::node::level(&admin.metadata.read_local()?)? < format_level::UNNEEDED_COPIES;
    let removal = if query.force || is_kept_needlessly { Removal::Forced } else { Removal::Drained };
    match admin.propose(Command::Node(Box::new(NodeCommand::Remove { node, removal }))).await? {
        Response::NodeRemoved => {
            wait_until_removed(&admin, node).await?;
            Ok(Json(removed))
        }
        Response::NotFound => Err(NOT_FOUND),
        Response::StillNeeded { example: Some(blob) } => {
            Err(still_needed(node, &format!("blobs may need its copies, for example {blob}")))
        }
        Response::StillNeeded { example: None } => {
            Err(AdminError::conflict("no other node could store the blobs: add one first"))
        }
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

fn still_needed(node: NodeId, reason: &str) -> AdminError {
    AdminError::Conflict(format!(
        "{reason}: run `shoal node remove --drain {node}`, which waits for the copies; if the disk of the node is \
         lost, --force gives up the blobs that only it had"
    ))
}

/// Waits until a removed node has lost its vote. The operator may switch it off right after the response. With two
/// voters, that would end the quorum.
async fn wait_until_removed(admin: &AdminState, node: NodeId) -> AdminResult<()> {
    let mut members = admin.metadata.members();
    let removed = members.wait_for(|membership| !membership.members.contains_key(&node));
    match tokio::time::timeout(REMOVAL_TIMEOUT, removed).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(AdminError::Unavailable("the node is removed but may still vote: do not stop it yet")),
    }
}

/// Returns the node with this id, or the only one with this name or with an id that begins with `text`.
pub(super) fn find(reader: &StateReader, text: &str) -> AdminResult<NodeId> {
    let nodes = state::node::nodes(reader)?;
    find_among(nodes.into_iter().map(|(node, record)| (node, record.name)), text)
}

fn find_among(nodes: impl Iterator<Item = (NodeId, Option<NodeName>)>, text: &str) -> AdminResult<NodeId> {
    // A node that has just joined may be missing in this node's state, so a whole id is accepted without a match.
    let exact = text.parse::<NodeId>().map_err(|_| NOT_FOUND);
    let is_match = |(node, name): &(NodeId, Option<NodeName>)| {
        name.as_ref().is_some_and(|name| name.as_str() == text)
            || (text.len() >= MIN_PREFIX && node.to_string().starts_with(text))
    };
    let matching: Vec<NodeId> = nodes.filter(is_match).map(|(node, _)| node).collect();
    match matching[..] {
        [] => exact,
        [node] => Ok(node),
        [first, second, ..] if matching.iter().all(|node| node.to_string() != text) => {
            Err(AdminError::Invalid(format!(
                "{text} fits several nodes, such as {first} and {second}: give the whole id"
            )))
        }
        _ => exact,
    }
}

pub(super) async fn describe_node(admin: &AdminState, node: NodeId) -> AdminResult<Node> {
    let view = ClusterView::read(admin).await?;
    let record = state::node::node(&view.reader, node)?;
    view.describe(node, record.ok_or(NOT_FOUND)?, &admin.totals()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_found_by_the_beginning_of_its_id() {
        let nodes =
            [0xab12_0001, 0xab12_0002, 0xcd34, 0xcd34_5678].map(|id| NodeId::new(id).expect("a node"));
        let found = |text| find_among(nodes.into_iter().map(|node| (node, None)), text).ok();
        assert_eq!(found("ab120002"), Some(nodes[1]));
        assert_eq!(found("cd345"), Some(nodes[3]));
        assert_eq!(found("cd34"), Some(nodes[2]), "the whole id of a node is no abbreviation");
        assert_eq!(found("ab12"), None, "two nodes begin like this");
        assert_eq!(found("ffff"), NodeId::new(0xffff), "it may have just joined");
        assert_eq!(found("zzzz"), None);
        let refusal = find_among(nodes.into_iter().map(|node| (node, None)), "ab12");
        assert!(matches!(&refusal, Err(AdminError::Invalid(text)) if text.contains("ab120001 and ab120002")));
    }

    #[test]
    fn a_node_is_found_by_a_name_that_fits_no_other_node() {
        let nodes = [(1, "shoal-0"), (2, "twin"), (3, "twin"), (4, "cafe"), (0xcafe_0001, "shoal-4")];
        let nodes = nodes.map(|(id, name)| (NodeId::new(id).expect("a node"), name.parse().ok()));
        let found = |text| find_among(nodes.iter().cloned(), text).ok();
        assert_eq!(found("shoal-0"), NodeId::new(1));
        assert_eq!([found("twin"), found("cafe"), found("shoal")], [None; 3]);
    }
}
