//! Calls a peer: sends one message on a stream, and receives one.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use proto::identity::PeerAddress;
use tokio::time::{Instant, timeout_at};

use crate::error::CallError;
use crate::idle_streams::NEXT_CALL;
use crate::peers::Peers;
use crate::probe_history::ProbeHistory;
use crate::protocol::{ConnectionClass, Protocol};
use crate::stream::ByteStream;
use crate::stream_limits::{PeerLimits, ProtocolLimits};
use crate::{frame, loss_probe};

impl Peers {
    /// Sends a message and returns the response. Connects first if needed. Only keys of members can be called, except
    /// with [`Protocol::Join`] and [`Protocol::Form`]. After a timeout, or if the future is dropped, the call may still
    /// be handled.
    ///
    /// Returns a boxed future, so that the call is compiled in this crate. The code of an `async fn` is compiled in the
    /// crate that awaits it: for Raft that is `node`, which is not optimized.
    pub fn call<'a>(
        &'a self,
        to: &'a PeerAddress,
        protocol: Protocol,
        message: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        async move {
            let deadline = Instant::now() + timeout + self.0.shared.extra_time(to.key());
            let reply = self.send_and_wait(to, protocol, &message, deadline);
            self.with_metrics(protocol, reply).await
        }
        .boxed()
    }

    async fn send_and_wait(
        &self,
        to: &PeerAddress,
        protocol: Protocol,
        message: &[u8],
        deadline: Instant,
    ) -> Result<Vec<u8>, CallError> {
        if message.len() > protocol.frame_limit() {
            return Err(CallError::TooLarge);
        }
        let peer_limits = self.peer_limits(to, protocol)?;
        let class = self.class_for(to, protocol, &peer_limits.probes.borrow());
        let response = self.call_on(class, to, &peer_limits, protocol, message, deadline).await;
        // The timeout of pings is shorter than some round trips.
        if protocol != Protocol::Ping && response.as_ref().is_err_and(|error| error.is_silence()) {
            peer_limits.probes.send_modify(ProbeHistory::suspect);
        }
        response
    }

    pub(crate) async fn call_on(
        &self,
        class: ConnectionClass,
        to: &PeerAddress,
        peer_limits: &Arc<PeerLimits>,
        protocol: Protocol,
        message: &[u8],
        deadline: Instant,
    ) -> Result<Vec<u8>, CallError> {
        let (limits, swarm) = (peer_limits.of(protocol), self.handle(class));
        let slots = [Some(limits.acquire_outgoing(deadline).await?), None];
        let idle =
            swarm.table.newest(&to.key()).and_then(|(connection, _)| limits.idle_streams.take(connection));
        let is_reused = idle.is_some();
        let (stream, origin) = match idle {
            Some(idle) => idle,
            None => swarm.open(to, protocol, deadline).await?,
        };
        let reuse_timeout = self.0.shared.limits.stream_reuse_timeout();
        // Pings would cost an edge more bytes than its calls.
        let may_ping = !self.0.shared.is_edge_link(to.key());
        // Without new streams, both nodes would count the connection as unused, and close it when this stream ends.
        if may_ping && origin.opened.elapsed() >= reuse_timeout {
            peer_limits.ping_pace.ping_if_due(reuse_timeout, || self.ping(to));
        }
        let mut stream = ByteStream::new(stream, protocol, self.0.shared.metrics.clone(), None, slots)
            .with_peer_limits(peer_limits.clone(), class);
        let exchange =
            timeout_at(deadline, send_and_receive(&mut stream, is_reused, protocol, limits, message));
        let response = match protocol {
            Protocol::Raft | Protocol::Metadata if may_ping && class == ConnectionClass::Control => {
                loss_probe::ping_while_waiting(exchange, &peer_limits.ping_pace, || self.ping(to)).await
            }
            // Other requests may take long because the peer is still working on them.
            _ => exchange.await,
        };
        let response = response.unwrap_or(Err(CallError::TimedOut))?;
        if protocol.reuses_streams() {
            limits.idle_streams.put(stream.into_inner(), origin, reuse_timeout);
        }
        Ok(response)
    }

    /// Sends a ping to `to` and ignores the result. Returns false and sends none if too many are in progress.
    fn ping(&self, to: &PeerAddress) -> bool {
        let Ok(slot) = self.0.shared.stream_limits.pings.clone().try_acquire_owned() else { return false };
        let (peers, to) = (self.clone(), to.clone());
        let ping = async move {
            let _slot = slot;
            let _ = peers.call(&to, Protocol::Ping, Vec::new(), loss_probe::PING_TIMEOUT).await;
        };
        self.0.shared.tasks.spawn(ping.boxed());
        true
    }
}

async fn send_and_receive(
    stream: &mut ByteStream,
    is_reused: bool,
    protocol: Protocol,
    limits: &ProtocolLimits,
    message: &[u8],
) -> Result<Vec<u8>, CallError> {
    let before: &[u8] = if is_reused { &[NEXT_CALL] } else { &[] };
    // Write errors are ignored: a peer that refuses stops reading first, and its reason is more useful.
    let _ = frame::write_between(stream, before, message, &[]).await;
    let length = frame::read_length(stream, protocol.frame_limit()).await?;
    let _budget = limits.responses.take(length).await;
    Ok(frame::read_body(stream, length).await?)
}
