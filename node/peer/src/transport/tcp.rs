//! TCP as a libp2p transport.
//!
//! libp2p's own TCP transport dials either from any address or from the listening port. With the latter, two nodes that
//! dial each other at the same time end up in one socket where both are the dialler. This transport dials from the
//! listening address and a free port. It also sets keep-alive options, so that the kernel detects a dead peer.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, Ready, ready};

use futures::FutureExt;
use libp2p::Multiaddr;
use libp2p::core::transport::{DialOpts, ListenerId, Transport, TransportError, TransportEvent};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::Sleep;

use super::tcp_stream::{Buffered, UnnamedSockets};
use crate::multiaddress;
use crate::protocol::ConnectionClass;

/// Maximum number of connections in the kernel's accept queue.
const BACKLOG: i32 = 1024;
/// Keep-alive: time without a byte before the first probe.
const KEEPALIVE_TIME: Duration = Duration::from_secs(3);
/// Keep-alive: time between two probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Keep-alive: number of probes without a response after which the connection fails.
const KEEPALIVE_RETRIES: u32 = 3;
/// The connection fails if sent bytes stay unacknowledged for this long.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of unsent bytes in the kernel's buffer. By default it accepts megabytes, which would hide from the
/// sender that a slow link is full.
const MAX_UNSENT_BYTES: u32 = 128 << 10;
/// Congestion control algorithm, used if the kernel permits it. The default algorithm treats each lost packet as a sign
/// of congestion: at 2 % loss and a round trip of 300 ms, it reaches only about 330 kbit/s (Mathis et al. 1997).
const CONGESTION: &[u8] = b"bbr";
/// Pause after a failed accept, which happens while file descriptors run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A bound socket. It accepts connections after `listen_on`.
pub(super) struct Tcp {
    listener: TcpListener,
    address: SocketAddr,
    id: Option<ListenerId>,
    announced: bool,
    retry_timer: Option<Pin<Box<Sleep>>>,
    pub(super) unnamed: UnnamedSockets,
}

impl Tcp {
    /// Binds the socket. Must be called inside a tokio runtime.
    pub(super) fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(!address.ip().is_unspecified())?;
        }
        // Lets a restarted node bind its port while old connections still linger.
        socket.set_reuse_address(true)?;
        if let Err(error) = socket.set_tcp_congestion(CONGESTION) {
            tracing::info!(%error, "no BBR for connections to peers: links that lose packets will be slow");
        }
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        let listener = TcpListener::from_std(socket.into())?;
        let address = listener.local_addr()?;
        Ok(Self {
            listener,
            address,
            id: None,
            announced: false,
            retry_timer: None,
            unnamed: UnnamedSockets::default(),
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        if let Some(timer) = &mut self.retry_timer {
            std::task::ready!(timer.as_mut().poll(cx));
            self.retry_timer = None;
        }
        let accepted = std::task::ready!(self.listener.poll_accept(cx));
        if accepted.is_err() {
            self.retry_timer = Some(Box::pin(tokio::time::sleep(ACCEPT_RETRY_DELAY)));
        }
        Poll::Ready(accepted)
    }
}

impl Transport for Tcp {
    type Output = Buffered;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<Self::Output>>;
    type Dial = BoxFuture<'static, io::Result<Self::Output>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        if multiaddress::socket_address(&address) != Some(self.address) {
            return Err(TransportError::MultiaddrNotSupported(address));
        }
        self.id = Some(id);
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        let is_ours = self.id == Some(id);
        if is_ours {
            self.id = None;
        }
        is_ours
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let Some(to) = multiaddress::socket_address(&address) else {
            return Err(TransportError::MultiaddrNotSupported(address));
        };
        let (from, unnamed) = (self.address.ip(), self.unnamed.clone());
        Ok(async move { Ok(unnamed.add(connect(from, to).await?, to)) }.boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        let Some(listener_id) = self.id else { return Poll::Pending };
        if !self.announced {
            self.announced = true;
            let listen_addr = multiaddress::multiaddr(ConnectionClass::Bulk, self.address);
            return Poll::Ready(TransportEvent::NewAddress { listener_id, listen_addr });
        }
        let accepted = std::task::ready!(self.poll_accept(cx));
        let event =
            match accepted.and_then(|(stream, from)| set_socket_options(&stream).map(|()| (stream, from))) {
                Ok((stream, from)) => TransportEvent::Incoming {
                    listener_id,
                    local_addr: multiaddress::multiaddr(ConnectionClass::Bulk, self.address),
                    send_back_addr: multiaddress::multiaddr(ConnectionClass::Bulk, from),
                    upgrade: ready(Ok(self.unnamed.add(stream, from))),
                },
                Err(error) => TransportEvent::ListenerError { listener_id, error },
            };
        Poll::Ready(event)
    }
}

/// Returns whether a libp2p node answers the first message of a connection. A connection alone would not show that a
/// node runs: the kernel or a proxy accepts it.
pub(crate) async fn greet(from: IpAddr, to: SocketAddr) -> io::Result<bool> {
    const GREETING: &[u8] = b"\x13/multistream/1.0.0\n";
    let (mut stream, mut reply) = (connect(from, to).await?, [0; GREETING.len()]);
    stream.write_all(GREETING).await?;
    stream.read_exact(&mut reply).await?;
    Ok(reply == GREETING)
}

/// Connects from the listening IP address, if it has the right family, and any port.
async fn connect(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if from.is_ipv4() == to.is_ipv4() && !from.is_unspecified() {
        socket.bind(SocketAddr::new(from, 0))?;
    }
    // Accepted connections inherit this option from the listening socket.
    let _ = SockRef::from(&socket).set_tcp_congestion(CONGESTION);
    let stream = socket.connect(to).await?;
    set_socket_options(&stream)?;
    Ok(stream)
}

/// Sends small frames at once, limits unsent bytes in the kernel, and enables the detection of dead peers.
fn set_socket_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let probes = TcpKeepalive::new()
        .with_time(KEEPALIVE_TIME)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_RETRIES);
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&probes)?;
    socket.set_tcp_notsent_lowat(MAX_UNSENT_BYTES)?;
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED_TIMEOUT))
}
