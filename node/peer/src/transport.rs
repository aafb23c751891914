//! Builds the two transports and binds them to one port number: QUIC for control, and TCP with TLS and yamux for bulk.
//! Knows neither members nor protocols.

mod mux;
mod tcp;
mod tls;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, ListenerId, Transport, TransportError};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::{PeerId, quic};

use crate::error::StartError;
use crate::multiaddress;
use crate::protocol::ConnectionClass;
use crate::settings::Limits;

pub(crate) use tcp::greet;

/// Transport with authenticated and multiplexed connections.
pub(crate) type MuxedTransport = Boxed<(PeerId, StreamMuxerBox)>;

/// Maximum number of attempts to find a port that is free for both UDP and TCP.
const MAX_PORT_ATTEMPTS: usize = 32;
/// Flow control windows in bytes, of one control stream and of a whole connection.
const CONTROL_STREAM_WINDOW: u32 = 4 << 20;
const CONTROL_CONNECTION_WINDOW: u32 = 16 << 20;
/// Maximum number of streams that the peer may have open on a control connection. More than all protocols together
/// need.
const MAX_CONTROL_STREAMS: u32 = 1024;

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
    limits: &Limits,
) -> Result<BoundTransports, StartError> {
    let tls = tls::Upgrade::new(keypair)?;
    let mut attempts = if listen.port() == 0 { MAX_PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match bind_once(keypair, listen, limits, tls.clone()) {
            Err(_) if attempts > 0 => {}
            result => return result.map_err(|source| StartError::Listen { address: listen, source }),
        }
    }
}

/// Binds TCP first, because it reports the selected port, then UDP to the same port.
fn bind_once(
    keypair: &Keypair,
    listen: SocketAddr,
    limits: &Limits,
    tls: tls::Upgrade,
) -> io::Result<BoundTransports> {
    let tcp = tcp::Tcp::bind(listen)?;
    let address = tcp.address();
    let mut control = control(keypair, limits);
    listen_on(&mut control, ConnectionClass::Control, address)?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        // libp2p's UDP sockets serve one IP version each.
        listen_on(&mut control, ConnectionClass::Control, (Ipv4Addr::UNSPECIFIED, address.port()).into())?;
    }
    let mut bulk = bulk(tcp, tls, limits.handshake_timeout);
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

fn control(keypair: &Keypair, limits: &Limits) -> MuxedTransport {
    let mut config = quic::Config::new(keypair);
    config.handshake_timeout = limits.handshake_timeout;
    config.max_idle_timeout = u32::try_from(limits.silence_timeout.as_millis()).unwrap_or(u32::MAX);
    config.keep_alive_interval = (limits.silence_timeout / 4).max(Duration::from_millis(50));
    config.max_concurrent_stream_limit = MAX_CONTROL_STREAMS;
    config.max_stream_data = CONTROL_STREAM_WINDOW;
    config.max_connection_data = CONTROL_CONNECTION_WINDOW;
    quic::tokio::Transport::new(config).map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer))).boxed()
}

fn bulk(tcp: tcp::Tcp, tls: tls::Upgrade, handshake: Duration) -> MuxedTransport {
    tcp.upgrade(Version::V1Lazy).authenticate(tls).multiplex(mux::Upgrade).timeout(handshake).boxed()
}
