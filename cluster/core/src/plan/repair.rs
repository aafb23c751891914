//! Plans what one node does so that blobs have enough copies: fetch, confirm, report or release a copy.
//!
//! A node reads the blobs' records page by page, and compares each page with its own files. It fetches the blobs of
//! which it is a home, and reports which copies its disk really has. Once all homes of a blob have a copy, other nodes
//! ask to release theirs. The plan never deletes a file. A node deletes its file only after the entry that released its
//! copy was applied, and never if the response to that command still lists the node.

use std::collections::BTreeSet;

use derive_more::Display;
use proto::digest::Digest;
use proto::identity::NodeId;
use proto::upload::UploadId;

use super::placement::{NeededCopies, PlacementNodes};
use crate::record::BlobRecord;

#[derive(Clone, Debug)]
pub struct RepairInput<'a> {
    /// Node that the plan is for.
    pub node: NodeId,
    pub placement: &'a PlacementNodes,
    /// Nodes that respond, so that blobs can be fetched from them.
    pub reachable: &'a BTreeSet<NodeId>,
    /// Log time.
    pub now_ms: u64,
    /// One page of [`crate::state::blob::blobs`].
    pub blobs: &'a [(Digest, BlobRecord)],
    /// Complete and synced files of this node whose digests are in the range of the page.
    pub files: &'a BTreeSet<(Digest, UploadId)>,
}

/// Limits of one plan. The rest follows in the next plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of blobs to fetch.
    pub fetches: usize,
    /// Maximum number of bytes to fetch. A larger blob is fetched alone.
    pub bytes: u64,
    /// Maximum number of commands to propose.
    pub commands: usize,
}

/// Action on one blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub digest: Digest,
    /// Generation that the blob's record names.
    pub generation: UploadId,
    pub action: Action,
    pub reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Fetch the blob from one of these nodes, keep it, and confirm the copy (`ConfirmCopies::added`).
    Fetch {
        size: u64,
        /// Root of the hash tree over the blob's pieces.
        pieces_root: [u8; 32],
        /// Reachable nodes with a confirmed copy. Empty: only the bucket has one.
        from: Vec<NodeId>,
    },
    /// Verify the file on the disk, and confirm the copy (`ConfirmCopies::added`).
    Confirm,
    /// Report that the copy is gone (`ConfirmCopies::lost`).
    ReportLost,
    /// Ask the homes whether they still have the blob, since its record does not show that a disk was lost. If all have
    /// it, ask to release this copy (`ConfirmCopies::released`). The file stays until the response allows its deletion.
    Release {
        /// All homes of the blob.
        to: Vec<NodeId>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Reason {
    #[display("this node is a home of the blob and has no copy")]
    HomeWithoutCopy,
    #[display("the blob must survive the loss of a region and this node is its home in a second one")]
    SecondRegionHome,
    #[display("this node is a home of the blob and its copy is not confirmed")]
    HomeUnconfirmed,
    #[display("the blob has too few copies and this node has one that is not confirmed")]
    TooFewCopies,
    #[display("the blob's record names a copy that is not on this node's disk")]
    FileMissing,
    #[display("all homes of the blob have a copy, and this node is not a home")]
    NotAHome,
}

/// Steps for one page of blobs, and blobs without a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Reports and confirmations first, then fetches, starting with the blobs that have the fewest copies.
    pub steps: Vec<Step>,
    /// Blobs that this node should fetch, but that no reachable node has.
    pub without_source: Vec<Digest>,
    /// Whether the limits left out some steps.
    pub is_truncated: bool,
}

/// Plans the steps for one page of blobs.
pub fn plan_repair(input: &RepairInput<'_>, limits: Limits) -> Plan {
    let mut plan = Plan::default();
    let mut fetches: Vec<(usize, Step)> = Vec::new();
    for (digest, record) in input.blobs {
        // An unused blob will be dropped. Until then a push can link it again, so it must not go with the bucket.
        let leaves_bucket = record.copies.is_in_bucket() && !input.placement.has_active_bucket();
        if record.is_unused(input.now_ms) && !leaves_bucket {
            continue;
        }
        let needed = input.placement.needed_copies(digest, record);
        let Some((action, reason)) = plan_blob(input, digest, record, &needed) else { continue };
        let copies = needed.primary_homes().iter().filter(|home| record.copies.is_on(**home)).count();
        let step = Step { digest: *digest, generation: record.generation, action, reason };
        match &step.action {
            Action::Fetch { from, .. } if from.is_empty() && !record.copies.is_in_bucket() => {
                plan.without_source.push(*digest)
            }
            Action::Fetch { .. } => fetches.push((copies, step)),
            _ if plan.steps.len() < limits.commands => plan.steps.push(step),
            _ => plan.is_truncated = true,
        }
    }
    // The sort is stable, so the order of the digests decides between equals.
    fetches.sort_by_key(|(copies, _)| *copies);
    add_fetches(&mut plan, fetches, limits);
    plan
}

