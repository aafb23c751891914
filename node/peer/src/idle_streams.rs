//! Streams that have carried a call and can carry the next one. Opening and closing a stream takes more packets and
//! more processor time than a small call itself.
//!
//! A stream is kept as long as it gets calls. quinn-proto 0.11 never shrinks a stream's queue of received packets, and
//! keeps one queue for each stream that the peer may open. So every large message on a new stream costs up to 230 KB
//! until the connection ends.
//!
//! A node that accepts another call on a stream sends [`NEXT_CALL`] after its response. The caller sends the same byte
//! before its next request.

use std::time::Duration;

use futures::{AsyncRead, AsyncReadExt as _, FutureExt as _};
use libp2p::swarm::ConnectionId;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) const NEXT_CALL: u8 = 1;

/// Maximum number of idle streams that this node keeps to one peer, for each protocol.
const MAX_STREAMS: usize = 4;
/// Maximum number of one peer's streams that this node offers for another call, for each protocol. They count against
/// [`crate::Limits::streams`], which all peers share.
pub(crate) const MAX_OFFERS: usize = 2 * MAX_STREAMS;

/// Connection of a stream, and the time at which it was opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamOrigin {
    pub(crate) connection: ConnectionId,
    pub(crate) opened: Instant,
}

struct IdleStream<S> {
    stream: S,
    origin: StreamOrigin,
    expires: Instant,
    /// Whether the peer's [`NEXT_CALL`] has been read. It may arrive later than the response.
    is_offered: bool,
}

impl<S: AsyncRead + Unpin> IdleStream<S> {
    /// Reads the offer if it has arrived. Returns false if the stream has ended, or if the peer sent anything else.
    fn check_open(&mut self) -> bool {
        let mut byte = [0];
        while let Some(read) = self.stream.read(&mut byte).now_or_never() {
            if self.is_offered || !matches!(read, Ok(1)) || byte != [NEXT_CALL] {
                return false;
            }
            self.is_offered = true;
        }
        true
    }
}

/// Idle streams of one protocol to one peer.
pub(crate) struct IdleStreams<S = libp2p::Stream>(Mutex<Vec<IdleStream<S>>>);

impl<S: AsyncRead + Unpin> IdleStreams<S> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Keeps a stream after its response for `timeout`. If there are too many, closes the one that was opened last,
    /// which is the least likely to have carried a large message.
    pub(crate) fn put(&self, stream: S, origin: StreamOrigin, timeout: Duration) {
        let mut streams = self.0.lock();
        if streams.len() == MAX_STREAMS {
            // Their offers are unlikely to come any more.
            streams.retain_mut(|idle| idle.check_open() && idle.is_offered);
        }
        streams.push(IdleStream { stream, origin, expires: Instant::now() + timeout, is_offered: false });
        if streams.len() > MAX_STREAMS
            && let Some(newest) = (0..streams.len()).max_by_key(|index| streams[*index].origin.opened)
        {
            streams.remove(newest);
        }
    }

    /// Returns a stream of this connection that the peer has offered. They take turns, so that none expires while
    /// there are calls. Streams of older connections are closed: the peer may have restarted.
    pub(crate) fn take(&self, connection: ConnectionId) -> Option<(S, StreamOrigin)> {
        let mut streams = self.0.lock();
        streams.retain_mut(|idle| {
            idle.origin.connection == connection && Instant::now() < idle.expires && idle.check_open()
        });
        let position = streams.iter().position(|idle| idle.is_offered)?;
        let IdleStream { stream, origin, .. } = streams.remove(position);
        Some((stream, origin))
    }

    pub(crate) fn close_all(&self) {
        self.0.lock().clear();
    }

    /// Closes the streams that get no more calls. They would keep their connection open.
    pub(crate) fn close_expired(&self) {
        self.0.lock().retain(|idle| Instant::now() < idle.expires);
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, DuplexStream, duplex};
    use tokio_util::compat::{Compat, TokioAsyncReadCompatExt as _};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn connection(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    fn send(stream: &mut DuplexStream, byte: u8) {
        stream.write_u8(byte).now_or_never().expect("there is room").expect("sent");
    }

    /// Adds an offered stream of connection 1, and returns the peer's end of it.
    fn put(streams: &IdleStreams<Compat<DuplexStream>>) -> DuplexStream {
        let mut theirs = put_without_offer(streams);
        send(&mut theirs, NEXT_CALL);
        theirs
    }

    fn put_without_offer(streams: &IdleStreams<Compat<DuplexStream>>) -> DuplexStream {
        let (ours, theirs) = duplex(16);
        let origin = StreamOrigin { connection: connection(1), opened: Instant::now() };
        streams.put(ours.compat(), origin, TIMEOUT);
        theirs
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_open_recently_used_stream_of_the_same_connection_is_used_again() {
        let streams = IdleStreams::new();
        let _open = put(&streams);
        drop(put(&streams));
        assert!(streams.take(connection(1)).is_some());
        assert!(streams.take(connection(1)).is_none(), "the peer has closed the second stream");
        let _open = put(&streams);
        assert!(streams.take(connection(2)).is_none());
        let _open = put(&streams);
        tokio::time::advance(TIMEOUT).await;
        assert!(streams.take(connection(1)).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_waits_for_a_late_offer_and_is_closed_after_any_other_byte() {
        let streams = IdleStreams::new();
        let mut late = put_without_offer(&streams);
        assert!(streams.take(connection(1)).is_none());
        send(&mut late, NEXT_CALL);
        assert!(streams.take(connection(1)).is_some());
        let (mut wrong, mut twice) = (put_without_offer(&streams), put(&streams));
        send(&mut wrong, NEXT_CALL + 1);
        send(&mut twice, NEXT_CALL);
        assert!(streams.take(connection(1)).is_none() && streams.0.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn calls_one_after_the_other_keep_all_streams() {
        let streams = IdleStreams::new();
        let mut theirs = [put(&streams), put(&streams)];
        for turn in 0..10 {
            tokio::time::advance(TIMEOUT / 3).await;
            let (stream, origin) = streams.take(connection(1)).expect("an offered stream");
            streams.put(stream, origin, TIMEOUT);
            send(&mut theirs[turn % 2], NEXT_CALL);
        }
        assert_eq!(streams.0.lock().len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_stream_stays_if_newer_ones_were_opened_during_its_call() {
        let streams = IdleStreams::new();
        let mut theirs = put(&streams);
        let (stream, old) = streams.take(connection(1)).expect("an offered stream");
        tokio::time::advance(TIMEOUT / 2).await;
        let _newer: Vec<_> = (0..MAX_STREAMS).map(|_| put(&streams)).collect();
        streams.put(stream, old, TIMEOUT);
        send(&mut theirs, NEXT_CALL);
        let kept: Vec<_> = std::iter::from_fn(|| Some(streams.take(connection(1))?.1.opened)).collect();
        assert!(kept.len() == MAX_STREAMS && kept.contains(&old.opened));
    }

    #[tokio::test(start_paused = true)]
    async fn few_streams_are_kept_for_a_short_time() {
        let streams = IdleStreams::new();
        let _open: Vec<_> = (0..MAX_STREAMS).map(|_| put(&streams)).collect();
        let _closed = put_without_offer(&streams);
        streams.close_expired();
        assert_eq!(streams.0.lock().len(), MAX_STREAMS);
        tokio::time::advance(TIMEOUT).await;
        streams.close_expired();
        assert!(streams.0.lock().is_empty());
    }
}
