//! One libp2p swarm in its own task, and the handle with which callers open streams. Control connections and bulk
//! connections each have their own swarm.

mod address_dials;
mod behaviour;
mod event_loop;
mod handler;
mod table;

use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::core::upgrade::Version;
use libp2p::swarm::{Config, Swarm};
use proto::identity::PeerAddress;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::error::CallError;
use crate::idle_streams::StreamOrigin;
use crate::inbound::Inbound;
use crate::log_throttle::LogThrottle;
use crate::mdns_discovery::MdnsDiscovery;
use crate::protocol::{ConnectionClass, Protocol};
use crate::transport::MuxedTransport;

use address_dials::AddressDials;
pub use address_dials::NodeAtAddress;
use behaviour::Behaviour;
use event_loop::{ConnectRequest, EventLoop};
use table::{OpenStreamRequest, Table};

/// Maximum number of dial requests that wait for the event loop.
const MAX_WAITING_DIALS: usize = 1024;
/// Maximum number of attempts to open one stream. Each attempt tries a connection, and dials first if none is open.
const MAX_ATTEMPTS: usize = 3;

/// Opens streams to peers.
pub(crate) struct SwarmHandle {
    pub(crate) table: Arc<Table>,
    dials: mpsc::Sender<ConnectRequest>,
}

/// Starts the swarm's tasks in `inbound.shared.tasks`.
pub(crate) fn start(
    class: ConnectionClass,
    transport: MuxedTransport,
    local_peer: PeerId,
    discovery: Option<MdnsDiscovery>,
    inbound: &Arc<Inbound>,
) -> SwarmHandle {
    let (shared, table) = (&inbound.shared, Arc::new(Table::default()));
    let behaviour = Behaviour {
        class,
        table: table.clone(),
        inbound: inbound.clone(),
        shared: shared.clone(),
        discovery,
        pending: HashMap::new(),
        log_throttles: Default::default(),
    };
    let tasks = shared.tasks.clone();
    let executor = move |task: Pin<Box<dyn Future<Output = ()> + Send>>| drop(tasks.spawn(task));
    let mut config =
        Config::with_executor(executor).with_idle_connection_timeout(shared.limits.non_member_idle_timeout);
    if class == ConnectionClass::Control {
        // Saves each call the round trip for negotiating its protocol. Not for bulk: there the accepting side may send
        // the first bytes, and one stream carries many bytes.
        config = config.with_substream_upgrade_protocol_override(Version::V1Lazy);
    }
    let (dials, requests) = mpsc::channel(MAX_WAITING_DIALS);
    let event_loop = EventLoop {
        class,
        swarm: Swarm::new(transport, behaviour, local_peer, config),
        table: table.clone(),
        shared: shared.clone(),
        requests,
        attempts: HashMap::new(),
        address_dials: AddressDials::new(class, shared.clone()),
        resolving: JoinSet::new(),
        handshake_log: LogThrottle::default(),
        accept_log: LogThrottle::default(),
    };
    let guard = shared.loop_ended.clone().drop_guard();
    shared.tasks.spawn(async move {
        let _guard = guard;
        event_loop.run().await
    });
    SwarmHandle { table, dials }
}

impl SwarmHandle {
    /// Opens a stream to this peer, on the newest connection or a new one. Nothing is sent on it yet. Cancel safe.
    pub(crate) async fn open(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
        deadline: Instant,
    ) -> Result<(libp2p::Stream, StreamOrigin), CallError> {
        timeout_at(deadline, self.open_with_retries(to, protocol))
            .await
            .unwrap_or(Err(CallError::Unreachable))
    }

    async fn open_with_retries(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
    ) -> Result<(libp2p::Stream, StreamOrigin), CallError> {
        for _ in 0..MAX_ATTEMPTS {
            if self.table.newest(&to.key()).is_none() {
                self.dial(to).await?;
            }
            let Some((connection, requests)) = self.table.newest(&to.key()) else { continue };
            let (reply, response) = oneshot::channel();
            let sent = requests.send(OpenStreamRequest { protocol, reply }).await;
            // If the connection ends now, the request stays queued until the last sender is dropped. Keeping this
            // sender could make the wait below endless.
            drop(requests);
            if sent.is_err() {
                continue;
            }
            match response.await {
                // The connection broke before anything was sent, so another one can be tried.
                Ok(Err(CallError::Unreachable)) | Err(_) => {}
                Ok(stream) => {
                    return Ok((stream?, StreamOrigin { connection, opened: Instant::now() }));
                }
            }
        }
        Err(CallError::Unreachable)
    }

    /// Starts to dial an address, whatever key the node there has. Does nothing if too many requests wait.
    pub(crate) fn dial_address(&self, address: SocketAddr) {
        let _ = self.dials.try_send(ConnectRequest::Address(address, None));
    }

    /// Returns the node at this address, whatever its key. Connects to it if needed. Cancel safe.
    pub(crate) async fn identify(&self, address: SocketAddr) -> Result<NodeAtAddress, CallError> {
        if let Some(key) = self.table.peer_at(address) {
            return Ok(NodeAtAddress::Peer(key));
        }
        let (reply, response) = oneshot::channel();
        let request = ConnectRequest::Address(address, Some(reply));
        self.dials.send(request).await.map_err(|_| CallError::Stopped)?;
        response.await.unwrap_or(Err(CallError::Unreachable))
    }

    async fn dial(&self, to: &PeerAddress) -> Result<(), CallError> {
        let (reply, response) = oneshot::channel();
        let request = ConnectRequest::Peer(to.clone(), reply);
        self.dials.send(request).await.map_err(|_| CallError::Stopped)?;
        response.await.unwrap_or(Err(CallError::Stopped))
    }
}
