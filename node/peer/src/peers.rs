//! The public handle for calls and streams to other nodes.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use proto::identity::{PeerAddress, PeerKey};
use proto::reachability::TransportState;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::error::{CallError, StartError};
use crate::identity;
use crate::idle_streams::IdleStreams;
use crate::inbound::{Inbound, ProtocolHandler};
use crate::link::{LinkState, MAX_BACKLOG_TIME};
use crate::loss_probe::PING_TIMEOUT;
use crate::mdns_discovery::{MdnsAddresses, MdnsDiscovery};
use crate::members::Members;
use crate::metrics::Metrics;
use crate::probe_history::ProbeHistory;
use crate::protocol::{Callers, ConnectionClass, Protocol};
use crate::settings::Settings;
use crate::shared_state::SharedState;
use crate::stream::ByteStream;
use crate::stream_limits::{PeerLimits, StreamLimits};
use crate::swarm::{self, SwarmHandle};
use crate::transport;

/// A stream that takes longer to open causes a probe of the peer.
const SLOW_OPEN_TIME: Duration = Duration::from_millis(800);

/// Connections between this node and its peers. Cheap to clone. When the last clone is dropped, everything stops.
/// Handlers that hold a clone keep the connections open until [`Peers::shutdown`].
#[derive(Clone)]
pub struct Peers(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    /// Stops everything when the last handle is dropped.
    _stop: DropGuard,
    key: PeerKey,
    address: SocketAddr,
    pub(crate) control: SwarmHandle,
    bulk: SwarmHandle,
    pub(crate) discovered: MdnsAddresses,
    inbound: Arc<Inbound>,
    pub(crate) shared: Arc<SharedState>,
}

impl Peers {
    /// Binds the port and starts. Only pings and probes are served at first. `members` is read for every stream; keys
    /// that leave it lose their connections. Must be called inside a tokio runtime.
    pub fn start(settings: Settings, members: watch::Receiver<Members>) -> Result<Self, StartError> {
        let Settings { seed, listen, enable_discovery, limits } = settings;
        let keypair = identity::keypair(seed)?;
        let local_peer = keypair.public().to_peer_id();
        let key = identity::key_of(local_peer).ok_or(StartError::Key)?;

        let shared = Arc::new(SharedState {
            key,
            is_presumed_edge: false.into(),
            members,
            stream_limits: StreamLimits::new(limits.calls_waiting),
            limits,
            metrics: Arc::default(),
            tasks: TaskTracker::new(),
            closing: CancellationToken::new(),
            stopped: CancellationToken::new(),
            loop_ended: CancellationToken::new(),
        });
        let bound = transport::bind(&keypair, listen, &shared)?;
        let inbound = Arc::new(Inbound::new(shared.clone()));
        let pong = |_, _| futures::future::ready(Some(Vec::new())).boxed();
        inbound.serve(Protocol::Ping, ProtocolHandler::Calls(Arc::new(pong)));
        let echo = |_, message| futures::future::ready(Some(message)).boxed();
        inbound.serve(Protocol::Probe, ProtocolHandler::Calls(Arc::new(echo)));
        let discovered = MdnsAddresses::default();
        let discovery =
            enable_discovery.then(|| MdnsDiscovery::new(local_peer, discovered.clone())).transpose()?;
        let control = swarm::start(ConnectionClass::Control, bound.control, local_peer, discovery, &inbound);
        let bulk = swarm::start(ConnectionClass::Bulk, bound.bulk, local_peer, None, &inbound);
        let (address, _stop) = (bound.address, shared.stopped.clone().drop_guard());
        tracing::info!(%address, peer = %key, "listening for peers");
        Ok(Self(Arc::new(Inner { _stop, key, address, control, bulk, discovered, inbound, shared })))
    }

    /// Returns the address on which this node listens, with the actual port if the setting was 0.
    pub fn local_address(&self) -> SocketAddr {
        self.0.address
    }

    pub fn key(&self) -> PeerKey {
        self.0.key
    }

    pub fn metrics(&self) -> &Metrics {
        &self.0.shared.metrics
    }

    /// Returns the bytes exchanged with each member since it became one, in both directions. Encryption and packet
    /// headers are included; the number of TCP packets is estimated.
    pub fn moved_bytes(&self) -> Vec<(PeerKey, u64)> {
        self.0.shared.stream_limits.moved_bytes()
    }

    /// Treats all links as those of an edge, whatever the members say. A node that joins is not among them yet.
    pub fn presume_edge(&self, is_edge: bool) {
        self.0.shared.is_presumed_edge.store(is_edge, std::sync::atomic::Ordering::Relaxed);
    }

