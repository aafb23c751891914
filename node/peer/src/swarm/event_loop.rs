//! Owns one libp2p swarm: dials on demand, closes connections and stops on request.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use libp2p::core::ConnectedPoint;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, DialError, ListenError, Swarm, SwarmEvent};
use libp2p::{Multiaddr, PeerId};
use proto::identity::{PeerAddress, PeerKey};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::address_dials::{AddressDials, AddressReply};
use super::behaviour::Behaviour;
use super::table::Table;
use crate::error::CallError;
use crate::identity::{key_of, peer_of};
use crate::idle_streams::IdleStreams;
use crate::log_throttle::LogThrottle;
use crate::multiaddress;
use crate::protocol::ConnectionClass;
use crate::shared_state::SharedState;

/// Pause after the first failed dial of a peer. It doubles up to [`MAX_RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// At an edge, the pause then grows by a twentieth each time, up to this: each dial costs some kilobytes.
const MAX_EDGE_RETRY_DELAY: Duration = Duration::from_secs(20);
/// Time between two checks for expired pauses, dials and connections.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for closing all connections.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) type DialReply = oneshot::Sender<Result<(), CallError>>;

/// A request for a connection.
pub(crate) enum ConnectRequest {
    /// Connect to the peer with this key.
    Peer(PeerAddress, DialReply),
    /// Connect to any node at this address, and report which one it is.
    Address(SocketAddr, Option<AddressReply>),
}

/// State of a peer without a connection.
pub(super) enum Attempt {
    /// Host names are being resolved, or a handshake is in progress.
    Running(Running),
    /// The last dial failed. Until this time, requests fail at once.
    WaitingToRetry { until: Instant, delay: Duration },
}

pub(super) struct Running {
    waiting: Vec<DialReply>,
    since: Instant,
    /// Pause if this attempt fails.
    retry_delay: Duration,
    /// Empty until the host names are resolved.
    addresses: Vec<Multiaddr>,
    /// The first dial. The attempt fails when it fails, even if repeated dials are in progress.
    dial: Option<ConnectionId>,
}

pub(crate) struct EventLoop {
    pub(super) class: ConnectionClass,
    pub(super) swarm: Swarm<Behaviour>,
    pub(super) table: Arc<Table>,
    pub(super) shared: Arc<SharedState>,
    pub(super) requests: mpsc::Receiver<ConnectRequest>,
    pub(super) attempts: HashMap<PeerKey, Attempt>,
    pub(super) address_dials: AddressDials,
    /// Host names that are being resolved.
    pub(super) resolving: JoinSet<(PeerKey, Vec<Multiaddr>)>,
    /// Limits log lines about failed handshakes.
    pub(super) handshake_log: LogThrottle,
    pub(super) accept_log: LogThrottle,
}

