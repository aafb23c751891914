//! Serves calls and streams of peers. Each stream is accepted or refused, gets a slot and a task, and has a time limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::RwLock;
use proto::identity::PeerKey;
use tokio::io::AsyncReadExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

use crate::frame::{self, FrameError, Refusal};
use crate::idle_streams::NEXT_CALL;
use crate::log_throttle::LogThrottle;
use crate::protocol::{Callers, ConnectionClass, Protocol, ProtocolSet};
use crate::shared_state::SharedState;
use crate::stream::{ByteStream, Slots};
use crate::stream_limits::PeerLimits;

/// Maximum number of refusals that are sent at the same time. Further streams are closed without a reason.
const MAX_CONCURRENT_REFUSALS: usize = 64;
/// Time limit for sending a refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for the caller to close the stream after a response. Closing the QUIC connection earlier could drop
/// the response.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

type ResponseFuture = BoxFuture<'static, Option<Vec<u8>>>;

/// Handler of a protocol.
#[derive(Clone)]
pub(crate) enum ProtocolHandler {
    Calls(Arc<dyn Fn(PeerKey, Vec<u8>) -> ResponseFuture + Send + Sync>),
    Streams(Arc<dyn Fn(PeerKey, ByteStream) -> BoxFuture<'static, ()> + Send + Sync>),
}

pub(crate) struct Inbound {
    pub(crate) shared: Arc<SharedState>,
    handlers: RwLock<HashMap<Protocol, ProtocolHandler>>,
    /// Protocols that have a handler, as bits. Read for every event of a connection.
    served: AtomicU32,
    streams: Arc<Semaphore>,
    refusals: Arc<Semaphore>,
    /// One for each [`Refusal`].
    log_throttles: [LogThrottle; 4],
}

/// Handler and resources of an accepted stream.
struct Admission {
    handler: ProtocolHandler,
    peer_limits: Arc<PeerLimits>,
    slots: Slots,
    idle_timeout: Duration,
}

impl Inbound {
    pub(crate) fn new(shared: Arc<SharedState>) -> Self {
        Self {
            handlers: RwLock::default(),
            served: AtomicU32::default(),
            streams: Arc::new(Semaphore::new(shared.limits.streams)),
            refusals: Arc::new(Semaphore::new(MAX_CONCURRENT_REFUSALS)),
            log_throttles: Default::default(),
            shared,
        }
    }

    /// Sets the handler of a protocol.
    pub(crate) fn serve(&self, protocol: Protocol, handler: ProtocolHandler) {
        self.handlers.write().insert(protocol, handler);
        self.served.fetch_or(ProtocolSet::one(protocol).0, Relaxed);
    }

    /// Removes all handlers and drops the values that they hold.
    pub(crate) fn remove_handlers(&self) {
        self.served.store(0, Relaxed);
        let handlers = std::mem::take(&mut *self.handlers.write());
        drop(handlers);
    }

    /// Returns the protocols that have a handler.
    pub(crate) fn served(&self) -> ProtocolSet {
        ProtocolSet(self.served.load(Relaxed))
    }

    /// Waits until no stream is being served. Cancel safe.
    pub(crate) async fn wait_until_idle(&self, total_slots: u32) {
        let _ = self.streams.acquire_many(total_slots).await;
    }

    /// Serves or refuses a new stream of a peer, or the next call on a stream. Never waits.
    pub(crate) fn accept(
        self: &Arc<Self>,
        class: ConnectionClass,
        key: PeerKey,
        protocol: Protocol,
        stream: libp2p::Stream,
    ) {
        let Admission { handler, peer_limits, slots, idle_timeout } = match self.admit(key, protocol) {
            Ok(admission) => admission,
            Err(refusal) => return self.refuse(key, protocol, stream, refusal),
        };
        let metrics = &self.shared.metrics;
        metrics.protocol(protocol).served_total.add(1);
        let mut stream = ByteStream::new(stream, protocol, metrics.clone(), Some(idle_timeout), slots)
            .with_peer_limits(peer_limits.clone(), class);
        let this = self.clone();
        self.shared.tasks.spawn(async move {
            let work = async {
                match handler {
                    ProtocolHandler::Streams(handler) => handler(key, stream).await,
                    ProtocolHandler::Calls(handler) => {
                        let handler = |message| handler(key, message);
                        if this.serve_call(handler, protocol, &peer_limits, &mut stream).await {
                            this.accept(class, key, protocol, stream.into_inner());
                        }
                    }
                }
            };
            let work = timeout(protocol.handler_timeout(), work);
            if let Some(Err(_)) = this.shared.stopped.run_until_cancelled(work).await {
                tracing::warn!(peer = %key, protocol = protocol.name(), "cancelled the handler of a peer's request: it exceeded its time limit");
            }
        });
    }

