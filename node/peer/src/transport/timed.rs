//! Limits the time of handshakes, by the link to each peer.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use libp2p::Multiaddr;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, Transport, TransportError, TransportEvent};

use crate::multiaddress;
use crate::shared_state::SharedState;

type Handshake<T> = BoxFuture<'static, io::Result<T>>;

pub(super) fn with_handshake_timeouts<T: 'static>(inner: Boxed<T>, shared: Arc<SharedState>) -> Boxed<T> {
    Timed { inner, shared }.boxed()
}

struct Timed<T> {
    inner: Boxed<T>,
    shared: Arc<SharedState>,
}

fn within<T: 'static>(limit: Duration, handshake: Handshake<T>) -> Handshake<T> {
    tokio::time::timeout(limit, handshake).map(|result| result?).boxed()
}

impl<T: 'static> Transport for Timed<T> {
    type Output = T;
    type Error = io::Error;
    type ListenerUpgrade = Handshake<T>;
    type Dial = Handshake<T>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        let limit = self.shared.dial_timeout(multiaddress::peer_key(&address));
        Ok(within(limit, self.inner.dial(address, options)?))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Handshake<T>, io::Error>> {
        let event = std::task::ready!(Pin::new(&mut self.inner).poll(cx));
        Poll::Ready(event.map_upgrade(|handshake| within(self.shared.accept_timeout(), handshake)))
    }
}
