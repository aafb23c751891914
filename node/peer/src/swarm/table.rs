//! Table of the open connections, shared by callers, the swarm's behaviour and the event loop. Its mutex is never held
//! across an await.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use libp2p::swarm::ConnectionId;
use parking_lot::Mutex;
use proto::identity::PeerKey;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::error::CallError;
use crate::members::Members;
use crate::protocol::Protocol;

/// Maximum number of requests for streams that wait for one connection.
const MAX_WAITING_REQUESTS: usize = 64;

/// A stream on an open connection. [`CallError::Unreachable`] means that the connection broke.
pub(crate) type OpenStreamResult = Result<libp2p::Stream, CallError>;

/// A request for a stream. If `reply` is dropped without a value, the connection has closed and nothing was sent.
pub(crate) struct OpenStreamRequest {
    pub(crate) protocol: Protocol,
    pub(crate) reply: oneshot::Sender<OpenStreamResult>,
}

/// The handler's side of a table entry.
pub(crate) struct HandlerConnection {
    pub(crate) key: PeerKey,
    pub(crate) requests: mpsc::Receiver<OpenStreamRequest>,
    /// Whether the connection stays open for a while without streams. True for members.
    pub(crate) keeps_open: Arc<AtomicBool>,
}

struct Connection {
    id: ConnectionId,
    requests: mpsc::Sender<OpenStreamRequest>,
    keeps_open: Arc<AtomicBool>,
    since: Instant,
    /// Address from which the peer's packets arrive.
    address: Option<SocketAddr>,
}

impl Connection {
    fn is_member(&self) -> bool {
        self.keeps_open.load(Relaxed)
    }
}

/// All connections of one swarm. Those of one peer are sorted by age, the oldest first.
#[derive(Default)]
pub(crate) struct Table(Mutex<HashMap<PeerKey, Vec<Connection>>>);

/// Whether a key belongs to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    Member,
    NonMember,
}

impl Table {
    /// Adds a connection. The address is the one from which the peer's packets arrive.
    pub(crate) fn add(
        &self,
        id: ConnectionId,
        key: PeerKey,
        membership: Membership,
        address: Option<SocketAddr>,
    ) -> HandlerConnection {
        let (requests, receiver) = mpsc::channel(MAX_WAITING_REQUESTS);
        let keeps_open = Arc::new(AtomicBool::new(membership == Membership::Member));
        let since = Instant::now();
        let connection = Connection { id, requests, keeps_open: keeps_open.clone(), since, address };
        self.0.lock().entry(key).or_default().push(connection);
        HandlerConnection { key, requests: receiver, keeps_open }
    }

    pub(crate) fn remove(&self, id: ConnectionId, key: &PeerKey) {
        let mut peers = self.0.lock();
        if let Some(connections) = peers.get_mut(key) {
            connections.retain(|connection| connection.id != id);
            if connections.is_empty() {
                peers.remove(key);
            }
        }
    }

    /// Returns the id and the request queue of the newest open connection. When a peer has reconnected, older
    /// connections may be dead without having noticed.
    pub(crate) fn newest(&self, key: &PeerKey) -> Option<(ConnectionId, mpsc::Sender<OpenStreamRequest>)> {
        let peers = self.0.lock();
        let newest = peers.get(key)?.iter().rev().find(|connection| !connection.requests.is_closed())?;
        Some((newest.id, newest.requests.clone()))
    }

    /// Returns the peer's address on its newest open connection.
    pub(crate) fn observed_address(&self, key: &PeerKey) -> Option<SocketAddr> {
        self.0.lock().get(key)?.iter().rev().find(|connection| !connection.requests.is_closed())?.address
    }

    /// Returns the peer whose packets arrive from this address on an open connection.
    pub(crate) fn peer_at(&self, address: SocketAddr) -> Option<PeerKey> {
        let is_there =
            |connection: &Connection| connection.address == Some(address) && !connection.requests.is_closed();
        let peers = self.0.lock();
        peers.iter().find(|(_, connections)| connections.iter().any(is_there)).map(|(key, _)| *key)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().values().map(Vec::len).sum()
    }

