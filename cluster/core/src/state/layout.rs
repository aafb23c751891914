//! Looks up nodes and the layout that they form together, and changes the layout: where blobs are placed.
//!
//! If a change affects how many copies a blob should have, or which copies count, all copies are counted again
//! ([`super::copies`]).

use std::collections::BTreeSet;

use proto::identity::{NodeId, Region, Zone};

use super::cluster;
use super::page::all_rows;
use super::records::{StateResult, read, write};
use crate::command::Response;
use crate::command::node::{ChangeLayout, PlacementChange};
use crate::record::{BucketRecord, LayoutRecord, NodeKind, NodeLevels, NodeRecord, NodeState};
use crate::view::{View, ViewMut};
use crate::{format_level, key};

pub(super) fn change<V: ViewMut>(view: &mut V, change: &ChangeLayout) -> StateResult<Response, V> {
    let before = nodes(view)?;
    let Some(after) = apply_changes(&before, &change.changes) else {
        return Ok(Response::NotFound);
    };
    // The request was repeated.
    if before == after {
        return Ok(Response::NodeUpdated);
    }
    let version = layout(view)?.map_or(0, |layout| layout.version);
    if version != change.version {
        return Ok(Response::StaleLayout { version });
    }
    if !after.iter().any(|(_, record)| may_be_home(record)) {
        return Ok(Response::StillNeeded { example: None });
    }
    let mut counted_copies = CountedCopies::Unchanged;
    for ((node, record), (_, old)) in after.iter().zip(&before).filter(|(new, old)| new != old) {
        if record.state != old.state {
            counted_copies = CountedCopies::Changed;
        }
        write(view, key::node(*node), record);
    }
    update_layout(view, counted_copies)?;
    Ok(Response::NodeUpdated)
}

/// Returns the nodes after the changes, or `None` if a change names an unknown node.
fn apply_changes(
    nodes: &[(NodeId, NodeRecord)],
    changes: &[PlacementChange],
) -> Option<Vec<(NodeId, NodeRecord)>> {
    let mut after = nodes.to_vec();
    for change in changes {
        let (_, record) = after.iter_mut().find(|(node, _)| *node == change.node)?;
        record.state = change.state.unwrap_or(record.state);
        record.assigned_bytes = change.assigned_bytes.unwrap_or(record.assigned_bytes);
    }
    Some(after)
}

/// Returns whether blobs may be placed on the node, regardless of its region.
pub(super) fn may_be_home(record: &NodeRecord) -> bool {
    record.kind == NodeKind::Full && record.state == NodeState::Active
}

/// Whether a change of the nodes affects which existing copies count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CountedCopies {
    Unchanged,
    Changed,
}

/// Updates the layout. Starts a recount of all copies if other blobs may now have too few.
pub(super) fn update_layout<V: ViewMut>(view: &mut V, counted_copies: CountedCopies) -> StateResult<(), V> {
    let before = layout(view)?;
    let homes = home_candidates(view)?;
    let zones: BTreeSet<(&Region, &Zone)> =
        homes.iter().map(|(_, record)| (&record.region, &record.zone)).collect();
    let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
    let mut record = LayoutRecord {
        version: before.as_ref().map_or(0, |before| before.version).saturating_add(1),
        homes: count(homes.len()),
        zones: count(zones.len()),
        recount_from: Some(Vec::new()),
    };
    // The first layout always starts a count, for the blobs that a cluster was restored with.
    if let Some(before) = before
        && counted_copies == CountedCopies::Unchanged
        && before.wanted_copies() == record.wanted_copies()
    {
        record.recount_from = before.recount_from;
    }
    write(view, key::LAYOUT.to_vec(), &record);
    Ok(())
}

/// Returns the nodes on which blobs are placed: active full nodes in the region of the cluster's default registry, or
/// in all regions if that region has no such nodes. Replication rules bring blobs to other regions.
pub fn home_candidates<V: View>(view: &V) -> StateResult<Vec<(NodeId, NodeRecord)>, V> {
    homes_among(view, nodes(view)?)
}

/// Returns the nodes outside `homes` that may store blobs. They store the blobs of the registries in their own regions.
pub fn homes_in_other_regions<V: View>(
    view: &V,
    homes: &[(NodeId, NodeRecord)],
) -> StateResult<Vec<(NodeId, NodeRecord)>, V> {
    let mut others = nodes(view)?;
    others.retain(|(node, record)| may_be_home(record) && homes.iter().all(|(home, _)| home != node));
    Ok(others)
}

/// Returns what [`home_candidates`] would return after the changes, or `None` if a change names an unknown node.
pub fn homes_after<V: View>(
    view: &V,
    changes: &[PlacementChange],
) -> StateResult<Option<Vec<(NodeId, NodeRecord)>>, V> {
    apply_changes(&nodes(view)?, changes).map(|after| homes_among(view, after)).transpose()
}

fn homes_among<V: View>(
    view: &V,
    mut homes: Vec<(NodeId, NodeRecord)>,
) -> StateResult<Vec<(NodeId, NodeRecord)>, V> {
    homes.retain(|(_, record)| may_be_home(record));
    let region = cluster::cluster(view)?.map(|cluster| cluster.registry.region);
    if homes.iter().any(|(_, record)| Some(&record.region) == region.as_ref()) {
        homes.retain(|(_, record)| Some(&record.region) == region.as_ref());
    }
    Ok(homes)
}

/// Returns the layout; `None` before the first node has a record.
pub fn layout<V: View>(view: &V) -> StateResult<Option<LayoutRecord>, V> {
    read(view, key::LAYOUT)
}

/// Returns the record of the bucket that is the home of blobs, if the cluster has one.
pub fn bucket<V: View>(view: &V) -> StateResult<Option<BucketRecord>, V> {
    read(view, key::BUCKET)
}

pub fn node<V: View>(view: &V, node: NodeId) -> StateResult<Option<NodeRecord>, V> {
    read(view, &key::node(node))
}

/// Returns the level of the cluster, see [`format_level::cluster_level`].
pub fn level<V: View>(view: &V) -> StateResult<u32, V> {
    let levels = all_rows(view, key::NODES, |row| Ok(row.record::<NodeLevels, _>()?.levels))?;
    Ok(format_level::cluster_level(levels, super::cluster::floor(view)?).unwrap_or(format_level::OLDEST))
}

/// Returns the level that the cluster would have without `node`. `None`: it has no other node.
pub fn level_without<V: View>(view: &V, node: NodeId) -> StateResult<Option<u32>, V> {
    let others = nodes(view)?.into_iter().filter(|(id, _)| *id != node).map(|(_, record)| record.levels);
    Ok(format_level::cluster_level(others, super::cluster::floor(view)?))
}

/// Returns all nodes, ordered by id.
pub fn nodes<V: View>(view: &V) -> StateResult<Vec<(NodeId, NodeRecord)>, V> {
    all_rows(view, key::NODES, |row| Ok((row.node()?, row.record()?)))
}
