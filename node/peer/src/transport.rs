//! Builds the two transports and binds them to one port number: QUIC for control, and TCP with TLS and yamux for bulk.

mod mux;
mod quic;
mod quic_connection;
mod tcp;
mod tcp_stream;
mod timed;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, ListenerId, Transport, TransportError};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;

use crate::error::StartError;
use crate::identity::key_of;
use crate::multiaddress;
use crate::protocol::ConnectionClass;
use crate::shared_state::SharedState;

pub(crate) use tcp::greet;

/// Transport with authenticated and multiplexed connections.
pub(crate) type MuxedTransport = Boxed<(PeerId, StreamMuxerBox)>;

/// Maximum number of attempts to find a port that is free for both UDP and TCP.
const MAX_PORT_ATTEMPTS: usize = 32;

/// Both transports after binding, and their common address.
pub(crate) struct BoundTransports {
    pub(crate) control: MuxedTransport,
    pub(crate) bulk: MuxedTransport,
    pub(crate) address: SocketAddr,
}

/// Binds both transports. Must be called inside a tokio runtime.
pub(crate) fn bind(
    keypair: &Keypair,
    listen: SocketAddr,
    shared: &Arc<SharedState>,
) -> Result<BoundTransports, StartError> {
    let tls = tls::Upgrade::new(keypair)?;
    let quic = quic::Config::new(keypair, &shared.limits)?;
    let mut attempts = if listen.port() == 0 { MAX_PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match bind_once(&quic, listen, shared, tls.clone()) {
            Err(_) if attempts > 0 => {}
            result => return result.map_err(|source| StartError::Listen { address: listen, source }),
        }
    }
}

/// Binds TCP first, because it reports the selected port, then UDP to the same port.
fn bind_once(
    quic: &quic::Config,
    listen: SocketAddr,
    shared: &Arc<SharedState>,
    tls: tls::Upgrade,
) -> io::Result<BoundTransports> {
    let tcp = tcp::Tcp::bind(listen)?;
    let address = tcp.address();
    let mut control = timed::with_handshake_timeouts(
        quic::Quic::bind(quic.clone(), address, shared.clone())?.boxed(),
        shared.clone(),
    );
    listen_on(&mut control, ConnectionClass::Control, address)?;

    let mut bulk = timed::with_handshake_timeouts(bulk(tcp, tls, shared.clone()), shared.clone());
    listen_on(&mut bulk, ConnectionClass::Bulk, address)?;
    Ok(BoundTransports { control, bulk, address })
}

fn listen_on(transport: &mut MuxedTransport, class: ConnectionClass, address: SocketAddr) -> io::Result<()> {
    transport.listen_on(ListenerId::next(), multiaddress::multiaddr(class, address)).map_err(|error| {
        match error {
            TransportError::Other(error) => error,
            TransportError::MultiaddrNotSupported(_) => io::ErrorKind::Unsupported.into(),
        }
    })
}

fn bulk(tcp: tcp::Tcp, tls: tls::Upgrade, shared: Arc<SharedState>) -> MuxedTransport {
    let sockets = tcp.unnamed.clone();
    let muxed = tcp.upgrade(Version::V1Lazy).authenticate(tls).multiplex(mux::Upgrade);
    let named = muxed.map(move |(peer, muxer), endpoint| {
        if let Some((key, address)) =
            key_of(peer).zip(multiaddress::socket_address(endpoint.get_remote_address()))
        {
            sockets.name(address, &shared.link(key), shared.is_edge_link(key));
        }
        (peer, StreamMuxerBox::new(muxer))
    });
    named.boxed()
}