    /// Returns the measurements of the link to a member. Calls and streams add its extra time to their timeouts.
    pub fn link_state(&self, peer: PeerKey) -> LinkState {
        let shared = &self.0.shared;
        LinkState {
            received_bytes: shared.link(peer).received_bytes.get(),
            extra_time: shared.extra_time(peer),
        }
    }

    /// Whether bytes of blobs have moved to or from a member within `time`.
    pub fn has_moved_blobs_within(&self, peer: PeerKey, time: Duration) -> bool {
        self.0.shared.link(peer).has_moved_within(time)
    }

    /// Like [`Peers::open`], for a short exchange that must not wait behind the blobs on a link to an edge.
    pub async fn open_urgent(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
        timeout: Duration,
    ) -> Result<ByteStream, CallError> {
        if self.0.shared.is_congested(to.key()) && self.is_connected(ConnectionClass::Control, &to.key()) {
            return self.open_on(ConnectionClass::Control, to, protocol, timeout).await;
        }
        self.open(to, protocol, timeout).await
    }

    /// Opens a byte stream before the timeout. A peer that has too many streams, or does not know this node as a
    /// member, accepts the stream first and then closes it. Cancel safe.
    pub async fn open(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
        timeout: Duration,
    ) -> Result<ByteStream, CallError> {
        let limits = self.peer_limits(to, protocol)?;
        let (deadline, mut probes) = (Instant::now() + timeout, limits.probes.subscribe());
        let class = self.class_for(to, protocol, &probes.borrow());
        let switched = async {
            tokio::time::sleep(SLOW_OPEN_TIME + 2 * self.0.shared.extra_time(to.key())).await;
            if !(self.0.shared.is_edge_link(to.key())
                && self.is_connected(class, &to.key())
                && limits.link.is_busy())
            {
                limits.probes.send_modify(ProbeHistory::suspect);
            }
            let _ = probes.wait_for(|history| self.class_for(to, protocol, history) != class).await;
        };
        tokio::select! {
            opened = self.open_on(class, to, protocol, timeout) => match opened {
                // A firewall that rejects connections fails all retries of the caller sooner than a probe ends.
                Err(CallError::Unreachable) => {
                    limits.probes.send_modify(ProbeHistory::suspect);
                    if !self.responds_on(class.other(), to).await {
                        return Err(CallError::Unreachable);
                    }
                }
                opened => return opened,
            },
            () = switched => {}
        }
        self.open_on(class.other(), to, protocol, deadline - Instant::now()).await
    }

    /// Whether the peer answers a ping on a connection that is open already. That of a killed peer looks open for seconds.
    async fn responds_on(&self, class: ConnectionClass, to: &PeerAddress) -> bool {
        let Ok(limits) = self.peer_limits(to, Protocol::Ping) else { return false };
        let deadline = Instant::now() + PING_TIMEOUT + self.0.shared.extra_time(to.key());
        self.is_connected(class, &to.key())
            && self.call_on(class, to, &limits, Protocol::Ping, &[], deadline).await.is_ok()
    }

    /// Returns the protocol's usual kind of connection, unless only the other one works.
    pub(crate) fn class_for(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
        probes: &ProbeHistory,
    ) -> ConnectionClass {
        let latest = probes.latest();
        // A silent QUIC connection ends within seconds, so an open one is better evidence than the last probe.
        let is_outdated =
            latest.udp == TransportState::Silent && self.is_connected(ConnectionClass::Control, &to.key());
        probes.only_class().filter(|_| !is_outdated).unwrap_or(protocol.connection_class())
    }

    /// Like [`Peers::open`], on the given kind of connection. On a control connection, calls to the peer may wait behind
    /// the bytes of the stream.
    pub async fn open_on(
        &self,
        class: ConnectionClass,
        to: &PeerAddress,
        protocol: Protocol,
        timeout: Duration,
    ) -> Result<ByteStream, CallError> {
        let shared = &self.0.shared;
        let deadline = Instant::now() + timeout + shared.extra_time(to.key());
        let open = async {
            let limits = self.peer_limits(to, protocol)?;
            let slots = [Some(limits.of(protocol).acquire_outgoing(deadline).await?), None];
            let expired = async {
                tokio::time::sleep_until(deadline).await;
                // The peer's response waits behind the bytes of other streams.
                while shared.is_congested(to.key()) && limits.link.is_busy() {
                    tokio::time::sleep(SLOW_OPEN_TIME).await;
                }
            };
            let (stream, _) = tokio::select! {
                biased;
                opened = self.handle(class).open(to, protocol, deadline + MAX_BACKLOG_TIME) => opened?,
                () = expired => return Err(CallError::Unreachable),
            };
            let (metrics, idle_timeout) =
                (shared.metrics.clone(), shared.stream_idle_timeout(to.key(), protocol));
            Ok(ByteStream::new(stream, protocol, metrics, Some(idle_timeout), slots)
                .with_peer_limits(limits, class))
        };
        self.with_metrics(protocol, open).await
    }

