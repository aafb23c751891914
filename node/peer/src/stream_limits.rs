//! Limits on parallel streams, for each peer, protocol and direction.
//!
//! Every pair of peer and protocol has its own slots. So a thousand forwarded commands leave the slots of Raft to the
//! same peer free.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::identity::PeerKey;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::error::CallError;
use crate::idle_streams::{IdleStreams, MAX_OFFERS};
use crate::link::Link;
use crate::loss_probe::{self, PingPace};
use crate::members::Members;
use crate::metrics::Counter;
use crate::probe_history::ProbeHistory;
use crate::protocol::{ConnectionClass, Protocol};

/// Frames up to this length, in bytes, are exempt from the memory [`Budget`].
const UNBUDGETED_FRAME_SIZE: usize = 64 * 1024;
/// Unit of the budget, in bytes.
const BUDGET_UNIT: usize = 1024;
/// Budget of each direction, as a number of frames of maximum length.
const BUDGET_FRAMES: usize = 4;

/// Slots, budgets and idle streams of one protocol with one peer.
pub(crate) struct ProtocolLimits {
    /// Slots for calls and streams that this node starts.
    pub(crate) outgoing: Arc<Semaphore>,
    /// Limits how many calls wait for an outgoing slot.
    pub(crate) waiting: Semaphore,
    /// Slots for calls and streams that the peer starts.
    pub(crate) incoming: Arc<Semaphore>,
    /// Memory budgets for received requests and responses. Separate, so that neither blocks the other.
    pub(crate) requests: Budget,
    pub(crate) responses: Budget,
    /// Streams that this node opened and can use for another call.
    pub(crate) idle_streams: IdleStreams,
    /// Slots for streams that the peer opened and may use for another call.
    pub(crate) offers: Semaphore,
}

impl ProtocolLimits {
    fn new(protocol: Protocol, waiting: usize) -> Self {
        let max_concurrent = protocol.max_concurrent();
        let budget = || Budget::new(protocol.frame_limit() * BUDGET_FRAMES);
        Self {
            outgoing: Arc::new(Semaphore::new(max_concurrent)),
            waiting: Semaphore::new(waiting),
            incoming: Arc::new(Semaphore::new(max_concurrent * 2)),
            requests: budget(),
            responses: budget(),
            idle_streams: IdleStreams::new(),
            offers: Semaphore::new(MAX_OFFERS),
        }
    }

    /// Waits for a slot for a call or stream of this node. Cancel safe.
    pub(crate) async fn acquire_outgoing(
        &self,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, CallError> {
        if let Ok(slot) = self.outgoing.clone().try_acquire_owned() {
            return Ok(slot);
        }
        let _waiting = self.waiting.try_acquire().map_err(|_| CallError::Overloaded)?;
        let slot = timeout_at(deadline, self.outgoing.clone().acquire_owned()).await;
        slot.ok().and_then(Result::ok).ok_or(CallError::Overloaded)
    }
}

/// Limits the bytes of received frames in memory. A frame reserves its whole length before it is read, so two partly
/// read frames never wait for each other.
pub(crate) struct Budget(Arc<Semaphore>);

impl Budget {
    fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes / BUDGET_UNIT)))
    }

    /// Waits until a frame of this length fits. Dropping the permit frees its bytes. Cancel safe.
    pub(crate) async fn take(&self, length: usize) -> Option<OwnedSemaphorePermit> {
        if length <= UNBUDGETED_FRAME_SIZE {
            return None;
        }
        let units = u32::try_from(length.div_ceil(BUDGET_UNIT)).unwrap_or(u32::MAX);
        self.0.clone().acquire_many_owned(units).await.ok()
    }
}

/// Limits and counters of all protocols with one peer.
pub(crate) struct PeerLimits {
    protocols: [ProtocolLimits; Protocol::ALL.len()],
    /// Time of the last ping.
    pub(crate) ping_pace: PingPace,
    /// Bytes sent and received on streams, for each kind of connection.
    pub(crate) bytes: [Counter; ConnectionClass::ALL.len()],
    pub(crate) probes: watch::Sender<ProbeHistory>,
    pub(crate) link: Arc<Link>,
}

