//! Keeps a full node from serving until the cluster has a level that this release can work with.
//!
//! `cluster_core::plan::floor` has the rules. This module asks the other full nodes repeatedly, and follows them.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use cluster::Metadata;
use cluster_core::command::node::{DiskState, NodeInfo, UpdateNode};
use cluster_core::command::{Command, NodeCommand};
use cluster_core::format_level::{NEXT, RELEASED, SupportedLevels};
use cluster_core::plan::floor::{FloorFacts, FloorStep, next_step};
use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state;
use futures::future::join_all;
use member::address_gossip::AddressGossip;
use proto::identity::NodeId;

use super::starting::WaitReason;

/// Time between two rounds of requests.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A cluster can have hundreds of edges.
const MAX_NAMES: usize = 10;

/// Returns the record of `node` if that is a full node in a cluster below the floor. An edge changes nothing by
/// itself, so it need not wait.
pub(super) fn waiting_node(metadata: &Metadata, node: NodeId) -> Result<Option<NodeRecord>> {
    let reader = metadata.read_local()?;
    let is_below = state::node::level(&reader)? < RELEASED;
    Ok(state::node::node(&reader, node)?.filter(|record| is_below && record.kind == NodeKind::Full))
}

/// Returns once this node may serve. Cancel safe.
///
/// # Errors
/// Another full node runs an older release, or a newer one has written the data.
pub(super) async fn reach(gossip: &mut AddressGossip, reason: &WaitReason) -> Result<()> {
    let (metadata, own) = (gossip.metadata.clone(), gossip.address_book.this_node());
    let floor = state::cluster::floor(&metadata.read_local()?)?;
    ensure!(
        floor <= NEXT,
        "the data has level {floor}, and this release supports up to {NEXT}: run the newer release"
    );
    while waiting_node(&metadata, own)?.is_some() {
        // Only members may call this node, and it may have learnt of some since it began.
        gossip.address_writer.publish_members(&metadata);
        let round = gossip.run_round().await;
        if round.has_no_leader && round.may_be_removed && gossip.find_removal().await.is_some() {
            // The registration stops such a node.
            return Ok(());
        }
        let is_current = !round.has_no_leader && metadata.read().await.is_ok();
        let Some(record) = waiting_node(&metadata, own)? else { break };
        let (nodes, level, level_of_others) = {
            let reader = metadata.read_local()?;
            let nodes = state::node::nodes(&reader)?;
            (nodes, state::node::level(&reader)?, state::node::level_without(&reader, own)?)
        };
        let others = nodes.iter().filter(|(node, record)| *node != own && record.kind == NodeKind::Full);
        let answers = join_all(others.map(async |(node, _)| (*node, gossip.ask_level(*node).await))).await;
        let facts = FloorFacts { level_of_others, is_current, answers: answers.into_iter().collect() };
        match next_step(&facts) {
            FloorStep::RecordRelease => propose(&metadata, record_release(own, record), reason).await,
            FloorStep::Raise(floor) => {
                tracing::info!(from = level, to = floor, "all full nodes are updated: raising the cluster's level");
                propose(&metadata, NodeCommand::RaiseFloor { level: floor }, reason).await;
            }
            FloorStep::Exit(older) => bail!(
                "the cluster has level {level}, and this release works beside others only from level {RELEASED} on: \
                 stop {}, and start all full nodes with this release. The earlier release can still start this node",
                names(&nodes, &older)
            ),
            FloorStep::Wait(silent) if silent.is_empty() => reason.set("it waits for a leader".to_owned()),
            FloorStep::Wait(silent) => reason.set(format!(
                "the cluster has level {level}, so all its full nodes must start with this release; it waits for {}. \
                 If a node or its data is lost, start the others with the earlier release, and remove it",
                names(&nodes, &silent)
            )),
        }
        if waiting_node(&metadata, own)?.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Changes only the levels in the record. The registration checks the rest, such as the incarnation.
fn record_release(node: NodeId, record: NodeRecord) -> NodeCommand {
    let NodeRecord { addresses, zone, capacity_bytes, release, incarnation, .. } = record;
    let info = NodeInfo { addresses, zone, capacity_bytes, release, levels: SupportedLevels::THIS_RELEASE };
    NodeCommand::Update(UpdateNode { node, info, incarnation, disk: DiskState::Kept })
}

/// The next round sees whether the command has worked.
async fn propose(metadata: &Metadata, command: NodeCommand, reason: &WaitReason) {
    if let Err(error) = metadata.propose(Command::Node(Box::new(command))).await {
        reason.set(format!("it cannot raise the cluster's level yet: {error}"));
    }
}

/// Lists the first nodes by their names and addresses.
fn names(nodes: &[(NodeId, NodeRecord)], listed: &[NodeId]) -> String {
    let name = |(node, record): &(NodeId, NodeRecord)| {
        let name = record.name.as_ref().map_or_else(|| node.to_string(), ToString::to_string);
        record.addresses.first().map_or(name.clone(), |address| format!("{name} ({address})"))
    };
    let first =
        Vec::from_iter(nodes.iter().filter(|(node, _)| listed.contains(node)).take(MAX_NAMES).map(name));
    format!("{}{}", first.join(", "), if listed.len() > MAX_NAMES { " and others" } else { "" })
}
