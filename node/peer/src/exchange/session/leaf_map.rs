//! Tracks for each leaf whether it is stored, requested or *open* (neither), and how many holders have it.

use std::ops::Range;

use super::PeerLocality;
use crate::exchange::piece_layout::{LeafSet, PieceLayout};

/// Leaves that a holder is known to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KnownLeaves {
    Nothing,
    Some(LeafSet),
    All,
}

/// State of all leaves of one blob.
pub(super) struct LeafMap {
    pub(super) layout: PieceLayout,
    stored: LeafSet,
    missing: u64,
    /// Number of running requests that contain each leaf.
    requested: Vec<u8>,
    /// For each leaf, the number of holders with a partial copy: `near` in this region, `far` in other regions.
    near: Vec<u16>,
    far: Vec<u16>,
    /// Numbers of holders of the whole blob: `[in this region, in other regions]`.
    complete: [u16; 2],
    /// Leaves that are neither stored nor requested.
    open: LeafSet,
    open_total: u64,
}

impl LeafMap {
    pub(super) fn new(layout: PieceLayout, stored: LeafSet) -> Self {
        let leaves = usize::try_from(layout.leaves()).unwrap_or(usize::MAX);
        let missing = layout.leaves() - stored.count();
        let open = LeafSet::all(layout.leaves()).without(&stored);
        Self {
            layout,
            missing,
            requested: vec![0; leaves],
            near: vec![0; leaves],
            far: vec![0; leaves],
            complete: [0; 2],
            open,
            open_total: missing,
            stored,
        }
    }

    pub(super) fn has(&self, leaf: u64) -> bool {
        self.stored.has(leaf)
    }

    pub(super) fn stored(&self) -> &LeafSet {
        &self.stored
    }

    pub(super) fn missing(&self) -> u64 {
        self.missing
    }

    /// Whether every missing leaf is already requested.
    pub(super) fn is_endgame(&self) -> bool {
        self.open_total == 0
    }

    pub(super) fn is_open(&self, leaf: u64) -> bool {
        self.open.has(leaf)
    }

    /// Calls `visit` for each piece with the first leaf of an open block, until it returns false. Only blocks within
    /// `leaves` count (`None`: all). Blocks whose first leaf is in `better` are preferred. The starting position
    /// depends on `from`.
    pub(super) fn open_in_pieces(
        &self,
        block: u64,
        (leaves, better): (Option<&LeafSet>, &LeafSet),
        from: u64,
        visit: impl FnMut(u64) -> bool,
    ) {
        self.open.visit_blocks((leaves, better), (self.layout.piece_leaves(), block), from, visit);
    }

    pub(super) fn count_requests(&self, leaf: u64) -> u8 {
        self.requested.get(to_index(leaf)).copied().unwrap_or_default()
    }

    /// Records a new request for `leaf`.
    pub(super) fn add_request(&mut self, leaf: u64) {
        self.close(leaf);
        if let Some(requests) = self.requested.get_mut(to_index(leaf)) {
            *requests = requests.saturating_add(1);
        }
    }

    /// Records the end of a request for `leaf`, successful or not.
    pub(super) fn remove_request(&mut self, leaf: u64) {
        if let Some(requests) = self.requested.get_mut(to_index(leaf)) {
            *requests = requests.saturating_sub(1);
        }
        if self.count_requests(leaf) == 0 && !self.has(leaf) && self.open.insert(leaf) {
            self.open_total += 1;
        }
    }

    /// Records that `leaf` was stored. Returns true if it was missing.
    pub(super) fn store(&mut self, leaf: u64) -> bool {
        if !self.stored.insert(leaf) {
            return false;
        }
        self.missing -= 1;
        self.close(leaf);
        true
    }

    fn close(&mut self, leaf: u64) {
        if self.open.has(leaf) {
            self.open.remove(leaf);
            self.open_total -= 1;
        }
    }

    /// Updates the number of holders of each leaf after a holder's known content changed from `before` to `after`.
    pub(super) fn update_holder(
        &mut self,
        locality: PeerLocality,
        before: &KnownLeaves,
        after: &KnownLeaves,
    ) {
        let far = locality == PeerLocality::OtherRegion;
        for (knows, other, is_added) in [(before, after, false), (after, before, true)] {
            let step = |count: &mut u16| {
                *count = if is_added { count.saturating_add(1) } else { count.saturating_sub(1) };
            };
            let counts = if far { &mut self.far } else { &mut self.near };
            let mut count = |leaves: &LeafSet, others: Option<&LeafSet>| {
                for leaf in leaves.iter_without(others) {
                    counts.get_mut(to_index(leaf)).into_iter().for_each(step);
                }
            };
            match (knows, other) {
                (KnownLeaves::Nothing, _) => {}
                (KnownLeaves::All, _) => step(&mut self.complete[usize::from(far)]),
                // Counts only the difference, because most leaves are in both sets.
                (KnownLeaves::Some(leaves), KnownLeaves::Some(others)) => count(leaves, Some(others)),
                (KnownLeaves::Some(leaves), _) => count(leaves, None),
            }
        }
    }

    /// Returns how many holders in this region have `leaf`.
    pub(super) fn near(&self, leaf: u64) -> u64 {
        u64::from(self.near.get(to_index(leaf)).copied().unwrap_or_default()) + u64::from(self.complete[0])
    }

    /// Returns how many holders have `leaf`.
    pub(super) fn holders(&self, leaf: u64) -> u64 {
        let far = self.far.get(to_index(leaf)).copied().unwrap_or_default();
        self.near(leaf) + u64::from(far) + u64::from(self.complete[1])
    }

    /// Returns the run of leaves from `first` on for which `fits` is true: at most `max`, within one piece.
    pub(super) fn run(&self, first: u64, max: u64, fits: impl Fn(u64) -> bool) -> Range<u64> {
        // Ends at a block border, so that no partial blocks remain for later requests.
        let block = self.layout.block_leaves().min(max);
        let end = self.layout.piece(self.layout.piece_of(first)).end.min(first / block * block + max);
        first..(first..end).find(|leaf| !fits(*leaf)).unwrap_or(end)
    }
}

fn to_index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
