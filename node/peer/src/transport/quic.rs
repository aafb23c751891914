//! QUIC as a libp2p transport (specs/quic), with timers for each connection.
//!
//! The node that dials chooses them: it alone sends keep-alives, and the shorter idle timeout of the two sides applies.
//! Full nodes must notice a dead peer within seconds, while an edge pays for each packet.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use aws_lc_rs::hmac;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, StreamExt};
use if_watch::IfEvent;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use libp2p::identity::Keypair;
use libp2p::{Multiaddr, PeerId, tls};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::crypto::{CryptoError, HmacKey};
use quinn::{ClientConfig, Endpoint, EndpointConfig, MtuDiscoveryConfig, ServerConfig, TransportConfig};
use quinn_proto::HashedConnectionIdGenerator;
use socket2::{Domain, Socket, Type};

use super::quic_connection::{self, EDGE_KEEP_ALIVE, KeepAlives};
use crate::error::StartError;
use crate::multiaddress;
use crate::protocol::ConnectionClass;
use crate::settings::Limits;
use crate::shared_state::SharedState;

/// Flow control windows in bytes, of one stream and of a whole connection.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;
/// Maximum number of streams that the peer may have open. More than all protocols together need.
const MAX_STREAMS: u32 = 1024;
const EDGE_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two searches for a larger packet size. Each costs some kilobytes.
const MTU_SEARCH_INTERVAL: Duration = Duration::from_secs(6 * 3600);

type Handshake = BoxFuture<'static, io::Result<(PeerId, StreamMuxerBox)>>;
type Event = TransportEvent<Handshake, io::Error>;

/// Signs the tokens of stateless resets. libp2p makes quinn implement its trait for the keys of `ring` only.
struct ResetKey(hmac::Key);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature: &mut [u8]) {
        signature.copy_from_slice(hmac::sign(&self.0, data).as_ref());
    }

    fn signature_len(&self) -> usize {
        self.0.algorithm().digest_algorithm().output_len()
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        hmac::verify(&self.0, data, signature).map_err(|_| CryptoError)
    }
}

#[derive(Clone)]
pub(super) struct Config {
    endpoint: EndpointConfig,
    server: ServerConfig,
    frequent: ClientConfig,
    rare: ClientConfig,
}

impl Config {
    pub(super) fn new(keypair: &Keypair, limits: &Limits) -> Result<Self, StartError> {
        Self::build(keypair, limits).map_err(StartError::Tls)
    }

    fn build(keypair: &Keypair, limits: &Limits) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let mut server = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(
            tls::make_server_config(keypair)?,
        )?));
        server.transport_config(timers(EDGE_IDLE_TIMEOUT, None)).migration(false);
        let mut frequent =
            ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls::make_client_config(keypair, None)?)?));
        let mut rare = frequent.clone();
        let keep_alive = (limits.silence_timeout / 4).max(Duration::from_millis(50));
        frequent.transport_config(timers(limits.silence_timeout, Some(keep_alive)));
        rare.transport_config(timers(EDGE_IDLE_TIMEOUT, Some(EDGE_KEEP_ALIVE)));

        // With the same keys after a restart, the node can tell its peers that their connections are gone.
        let secret = |purpose: &[u8]| keypair.derive_secret(purpose).ok_or("the key has no secret");
        let reset_key = hmac::Key::new(hmac::HMAC_SHA256, &secret(b"libp2p quic stateless reset key")?);
        let id_key = u64::from_le_bytes(secret(b"shoal quic connection ids")?[..8].try_into()?);
        let mut endpoint = EndpointConfig::new(Arc::new(ResetKey(reset_key)));
        endpoint
            .supported_versions(vec![1])
            .cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(id_key)));
        Ok(Self { endpoint, server, frequent, rare })
    }

    fn bind(&self, address: SocketAddr, accepts: bool) -> io::Result<Endpoint> {
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
        if address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.bind(&address.into())?;
        let server = accepts.then(|| self.server.clone());
        Endpoint::new(self.endpoint.clone(), server, socket.into(), Arc::new(quinn::TokioRuntime))
    }
}

fn timers(idle_timeout: Duration, keep_alive: Option<Duration>) -> Arc<TransportConfig> {
    let (mut config, mut mtu_search) = (TransportConfig::default(), MtuDiscoveryConfig::default());
    mtu_search.interval(MTU_SEARCH_INTERVAL);
    config
        .max_idle_timeout(idle_timeout.try_into().ok())
        .keep_alive_interval(keep_alive)
        .max_concurrent_bidi_streams(MAX_STREAMS.into())
        .max_concurrent_uni_streams(0u32.into())
        .datagram_receive_buffer_size(None)
        .stream_receive_window(STREAM_WINDOW.into())
        .receive_window(CONNECTION_WINDOW.into())
        .mtu_discovery_config(Some(mtu_search))
        .allow_spin(false);
    Arc::new(config)
}

