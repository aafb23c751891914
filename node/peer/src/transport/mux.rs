//! yamux as a libp2p stream multiplexer. Unlike `libp2p-yamux`, it uses frames above 16 KiB, which suit blobs, and
//! limits a connection's windows to less than 1 GiB.

use std::collections::VecDeque;
use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::UpgradeInfo;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use yamux::{Config, Connection, ConnectionError, Mode, Stream};

/// Maximum length of a frame with its header, in bytes. Exactly four TLS records, and as much as rustls accepts at
/// once. A few bytes more would cost each frame an extra tiny record, system call and packet.
pub(super) const MAX_FRAME_SIZE: usize = 64 * 1024;
const HEADER_SIZE: usize = 12;
/// Maximum payload of a frame, in bytes.
const MAX_PAYLOAD_SIZE: usize = MAX_FRAME_SIZE - HEADER_SIZE;
/// Maximum number of streams on one connection, in both directions. More than all protocols need, including streams
/// that are still being negotiated.
const MAX_STREAMS: usize = 1024;
/// Sum of the receive windows of a connection, in bytes. Each window starts at 256 KiB and grows with the reader's
/// speed.
const CONNECTION_WINDOW: usize = (MAX_STREAMS << 18) + (32 << 20);
/// Maximum number of incoming streams that the swarm has not taken yet. Equal to yamux's own limit on unacknowledged
/// streams, so only a peer that ignores that limit reaches this one.
const MAX_UNTAKEN_STREAMS: usize = 256;

/// Turns a connection into a multiplexed one.
#[derive(Clone, Copy)]
pub(super) struct Upgrade;

impl UpgradeInfo for Upgrade {
    type Info = &'static str;
    type InfoIter = std::iter::Once<Self::Info>;

    fn protocol_info(&self) -> Self::InfoIter {
        std::iter::once("/yamux/1.0.0")
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for Upgrade {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_inbound(self, socket: C, _: Self::Info) -> Self::Future {
        ready(Ok(Muxer::new(socket, Mode::Server)))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for Upgrade {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_outbound(self, socket: C, _: Self::Info) -> Self::Future {
        ready(Ok(Muxer::new(socket, Mode::Client)))
    }
}

/// A multiplexed connection. yamux makes progress only while it is polled for incoming streams. Streams that arrive
/// while the swarm polls for something else are stored.
pub(super) struct Muxer<C> {
    connection: Connection<C>,
    untaken: VecDeque<Stream>,
    inbound_waker: Option<Waker>,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Muxer<C> {
    fn new(socket: C, mode: Mode) -> Self {
        let mut config = Config::default();
        config.set_max_num_streams(MAX_STREAMS);
        config.set_max_connection_receive_window(Some(CONNECTION_WINDOW));
        config.set_split_send_size(MAX_PAYLOAD_SIZE);
        Self {
            connection: Connection::new(socket, config, mode),
            untaken: VecDeque::new(),
            inbound_waker: None,
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        let next = std::task::ready!(self.connection.poll_next_inbound(cx));
        Poll::Ready(next.unwrap_or(Err(ConnectionError::Closed)).map_err(failed))
    }
}

fn failed(error: ConnectionError) -> io::Error {
    match error {
        ConnectionError::Io(error) => error,
        other => io::Error::other(other),
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = Stream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        if let Some(stream) = self.untaken.pop_front() {
            return Poll::Ready(Ok(stream));
        }
        let next = self.poll_next(cx);
        if next.is_pending() {
            self.inbound_waker = Some(cx.waker().clone());
        }
        next
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        self.connection.poll_new_outbound(cx).map_err(failed)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.poll_close(cx).map_err(failed)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        let stream = std::task::ready!(self.poll_next(cx))?;
        if self.untaken.len() < MAX_UNTAKEN_STREAMS {
            self.untaken.push_back(stream);
            if let Some(taker) = self.inbound_waker.take() {
                taker.wake();
            }
        }
        // There may be more streams, but other tasks run first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
