//! One QUIC connection as a libp2p stream multiplexer. Measures its link, and ends it if an edge gets no response.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use libp2p::PeerId;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent};
use proto::identity::PeerKey;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use rustls::pki_types::CertificateDer;
use tokio::io::Join;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use crate::identity::key_of;
use crate::link;
use crate::shared_state::SharedState;

/// Time between two keep-alives on a link to an edge. They keep a NAT open, and show the edge that its peer has died.
pub(super) const EDGE_KEEP_ALIVE: Duration = Duration::from_secs(7);
const UDP_HEADER_BYTES: u64 = 8;
/// Time between two measurements: at an edge, and at a full node, which may have thousands of connections.
const EDGE_INTERVAL: Duration = Duration::from_millis(250);
const FULL_NODE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeepAlives {
    Frequent,
    Rare,
    ByPeer,
}

type Halves = Result<(SendStream, RecvStream), ConnectionError>;

struct Muxer {
    connection: Connection,
    peer: PeerKey,
    keep_alives: KeepAlives,
    shared: Arc<SharedState>,
    incoming: BoxStream<'static, Halves>,
    outgoing: BoxStream<'static, Halves>,
    timer: Interval,
    counted_bytes: u64,
    silence: Silence,
}

/// Returns the peer of a connection whose handshake has verified its certificate.
pub(super) fn start(
    connection: Connection,
    keep_alives: KeepAlives,
    shared: Arc<SharedState>,
) -> io::Result<(PeerId, StreamMuxerBox)> {
    let chain =
        connection.peer_identity().and_then(|chain| chain.downcast::<Vec<CertificateDer<'static>>>().ok());
    let id = chain.and_then(|chain| Some(libp2p::tls::certificate::parse(chain.first()?).ok()?.peer_id()));
    let (id, peer) = id.zip(id.and_then(key_of)).ok_or_else(|| io::Error::other("the key is not ed25519"))?;
    let mut timer = tokio::time::interval(if shared.is_edge() { EDGE_INTERVAL } else { FULL_NODE_INTERVAL });
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let incoming =
        stream::unfold(connection.clone(), |own| async { Some((own.accept_bi().await, own)) }).boxed();
    let outgoing =
        stream::unfold(connection.clone(), |own| async { Some((own.open_bi().await, own)) }).boxed();
    let silence = Silence::default();
    let muxer =
        Muxer { connection, peer, keep_alives, shared, incoming, outgoing, timer, counted_bytes: 0, silence };
    Ok((id, StreamMuxerBox::new(muxer)))
}

impl Muxer {
    /// Returns for how long a packet has been overdue.
    fn measure(&mut self) -> Duration {
        let (stats, link) = (self.connection.stats(), self.shared.link(self.peer));
        let headers = link::header_bytes(self.connection.remote_address().ip()) + UDP_HEADER_BYTES;
        let bytes = [stats.udp_rx, stats.udp_tx].iter().map(|way| way.bytes + way.datagrams * headers).sum();
        link.wire_bytes.add(bytes - std::mem::replace(&mut self.counted_bytes, bytes));
        *link.round_trip.lock() = stats.path.rtt;
        self.silence.update(
            stats.frame_tx.stream + stats.frame_tx.ping,
            stats.udp_rx.datagrams,
            Instant::now(),
        )
    }

    fn poll_stream(
        streams: &mut BoxStream<'static, Halves>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Compat<Join<RecvStream, SendStream>>>> {
        let (send, receive) =
            ready!(streams.poll_next_unpin(cx)).unwrap_or(Err(ConnectionError::LocallyClosed))?;
        Poll::Ready(Ok(tokio::io::join(receive, send).compat()))
    }
}

impl StreamMuxer for Muxer {
    type Substream = Compat<Join<RecvStream, SendStream>>;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        Self::poll_stream(&mut self.incoming, cx)
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Self::Substream>> {
        Self::poll_stream(&mut self.outgoing, cx)
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.close(0u32.into(), &[]);
        Poll::Ready(Ok(()))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        // A node learns whether it is an edge only after it has connected to join.
        let unsuitable =
            if self.shared.is_edge_link(self.peer) { KeepAlives::Frequent } else { KeepAlives::Rare };
        if self.keep_alives == unsuitable {
            return Poll::Ready(Err(io::Error::other("the link needs other timers")));
        }
        while self.timer.poll_tick(cx).is_ready() {
            let overdue = self.measure().saturating_sub(self.shared.limits.silence_timeout);
            if !overdue.is_zero() && self.shared.is_edge() && overdue > self.shared.extra_time(self.peer) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        Poll::Pending
    }
}

impl Drop for Muxer {
    fn drop(&mut self) {
        // Open streams would keep the connection.
        self.connection.close(0u32.into(), &[]);
        self.measure();
    }
}

/// Notices that frames which need an acknowledgement get none. QUIC repeats them, so their count keeps growing.
/// If the peer has dialled, this side may send nothing, so a missing keep-alive counts too.
#[derive(Default)]
struct Silence {
    sent: u64,
    received: u64,
    /// Time from which a packet is expected.
    due: Option<Instant>,
}

impl Silence {
    /// Takes the totals of such frames and of received packets. Returns the length of the silence.
    fn update(&mut self, sent: u64, received: u64, now: Instant) -> Duration {
        let due = match self.due.filter(|_| received == self.received) {
            Some(due) if sent > self.sent => due.min(now),
            Some(due) => due,
            None => now + EDGE_KEEP_ALIVE,
        };
        *self = Self { sent, received, due: Some(due) };
        now.saturating_duration_since(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_without_an_answer_or_a_keep_alive_is_silent() {
        let (mut silence, start) = (Silence::default(), Instant::now());
        for (second, sent, received, expected) in [
            (0, 3, 3, 0),
            (3, 3, 3, 0),
            (4, 4, 3, 0),
            (6, 6, 3, 2),
            (13, 7, 4, 0),
            (20, 7, 4, 0),
            (23, 7, 4, 3),
        ] {
            assert_eq!(
                silence.update(sent, received, start + Duration::from_secs(second)).as_secs(),
                expected
            );
        }
    }
}
