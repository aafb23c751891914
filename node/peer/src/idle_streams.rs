//! Streams that have carried a call and can carry the next one. Opening and closing a stream takes more packets and
//! more processor time than a small call itself.
//!
//! A node that accepts another call on a stream sends [`NEXT_CALL`] after its response. The caller sends the same byte
//! before its next request. Older releases neither send the byte nor read past a response, so each call to or from them
//! has its own stream.

use std::time::Duration;

use futures::{AsyncRead, AsyncReadExt as _, FutureExt as _};
use libp2p::swarm::ConnectionId;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) const NEXT_CALL: u8 = 1;

/// Time after its opening until which a stream gets further calls. It must be far below
/// [`crate::Limits::stream_idle_timeout`], after which the peer closes the stream, and below
/// [`crate::Limits::idle_timeouts`], which count from the last new stream.
const MAX_AGE: Duration = Duration::from_secs(1);
/// Maximum number of idle streams that this node keeps to one peer, for each protocol.
const MAX_STREAMS: usize = 4;
/// Maximum number of one peer's streams that this node offers for another call, for each protocol. They count against
/// [`crate::Limits::streams`], which all peers share.
pub(crate) const MAX_OFFERS: usize = 2 * MAX_STREAMS;

/// Connection of a stream, and the time of its opening.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamOrigin {
    pub(crate) connection: ConnectionId,
    pub(crate) opened: Instant,
}

/// Idle streams of one protocol to one peer.
pub(crate) struct IdleStreams<S = libp2p::Stream>(Mutex<Vec<(S, StreamOrigin)>>);

impl<S: AsyncRead + Unpin> IdleStreams<S> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Keeps a stream, or closes it if there are enough.
    pub(crate) fn put(&self, stream: S, origin: StreamOrigin) {
        let mut streams = self.0.lock();
        if streams.len() < MAX_STREAMS {
            streams.push((stream, origin));
        }
    }

    /// Returns an open stream of this connection. Those of older connections are closed: the peer may have restarted.
    pub(crate) fn take(&self, connection: ConnectionId) -> Option<(S, StreamOrigin)> {
        let mut streams = self.0.lock();
        while let Some((mut stream, origin)) = streams.pop() {
            // The peer sends nothing on an idle stream, so a read returns at once only if the stream has ended.
            let is_open = stream.read(&mut [0]).now_or_never().is_none();
            if is_open && origin.connection == connection && origin.opened.elapsed() < MAX_AGE {
                return Some((stream, origin));
            }
        }
        None
    }

    pub(crate) fn close_all(&self) {
        self.0.lock().clear();
    }

    /// Closes the streams that get no more calls. They would keep their connection open.
    pub(crate) fn close_expired(&self) {
        self.0.lock().retain(|(_, origin)| origin.opened.elapsed() < MAX_AGE);
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};
    use tokio_util::compat::{Compat, TokioAsyncReadCompatExt as _};

    use super::*;

    fn connection(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    /// Adds a stream of connection 1, and returns the peer's end of it.
    fn put(streams: &IdleStreams<Compat<DuplexStream>>) -> DuplexStream {
        let (ours, theirs) = duplex(16);
        streams.put(ours.compat(), StreamOrigin { connection: connection(1), opened: Instant::now() });
        theirs
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_open_young_stream_of_the_same_connection_is_used_again() {
        let streams = IdleStreams::new();
        let _open = put(&streams);
        drop(put(&streams));
        assert!(streams.take(connection(1)).is_some());
        assert!(streams.take(connection(1)).is_none(), "the peer has closed the second stream");
        let _open = put(&streams);
        assert!(streams.take(connection(2)).is_none());
        let _open = put(&streams);
        tokio::time::advance(MAX_AGE).await;
        assert!(streams.take(connection(1)).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn few_streams_are_kept_for_a_short_time() {
        let streams = IdleStreams::new();
        let _open: Vec<_> = (0..=MAX_STREAMS).map(|_| put(&streams)).collect();
        streams.close_expired();
        assert_eq!(streams.0.lock().len(), MAX_STREAMS);
        tokio::time::advance(MAX_AGE).await;
        streams.close_expired();
        assert!(streams.0.lock().is_empty());
    }
}
