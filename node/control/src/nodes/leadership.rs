//! Lets another voter lead the cluster, for example before the machine of the leader is repaired. Only the leader can
//! do this.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::record::NodeKind;
use cluster_core::state;
use macros::boxed;
use proto::admin::{LeadershipTransferQuery, Node};
use proto::identity::NodeId;

use super::describe_node;
use crate::names::{NO_NODE, find_node};
use crate::{Control, Error, Result};

const NO_LEADER: Error = Error::Unavailable("no node leads now: `shoal status` shows which nodes are away");
pub const NOT_TRANSFERRED: Error = Error::Unavailable(
    "no other node took over: check with `shoal status` that the voters respond, and try again",
);

/// A transfer that the caller may make.
pub struct Transfer {
    /// The node that the caller has named, if any.
    pub successor: Option<NodeId>,
}

impl Transfer {
    /// Fails unless the caller may change the cluster, and the named node can lead.
    pub fn plan(control: &Control, actor: &Actor, query: LeadershipTransferQuery) -> Result<Self> {
        actor.require_on_cluster(Action::ManageCluster)?;
        control.refuse_on_edge()?;
        let voters = control.metadata.status().voters;
        let Some(text) = query.node else {
            return match voters[..] {
                [_] => Err(Error::conflict("the leader is the only voter: let another node join first")),
                _ => Ok(Self { successor: None }),
            };
        };
        let reader = control.metadata.read_local()?;
        let node = find_node(&reader, &text)?;
        if state::node::node(&reader, node)?.ok_or(NO_NODE)?.kind == NodeKind::Edge {
            return Err(Error::conflict("an edge never leads: name a voter from `shoal node list`"));
        }
        if !voters.contains(&node.get()) {
            return Err(Error::Conflict(format!(
                "only a voter can lead: `shoal node pin {node}` makes the node a voter"
            )));
        }
        Ok(Self { successor: Some(node) })
    }

    /// Returns the node that has to run the transfer.
    pub fn leader(&self, control: &Control) -> Result<NodeId> {
        control.metadata.leader().ok_or(NO_LEADER)
    }

    /// Runs the transfer at this node.
    #[boxed]
    pub async fn run(&self, control: &Control) -> Result<()> {
        let leads_already = self.successor == Some(control.this_node());
        if leads_already || control.metadata.transfer_leadership(self.successor).await {
            return Ok(());
        }
        Err(NOT_TRANSFERRED)
    }

    /// Describes the leader after the transfer.
    #[boxed]
    pub async fn new_leader(&self, control: &Control) -> Result<Node> {
        // After this wait, this node knows the new leader too.
        control.metadata.wait_until_current().await?;
        describe_node(control, self.leader(control)?).await
    }
}
