//! Divides transfers from other regions between the nodes of a region that fetch the same blob. Each node fetches a
//! share of the pieces and gets the rest from the others. The shares are not assigned: every node computes its own from
//! the nodes that it knows.

use std::time::Duration;

use proto::identity::NodeId;

use super::holder::Holder;
use super::leaf_map::KnownLeaves;
use super::{MAX_REQUESTS, PeerLocality, REGION_TIMEOUT, Session};
use crate::exchange::random::mix;

/// Maximum number of nodes in a region that fetch one blob from other regions.
const MAX_SHARES: usize = 4;

/// How long a new fetch waits to learn of other nodes in its region before it requests leaves from other regions.
pub(super) const MEETING_TIME: Duration = Duration::from_millis(300);

/// How long a node must have fetched from other regions before its own speed is known.
const MIN_MEASUREMENT: Duration = Duration::from_millis(250);

/// Initial number of parallel requests to other regions. Kept small, because other nodes of the region may have
/// requested the same leaves, and on a slow link the requests would only wait for each other.
const INITIAL_REQUESTS: usize = 2;

/// A complete holder is skipped if the fastest one is more than this many times faster.
const MAX_SLOWDOWN: u64 = 4;

/// Minimum number of parallel requests to other regions, summed over the nodes that share the fetch of a blob.
const MIN_REQUESTS: usize = 4;

/// Minimum number of one node's parallel requests to partial copies in other regions. Their responses may be slow
/// because of the sender's link, while the link into this region has room.
const MIN_PARTIAL_REQUESTS: usize = 2;

/// This node's share of the transfers from other regions.
pub(super) struct RegionShare {
    /// `(index, count)`: the node fetches the pieces whose number modulo `count` is `index`. `None`: other nodes fetch
    /// all.
    share: Option<(u64, u64)>,
    /// Maximum number of parallel requests to complete holders in other regions, and separately to partial ones.
    max_requests: usize,
    /// Leaves received from other regions, and the time during which requests for them were running.
    received_leaves: u64,
    busy: Duration,
    measured_at: Duration,
    /// Since when this node has no requests to other regions, and how many leaves were missing then.
    idle: Option<(Duration, u64)>,
    /// The other nodes are so slow that this node fetches their shares too.
    helps: bool,
}

impl Default for RegionShare {
    fn default() -> Self {
        Self {
            share: Some((0, 1)),
            max_requests: INITIAL_REQUESTS,
            received_leaves: 0,
            busy: Duration::ZERO,
            measured_at: Duration::ZERO,
            idle: None,
            helps: false,
        }
    }
}

impl RegionShare {
    /// Records a complete request to another region that took `took`. Adapts the number of parallel requests to the
    /// target duration `aim`.
    pub(super) fn completed(&mut self, leaves: u64, took: Duration, aim: Duration) {
        self.received_leaves += leaves;
        if took < aim {
            self.max_requests += 1;
        } else if took > 4 * aim {
            self.max_requests -= 1;
        }
        // Parallel responses end at about the same time. With fewer requests, the link would then be idle for a round
        // trip.
        let shares = self.share.map_or(MAX_SHARES, |(_, count)| count as usize);
        self.max_requests = self.max_requests.clamp(MIN_REQUESTS.div_ceil(shares), MAX_REQUESTS);
    }

    pub(super) fn has_share(&self) -> bool {
        self.share.is_some()
    }

    /// Whether another request may start: to a complete holder, or to a partial one.
    pub(super) fn has_room(&self, running: usize, has_all: bool) -> bool {
        running < self.max_requests || !has_all && running < MIN_PARTIAL_REQUESTS
    }
}

impl Session {
    /// Returns the nodes that fetch from other regions: of the known fetchers in this region, those that are ranked
    /// highest. The meeting points have the highest ranks, and every node knows them. So if they fetch, all nodes
    /// agree.
    pub(super) fn sharing_nodes(&self) -> Vec<NodeId> {
        let fetches = |holder: &Holder| {
            is_near(holder) && holder.has_copy && matches!(holder.known, KnownLeaves::Some(_))
        };
        let others = self.holders.iter().filter(|(_, holder)| fetches(holder)).map(|(node, _)| *node);
        self.ranking.first(others.chain([self.node]).collect(), MAX_SHARES)
    }

    /// Computes this node's share from the known nodes of its region that fetch the blob.
    pub(super) fn update_share(&mut self) {
        let (mut nodes, size) = (self.sharing_nodes(), self.map.layout.size());
        // All releases must give these nodes the same order, or two of them would take the same share.
        nodes.sort_unstable_by_key(|node| (mix(size ^ mix(node.get())), *node));
        let index = nodes.iter().position(|node| *node == self.node).filter(|_| !self.is_meeting());
        self.region_share.share = index.map(|index| (index as u64, nodes.len() as u64));
    }

    /// Whether the fetch is new, and still waits to learn what the other nodes of its region have.
    pub(super) fn is_meeting(&self) -> bool {
        let is_unknown = |holder: &Holder| is_near(holder) && holder.known == KnownLeaves::Nothing;
        self.now < MEETING_TIME
            && (self.is_searching || !self.named_nodes.is_empty() || self.holders.values().any(is_unknown))
    }

