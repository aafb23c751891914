//! Tells slow holders from dead ones, and decides which of them to drop.
//!
//! Streams take turns on a connection, so on a slow link a request can get nothing for a minute although its holder
//! sends all the time. Dropping that holder loses the leaves under way, and helps only if another one is faster.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::identity::NodeId;

use super::holder::Holder;
use super::leaf_map::KnownLeaves;
use super::link_watch::Liveness;
use super::request::FetchRequest;
use super::{DropReason, SILENCE_TIMEOUT, Session};
use crate::exchange::codec::PieceRequest;
use crate::exchange::random::mix;
use crate::link::LinkState;

/// Bytes a second from which a holder can replace a slow one.
const FAST_RATE: u64 = 256 * 1024;

impl Session {
    /// Takes the state of the link to each holder, and whether it is an uplink. Call it before each tick.
    pub(in crate::exchange) fn measure_links(
        &mut self,
        now: Duration,
        measure: impl Fn(NodeId) -> (LinkState, bool),
    ) {
        let for_content = self.requests.values().filter(|request| request.part != PieceRequest::Status);
        let asked: BTreeSet<NodeId> = for_content.map(|request| request.holder).collect();
        for (node, holder) in self.holders.iter_mut().filter(|(_, holder)| holder.is_active()) {
            let is_sending = asked.contains(node) && holder.has_leaves();
            if is_sending || holder.known == KnownLeaves::All {
                if holder.liveness.update(now, measure(*node)) && is_sending {
                    self.progress_at = now;
                }
                self.extra_time = self.extra_time.max(holder.liveness.extra_time);
            }
        }
    }

    pub(in crate::exchange) fn is_under_way(&self) -> bool {
        self.holders.values().any(|holder| holder.liveness.heard_at.is_some())
    }

    /// Whether the holders still send, also if this blob waits behind others.
    pub(in crate::exchange) fn is_progressing(&self, now: Duration) -> bool {
        now.saturating_sub(self.progress_at) < SILENCE_TIMEOUT
    }

    /// Returns the silence that is allowed beyond that of a data centre. Over a slow uplink, a change of the holder
    /// wastes many seconds of bytes, and TCP needs half a minute to get over an outage of 20 s.
    pub(super) fn stall_allowance(&self, extra_time: Duration) -> Duration {
        if self.slow_uplink.is_some() && self.is_under_way() { 3 * extra_time } else { extra_time }
    }

    /// Whether some holder is behind an uplink.
    pub(super) fn has_uplink(&self) -> bool {
        self.holders.values().any(|holder| holder.liveness.is_behind_uplink)
    }

    /// Asks only one of the recorded holders over a slow uplink, the same in all fetches if possible. In a short queue,
    /// parallel TCP connections starve each other for many seconds.
    pub(super) fn choose_standbys(&mut self) {
        let main = self
            .slow_uplink
            .filter(|_| {
                self.now.saturating_sub(self.progress_at)
                    < super::REGION_TIMEOUT + self.stall_allowance(self.extra_time)
            })
            .and_then(|followed| {
                let usable = self.holders.iter().filter(|(_, holder)| {
                    holder.is_recorded
                        && holder.is_active()
                        && holder.known == KnownLeaves::All
                        && holder.list_missing_until.is_zero()
                });
                usable
                    .min_by_key(|(node, holder)| {
                        (holder.locality, **node != followed, mix(self.node.get() ^ node.get()))
                    })
                    .map(|(node, _)| *node)
            });
        for (node, holder) in &mut self.holders {
            holder.is_on_standby = holder.is_recorded && main.is_some_and(|main| main != *node);
        }
    }

    pub(super) fn drop_silent_holders(&mut self) {
        // One at a time, because the last one is treated differently.
        while let Some(request) = self.requests.values().find(|request| self.should_drop(request)) {
            self.drop_holder(request.holder, DropReason::Silent);
        }
    }

    fn should_drop(&self, request: &FetchRequest) -> bool {
        let is_over =
            |since: Duration, extra_time| self.now.saturating_sub(since) >= SILENCE_TIMEOUT + extra_time;
        let Some(holder) = self.holders.get(&request.holder).filter(|holder| holder.is_active()) else {
            return false;
        };
        let Liveness { extra_time, heard_at, is_behind_uplink, .. } = holder.liveness;
        if request.is_storing || !is_over(request.progress_at, Duration::ZERO) {
            return false;
        }
        let can_replace = |(node, other): &(&NodeId, &Holder)| {
            **node != request.holder && other.is_active() && other.has(request.rest.start)
        };
        let mut others = self.holders.iter().filter(can_replace).map(|(_, other)| other);
        if !is_behind_uplink && others.clone().any(|other| (FAST_RATE..u64::MAX).contains(&other.speed)) {
            return true;
        }
        let is_silent = is_over(
            request.progress_at.max(heard_at.unwrap_or_default()),
            if is_behind_uplink { self.stall_allowance(extra_time) } else { extra_time },
        );
        if is_behind_uplink && heard_at.is_some() {
            // If the others are overdue too, the line is down. Connections outlast a short outage.
            let is_heard =
                |other: &Holder| other.liveness.heard_at.is_some_and(|at| !is_over(at, Duration::ZERO));
            return is_silent
                && others.any(|other| is_heard(other) || other.leaf_requests + other.other_requests == 0);
        }
        is_silent
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::{Algorithm, Digest};

    use super::*;
    use crate::exchange::session::sim_test::id;
    use crate::exchange::session::{ExpectedContent, FetchAction, FetchEvent, HolderCandidate, PeerLocality};
    use crate::exchange::{LeafSet, PieceLayout};

    #[test]
    fn a_slow_uplink_has_one_holder_for_as_long_as_its_bytes_arrive() {
        let (digest, layout) = (Digest::of(Algorithm::Sha256, b""), PieceLayout::of(4 << 20));
        let mut session = Session::new(&digest, layout, LeafSet::none(layout.leaves()), true, id(9), 1);
        session.slow_uplink = Some(id(1));
        let holder = |number| HolderCandidate {
            node: id(number),
            locality: PeerLocality::OtherRegion,
            expected: ExpectedContent::Complete,
        };
        let mut first_requests = std::collections::BTreeMap::new();
        for second in 0..=108 {
            // The bytes belong to other fetches, and end after 100 s.
            let (now, link) = (
                Duration::from_secs(second),
                LinkState { received_bytes: 8000 * second.min(100), ..LinkState::default() },
            );
            session
                .measure_links(now, |node| (if node == id(1) { link } else { LinkState::default() }, true));
            let event = if second == 0 {
                FetchEvent::HoldersFound((0..2).map(holder).collect())
            } else {
                FetchEvent::Tick
            };
            for action in session.handle(now, event) {
                if let FetchAction::Request { holder, .. } = action {
                    first_requests.entry(holder).or_insert(second);
                }
            }
        }
        assert_eq!(first_requests, [(id(1), 0), (id(0), 108)].into());
    }
}
