//! Lets one node take the place of another.

use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use proto::admin::{Node, NodeKind, NodeReplacement, NodeState, RaftRole, VotePin, VotePinRequest};

use super::{describe_node, drain, pin};
use crate::names::find_node;
use crate::{Control, Error, Result};

/// Checks that the other node can take over, passes a pinned vote on to it, and begins to drain the node `id`. Can be
/// repeated. The caller removes the node when no blob needs its copies.
#[boxed]
pub async fn begin(control: &Control, actor: &Actor, id: String, request: NodeReplacement) -> Result<Node> {
    actor.require_in_advance(Action::ManageCluster, control.default_registry(), None)?;
    let reader = control.metadata.read().await?;
    let (old, new) = (find_node(&reader, &id)?, find_node(&reader, &request.by)?);
    drop(reader);
    let (old, new) = (describe_node(control, old).await?, describe_node(control, new).await?);
    check_nodes(&old, &new)?;
    if old.pin == Some(VotePin::Always) && new.pin.is_none() {
        pin(control, actor, new.id, VotePinRequest { vote: VotePin::Always }).await?;
    }
    drain(control, actor, old.id).await
}

fn check_nodes(old: &Node, new: &Node) -> Result<()> {
    let refuse = |message: &str| Err(Error::conflict(message));
    if old.id == new.id {
        return refuse("a node cannot replace itself");
    }
    if new.kind != old.kind {
        return refuse("an edge and a full node cannot replace each other");
    }
    if new.kind == NodeKind::Edge {
        return refuse("an edge has no data that another node must take over: use `shoal node remove`");
    }
    if new.state != NodeState::Active {
        return refuse("the new node is itself drained or lost");
    }
    if new.lag_entries.is_none() {
        return refuse("the new node does not respond");
    }
    if new.pin == Some(VotePin::Never) && old.role != RaftRole::Learner {
        return refuse("the new node is pinned to never vote: unpin it first");
    }
    Ok(())
}