    fn admit(&self, key: PeerKey, protocol: Protocol) -> Result<Admission, Refusal> {
        if self.shared.closing.is_cancelled() {
            return Err(Refusal::Stopping);
        }
        let members = self.shared.members.borrow().clone();
        let is_member = members.contains(&key);
        if protocol.callers() == Callers::Members && !is_member {
            return Err(Refusal::Refused);
        }
        let handler = self.handlers.read().get(&protocol).cloned().ok_or(Refusal::Refused)?;
        let peer_limits = self.shared.stream_limits.of(key, &members);
        let slot =
            |slots: &Arc<Semaphore>| slots.clone().try_acquire_owned().map_err(|_| Refusal::Overloaded);
        let slots = [Some(slot(&peer_limits.of(protocol).incoming)?), Some(slot(&self.streams)?)];
        let limits = &self.shared.limits;
        let idle_timeout = if is_member {
            self.shared.stream_idle_timeout(key, protocol)
        } else {
            limits.non_member_idle_timeout
        };
        Ok(Admission { handler, peer_limits, slots, idle_timeout })
    }

    fn refuse(&self, key: PeerKey, protocol: Protocol, stream: libp2p::Stream, refusal: Refusal) {
        let metrics = &self.shared.metrics;
        metrics.protocol(protocol).refused_total.add(1);
        match self.log_throttles[refusal as usize].count(Instant::now()) {
            Some(times) => {
                tracing::warn!(peer = %key, protocol = protocol.name(), why = ?refusal, times, "requests of peers were refused");
            }
            None => {
                tracing::debug!(peer = %key, protocol = protocol.name(), why = ?refusal, "refused a stream of a peer")
            }
        }
        let Ok(slot) = self.refusals.clone().try_acquire_owned() else { return };
        let slots = [Some(slot), None];
        let mut stream = ByteStream::new(stream, protocol, metrics.clone(), Some(REFUSAL_TIMEOUT), slots);
        self.shared.tasks.spawn(async move {
            let _ = timeout(REFUSAL_TIMEOUT, frame::refuse(&mut stream, refusal)).await;
        });
    }

    /// Reads a request and sends the response. Returns whether another call follows on the stream.
    async fn serve_call(
        &self,
        handler: impl FnOnce(Vec<u8>) -> ResponseFuture,
        protocol: Protocol,
        limits: &PeerLimits,
        stream: &mut ByteStream,
    ) -> bool {
        let request = read_request(stream, protocol, limits);
        let response = match timeout(self.shared.limits.request_timeout, request).await {
            Ok(Ok((message, _budget))) => handler(message).await.ok_or(Refusal::Refused),
            Ok(Err(FrameError::TooLarge { .. })) => Err(Refusal::TooLarge),
            // The caller closed the stream, or is too slow to receive an error.
            Ok(Err(_)) | Err(_) => return false,
        };
        let fits = |message: &Vec<u8>| message.len() <= protocol.frame_limit();
        let response = response.and_then(|message| Some(message).filter(fits).ok_or(Refusal::TooLarge));
        // Streams that only wait for a next call must leave room for new calls. Those of Raft are few: the leader's.
        let has_room =
            protocol == Protocol::Raft || self.streams.available_permits() >= self.shared.limits.streams / 2;
        // After a refusal, the stream may still contain the request.
        let may_reuse = protocol.reuses_streams() && response.is_ok() && has_room;
        let offer = may_reuse.then(|| limits.of(protocol).offers.try_acquire().ok()).flatten();
        let after: &[u8] = if offer.is_some() { &[NEXT_CALL] } else { &[] };
        let sent = match &response {
            Ok(message) => frame::write_between(stream, &[], message, after).await,
            Err(refusal) => {
                self.shared.metrics.protocol(protocol).refused_total.add(1);
                frame::refuse(stream, *refusal).await
            }
        };
        if let Err(error) = &sent {
            tracing::debug!(protocol = protocol.name(), %error, "cannot send a response to a peer");
        }
        drop(response);
        stream.release_protocol_slot();
        if offer.is_some() && sent.is_ok() {
            return self.wait_for_next_call(stream).await;
        }
        let _ = timeout(CLOSE_TIMEOUT, wait_for_close(stream)).await;
        false
    }

    /// Returns whether another call follows on an offered stream. The idle timeout of the stream limits the wait.
    async fn wait_for_next_call(&self, stream: &mut ByteStream) -> bool {
        let close_at = Instant::now() + CLOSE_TIMEOUT;
        let shutdown = async {
            self.shared.closing.cancelled().await;
            sleep_until(close_at).await;
        };
        tokio::select! {
            biased;
            next = stream.read_u8() => matches!(next, Ok(NEXT_CALL)),
            () = shutdown => false,
        }
    }
}

/// Waits until the caller closes the stream, which means that it has the response.
async fn wait_for_close(stream: &mut ByteStream) {
    let mut rest = [0; 16];
    while let Ok(1..) = stream.read(&mut rest).await {}
}

/// Reads a request. The returned permit reserves its memory and is held while it is handled.
async fn read_request(
    stream: &mut ByteStream,
    protocol: Protocol,
    limits: &PeerLimits,
) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), FrameError> {
    let length = frame::read_length(stream, protocol.frame_limit()).await?;
    let budget = limits.of(protocol).requests.take(length).await;
    Ok((frame::read_body(stream, length).await?, budget))
}