impl EventLoop {
    /// Runs until the shutdown, then closes all connections.
    pub(super) async fn run(mut self) {
        let (stopped, mut members) = (self.shared.stopped.clone(), self.shared.members.clone());
        let mut tick = tokio::time::interval(TICK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut watching = true;
        loop {
            tokio::select! {
                () = stopped.cancelled() => break,
                event = self.swarm.select_next_some() => self.on_event(event),
                Some(request) = self.requests.recv() => match request {
                    ConnectRequest::Peer(peer, reply) => self.on_dial(peer, reply),
                    ConnectRequest::Address(address, reply) => {
                        self.address_dials.start(&mut self.swarm, address, reply);
                    }
                },
                Some(resolved) = self.resolving.join_next(), if !self.resolving.is_empty() => {
                    // If the resolver panicked, a later tick removes the attempt.
                    if let Ok((key, addresses)) = resolved {
                        self.dial(key, addresses);
                    }
                }
                // If the sender was dropped, the last membership stays valid.
                changed = members.changed(), if watching => {
                    watching = changed.is_ok();
                    self.close(self.table.apply_membership(&members.borrow_and_update()));
                }
                _ = tick.tick() => self.on_tick(),
            }
        }
        self.close_all().await;
    }

    fn on_dial(&mut self, to: PeerAddress, reply: DialReply) {
        let key = to.key();
        if self.table.newest(&key).is_some() {
            let _ = reply.send(Ok(()));
            return;
        }
        let retry_delay = match self.attempts.get_mut(&key) {
            Some(Attempt::Running(running)) => {
                running.waiting.retain(|other| !other.is_closed());
                running.waiting.push(reply);
                return;
            }
            Some(Attempt::WaitingToRetry { until, .. }) if *until > Instant::now() => {
                let _ = reply.send(Err(CallError::Unreachable));
                return;
            }
            Some(Attempt::WaitingToRetry { delay, .. })
                if *delay >= MAX_RETRY_DELAY
                    && self.shared.is_edge()
                    && self.class == ConnectionClass::Control =>
            {
                (*delay + *delay / 20).min(MAX_EDGE_RETRY_DELAY)
            }
            Some(Attempt::WaitingToRetry { delay, .. }) => (*delay * 2).min(MAX_RETRY_DELAY),
            None => FIRST_RETRY_DELAY,
        };
        let is_running = |attempt: &&Attempt| matches!(attempt, Attempt::Running(_));
        if self.attempts.values().filter(is_running).count() >= self.shared.limits.dials {
            let _ = reply.send(Err(CallError::Overloaded));
            return;
        }
        let (waiting, since) = (vec![reply], Instant::now());
        let running = Running { waiting, since, retry_delay, addresses: Vec::new(), dial: None };
        self.attempts.insert(key, Attempt::Running(running));
        let (class, resolve_timeout) = (self.class, self.shared.dial_timeout(Some(key)));
        let multiaddr = move |address| multiaddress::multiaddr(class, address);
        let ips = to.hosts().iter().map(|host| Some((host.ip()?, host.port()).into()));
        if let Some(addresses) = ips.collect::<Option<Vec<SocketAddr>>>() {
            return self.dial(key, addresses.into_iter().map(multiaddr).collect());
        }
        self.resolving.spawn(async move {
            let addresses = tokio::time::timeout(resolve_timeout, multiaddress::resolve(to.hosts())).await;
            (key, addresses.unwrap_or_default().into_iter().map(multiaddr).collect())
        });
    }

    fn dial(&mut self, key: PeerKey, addresses: Vec<Multiaddr>) {
        let Some(peer) = peer_of(key) else { return self.pause_dialling(key) };
        let Some(Attempt::Running(running)) = self.attempts.get_mut(&key) else { return };
        running.addresses.clone_from(&addresses);
        // Always dials: `attempts` already decides when to, and the swarm's conditions do not notice dead connections.
        let dial = DialOpts::peer_id(peer).addresses(addresses).condition(PeerCondition::Always).build();
        let id = dial.connection_id();
        running.dial.get_or_insert(id);
        if let Err(error) = self.swarm.dial(dial) {
            tracing::debug!(link = self.class.name(), peer = %key, %error, "cannot dial a peer");
            self.on_dial_failed(Some(key), id);
        }
    }

    /// Dials again without an address at which another node responded, as after nodes have swapped their addresses.
    /// libp2p gives up the other addresses as soon as one handshake ends.
    fn dial_other_addresses(&mut self, key: PeerKey, wrong: &Multiaddr) {
        let Some(Attempt::Running(running)) = self.attempts.get_mut(&key) else { return };
        let mut others = running.addresses.clone();
        others.retain(|address| multiaddress::socket_address(address) != multiaddress::socket_address(wrong));
        if (1..running.addresses.len()).contains(&others.len()) {
            running.dial = None;
            self.dial(key, others);
        }
    }

    /// Repeats dials that got no response yet, because their first packet may be lost. QUIC and TCP themselves only
    /// repeat it after one second, then after two.
    fn repeat_slow_dials(&mut self) {
        let slow = self.attempts.iter().filter_map(|(key, attempt)| {
            let Attempt::Running(running) = attempt else { return None };
            let is_slow = running.dial.is_some() && running.since.elapsed() >= TICK_INTERVAL;
            // On a slow link, further handshakes would delay the first.
            (is_slow && !self.shared.is_edge_link(*key)).then(|| (*key, running.addresses.clone()))
        });
        for (key, addresses) in slow.collect::<Vec<_>>() {
            self.dial(key, addresses);
        }
    }

    fn on_event(&mut self, event: SwarmEvent<std::convert::Infallible>) {
        match event {
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_connected(peer_id, &endpoint);
                self.address_dials.on_connected(connection_id, peer_id);
            }
            SwarmEvent::ConnectionClosed { peer_id, cause, .. } => {
                let (link, peer) = (self.class.name(), key_of(peer_id).map(|key| key.to_string()));
                let cause = cause.map(|cause| cause.to_string());
                tracing::debug!(link, peer, cause, "closed a connection to a peer");
                self.update_connection_count();
            }
            SwarmEvent::OutgoingConnectionError { peer_id, connection_id, error } => {
                // The key is unknown if only an address was dialled. The error names the address.
                let key = peer_id.and_then(key_of);
                let (link, peer) = (self.class.name(), key.map(|key| key.to_string()));
                tracing::debug!(link, peer, %error, "dialling a peer failed");
                self.address_dials.on_failed(connection_id, &error);
                if let (Some(key), DialError::WrongPeerId { address, .. }) = (key, &error) {
                    self.dial_other_addresses(key, address);
                }
                self.on_dial_failed(key, connection_id);
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                self.on_failed_handshake(&send_back_addr, &error);
            }
            SwarmEvent::ListenerError { error, .. } => {
                if let Some(times) = self.accept_log.count(Instant::now()) {
                    tracing::warn!(link = self.class.name(), %error, times, "cannot accept a connection of a peer");
                }
            }
            SwarmEvent::ListenerClosed { reason, .. } => {
                let link = self.class.name();
                tracing::error!(link, ?reason, "stopped listening: peers can no longer connect to this node");
            }
            _ => {}
        }
    }

