//! Removes edges that are gone: on request, and those that have asked for it with `--remove-after`.

use std::time::Duration;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::node::{NodeCommand, Removal};
use cluster_core::command::{Command, Response};
use cluster_core::state;
use futures::future::try_join_all;
use macros::boxed;
use proto::admin::audit::AuditEntry;
use proto::admin::edges::{EdgeInfo, EdgeRemoval, EdgeRemovalRequest, EdgeState};
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use runtime::wall_clock::now_ms;

use super::reports::Fleet;
use crate::{Control, Error, Result};

/// One edge is removed in this time, so that a mistake can be noticed before it has reached all.
const AUTOMATIC_INTERVAL: Duration = Duration::from_secs(6);
/// After a long outage, a running edge is back within this time.
const RETURN_MS: u64 = 120_000;
/// Edges in one log entry.
const BATCH_SIZE: usize = 20;

#[boxed]
pub async fn remove(
    control: &Control,
    actor: &Actor,
    fleet: Fleet,
    request: EdgeRemovalRequest,
) -> Result<EdgeRemoval> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let mut edges = fleet.edges(&state::node::nodes(&control.metadata.read().await?)?);
    let (now_ms, away_ms) = (control.store.clock().now_ms(), request.away_seconds.saturating_mul(1000));
    edges.retain(|edge| {
        edge.state != EdgeState::Connected
            && now_ms.saturating_sub(edge.last_contact_ms) >= away_ms
            && request.only.as_ref().is_none_or(|ids| ids.contains(&edge.id))
    });
    let is_removable = |edge: &EdgeInfo| {
        edge.state == EdgeState::Away
            && !edge.report.as_ref().is_some_and(|report| report.has_undelivered_pushes())
    };
    let (removed, kept): (Vec<_>, _) = edges.into_iter().partition(is_removable);
    for batch in removed.chunks(BATCH_SIZE).filter(|_| !request.dry_run) {
        if fleet.table().quorum_ms < RETURN_MS.min(away_ms) {
            return Err(Error::conflict(
                "this node has only just begun to watch the edges, and running ones may not be back yet: try again in two minutes",
            ));
        }
        let client = actor.client();
        let entry = AuditEntry {
            principal: actor.caller().to_string(),
            source: client.address.to_string(),
            request_id: client.request_id.to_string(),
            reason: "allowed: shoal edge remove".to_owned(),
            ..AuditEntry::default()
        };
        try_join_all(batch.iter().map(|edge| remove_edge(control, edge, entry.clone()))).await?;
    }
    Ok(EdgeRemoval { removed, kept })
}

/// `entry` has the author and the reason.
async fn remove_edge(control: &Control, edge: &EdgeInfo, entry: AuditEntry) -> Result<()> {
    let command =
        NodeCommand::Remove { node: edge.id.parse().map_err(Error::invalid)?, removal: Removal::Forced };
    match control.propose(Command::Node(Box::new(command))).await? {
        Response::NodeRemoved => {}
        Response::NotFound => return Ok(()),
        _ => return Err(crate::error::UNEXPECTED_RESPONSE),
    }
    let detail = format!("{} ({}) at {}/{}: {}", edge.name, edge.id, edge.region, edge.zone, edge.remarks());
    tracing::info!(edge = detail, "removed an edge that was away");
    let (action, resource) = ("shoal:RemoveEdge".to_owned(), "*".to_owned());
    control.node.audit.record(&AuditEntry {
        time_ms: now_ms(),
        action,
        resource,
        detail: Some(detail),
        is_allowed: true,
        ..entry
    });
    Ok(())
}

pub struct AutomaticRemoval(pub Control, pub Fleet);

impl PeriodicTask for AutomaticRemoval {
    const NAME: &'static str = "edge_removal";
    const RUNS_ON: RunsOn = RunsOn::Leader;

    fn interval(&self) -> Duration {
        AUTOMATIC_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        let Self(control, fleet) = &*self;
        let (nodes, now_ms) =
            (state::node::nodes(&control.metadata.read_local()?)?, control.store.clock().now_ms());
        let due = nodes.iter().find(|(node, record)| fleet.table().is_due_for_removal(*node, record, now_ms));
        if let Some(edge) = due.and_then(|(node, record)| fleet.edge(*node, record)) {
            let [principal, source, reason] =
                ["cluster", "-", "allowed: --remove-after has passed"].map(str::to_owned);
            remove_edge(control, &edge, AuditEntry { principal, source, reason, ..AuditEntry::default() })
                .await?;
        }
        Ok(())
    }
}
