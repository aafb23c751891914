//! One TCP connection below TLS. It is measured here, because a TLS record takes seconds on a slow link.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::io::BufReader;
use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use crate::link::{self, Link};

/// Size of a connection's read buffer, in bytes.
const READ_BUFFER: usize = 64 * 1024;
/// Bytes of a TCP header with timestamps, and of a full Ethernet frame.
const TCP_HEADER_BYTES: u64 = 32;
const FRAME_BYTES: u64 = 1514;
/// On a link to an edge: time without a byte before a keep-alive, and without a response before the connection fails.
/// After an outage of 20 s, TCP can wait as long again before it repeats a packet.
const EDGE_KEEPALIVE_TIME: Duration = Duration::from_secs(15);
const EDGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Unsent bytes in the kernel on such a link. The response to each new request waits behind them.
const EDGE_UNSENT_BYTES: u32 = 32 << 10;

/// A connection with a large read buffer, because TLS reads only 4 KiB at a time.
pub(super) type Buffered = BufReader<MeasuredStream>;
/// The link of a connection, and whether it is one to an edge.
type Peer = OnceLock<(Arc<Link>, bool)>;
type Unnamed = (SocketAddr, Weak<Peer>);

/// Connections whose handshake has not named the peer yet. libp2p's upgrades give no access to the socket.
#[derive(Clone, Default)]
pub(super) struct UnnamedSockets(Arc<Mutex<Vec<Unnamed>>>);

impl UnnamedSockets {
    pub(super) fn add(&self, stream: TcpStream, remote: SocketAddr) -> Buffered {
        let (peer, mut sockets) = (Arc::default(), self.0.lock());
        sockets.retain(|(_, peer)| peer.strong_count() > 0);
        sockets.push((remote, Arc::downgrade(&peer)));
        let header_bytes = link::header_bytes(remote.ip()) + TCP_HEADER_BYTES;
        let stream =
            MeasuredStream { inner: stream.compat(), peer, header_bytes, uncounted: 0, has_timers: false };
        BufReader::with_capacity(READ_BUFFER, stream)
    }

    /// Assigns the connections with `remote` to this link.
    pub(super) fn name(&self, remote: SocketAddr, link: &Arc<Link>, is_edge_link: bool) {
        let mut sockets = self.0.lock();
        for peer in
            sockets.extract_if(.., |(address, _)| *address == remote).filter_map(|(_, peer)| peer.upgrade())
        {
            peer.get_or_init(|| (link.clone(), is_edge_link));
        }
    }
}

pub(super) struct MeasuredStream {
    inner: Compat<TcpStream>,
    peer: Arc<Peer>,
    header_bytes: u64,
    /// Bytes on the wire before the peer was known.
    uncounted: u64,
    has_timers: bool,
}

impl MeasuredStream {
    fn count(&mut self, bytes: usize, record: fn(&Link, usize)) -> Poll<io::Result<usize>> {
        // The kernel's count of packets needs `unsafe`. About every second packet is acknowledged.
        let packets = (bytes as u64).div_ceil(FRAME_BYTES - self.header_bytes);
        self.uncounted += bytes as u64 + (packets + packets.div_ceil(2)) * self.header_bytes;
        if let Some((link, is_edge_link)) = self.peer.get() {
            link.wire_bytes.add(std::mem::take(&mut self.uncounted));
            record(link, bytes);
            if *is_edge_link && !std::mem::replace(&mut self.has_timers, true) {
                let socket = SockRef::from(self.inner.get_ref());
                socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(EDGE_KEEPALIVE_TIME))?;
                socket.set_tcp_user_timeout(Some(EDGE_TIMEOUT))?;
                socket.set_tcp_notsent_lowat(EDGE_UNSENT_BYTES)?;
            }
        }
        Poll::Ready(Ok(bytes))
    }
}

impl AsyncRead for MeasuredStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        let read = ready!(Pin::new(&mut self.inner).poll_read(cx, into))?;
        self.count(read, Link::record_received)
    }
}

impl AsyncWrite for MeasuredStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// `Compat` does not forward vectored writes, so each TLS record would need its own system call.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written =
            ready!(tokio::io::AsyncWrite::poll_write_vectored(Pin::new(self.inner.get_mut()), cx, buffers))?;
        self.count(written, Link::record_moved)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}
