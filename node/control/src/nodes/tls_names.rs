//! The names for which an edge gets a certificate from the cluster's own authority.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::NodeCommand;
use cluster_core::record::NodeKind;
use cluster_core::state;
use macros::boxed;
use proto::admin::Node;
use proto::admin::certificate::EdgeTlsNames;
use proto::tls_name::{MAX_TLS_NAMES, TlsNames};

use super::change_node;
use crate::names::find_node;
use crate::{Control, Error, Result};

/// Replaces the names for which an edge gets certificates. One that it has already stays valid.
#[boxed]
pub async fn replace(control: &Control, actor: &Actor, id: String, request: EdgeTlsNames) -> Result<Node> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let reader = control.metadata.read().await?;
    let node = find_node(&reader, &id)?;
    let kind = state::node::node(&reader, node)?.map_or(NodeKind::Edge, |record| record.kind);
    check(kind, &request.names)?;
    change_node(control, node, NodeCommand::SetTlsNames { node, names: request.names }).await
}

/// Fails unless a node of this kind can be limited to these names.
pub(super) fn check(kind: NodeKind, names: &TlsNames) -> Result<()> {
    if kind != NodeKind::Edge {
        return Err(Error::invalid(
            "only edges need names to be allowed: a full node takes `shoal serve --tls-names`",
        ));
    }
    if names.len() > MAX_TLS_NAMES {
        return Err(Error::Invalid(format!("a certificate has at most {MAX_TLS_NAMES} names")));
    }
    Ok(())
}
