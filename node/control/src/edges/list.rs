//! Lists the edges, and the bytes that all nodes have reported.

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::plan::problems::EDGE_PROBLEMS;
use cluster_core::state;
use macros::boxed;
use proto::admin::edges::{EdgeQuery, Edges, FleetTraffic};

use super::reports::Fleet;
use crate::{Control, Error, Result};

/// Also works without a quorum.
#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: EdgeQuery, fleet: Fleet) -> Result<Edges> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    require_full_node(control)?;
    let kinds = EDGE_PROBLEMS.map(|kind| kind.as_str());
    if query.problem.as_deref().is_some_and(|kind| !kinds.contains(&kind)) {
        return Err(Error::Invalid(format!("the problems of edges are {}", kinds.join(", "))));
    }
    let mut edges = fleet.edges(&state::node::nodes(&control.metadata.read_local()?)?);
    edges.retain(|edge| {
        query.region.as_ref().is_none_or(|region| edge.region == *region)
            && query.zone.as_ref().is_none_or(|zone| edge.zone == *zone)
            && query
                .problem
                .as_ref()
                .is_none_or(|kind| edge.problems.iter().any(|problem| problem.kind == *kind))
    });
    Ok(Edges { edges })
}

#[boxed]
pub async fn traffic(control: &Control, actor: &Actor, fleet: Fleet) -> Result<FleetTraffic> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    require_full_node(control)?;
    Ok(fleet.traffic())
}

pub(super) fn require_full_node(control: &Control) -> Result<()> {
    if control.is_edge() {
        Err(Error::conflict("an edge has no reports of other edges: send the request to a full node"))
    } else {
        Ok(())
    }
}
