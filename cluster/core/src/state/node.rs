//! Commands about nodes: how they join the cluster, change and leave it.

use std::collections::BTreeSet;

use proto::digest::Digest;
use proto::identity::{MAX_HOSTS, NodeId};

use super::layout::{CountedCopies, change as change_layout, may_be_home, update_layout};
use super::records::{ApplyContext, StateResult, write};
use super::{cluster, copies, join_token, needed_copies};
use crate::command::node::{AddNode, Admission, DiskState, NodeCommand, NodeInfo, Removal, UpdateNode};
use crate::command::{Response, TokenRefusal};
use crate::format_level::{self, SupportedLevels};
use crate::key;
use crate::record::{MAX_LABELS, MAX_RELEASE_LENGTH, NodeKeyRecord, NodeKind, NodeRecord, NodeState};
use crate::view::{View, ViewMut};

pub use super::layout::{
    home_candidates, homes_after, homes_in_other_regions, layout, level, level_without, node, nodes,
};

pub(super) fn apply<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    command: NodeCommand,
) -> StateResult<Response, V> {
    match command {
        NodeCommand::CreateToken(create) => join_token::create(view, context, &create),
        NodeCommand::RevokeToken { token } => join_token::revoke(view, &token),
        NodeCommand::Add(add) => self::add(view, context, add),
        NodeCommand::Update(update) => self::update(view, context, update),
        NodeCommand::SetState { node, state } => set_state(view, node, state),
        NodeCommand::PinVoter { node, pin } => change_record(view, node, |record| record.pin = pin),
        NodeCommand::Label { node, added, removed } => change_record(view, node, |record| {
            record.labels.retain(|label| !removed.contains(label));
            record.labels.extend(added);
            record.labels = std::mem::take(&mut record.labels).into_iter().take(MAX_LABELS).collect();
        }),
        NodeCommand::SetTlsNames { node, names } => {
            change_record(view, node, |record| record.tls_names = names)
        }
        NodeCommand::SetName { node, name } => change_record(view, node, |record| record.name = Some(name)),
        NodeCommand::ChangeLayout(change) => change_layout(view, &change),
        NodeCommand::RaiseFloor { level } => cluster::raise_floor(view, level),
        NodeCommand::Remove { node, removal } => remove(view, context, node, removal),
    }
}

fn add<V: ViewMut>(view: &mut V, context: ApplyContext, add: AddNode) -> StateResult<Response, V> {
    let nodes = nodes(view)?;
    let existing = nodes.iter().find(|(id, record)| *id == add.node || record.public_key == add.public_key);
    let is_same = existing.is_some_and(|(id, record)| *id == add.node && record.public_key == add.public_key);
    let (kind, repositories, withholds_admin_passwords, tls_names) = match &add.admission {
        Admission::FirstNode if is_same => return Ok(Response::NodeAdded { node: add.node }),
        Admission::FirstNode => match nodes.first() {
            Some((node, _)) => return Ok(Response::NodeExists { node: *node }),
            None => (NodeKind::Full, Vec::new(), false, BTreeSet::new()),
        },
        Admission::Token { token, secret_hash } => {
            let Some(mut record) = join_token::verify_token(view, token, secret_hash)? else {
                return Ok(Response::TokenRefused(TokenRefusal::Unknown));
            };
            match record.used_by {
                Some(node) if node == add.node && is_same => return Ok(Response::NodeAdded { node }),
                Some(_) => return Ok(Response::TokenRefused(TokenRefusal::Used)),
                None if context.now_ms > record.expires_ms => {
                    return Ok(Response::TokenRefused(TokenRefusal::Expired));
                }
                None => {}
            }
            if let Some((node, _)) = existing {
                return Ok(Response::NodeExists { node: *node });
            }
            let floor = cluster::floor(view)?;
            if let Some(refusal) = check_release(add.info.levels, add.node, &nodes, floor, NodeStart::New) {
                return Ok(refusal);
            }
            record.used_by = Some(add.node);
            write(view, key::join_token(token), &record);
            (record.kind, record.repositories, record.withholds_admin_passwords, record.tls_names)
        }
    };
    let info = truncated(add.info);
    let record = NodeRecord {
        public_key: add.public_key,
        addresses: info.addresses,
        region: add.region,
        zone: info.zone,
        capacity_bytes: info.capacity_bytes,
        assigned_bytes: 0,
        kind,
        state: NodeState::Active,
        incarnation: add.incarnation,
        disk_incarnation: add.incarnation,
        pin: None,
        joined_ms: context.now_ms,
        release: info.release,
        levels: info.levels,
        labels: BTreeSet::new(),
        repositories,
        withholds_admin_passwords,
        tls_names,
        name: None,
    };
    write(view, key::node(add.node), &record);
    write(view, key::node_key(add.node), &NodeKeyRecord { public_key: *add.public_key.as_bytes() });
    update_layout(view, CountedCopies::Unchanged)?;
    Ok(Response::NodeAdded { node: add.node })
}

/// Whether a node is new to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeStart {
    /// The node joins for the first time, so it must support all commands that may be in the log.
    New,
    /// The node has restarted, perhaps with an earlier release. The cluster then uses only commands that this release
    /// supports.
    Restart,
}

