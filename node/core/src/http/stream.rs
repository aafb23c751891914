//! The socket under hyper: deadlines for silent and slow clients, and sendfile for file frames.
//!
//! A connection is closed in these cases:
//! - The head of a request is not complete within [`HEAD_TIMEOUT`]. The time begins with the connection or, on a reused
//!   connection, with the first byte of the request.
//! - The connection has had no request for [`IDLE_TIMEOUT`].
//! - The client has stopped reading, and so have too many others ([`super::stalled`]).
//!
//! Request bodies have a deadline where they are read (`api::body`).

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use runtime::telemetry::metrics::SentBytes;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use super::file_frames::FileFrames;
use super::stalled::{StallTimer, StalledResponses};

/// Maximum time for sending the headers of a request. It counts from the first byte. Then the node closes the
/// connection.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time between two requests on a connection. Then the node closes it.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes that the kernel may hold unsent (`TCP_NOTSENT_LOWAT`). This bounds the memory of a slow reader and makes its
/// progress visible.
pub const MAX_UNSENT_BYTES: u32 = 64 << 10;

/// Activity of a connection, shared by the socket, the service and the bodies.
#[derive(Clone, Debug, Default)]
pub struct Activity(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// Number of requests in progress.
    requests: AtomicU32,
    /// Number of times that a request began or ended.
    changes: AtomicU64,
    /// Whether the connection uses HTTP/2, where pings are exchanged and several requests share the socket.
    multiplexed: AtomicBool,
}

impl Activity {
    /// Marks the connection as HTTP/2.
    pub fn set_multiplexed(&self) {
        self.0.multiplexed.store(true, Ordering::Relaxed);
    }

    /// Begins a request whose head was read. It lasts until [`Activity::end`].
    pub fn begin(&self) {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        self.0.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Ends a request whose response is complete.
    pub fn end(&self) {
        self.0.requests.fetch_sub(1, Ordering::Relaxed);
        self.0.changes.fetch_add(1, Ordering::Relaxed);
    }
}

/// A TCP connection with deadlines and file frames.
#[derive(Debug)]
pub struct GuardedStream {
    tcp: TcpStream,
    frames: FileFrames,
    activity: Activity,
    /// Value of `State::changes` when `read_deadline` was set.
    seen_changes: u64,
    /// Whether `read_deadline` applies to a request's head.
    in_head: bool,
    read_deadline: Pin<Box<Sleep>>,
    /// Runs while a write waits for the client.
    stall_timer: Option<StallTimer>,
    stalled: StalledResponses,
    sent: Arc<SentBytes>,
}

impl GuardedStream {
    /// Wraps an accepted connection. Must be called inside the tokio runtime.
    pub(super) fn new(
        tcp: TcpStream,
        frames: FileFrames,
        sent: Arc<SentBytes>,
        stalled: StalledResponses,
    ) -> Self {
        Self {
            tcp,
            frames,
            activity: Activity::default(),
            seen_changes: 0,
            in_head: true,
            read_deadline: Box::pin(tokio::time::sleep(HEAD_TIMEOUT)),
            stall_timer: None,
            stalled,
            sent,
        }
    }

    /// Returns the handle with which the service reports the begin and end of requests.
    pub fn activity(&self) -> Activity {
        self.activity.clone()
    }

    /// Ready when the connection was idle for too long.
    fn poll_read_deadline(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let state = &self.activity.0;
        // During a request, its body and its response have their own deadlines.
        if state.requests.load(Ordering::Relaxed) > 0 || self.stall_timer.is_some() {
            return Poll::Pending;
        }
        let changes = state.changes.load(Ordering::Relaxed);
        if changes != self.seen_changes {
            self.seen_changes = changes;
            self.in_head = false;
            self.read_deadline.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
        }
        self.read_deadline.as_mut().poll(cx)
    }

    /// Starts the deadline for a head when bytes arrive on an idle HTTP/1 connection. More bytes of the same head do
    /// not extend it.
    fn note_read(&mut self) {
        let state = &self.activity.0;
        let idle = state.requests.load(Ordering::Relaxed) == 0;
        if idle && !self.in_head && !state.multiplexed.load(Ordering::Relaxed) {
            self.in_head = true;
            self.seen_changes = state.changes.load(Ordering::Relaxed);
            self.read_deadline.as_mut().reset(Instant::now() + HEAD_TIMEOUT);
        }
    }

    /// Restarts the idle deadline when bytes were sent: the last bytes of a response may be sent long after hyper has
    /// passed them on.
    fn note_write(&mut self) {
        self.stall_timer = None;
        let state = &self.activity.0;
        if !self.in_head && !state.multiplexed.load(Ordering::Relaxed) {
            self.read_deadline.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
        }
    }

    /// Measures how long a write waits, and returns an error once the response must end. Closing the socket then resets
    /// the connection; otherwise the kernel would keep its unsent bytes until the slow reader takes them.
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let timer = self.stall_timer.get_or_insert_with(|| StallTimer::new(&self.stalled));
        timer.poll_end(cx).map(|()| {
            // If the option cannot be set, the socket is closed already.
            let _ = socket2::SockRef::from(&self.tcp).set_linger(Some(Duration::ZERO));
            io::Error::from(io::ErrorKind::TimedOut)
        })
    }

    fn poll_send_file(&mut self, cx: &mut Context<'_>, limit: usize) -> Poll<io::Result<usize>> {
        loop {
            if self.tcp.poll_write_ready(cx)?.is_pending() {
                return self.poll_stalled(cx).map(Err);
            }
            let attempt = self.frames.send_next(limit, |file, offset, len| {
                self.tcp.try_io(Interest::WRITABLE, || {
                    let mut at = offset;
                    Ok(rustix::fs::sendfile(&self.tcp, file, Some(&mut at), len)?)
                })
            });
            match attempt {
                // No file part is queued. Fail, since the placeholder's bytes must not be sent.
                None => return Poll::Ready(Err(io::ErrorKind::InvalidData.into())),
                // The file is shorter than its record says.
                Some(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                Some(Ok(sent)) => {
                    self.note_write();
                    self.sent.by_sendfile.fetch_add(sent as u64, Ordering::Relaxed);
                    return Poll::Ready(Ok(sent));
                }
                Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {}
                Some(Err(error)) if error.kind() == io::ErrorKind::Interrupted => {}
                Some(Err(error)) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncRead for GuardedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if Pin::new(&mut self.tcp).poll_read(cx, buffer)?.is_pending() {
            return self.poll_read_deadline(cx).map(|()| Err(io::ErrorKind::TimedOut.into()));
        }
        if buffer.filled().len() > before {
            self.note_read();
            if self.poll_read_deadline(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for GuardedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let slices = &slices[slices.iter().take_while(|slice| slice.is_empty()).count()..];
        let memory = slices.iter().take_while(|slice| !FileFrames::is_placeholder(slice)).count();
        if let (0, Some(frame)) = (memory, slices.first()) {
            return self.poll_send_file(cx, frame.len());
        }
        match Pin::new(&mut self.tcp).poll_write_vectored(cx, &slices[..memory])? {
            Poll::Ready(sent) => {
                self.note_write();
                self.sent.by_copy.fetch_add(sent as u64, Ordering::Relaxed);
                Poll::Ready(Ok(sent))
            }
            Poll::Pending => self.poll_stalled(cx).map(Err),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}
