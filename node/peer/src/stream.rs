//! A byte stream to or from a peer, with its slots, idle timeout and counters.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};
use tokio_util::compat::{Compat, FuturesAsyncReadCompatExt};

use crate::metrics::Metrics;
use crate::protocol::{ConnectionClass, Protocol};
use crate::stream_limits::PeerLimits;

/// A byte stream to or from a peer.
///
/// A read or write fails with `TimedOut` if it waits for [`crate::Limits::stream_idle_timeout`] while no byte moves in
/// either direction. Time without a pending read or write is not counted. Dropping the stream ends both directions: the
/// peer reads the flushed bytes, then the end.
pub struct ByteStream {
    inner: Compat<libp2p::Stream>,
    /// Usual class of the protocol, by which the metrics tell calls from blobs.
    class: ConnectionClass,
    metrics: Arc<Metrics>,
    /// Limits and counters of the peer, and the connection that carries the stream; `None` for a refused stream.
    peer_limits: Option<(Arc<PeerLimits>, ConnectionClass)>,
    idle_timeout: Option<IdleTimeout>,
    slots: Slots,
    /// The first read may end the negotiation of the protocol. If that fails, libp2p panics at each further use.
    read_failure: Option<io::ErrorKind>,
}

/// Slots that are released when the stream ends: first in the protocol's limit, then in the limit of all incoming
/// streams.
pub(crate) type Slots = [Option<OwnedSemaphorePermit>; 2];

impl ByteStream {
    pub(crate) fn new(
        stream: libp2p::Stream,
        protocol: Protocol,
        metrics: Arc<Metrics>,
        idle: Option<Duration>,
        slots: Slots,
    ) -> Self {
        Self {
            inner: stream.compat(),
            class: protocol.connection_class(),
            metrics,
            peer_limits: None,
            idle_timeout: idle.map(IdleTimeout::new),
            slots,
            read_failure: None,
        }
    }

    /// Also counts the bytes for the peer that has these limits.
    pub(crate) fn with_peer_limits(self, peer_limits: Arc<PeerLimits>, carrier: ConnectionClass) -> Self {
        Self { peer_limits: Some((peer_limits, carrier)), ..self }
    }

    /// Returns the stream itself, and releases the slots.
    pub(crate) fn into_inner(self) -> libp2p::Stream {
        self.inner.into_inner()
    }

    /// Releases the protocol's slot early.
    pub(crate) fn release_protocol_slot(&mut self) {
        self.slots[0] = None;
    }

    fn count(&self, direction: Direction, bytes: usize) {
        let metrics = self.metrics.of_connections(self.class);
        let total = match direction {
            Direction::Read => &metrics.received_bytes_total,
            Direction::Write => &metrics.sent_bytes_total,
        };
        total.add(bytes as u64);
        if let Some((limits, carrier)) = &self.peer_limits {
            limits.bytes[*carrier as usize].add(bytes as u64);
            // TCP is measured at its socket.
            match ((self.class, *carrier), direction) {
                ((ConnectionClass::Bulk, ConnectionClass::Control), Direction::Read) => {
                    limits.link.record_received(bytes)
                }
                ((ConnectionClass::Bulk, ConnectionClass::Control), Direction::Write) => {
                    limits.link.record_moved(bytes)
                }
                _ => {}
            }
        }
    }

    /// Polls the inner stream. While it is pending, the idle timeout can end the wait.
    fn poll_inner<T>(
        &mut self,
        direction: Direction,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut Compat<libp2p::Stream>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Some(kind) = self.read_failure {
            return Poll::Ready(Err(kind.into()));
        }
        let result = poll(Pin::new(&mut self.inner), cx);
        if let (Direction::Read, Poll::Ready(Err(error))) = (direction, &result) {
            self.read_failure = Some(error.kind());
        }
        match &mut self.idle_timeout {
            None => result,
            Some(timeout) if result.is_ready() => {
                timeout.record_progress(direction);
                result
            }
            Some(timeout) => {
                timeout.poll_expired(direction, cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
            }
        }
    }
}

impl std::fmt::Debug for ByteStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ByteStream").field("class", &self.class).finish_non_exhaustive()
    }
}

impl AsyncRead for ByteStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let result = self.poll_inner(Direction::Read, cx, |stream, cx| stream.poll_read(cx, buf));
        if result.is_ready() {
            self.count(Direction::Read, buf.filled().len() - before);
        }
        result
    }
}

impl AsyncWrite for ByteStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = self.poll_inner(Direction::Write, cx, |stream, cx| stream.poll_write(cx, bytes));
        if let Poll::Ready(Ok(written)) = result {
            self.count(Direction::Write, written);
        }
        result
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_inner(Direction::Write, cx, |stream, cx| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_inner(Direction::Write, cx, |stream, cx| stream.poll_shutdown(cx))
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

/// Detects a stream that makes no progress. Each direction has its own timer, since one task may read while another
/// writes.
struct IdleTimeout {
    limit: Duration,
    last_progress: Instant,
    sides: [PendingWait; 2],
}

#[derive(Default)]
struct PendingWait {
    since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl IdleTimeout {
    fn new(limit: Duration) -> Self {
        Self { limit, last_progress: Instant::now(), sides: Default::default() }
    }

    fn record_progress(&mut self, direction: Direction) {
        self.last_progress = Instant::now();
        self.sides[direction as usize].since = None;
    }

    /// Ready once this direction has waited for the limit without progress. The timer is only moved when it fires, so
    /// that progress costs nothing.
    fn poll_expired(&mut self, direction: Direction, cx: &mut Context<'_>) -> Poll<()> {
        let waiting = &mut self.sides[direction as usize];
        let since = *waiting.since.get_or_insert_with(Instant::now);
        let due = since.max(self.last_progress) + self.limit;
        let timer = waiting.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due)));
        loop {
            ready!(timer.as_mut().poll(cx));
            if due <= Instant::now() {
                return Poll::Ready(());
            }
            timer.as_mut().reset(due);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    async fn over(clock: &mut IdleTimeout, direction: Direction) -> Instant {
        poll_fn(|cx| clock.poll_expired(direction, cx)).await;
        Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_without_progress_ends_at_the_limit() {
        let (mut clock, start) = (IdleTimeout::new(LIMIT), Instant::now());
        let end = over(&mut clock, Direction::Read).await;
        assert!(end - start >= LIMIT && end - start < LIMIT * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn progress_of_either_side_starts_anew() {
        let (mut clock, start) = (IdleTimeout::new(LIMIT), Instant::now());
        let early = tokio::time::timeout(LIMIT / 2, over(&mut clock, Direction::Read)).await;
        assert!(early.is_err());
        clock.record_progress(Direction::Write);
        let end = over(&mut clock, Direction::Read).await;
        assert!(end - start >= LIMIT + LIMIT / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn time_in_which_nobody_waits_does_not_count() {
        let mut clock = IdleTimeout::new(LIMIT);
        tokio::time::advance(LIMIT * 5).await;
        let start = Instant::now();
        let end = over(&mut clock, Direction::Write).await;
        assert!(end - start >= LIMIT);
    }
}