impl PeerLimits {
    fn new(waiting: usize) -> Self {
        let limits = Protocol::ALL.map(|protocol| ProtocolLimits::new(protocol, waiting));
        Self {
            protocols: limits,
            ping_pace: PingPace::default(),
            bytes: Default::default(),
            probes: watch::Sender::default(),
            link: Arc::default(),
        }
    }

    pub(crate) fn of(&self, protocol: Protocol) -> &ProtocolLimits {
        &self.protocols[protocol as usize]
    }
}

/// Limits of all peers.
pub(crate) struct StreamLimits {
    peers: Mutex<HashMap<PeerKey, Arc<PeerLimits>>>,
    /// Shared by all keys that are not members.
    non_members: Arc<PeerLimits>,
    waiting: usize,
    /// Slots for pings to all peers.
    pub(crate) pings: Arc<Semaphore>,
}

impl StreamLimits {
    /// `waiting` is the maximum number of waiting calls for each protocol and peer.
    pub(crate) fn new(waiting: usize) -> Self {
        let pings = Arc::new(Semaphore::new(loss_probe::MAX_CONCURRENT_PINGS));
        Self { peers: Mutex::default(), non_members: Arc::new(PeerLimits::new(waiting)), waiting, pings }
    }

    /// Returns the bytes sent to and received from each member since it became one.
    pub(crate) fn moved_bytes(&self) -> Vec<(PeerKey, u64)> {
        let peers = self.peers.lock();
        peers.iter().map(|(key, limits)| (*key, limits.link.wire_bytes.get())).collect()
    }

    pub(crate) fn has_busy_link(&self) -> bool {
        self.peers.lock().values().any(|limits| limits.link.is_busy())
    }

    /// Calls `visit` with the idle streams of each member and protocol.
    pub(crate) fn for_idle_streams(&self, visit: impl Fn(&IdleStreams)) {
        let peers = self.peers.lock();
        peers.values().flat_map(|limits| &limits.protocols).for_each(|limits| visit(&limits.idle_streams));
    }

    /// Returns the limits of this peer.
    pub(crate) fn of(&self, key: PeerKey, members: &Members) -> Arc<PeerLimits> {
        if !members.contains(&key) {
            return self.non_members.clone();
        }
        let mut peers = self.peers.lock();
        if let Some(limits) = peers.get(&key) {
            return limits.clone();
        }
        // Removes peers that are no longer members. Running streams keep their own reference.
        peers.retain(|other, _| members.contains(other));
        let limits = Arc::new(PeerLimits::new(self.waiting));
        peers.insert(key, limits.clone());
        limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_have_lanes_of_their_own_and_strangers_share() {
        let key = |byte| PeerKey::new([byte; 32]);
        let members: Members = [key(1), key(2)].into_iter().collect();
        let limits = StreamLimits::new(1);
        assert!(Arc::ptr_eq(&limits.of(key(1), &members), &limits.of(key(1), &members)));
        assert!(!Arc::ptr_eq(&limits.of(key(1), &members), &limits.of(key(2), &members)));
        assert!(Arc::ptr_eq(&limits.of(key(3), &members), &limits.of(key(4), &members)));
        let fewer: Members = [key(2), key(5)].into_iter().collect();
        limits.of(key(5), &fewer);
        assert_eq!(limits.peers.lock().len(), 2, "of members only");
    }

    #[tokio::test]
    async fn long_frames_wait_for_each_other_and_short_ones_do_not() {
        let budget = Budget::new(2 * UNBUDGETED_FRAME_SIZE);
        let long = budget.take(2 * UNBUDGETED_FRAME_SIZE).await.expect("fits");
        assert!(budget.take(UNBUDGETED_FRAME_SIZE).await.is_none(), "short frames need nothing");
        let next = budget.take(UNBUDGETED_FRAME_SIZE + 1);
        tokio::pin!(next);
        assert!(futures::poll!(next.as_mut()).is_pending());
        drop(long);
        assert!(next.await.is_some());
    }
}
