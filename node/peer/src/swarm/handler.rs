//! Handles one connection: opens requested streams and passes on incoming ones.
//!
//! Replaces `libp2p-stream`, which drops an incoming stream if the previous one was not taken yet, opens one stream at
//! a time, and never forgets a connection.

use std::convert::Infallible;
use std::future::{Future as _, Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::Stream;
use libp2p::core::UpgradeInfo;
use libp2p::core::upgrade::{InboundUpgrade, ReadyUpgrade};
use libp2p::swarm::handler::{
    ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound,
};
use libp2p::swarm::{ConnectionHandler, ConnectionHandlerEvent, StreamUpgradeError, SubstreamProtocol};
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep};

use super::table::{HandlerConnection, OpenStreamRequest, OpenStreamResult};
use crate::error::CallError;
use crate::inbound::Inbound;
use crate::link::MAX_BACKLOG_TIME;
use crate::protocol::{ConnectionClass, Protocol, ProtocolSet};
use crate::settings::Limits;

/// Accepts streams with one of these protocols and returns them unchanged.
pub(crate) struct AcceptedProtocols(ProtocolSet);

impl UpgradeInfo for AcceptedProtocols {
    type Info = Protocol;
    type InfoIter = ProtocolSet;

    fn protocol_info(&self) -> ProtocolSet {
        self.0
    }
}

impl InboundUpgrade<Stream> for AcceptedProtocols {
    type Output = (Stream, Protocol);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, protocol: Protocol) -> Self::Future {
        ready(Ok((stream, protocol)))
    }
}

pub(crate) struct Handler {
    class: ConnectionClass,
    connection: HandlerConnection,
    inbound: Arc<Inbound>,
    handshake: Duration,
    /// Time without a new stream after which the connection is closed, and its timer.
    idle: Duration,
    idle_timer: Pin<Box<Sleep>>,
    is_idle: bool,
}

impl Handler {
    pub(super) fn new(
        class: ConnectionClass,
        connection: HandlerConnection,
        inbound: Arc<Inbound>,
        limits: &Limits,
    ) -> Self {
        let (mut idle, mut handshake) = (limits.idle_timeouts[class as usize], limits.handshake_timeout);
        if connection.keeps_open.load(Relaxed) && inbound.shared.is_edge_link(connection.key) {
            // Keep-alives soon cost more than a new handshake.
            (idle, handshake) = (limits.idle_timeouts[ConnectionClass::Control as usize], MAX_BACKLOG_TIME);
        }
        let idle_timer = Box::pin(tokio::time::sleep(idle));
        Self { class, connection, inbound, handshake, idle, idle_timer, is_idle: false }
    }

    fn reset_idle_timer(&mut self) {
        self.idle_timer.as_mut().reset(Instant::now() + self.idle);
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Infallible;
    type ToBehaviour = Infallible;
    type InboundProtocol = AcceptedProtocols;
    type OutboundProtocol = ReadyUpgrade<Protocol>;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = oneshot::Sender<OpenStreamResult>;

    fn listen_protocol(&self) -> SubstreamProtocol<AcceptedProtocols> {
        SubstreamProtocol::new(AcceptedProtocols(self.inbound.served()), ()).with_timeout(self.handshake)
    }

    fn connection_keep_alive(&self) -> bool {
        self.connection.keeps_open.load(Relaxed) && !self.is_idle
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, Self::OutboundOpenInfo, Infallible>> {
        while let Poll::Ready(Some(OpenStreamRequest { protocol, reply })) =
            self.connection.requests.poll_recv(cx)
        {
            if reply.is_closed() {
                continue;
            }
            let protocol = ReadyUpgrade::new(protocol);
            let protocol = SubstreamProtocol::new(protocol, reply).with_timeout(self.handshake);
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol });
        }
        // libp2p calls `connection_keep_alive` after each poll, unless a stream is open. On QUIC the end of a stream
        // does not wake this task, so the timer repeats.
        while self.idle_timer.as_mut().poll(cx).is_ready() {
            self.is_idle = true;
            self.reset_idle_timer();
        }
        Poll::Pending
    }

    fn on_behaviour_event(&mut self, event: Infallible) {
        match event {}
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<'_, Self::InboundProtocol, Self::OutboundProtocol, (), Self::OutboundOpenInfo>,
    ) {
        self.is_idle = false;
        self.reset_idle_timer();
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol, info: () }) => {
                let (stream, protocol) = protocol;
                self.inbound.accept(self.class, self.connection.key, protocol, stream);
            }
            // If the caller gave up, this drops the stream.
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, info }) => {
                let _ = info.send(Ok(protocol));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { error, info }) => {
                let why = match error {
                    StreamUpgradeError::Timeout => CallError::TimedOut,
                    StreamUpgradeError::NegotiationFailed => CallError::Unsupported,
                    StreamUpgradeError::Io(_) => CallError::Unreachable,
                    StreamUpgradeError::Apply(never) => match never {},
                };
                let _ = info.send(Err(why));
            }
            _ => {}
        }
    }
}
