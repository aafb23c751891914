//! Holds back requests for leaves over a slow link while the driver gets a delta. Near holders are used meanwhile.

use std::time::Duration;

use super::holder::Holder;
use super::leaf_map::KnownLeaves;
use super::region::RegionShare;
use super::{ExpectedContent, FetchAction, HolderCandidate, PeerLocality, Session};
use crate::exchange::codec::PieceRequest;

/// A reader gets one leaf after this time without any. The delta of a large blob begins only after both blobs were
/// read, and containerd gives up a response that has not begun after 30 s.
const MAX_READER_WAIT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy)]
pub(super) struct DeltaWait {
    /// Holders at this distance or more are held back.
    far: PeerLocality,
    /// Distance of the node that would send the delta.
    sender: PeerLocality,
    is_started: bool,
}

impl Session {
    /// Lets the session decide on [`FetchAction::StartDelta`]. Call it before the first event.
    pub(in crate::exchange) fn expect_delta(&mut self, far: PeerLocality, sender: PeerLocality) {
        self.delta = Some(DeltaWait { far, sender, is_started: false });
    }

    pub(super) fn is_held_back(&self, holder: &Holder) -> bool {
        self.delta.is_some_and(|delta| holder.locality >= delta.far)
    }

    /// Starts the delta as soon as it is known that no near node has the whole blob.
    pub(super) fn decide_on_delta(&mut self) {
        let Some(delta) = self.delta else { return };
        if delta.is_started {
            return self.feed_waiting_reader();
        }
        let complete =
            self.holders.iter().filter(|(_, holder)| holder.is_active() && holder.known == KnownLeaves::All);
        if complete.clone().any(|(_, holder)| holder.locality < delta.far) {
            self.on_delta_ended();
            self.actions.push(FetchAction::DropDelta);
        } else if self.searched_at.is_some() && !self.is_meeting() {
            let neighbour = complete.into_iter().find(|(_, holder)| holder.locality < delta.sender);
            self.actions.push(FetchAction::StartDelta(neighbour.map(|(node, holder)| HolderCandidate {
                node: *node,
                locality: holder.locality,
                expected: ExpectedContent::Complete,
            })));
            self.delta = Some(DeltaWait { is_started: true, ..delta });
        }
    }

    fn feed_waiting_reader(&mut self) {
        let is_idle = self.now.saturating_sub(self.leaf_at) >= MAX_READER_WAIT + 3 * self.extra_time
            && self.count_leaf_requests() == 0;
        let mut needed = self.readers.values().map(|needed| needed.start);
        let Some(leaf) = needed.find(|leaf| self.map.is_open(*leaf)).filter(|_| is_idle && self.has_list)
        else {
            return;
        };
        let holders = self.holders.iter().filter(|(_, holder)| holder.is_ready(self.now) && holder.has(leaf));
        if let Some((node, _)) = holders.min_by_key(|(_, holder)| holder.locality) {
            self.start_request(*node, PieceRequest::Leaves(leaf..leaf + 1));
        }
    }

    pub(super) fn on_delta_ended(&mut self) -> bool {
        // The wait for the delta says nothing about the speed of this node or of its neighbours.
        (self.delta, self.region_share, self.is_impatient) = (None, RegionShare::default(), false);
        (self.progress_at, self.leaf_at, self.leaf_interval) = (self.now, self.now, Duration::ZERO);
        true
    }
}