/// Bound sockets. They accept connections after `listen_on`.
pub(super) struct Quic {
    config: Config,
    shared: Arc<SharedState>,
    /// The listening sockets come first, so that dials use their port: hole punching needs that.
    endpoints: Vec<(SocketAddr, Endpoint)>,
    events: SelectAll<BoxStream<'static, Event>>,
}

impl Quic {
    /// `[::]` accepts IPv4 too. Must be called inside a tokio runtime.
    pub(super) fn bind(config: Config, address: SocketAddr, shared: Arc<SharedState>) -> io::Result<Self> {
        let ipv4 =
            (address.ip() == Ipv6Addr::UNSPECIFIED).then(|| (Ipv4Addr::UNSPECIFIED, address.port()).into());
        let endpoints =
            [address].into_iter().chain(ipv4).map(|address| Ok((address, config.bind(address, true)?)));
        Ok(Self {
            endpoints: endpoints.collect::<io::Result<_>>()?,
            config,
            shared,
            events: SelectAll::new(),
        })
    }

    fn endpoint_for(&mut self, to: IpAddr) -> io::Result<Endpoint> {
        let reaches = |own: IpAddr| {
            own.is_ipv4() == to.is_ipv4() && (!to.is_loopback() || own.is_loopback() || own.is_unspecified())
        };
        if let Some((_, endpoint)) = self.endpoints.iter().find(|(own, _)| reaches(own.ip())) {
            return Ok(endpoint.clone());
        }
        let any = SocketAddr::new(
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() },
            0,
        );
        let endpoint = self.config.bind(any, false)?;
        self.endpoints.push((any, endpoint.clone()));
        Ok(endpoint)
    }
}

impl Transport for Quic {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = Handshake;
    type Dial = Handshake;

    fn listen_on(&mut self, listener_id: ListenerId, _: Multiaddr) -> Result<(), TransportError<io::Error>> {
        for (own, endpoint) in self.endpoints.clone() {
            self.events.push(address_events(listener_id, own).map_err(TransportError::Other)?);
            let shared = self.shared.clone();
            let incoming =
                stream::unfold(endpoint, |endpoint| async { Some((endpoint.accept().await?, endpoint)) });
            let events = incoming.map(move |incoming| {
                let shared = shared.clone();
                TransportEvent::Incoming {
                    listener_id,
                    local_addr: multiaddr(own),
                    send_back_addr: multiaddr(incoming.remote_address()),
                    upgrade:
                        async move { quic_connection::start(incoming.await?, KeepAlives::ByPeer, shared) }
                            .boxed(),
                }
            });
            self.events.push(events.boxed());
        }
        Ok(())
    }

    /// The sockets listen until the transport is dropped.
    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Handshake, TransportError<io::Error>> {
        let Some(to) = multiaddress::socket_address(&address) else {
            return Err(TransportError::MultiaddrNotSupported(address));
        };
        let (endpoint, shared) =
            (self.endpoint_for(to.ip()).map_err(TransportError::Other)?, self.shared.clone());
        let peer = multiaddress::peer_key(&address);
        let (config, keep_alives) = match peer.map_or(shared.is_edge(), |peer| shared.is_edge_link(peer)) {
            true => (self.config.rare.clone(), KeepAlives::Rare),
            false => (self.config.frequent.clone(), KeepAlives::Frequent),
        };
        Ok(Box::pin(async move {
            // TLS needs a name, but only the key is checked.
            let connection = endpoint.connect_with(config, to, "l").map_err(io::Error::other)?.await?;
            quic_connection::start(connection, keep_alives, shared)
        }))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Event> {
        std::task::ready!(self.events.poll_next_unpin(cx)).map_or(Poll::Pending, Poll::Ready)
    }
}

fn multiaddr(address: SocketAddr) -> Multiaddr {
    multiaddress::multiaddr(ConnectionClass::Control, address)
}

/// Returns the addresses of a socket as they come and go. Multicast DNS announces them.
fn address_events(listener_id: ListenerId, own: SocketAddr) -> io::Result<BoxStream<'static, Event>> {
    if !own.ip().is_unspecified() {
        return Ok(
            stream::iter([TransportEvent::NewAddress { listener_id, listen_addr: multiaddr(own) }]).boxed()
        );
    }
    let address =
        move |ip: IpAddr| (ip.is_ipv4() == own.is_ipv4()).then(|| multiaddr((ip, own.port()).into()));
    let events = if_watch::tokio::IfWatcher::new()?.filter_map(move |change| async move {
        Some(match change {
            Ok(IfEvent::Up(network)) => {
                TransportEvent::NewAddress { listener_id, listen_addr: address(network.addr())? }
            }
            Ok(IfEvent::Down(network)) => {
                TransportEvent::AddressExpired { listener_id, listen_addr: address(network.addr())? }
            }
            Err(error) => TransportEvent::ListenerError { listener_id, error },
        })
    });
    Ok(events.boxed())
}