/// Returns how much of the available space copies of the bucket's blobs may take. A fifth of the volume stays free. On a
/// volume that other data fills, it is a fifth of what the node could use for these copies.
pub fn room_for_bucket(volume_bytes: u64, available_bytes: u64, bucket_bytes: u64) -> u64 {
    available_bytes.saturating_sub(volume_bytes.min(available_bytes.saturating_add(bucket_bytes)) / 5)
}

impl Plan {
    /// Leaves out the fetches of blobs that the bucket has, beyond `room_bytes`. Such copies are only for outages of the
    /// bucket, and must not fill a disk: a restored node is the home of all of them.
    pub fn limit_copies_of_bucket(&mut self, input: &RepairInput<'_>, mut room_bytes: u64) {
        let is_in_bucket = |step: &Step| {
            input.blobs.iter().any(|(digest, record)| *digest == step.digest && record.copies.is_in_bucket())
        };
        self.steps.retain(|step| match (&step.action, step.reason) {
            (Action::Fetch { size, .. }, Reason::HomeWithoutCopy)
                if input.placement.has_active_bucket() && is_in_bucket(step) =>
            {
                room_bytes.checked_sub(*size).map(|left| room_bytes = left).is_some()
            }
            _ => true,
        });
    }
}

fn add_fetches(plan: &mut Plan, fetches: Vec<(usize, Step)>, limits: Limits) {
    let mut bytes = 0u64;
    for (count, (_, step)) in fetches.into_iter().enumerate() {
        let Action::Fetch { size, .. } = step.action else { continue };
        bytes = bytes.saturating_add(size);
        if count >= limits.fetches || (count > 0 && bytes > limits.bytes) {
            plan.is_truncated = true;
            return;
        }
        plan.steps.push(step);
    }
}

/// Returns what this node should do about one blob.
fn plan_blob(
    input: &RepairInput<'_>,
    digest: &Digest,
    record: &BlobRecord,
    needed: &NeededCopies,
) -> Option<(Action, Reason)> {
    let homes = needed.homes();
    let is_home = homes.contains(&input.node);
    let is_recorded = record.copies.is_on(input.node);
    let has_file = input.files.contains(&(*digest, record.generation));
    // A node that is being drained confirms a copy only if no node of `primary_region` has one. Otherwise it would never
    // become empty.
    let may_add_copy = !needed.has_primary_copy() || input.placement.contains(input.node);
    match (is_recorded, has_file) {
        // Reported before anything is fetched, because others rely on this copy.
        (true, false) => Some((Action::ReportLost, Reason::FileMissing)),
        // Eviction releases this copy when it needs the space.
        (true, true) if needed.relies_on_bucket() && input.placement.contains(input.node) => None,
        (true, true) if !is_home && homes.iter().all(|home| record.copies.is_on(*home)) => {
            // Without any home, no other node would keep the blob.
            (needed.relies_on_bucket() || !needed.primary_homes().is_empty())
                .then(|| (Action::Release { to: homes.to_vec() }, Reason::NotAHome))
        }
        (true, true) => None,
        (false, true) if is_home => Some((Action::Confirm, Reason::HomeUnconfirmed)),
        (false, true) if needed.has_too_few() && may_add_copy => {
            Some((Action::Confirm, Reason::TooFewCopies))
        }
        (false, true) => None,
        (false, false) if is_home => {
            let senders = record.copies.senders_to(input.node);
            let from = senders.filter(|node| input.reachable.contains(node)).collect();
            let action = Action::Fetch { size: record.size, pieces_root: record.pieces_root, from };
            let is_second_region = input.placement.second_region_home(digest, record) == Some(input.node);
            let reason = if is_second_region { Reason::SecondRegionHome } else { Reason::HomeWithoutCopy };
            Some((action, reason))
        }
        (false, false) => None,
    }
}

#[cfg(test)]
#[path = "repair_test.rs"]
mod tests;