    /// Counts and logs a failed incoming handshake. Skips rejected connections, which are logged where they are
    /// rejected, and connections from this node, which may dial itself when it looks for others.
    fn on_failed_handshake(&self, from: &Multiaddr, error: &ListenError) {
        if matches!(error, ListenError::Denied { .. } | ListenError::LocalPeerId { .. }) {
            return;
        }
        self.shared.metrics.of_connections(self.class).handshakes_failed_total.add(1);
        let link = self.class.name();
        match self.handshake_log.count(Instant::now()) {
            Some(times) => tracing::warn!(link, %from, %error, times, "handshakes of peers failed"),
            None => tracing::debug!(link, %from, %error, "the handshake of a peer failed"),
        }
    }

    fn on_connected(&mut self, peer: PeerId, endpoint: &ConnectedPoint) {
        self.shared.metrics.of_connections(self.class).connections_opened_total.add(1);
        self.update_connection_count();
        let Some(key) = key_of(peer) else { return };
        tracing::debug!(link = self.class.name(), peer = %key, dialled = endpoint.is_dialer(), "connected to a peer");
        self.close(self.table.excess_connections(&key, self.shared.limits.connections_per_peer));
        if let Some(Attempt::Running(running)) = self.attempts.remove(&key) {
            for reply in running.waiting {
                let _ = reply.send(Ok(()));
            }
        }
    }

    /// Handles a failed dial. If the peer has connected in the meantime, its attempt is already removed.
    fn on_dial_failed(&mut self, key: Option<PeerKey>, dial: ConnectionId) {
        self.shared.metrics.of_connections(self.class).dials_failed_total.add(1);
        let Some(key) = key else { return };
        if matches!(self.attempts.get(&key), Some(Attempt::Running(running)) if running.dial == Some(dial)) {
            self.pause_dialling(key);
        }
    }

    /// Ends a running attempt and starts the pause.
    fn pause_dialling(&mut self, key: PeerKey) {
        let Some(Attempt::Running(Running { waiting, retry_delay: delay, .. })) = self.attempts.remove(&key)
        else {
            return;
        };
        self.attempts.insert(key, Attempt::WaitingToRetry { until: Instant::now() + delay, delay });
        for reply in waiting {
            let _ = reply.send(Err(CallError::Unreachable));
        }
    }

    fn on_tick(&mut self) {
        self.table.wake_non_members();
        self.shared.stream_limits.for_idle_streams(IdleStreams::close_expired);
        self.close(self.table.expired_non_members(self.shared.limits.non_member_lifetime));
        self.repeat_slow_dials();
        // Removes old pauses, and attempts that are stuck. Resolving host names and the handshake each take at most
        // `dial_timeout`, so an attempt that is much older is stuck.
        let now = Instant::now();

        self.attempts.retain(|key, attempt| match attempt {
            Attempt::Running(running) => running.since + self.shared.dial_timeout(Some(*key)) * 4 > now,
            Attempt::WaitingToRetry { until, delay } => *until + *delay * 4 > now,
        });
    }

    fn close(&mut self, ids: Vec<ConnectionId>) {
        for id in ids {
            self.swarm.close_connection(id);
        }
    }

    fn update_connection_count(&self) {
        self.shared.metrics.of_connections(self.class).connections.set(self.table.len() as u64);
    }

    /// Closes all connections, so that peers notice at once. Takes at most [`CLOSE_TIMEOUT`].
    async fn close_all(mut self) {
        self.close(self.table.ids());
        let closed = async {
            while self.table.len() > 0 {
                let event = self.swarm.select_next_some().await;
                self.on_event(event);
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
    }
}