    /// Returns the number of connections to keys that are not members.
    pub(crate) fn count_non_members(&self) -> usize {
        self.0.lock().values().flatten().filter(|connection| !connection.is_member()).count()
    }

    /// Returns the oldest connections of this peer that exceed `keep`.
    pub(crate) fn excess_connections(&self, key: &PeerKey, keep: usize) -> Vec<ConnectionId> {
        let peers = self.0.lock();
        let connections = peers.get(key).map_or(&[][..], Vec::as_slice);
        let excess = connections.len().saturating_sub(keep);
        connections.iter().take(excess).map(|connection| connection.id).collect()
    }

    /// Applies a new membership. Returns the connections of former members, which must be closed.
    pub(crate) fn apply_membership(&self, members: &Members) -> Vec<ConnectionId> {
        let mut removed = Vec::new();
        for (key, connections) in self.0.lock().iter() {
            let member = members.contains(key);
            for connection in connections {
                let was = connection.keeps_open.swap(member, Relaxed);
                if was && !member {
                    removed.push(connection.id);
                }
            }
        }
        removed
    }

    /// Returns the connections to non-members that are older than `max_age`, which must be closed.
    pub(crate) fn expired_non_members(&self, max_age: Duration) -> Vec<ConnectionId> {
        let peers = self.0.lock();
        let is_expired =
            |connection: &&Connection| !connection.is_member() && connection.since.elapsed() > max_age;
        peers.values().flatten().filter(is_expired).map(|connection| connection.id).collect()
    }

    /// Wakes the handlers of non-members' connections, so that they check their idle time. On QUIC the end of a stream
    /// does not wake them.
    pub(crate) fn wake_non_members(&self) {
        for connection in self.0.lock().values().flatten().filter(|connection| !connection.is_member()) {
            // The receiver is dropped at once, so the handler skips this request.
            let (reply, _) = oneshot::channel();
            let _ = connection.requests.try_send(OpenStreamRequest { protocol: Protocol::Join, reply });
        }
    }

    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        self.0.lock().values().flatten().map(|connection| connection.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> PeerKey {
        PeerKey::new([byte; 32])
    }

    fn id(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    #[tokio::test]
    async fn the_newest_living_connection_is_used() {
        let table = Table::default();
        let mut old = table.add(id(1), key(1), Membership::Member, None);
        let new = table.add(id(2), key(1), Membership::Member, None);
        drop(new);
        let (reply, _answer) = oneshot::channel();
        let (_, way) = table.newest(&key(1)).expect("one lives");
        way.send(OpenStreamRequest { protocol: Protocol::Raft, reply }).await.expect("taken");
        assert!(old.requests.recv().await.is_some());
        drop(old);
        assert!(table.newest(&key(1)).is_none(), "a closed connection is not returned");
        table.remove(id(1), &key(1));
        table.remove(id(2), &key(1));
        assert_eq!(table.len(), 0);
    }

    #[tokio::test]
    async fn a_change_of_membership_moves_connections_both_ways() {
        let table = Table::default();
        let _seats = [
            table.add(id(1), key(1), Membership::Member, None),
            table.add(id(2), key(2), Membership::NonMember, None),
        ];
        assert_eq!(table.count_non_members(), 1);
        assert_eq!(table.apply_membership(&[key(2)].into_iter().collect()), [id(1)]);
        assert_eq!(table.expired_non_members(Duration::ZERO), [id(1)]);
        assert_eq!(
            table.apply_membership(&[key(2)].into_iter().collect()),
            [],
            "each connection is returned once"
        );
    }

    #[tokio::test]
    async fn the_oldest_are_beyond_the_bound() {
        let table = Table::default();
        let _seats: Vec<_> =
            (0..5).map(|number| table.add(id(number), key(1), Membership::Member, None)).collect();
        assert_eq!(table.excess_connections(&key(1), 3), [id(0), id(1)]);
        assert_eq!(table.excess_connections(&key(1), 5), []);
        assert_eq!(table.excess_connections(&key(2), 0), []);
    }
}