/// Returns the refusal of a node whose release cannot work with those of the other nodes.
fn check_release(
    levels: SupportedLevels,
    id: NodeId,
    nodes: &[(NodeId, NodeRecord)],
    floor: u32,
    start: NodeStart,
) -> Option<Response> {
    let others = || nodes.iter().filter(|(node, _)| *node != id).map(|(_, record)| record.levels);
    // Without other nodes, every release fits.
    let level = format_level::cluster_level(others(), floor)?;
    let is_old = levels.newest < if start == NodeStart::New { level } else { floor };
    (is_old || !format_level::has_common_level(levels, others().filter(|other| other.newest >= floor)))
        .then_some(Response::IncompatibleRelease { level })
}

/// Cuts the node's texts and addresses to the limits of a record.
fn truncated(mut info: NodeInfo) -> NodeInfo {
    info.addresses.truncate(MAX_HOSTS);
    info.release = info.release.chars().take(MAX_RELEASE_LENGTH).collect();
    info
}

fn update<V: ViewMut>(view: &mut V, context: ApplyContext, update: UpdateNode) -> StateResult<Response, V> {
    let Some(mut record) = node(view, update.node)? else {
        return Ok(Response::NotFound);
    };
    if update.incarnation < record.incarnation {
        return Ok(Response::StaleIncarnation { recorded: record.incarnation });
    }
    let (nodes, floor) = (nodes(view)?, cluster::floor(view)?);
    if let Some(refusal) = check_release(update.info.levels, update.node, &nodes, floor, NodeStart::Restart) {
        return Ok(refusal);
    }
    // An older release would delete what the reasons to keep spare.
    if update.info.levels.newest < format_level::KEEPING && context.entry_level >= format_level::KEEPING {
        return Ok(Response::IncompatibleRelease { level: format_level::KEEPING });
    }
    if update.info.levels.newest < format_level::HOME_BUCKET && super::layout::bucket(view)?.is_some() {
        return Ok(Response::IncompatibleRelease { level: format_level::HOME_BUCKET });
    }
    // An older release would serve what is recalled or held back.
    if update.info.levels.newest < format_level::RECALLS && super::recall::is_in_use(view)? {
        return Ok(Response::IncompatibleRelease { level: format_level::RECALLS });
    }
    let info = truncated(update.info);
    let changes_layout = info.zone != record.zone || info.capacity_bytes != record.capacity_bytes;
    record.incarnation = update.incarnation;
    record.addresses = info.addresses;
    record.zone = info.zone;
    record.capacity_bytes = info.capacity_bytes;
    record.release = info.release;
    record.levels = info.levels;
    // A repeated request must not invalidate copies that were confirmed in the meantime.
    if update.disk == DiskState::Empty && record.disk_incarnation < update.incarnation {
        record.disk_incarnation = update.incarnation;
        copies::invalidate_copies(view, update.node)?;
    }
    write(view, key::node(update.node), &record);
    if changes_layout {
        update_layout(view, CountedCopies::Unchanged)?;
    }
    Ok(Response::NodeUpdated)
}

fn set_state<V: ViewMut>(view: &mut V, id: NodeId, state: NodeState) -> StateResult<Response, V> {
    let Some(mut record) = node(view, id)? else {
        return Ok(Response::NotFound);
    };
    if record.state != state {
        record.state = state;
        write(view, key::node(id), &record);
        update_layout(view, CountedCopies::Changed)?;
    }
    Ok(Response::NodeUpdated)
}

fn change_record<V: ViewMut>(
    view: &mut V,
    id: NodeId,
    change: impl FnOnce(&mut NodeRecord),
) -> StateResult<Response, V> {
    let Some(mut record) = node(view, id)? else {
        return Ok(Response::NotFound);
    };
    change(&mut record);
    write(view, key::node(id), &record);
    Ok(Response::NodeUpdated)
}

fn remove<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: NodeId,
    removal: Removal,
) -> StateResult<Response, V> {
    let Some(record) = node(view, id)? else {
        return Ok(Response::NotFound);
    };
    if removal == Removal::Drained {
        let is_other_home = |(node, record): &(NodeId, NodeRecord)| *node != id && may_be_home(record);
        if !nodes(view)?.iter().any(is_other_home) {
            return Ok(Response::StillNeeded { example: None });
        }
        if let Some(example) = blob_that_needs(view, context, id, record.state)? {
            return Ok(Response::StillNeeded { example: Some(example) });
        }
    }
    copies::invalidate_copies(view, id)?;
    view.delete(key::node(id));
    view.delete(key::node_key(id));
    // The node's copies are invalid, and are deleted from the records separately.
    update_layout(view, CountedCopies::Unchanged)?;
    Ok(Response::NodeRemoved)
}

/// Returns a blob that needs its copy on this node, or may need it.
fn blob_that_needs<V: View>(
    view: &V,
    context: ApplyContext,
    id: NodeId,
    state: NodeState,
) -> StateResult<Option<Digest>, V> {
    let copies = copies::copies_on_node(view, id, None, 1)?;
    let Some(first) = copies.items.first() else { return Ok(None) };
    // Copies on an active node still count, so the blobs that need them are not listed as having too few copies.
    let is_known = state != NodeState::Active
        && context.entry_level >= format_level::UNNEEDED_COPIES
        && !copies::is_recounting(view)?;
    if is_known { needed_copies::first_needed_copy(view, id, context.now_ms) } else { Ok(Some(*first)) }
}