    /// Serves calls of this protocol with `handler`, which gets the caller's key and message. `None` refuses the call.
    /// The handler keeps running when its caller gives up. It is cancelled after [`Protocol::handler_timeout`] or at
    /// the end of [`Peers::shutdown`]. A second handler replaces the first.
    pub fn serve<H, F>(&self, protocol: Protocol, handler: H)
    where
        H: Fn(PeerKey, Vec<u8>) -> F + Send + Sync + 'static,
        F: Future<Output = Option<Vec<u8>>> + Send + 'static,
    {
        let calls = Arc::new(move |key, message| handler(key, message).boxed());
        self.0.inbound.serve(protocol, ProtocolHandler::Calls(calls));
    }

    /// Serves streams of this protocol with `handler`, which gets the peer's key. It is cancelled at the end of
    /// [`Peers::shutdown`]. A second handler replaces the first.
    pub fn serve_streams<H, F>(&self, protocol: Protocol, handler: H)
    where
        H: Fn(PeerKey, ByteStream) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let streams = Arc::new(move |key, stream| handler(key, stream).boxed());
        self.0.inbound.serve(protocol, ProtocolHandler::Streams(streams));
    }

    /// Stops accepting calls and streams, and waits for running ones until the timeout. Then cancels the rest and
    /// closes all connections, which takes about one more second. Cancel safe, and can be called again.
    pub async fn shutdown(&self, timeout: Duration) {
        /// Time limit for closing all connections and ending their tasks.
        const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
        let Inner { inbound, shared, .. } = &*self.0;
        shared.closing.cancel();
        // When all slots are free, no stream is being served.
        let all = u32::try_from(shared.limits.streams).unwrap_or(u32::MAX);
        if tokio::time::timeout(timeout, inbound.wait_until_idle(all)).await.is_err() {
            tracing::warn!("shutdown: cancelled streams of peers that were still being served");
        }
        inbound.remove_handlers();
        shared.stopped.cancel();
        shared.tasks.close();
        if tokio::time::timeout(CLOSE_TIMEOUT, shared.tasks.wait()).await.is_err() {
            tracing::warn!("shutdown: connections to peers did not close in time");
        }
        // Each stream keeps the socket open.
        shared.stream_limits.for_idle_streams(IdleStreams::close_all);
    }

    /// Returns a token that is cancelled when one of the event loops ends. Before a shutdown that is an internal error,
    /// after which no connection is made.
    pub fn loop_ended(&self) -> CancellationToken {
        self.0.shared.loop_ended.child_token()
    }

    pub(crate) fn handle(&self, class: ConnectionClass) -> &SwarmHandle {
        match class {
            ConnectionClass::Control => &self.0.control,
            ConnectionClass::Bulk => &self.0.bulk,
        }
    }

    /// Checks whether the peer may be called, and returns its limits.
    pub(crate) fn peer_limits(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
    ) -> Result<Arc<PeerLimits>, CallError> {
        if self.0.shared.closing.is_cancelled() {
            return Err(CallError::Stopped);
        }
        let members = self.0.shared.members.borrow().clone();
        if protocol.callers() == Callers::Members && !members.contains(&to.key()) {
            return Err(CallError::NotMember);
        }
        Ok(self.0.shared.stream_limits.of(to.key(), &members))
    }

    pub(crate) async fn with_metrics<T>(
        &self,
        protocol: Protocol,
        work: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let metrics = self.metrics().protocol(protocol);
        metrics.opened_total.add(1);
        let stopped = self.0.shared.stopped.run_until_cancelled(work).await;
        let result = stopped.unwrap_or(Err(CallError::Stopped));
        if result.is_err() {
            metrics.failed_total.add(1);
        }
        result
    }
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers").field("key", &self.0.key).field("address", &self.0.address).finish()
    }
}

#[cfg(test)]
#[path = "peers_test/mod.rs"]
mod tests;
