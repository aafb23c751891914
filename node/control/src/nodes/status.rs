//! Whether writes work, how many nodes may fail, and which copies are missing.

use std::sync::Arc;
use std::time::Duration;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::durability::Required;
use cluster_core::plan::problems::{Problem, health};
use cluster_core::plan::voters::group_size;
use cluster_core::readiness::NodeFacts;
use cluster_core::record::{NodeKind, NodeState, VoterPin, format_cluster_id};
use cluster_core::{readiness, state};
use macros::boxed;
use proto::admin::edges::EdgeCounts;
use proto::admin::{ClusterProblem, Status};
use proto::identity::{NodeId, Region};
use store::host_names::HostNames;

use crate::nodes::cluster_view::ClusterView;
use crate::nodes::problems::ProblemMonitor;
use crate::nodes::readiness::{ReadinessMonitor, lines};
use crate::repositories::regions;
use crate::{Control, Freshness, Result};

/// Longest time that a page of the console waits for the leader, so that it appears within a second.
const CONSOLE_TIMEOUT: Duration = Duration::from_millis(700);

/// The parts of a node that watch its health and that of the cluster.
#[derive(Clone)]
pub struct Monitors {
    pub readiness: Arc<ReadinessMonitor>,
    pub problems: Arc<ProblemMonitor>,
}

/// Also works without a quorum, with the state of this node.
#[boxed]
pub async fn show(control: &Control, actor: &Actor, monitors: Monitors) -> Result<Status> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let (has_quorum, facts, statuses) = tokio::join!(
        has_quorum(control),
        observe(control, &monitors.readiness),
        ClusterView::request_statuses(control)
    );
    let counts = monitors.problems.counts().await?;
    let view = ClusterView::new(control, statuses)?;
    let (status, reader) = (&view.status, &view.reader);
    let layout = state::node::layout(reader)?.unwrap_or_default();
    let nodes = state::node::nodes(reader)?;
    let problems = monitors.problems.find(&view.statuses, has_quorum, &counts)?;
    let today = state::usage::day(control.node.authenticator.tokens.clock.now_ms());
    let traffic = state::usage::traffic_between_nodes(reader, today)?;
    let voters = status.voters.len() as u64;
    let can_append = |node| view.statuses.get(node).is_some_and(|status| !status.report.cannot_append);
    let healthy_zones: Vec<_> = nodes
        .iter()
        .filter(|(node, _)| status.voters.contains(&node.get()) && can_append(node))
        .map(|(_, record)| (&record.region, &record.zone))
        .collect();
    let count_without = |lost: &(_, _)| healthy_zones.iter().filter(|zone| *zone != lost).count() as u64;
    let zone_spare =
        !healthy_zones.is_empty() && healthy_zones.iter().all(|zone| count_without(zone) >= status.quorum);
    let stops_writes = |lost: &Region| {
        let remaining = healthy_zones.iter().filter(|(region, _)| *region != lost).count() as u64;
        remaining < status.quorum
    };
    let may_vote = nodes.iter().filter(|(node, record)| {
        let is_active = record.kind == NodeKind::Full && record.state == NodeState::Active;
        is_active && record.pin != Some(VoterPin::Never) && view.has_responded(*node)
    });
    Ok(Status {
        cluster_id: format_cluster_id(control.node.cluster_id),
        node: NodeId::new(status.node).map_or_else(String::new, |node| node.to_string()),
        not_ready: lines(&readiness::obstacles(&facts)),
        quorum: has_quorum,
        leader: status.leader.and_then(NodeId::new).map(|leader| leader.to_string()),
        term: status.term,
        last_log_index: status.last_log_index,
        applied_index: status.applied_index,
        voters,
        voters_spare: voters.saturating_sub(status.quorum),
        voters_wanted: group_size(may_vote.count()) as u64,
        zones: u64::from(layout.zones),
        copies_at_push: u64::from(Required::at_push(&layout).copies),
        copies_wanted: u64::from(layout.wanted_copies()),
        blobs_with_too_few_copies: counts.blobs.all,
        region_losses: regions::losses(reader, &nodes, stops_writes)?,
        host_names: HostNames::read(reader)?.with(control.store.host_names()).into_vec(),
        blobs_in_one_region: counts.blobs_in_one_region,
        is_recounting: state::copies::is_recounting(reader)?,
        voters_responding: healthy_zones.len() as u64,
        zone_spare,
        contact_age_seconds: control.store.edge().map(|edge| edge.age().as_secs()),
        clock_seconds_ahead: control.node.authenticator.tokens.clock.seconds_ahead(),
        level: state::node::level(reader)?,
        nodes: nodes.iter().map(|(node, record)| view.health(*node, record)).collect(),
        peer_bytes_today: traffic.near_bytes,
        other_region_bytes_today: traffic.far_bytes,
        blobs_damaged: counts.blobs.lost,
        bucket: counts.bucket.map(|(bucket, _)| bucket).filter(|_| !control.is_edge()),
        edges: Some(EdgeCounts::of(&monitors.problems.fleet.edges(&nodes)))
            .filter(|counts| *counts != EdgeCounts::default()),
        health: health(&problems),
        problems: problems.into_iter().map(problem_document).collect(),
    })
}

/// Whether a majority of the voters can be reached. A linearizable read needs responses from such a majority.
async fn has_quorum(control: &Control) -> bool {
    let current = control.metadata.wait_until_current();
    if control.freshness == Freshness::Current {
        return current.await.is_ok();
    }
    match tokio::time::timeout(CONSOLE_TIMEOUT, current).await {
        Ok(result) => result.is_ok(),
        Err(_) => !control.is_cut_off().await,
    }
}

/// Observes whether this node can serve clients. A page of the console does not wait for the leader.
async fn observe(control: &Control, readiness: &ReadinessMonitor) -> NodeFacts {
    if control.freshness == Freshness::BestAvailable {
        readiness.observe_locally().await
    } else {
        readiness.observe().await
    }
}

fn problem_document(problem: Problem) -> ClusterProblem {
    let Problem { kind, subject, since_ms, summary, effect, remedy, command } = problem;
    ClusterProblem { kind: kind.as_str().to_owned(), subject, since_ms, summary, effect, remedy, command }
}

/// Returns the lines of `/readyz`, which everybody may read. Empty: this node is ready.
#[boxed]
pub async fn obstacles(monitors: &Monitors) -> Vec<String> {
    lines(&readiness::obstacles(&monitors.readiness.observe().await))
}
