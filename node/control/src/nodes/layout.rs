//! Previews which copies a change of the nodes would move, and applies exactly that change.

use std::collections::BTreeSet;

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::command::node::{ChangeLayout, PlacementChange};
use cluster_core::command::{Command, NodeCommand, Response};
use cluster_core::plan::layout::LayoutDiff;
use cluster_core::plan::placement;
use cluster_core::record::{NodeKind, NodeState};
use cluster_core::state;
use macros::boxed;
use proto::admin::{
    self, ApplyLayoutRequest, Layout, LayoutChange, LayoutPlan, LayoutPlanRequest, LayoutTraffic,
};

use crate::error::UNEXPECTED_RESPONSE;
use crate::names::find_node;
use crate::{Control, Error, Result};

/// Maximum number of changes in one plan.
const MAX_CHANGES: usize = 256;
/// Blobs read from the state at once.
const PAGE_SIZE: usize = 1024;
/// Maximum number of blobs that a plan reads. Digests are random, so the first blobs are a fair sample of a larger
/// cluster.
const MAX_BLOBS: u64 = 1_000_000;

/// Returns what the changes would move. Changes nothing.
#[boxed]
pub async fn plan(control: &Control, actor: &Actor, request: LayoutPlanRequest) -> Result<LayoutPlan> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let LayoutPlanRequest { changes, rate_bytes } = request;
    if rate_bytes == 0 {
        return Err(Error::invalid("the rate must not be 0"));
    }
    let reader = control.metadata.read().await?;
    let checked = check_changes(&reader, &changes)?;
    let compute = move || estimate(&reader, &checked, changes, rate_bytes);
    let plan = tokio::task::spawn_blocking(compute).await;
    plan.map_err(|_| Error::Unavailable("the node is stopping"))?
}

/// Applies the changes, if the layout is still the planned version.
#[boxed]
pub async fn apply(control: &Control, actor: &Actor, request: ApplyLayoutRequest) -> Result<Layout> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let ApplyLayoutRequest { version, changes } = request;
    let changes = check_changes(&control.metadata.read().await?, &changes)?;
    let command = NodeCommand::ChangeLayout(ChangeLayout { version, changes });
    match control.propose(Command::Node(Box::new(command))).await? {
        Response::NodeUpdated => {
            let layout = state::node::layout(&control.metadata.read().await?)?.unwrap_or_default();
            Ok(Layout { version: layout.version })
        }
        Response::StaleLayout { version: now } => Err(Error::Conflict(format!(
            "the plan is for version {version} of the layout, which has version {now} now: plan again"
        ))),
        Response::NotFound => Err(Error::NotFound("there is no such node")),
        Response::StillNeeded { .. } => Err(no_homes_left()),
        _ => Err(UNEXPECTED_RESPONSE),
    }
}

fn no_homes_left() -> Error {
    Error::conflict("no node would be left to store the blobs")
}

/// Converts the changes. Fails if they contradict each other or do not fit their nodes.
fn check_changes(reader: &StateReader, changes: &[LayoutChange]) -> Result<Vec<PlacementChange>> {
    if changes.is_empty() || changes.len() > MAX_CHANGES {
        return Err(Error::Invalid(format!("expected 1 to {MAX_CHANGES} changes")));
    }
    let mut seen = BTreeSet::new();
    let check = |change: &LayoutChange| {
        let node = find_node(reader, &change.node)?;
        if !seen.insert(node) {
            return Err(Error::Invalid(format!("{node} is listed twice")));
        }
        let record = state::node::node(reader, node)?.ok_or(Error::NotFound("there is no such node"))?;
        if record.kind == NodeKind::Edge {
            return Err(Error::Conflict(format!("{node} is an edge, which keeps no copies")));
        }
        let state = match change.state {
            None => None,
            Some(admin::NodeState::Active) => Some(NodeState::Active),
            Some(admin::NodeState::Draining) => Some(NodeState::Draining),
            Some(admin::NodeState::Lost) => {
                return Err(Error::invalid(
                    "a plan cannot mark a node as lost: the cluster does so when the node is away",
                ));
            }
        };
        Ok(PlacementChange { node, state, assigned_bytes: change.capacity_bytes })
    };
    changes.iter().map(check).collect()
}

/// Computes the moves for all blobs, or for a sample. Blocks.
fn estimate(
    reader: &StateReader,
    checked: &[PlacementChange],
    changes: Vec<LayoutChange>,
    rate_bytes: u64,
) -> Result<LayoutPlan> {
    let after = state::node::homes_after(reader, checked)?;
    let after = after.ok_or(Error::NotFound("there is no such node"))?;
    if after.is_empty() {
        return Err(no_homes_left());
    }
    let before = placement::candidates(&state::node::home_candidates(reader)?);
    let mut diff = LayoutDiff::new(before, placement::candidates(&after));
    let (mut from, mut blobs_read, mut is_complete) = (None, 0_u64, true);
    loop {
        let page = state::blob::blobs(reader, from.as_ref(), PAGE_SIZE)?;
        page.items.iter().for_each(|(digest, record)| diff.add_blob(digest, record.size));
        blobs_read += page.items.len() as u64;
        match page.items.last() {
            Some(_) if page.more && blobs_read >= MAX_BLOBS => {
                is_complete = false;
                break;
            }
            Some((last, _)) if page.more => from = Some(*last),
            _ => break,
        }
    }
    let estimate = diff.result();
    let traffic = |(node, traffic): (&_, &cluster_core::plan::layout::CopyTraffic)| LayoutTraffic {
        node: ToString::to_string(node),
        copies_in: traffic.copies_in,
        bytes_in: traffic.bytes_in,
        copies_out: traffic.copies_out,
        bytes_out: traffic.bytes_out,
    };
    Ok(LayoutPlan {
        version: state::node::layout(reader)?.unwrap_or_default().version,
        changes,
        blobs: estimate.blobs,
        is_complete,
        bytes: estimate.bytes,
        moved_blobs: estimate.moved_blobs,
        moved_bytes: estimate.moved_bytes,
        seconds: estimate.duration(rate_bytes).map_or(u64::MAX, |time| time.as_secs()),
        nodes: estimate.nodes.iter().map(traffic).collect::<Vec<_>>(),
    })
}
