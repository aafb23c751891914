//! The holders that a fetch knows. Their number is limited, and slow ones can be replaced.

use std::time::Duration;

use super::holder::Holder;
use super::leaf_map::KnownLeaves;
use super::region::MEETING_TIME;
use super::{ExpectedContent, FetchAction, HolderCandidate, PeerLocality, Session};
use crate::exchange::random::mix;

/// Maximum number of holders in this region, and again in other regions. With one limit for both, the many nodes of
/// other regions would displace the neighbours.
const MAX_HOLDERS: usize = 48;
/// Maximum number of holders in other regions that have or may have a copy.
const MAX_REMOTE_COPIES: usize = 16;

/// Maximum number of holders that are replaced after one search.
const MAX_REPLACEMENTS: usize = 4;

/// Time between two searches: with few holders, with enough, and when other holders named new nodes.
const SEARCH_INTERVAL_FEW: Duration = Duration::from_secs(1);
const SEARCH_INTERVAL_ENOUGH: Duration = Duration::from_secs(5);
const SEARCH_INTERVAL_NAMED: Duration = Duration::from_millis(50);
const ENOUGH_HOLDERS: usize = 8;

impl Session {
    /// Returns how many usable holders are known.
    pub(super) fn count_active_holders(&self) -> usize {
        self.holders.values().filter(|holder| holder.is_active() && !holder.is_meeting_point()).count()
    }

    /// Whether the nodes of this region have answered, and no usable holder has the whole blob.
    pub(in crate::exchange) fn lacks_complete_holder(&self) -> bool {
        let mut active = self.holders.values().filter(|holder| holder.is_active());
        // Meeting points are not asked for a small blob.
        let is_awaited = |holder: &Holder| {
            holder.locality != PeerLocality::OtherRegion
                && holder.known == KnownLeaves::Nothing
                && holder.paused_until <= self.now
                && !(self.is_small() && holder.is_meeting_point())
        };
        let is_meeting = self.now < MEETING_TIME && (self.is_searching || active.clone().any(is_awaited));
        let has_searched = !self.holders.is_empty() && !self.is_over;
        has_searched && !is_meeting && active.all(|holder| holder.known != KnownLeaves::All)
    }

    /// Whether this node should fetch a share of the blob for its region, but has dropped all complete holders, and
    /// one of them in another region may come back.
    fn has_lost_source(&self) -> bool {
        let complete = || self.holders.values().filter(|holder| holder.known == KnownLeaves::All);
        self.region_share.has_share()
            && !complete().any(Holder::is_active)
            && self.holders.values().any(Holder::is_dropped_source)
    }

    /// Whether the limit of holders in other regions, or of those in this region, is reached.
    fn has_enough_holders(&self, is_remote: bool) -> bool {
        let active = self.holders.values().filter(|holder| holder.is_active() && !holder.is_meeting_point());
        let alike = active.filter(|holder| (holder.locality == PeerLocality::OtherRegion) == is_remote);
        alike.clone().count() >= MAX_HOLDERS
            || is_remote && alike.filter(|holder| !holder.lacks_copy()).count() >= MAX_REMOTE_COPIES
    }

    pub(super) fn on_holders_found(&mut self, mut candidates: Vec<HolderCandidate>) -> bool {
        self.is_searching = false;
        let has_no_holder = self.count_active_holders() == 0;
        // The neighbours wait for this node's share, and would soon all fetch it from the other region themselves. So
        // the source is tried again at each search, until the fetch starves.
        let has_lost_source = !has_no_holder && self.has_lost_source();
        let mut replacements = MAX_REPLACEMENTS;
        // Sorted so that a node that is named twice is added with its best `ExpectedContent`. Nodes with unknown
        // content get a different order in each fetch.
        let order = self.order;
        candidates.sort_by_key(|candidate| match candidate.expected {
            ExpectedContent::Complete => (0, 0),
            ExpectedContent::Unknown => (1, mix(order ^ candidate.node.get())),
            ExpectedContent::Nothing => (2, 0),
        });
        for candidate in candidates {
            self.named_nodes.remove(&candidate.node);
            if let Some(holder) = self.holders.get_mut(&candidate.node) {
                if has_lost_source && holder.is_dropped_source() {
                    holder.forget_last_drop();
                }
                if holder.reactivate(self.now, has_no_holder) {
                    self.map.update_holder(holder.locality, &KnownLeaves::Nothing, &holder.known);
                }
                continue;
            }
            // Nodes from the blob's record are always added. They are few, and one may be the last with some piece. The
            // meeting points are few, too.
            let is_remote = candidate.locality == PeerLocality::OtherRegion;
            if candidate.expected == ExpectedContent::Unknown && self.has_enough_holders(is_remote) {
                if replacements == 0 || is_remote || !self.make_room() {
                    continue;
                }
                replacements -= 1;
            }
            let holder = Holder::new(&candidate, &self.map.layout);
            self.map.update_holder(holder.locality, &KnownLeaves::Nothing, &holder.known);
            self.holders.insert(candidate.node, holder);
        }
        true
    }

    /// Removes the slowest dispensable neighbour with a partial copy. Without such replacements, nodes that start late
    /// would be known to few others, and nodes that start early would get the requests of all.
    fn make_room(&mut self) -> bool {
        let sharing = self.sharing_nodes();
        let spare = self.holders.iter().filter(|(node, holder)| {
            holder.locality != PeerLocality::OtherRegion
                && holder.is_replaceable()
                && !sharing.contains(node)
                && !self.is_only_source(holder)
        });
        let slowest = spare.min_by_key(|(_, holder)| holder.speed).map(|(node, _)| *node);
        let Some(holder) = slowest.and_then(|node| self.holders.remove(&node)) else { return false };
        self.map.update_holder(holder.locality, &holder.known, &KnownLeaves::Nothing);
        true
    }

    /// Whether a missing leaf is known only from this holder.
    fn is_only_source(&self, holder: &Holder) -> bool {
        let KnownLeaves::Some(leaves) = &holder.known else { return true };
        leaves.iter().any(|leaf| !self.map.has(leaf) && self.map.holders(leaf) <= 1)
    }

    /// Starts a search for holders if one is due.
    pub(super) fn find(&mut self) {
        let active = self.count_active_holders();
        if active > 0 {
            self.is_last_search = false;
        }
        let interval = match active {
            0 => Duration::ZERO,
            _ if !self.named_nodes.is_empty() => SEARCH_INTERVAL_NAMED,
            1..ENOUGH_HOLDERS => SEARCH_INTERVAL_FEW,
            _ if self.has_lost_source() => SEARCH_INTERVAL_FEW,
            _ => SEARCH_INTERVAL_ENOUGH,
        };
        let is_due = self.searched_at.is_none_or(|at| at + interval <= self.now);
        if self.is_searching || self.is_last_search || !is_due {
            return;
        }
        self.is_searching = true;
        self.is_last_search = active == 0;
        self.searched_at = Some(self.now);
        let named_nodes = std::mem::take(&mut self.named_nodes);
        self.searched_nodes.extend(&named_nodes);
        self.actions.push(FetchAction::FindHolders(named_nodes.into_iter().collect()));
    }
}