    /// If `holder` has the whole blob and is in another region, returns all such holders, without those that are late
    /// or much slower than the fastest.
    pub(super) fn remote_holders(&self, holder: &Holder) -> Vec<NodeId> {
        let is_remote = |holder: &Holder| {
            holder.is_active()
                && holder.locality == PeerLocality::OtherRegion
                && holder.known == KnownLeaves::All
        };
        if !is_remote(holder) || self.is_impatient {
            return Vec::new();
        }
        let is_late = |node: NodeId| {
            let mut requests = self.requests.values().filter(|request| request.holder == node);
            requests.any(|request| self.now.saturating_sub(request.started) >= REGION_TIMEOUT)
        };
        let remote = || self.holders.iter().filter(|(_, other)| is_remote(other));
        let min_rate =
            remote().filter_map(|(_, holder)| holder.rate.get()).max().unwrap_or_default() / MAX_SLOWDOWN;
        let is_quick = |node: NodeId, holder: &Holder| {
            holder.rate.get().is_none_or(|rate| rate >= min_rate) && !is_late(node)
        };
        remote().filter(|(node, holder)| is_quick(**node, holder)).map(|(node, _)| *node).collect()
    }

    /// Returns how many requests for leaves run to other regions: to complete holders, or to partial ones. Counted
    /// separately, because each may be behind its own link.
    pub(super) fn count_remote_requests(&self, has_all: bool) -> usize {
        let remote = self.holders.values().filter(|holder| {
            holder.locality == PeerLocality::OtherRegion && (holder.known == KnownLeaves::All) == has_all
        });
        remote.map(|holder| holder.leaf_requests).sum()
    }

    /// Whether `holder` can get a request now. A node without a share sends none to other regions, unless it helps or
    /// is impatient: in a large region, even the piece lists for all nodes would fill the link. The fetch of a small
    /// blob always has a share.
    pub(super) fn may_request(&self, holder: &Holder) -> bool {
        let fetches_remotely =
            self.region_share.share.is_some() || self.region_share.helps || self.is_impatient;
        holder.is_ready(self.now) && (holder.locality != PeerLocality::OtherRegion || fetches_remotely)
    }

    /// Whether this node should fetch a piece from another region itself.
    pub(super) fn is_own_piece(&self, piece: u64) -> bool {
        let is_in_share = self.region_share.share.is_some_and(|(index, count)| piece % count == index);
        is_in_share || self.region_share.helps || self.is_impatient
    }

    /// Lets a node that has fetched its share fetch the others' shares too, if less arrives from them than it could
    /// fetch itself.
    pub(super) fn help_slow_nodes(&mut self) {
        let measured_at = std::mem::replace(&mut self.region_share.measured_at, self.now);
        if self.region_share.idle.is_none() {
            self.region_share.busy += self.now.saturating_sub(measured_at);
        }
        if self.count_remote_requests(true) + self.count_remote_requests(false) > 0 {
            self.region_share.idle = None;
            return;
        }
        let missing = self.map.missing();
        let (since, before) = *self.region_share.idle.get_or_insert((self.now, missing));
        if self.now.saturating_sub(since) < REGION_TIMEOUT {
            return;
        }
        let others_rate = before.saturating_sub(missing) as f64 / REGION_TIMEOUT.as_secs_f64();
        let own_rate = self.region_share.received_leaves as f64 / self.region_share.busy.as_secs_f64();
        self.region_share.helps |= self.region_share.busy >= MIN_MEASUREMENT && others_rate < own_rate / 2.0;
        self.region_share.idle = Some((self.now, missing));
    }
}

/// Whether `node` is the first choice for a piece among these complete holders (rendezvous hashing). Nodes of other
/// regions make the same choice and learn from that holder what it has already sent. So each piece is sent out of a
/// region once before any piece is sent twice.
pub(super) fn is_first_choice(holders: &[NodeId], node: NodeId, size: u64, piece: u64) -> bool {
    // Makes the choice differ between blobs.
    let rank = |node: &NodeId| (mix(piece ^ mix(size ^ mix(node.get()))), *node);
    holders.iter().map(rank).max().is_none_or(|(_, holder)| holder == node)
}

fn is_near(holder: &Holder) -> bool {
    holder.is_active() && holder.locality != PeerLocality::OtherRegion
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_who_share_keep_a_slow_link_busy_together() {
        for (sharing, least) in [(1, 4), (2, 2), (3, 2), (4, 1)] {
            let mut wide = RegionShare { share: Some((0, sharing)), ..RegionShare::default() };
            (0..9).for_each(|_| wide.completed(1, Duration::from_secs(2), Duration::from_millis(150)));
            assert!(wide.has_room(least - 1, true) && !wide.has_room(least, true), "{sharing} share");
            assert!(wide.has_room(MIN_PARTIAL_REQUESTS - 1, false), "{sharing} share");
        }
    }
}
