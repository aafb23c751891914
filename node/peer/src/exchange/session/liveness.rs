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

    /// Whether some holder is behind an uplink.
    pub(super) fn has_uplink(&self) -> bool {
        self.holders.values().any(|holder| holder.liveness.is_behind_uplink)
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
        let is_silent = is_over(request.progress_at.max(heard_at.unwrap_or_default()), extra_time);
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
